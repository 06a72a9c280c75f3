//! A source that is started from an old copy of its disk.

use std::{fs, process::Command};

use super::{
    Site,
    fixture::Runner,
    lineage::{await_words, put, saving, words},
};

fn start(site: &mut Site) {
    site.cluster.start_node(1);
    site.wait("leaders", |site| site.quorate(&["log", "list"]).status.success());
}

/// The source and a mirror without a runner. Both have `a b` in log `l`, and only the mirror has
/// the effects of `undone`.
fn went_back(undone: impl Fn(&Site)) -> (Site, Site) {
    let (mut eu, us) = Site::pair();
    put(&eu, "l", "a b");
    let snapshot = eu.path("snapshot");
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "*"]);
    eu.stop_node(1);
    assert!(
        Command::new("cp").arg("-a").arg(eu.data_of(1)).arg(&snapshot).status().unwrap().success()
    );
    start(&mut eu);
    undone(&eu);
    us.mirror("dr", &eu, "*").stop();
    eu.cluster.kill_node(1);
    fs::remove_dir_all(eu.data_of(1)).unwrap();
    fs::rename(snapshot, eu.data_of(1)).unwrap();
    start(&mut eu);
    (eu, us)
}

fn has_alarm(site: &Site) -> bool {
    site.json(&["status"])["alarms"].to_string().contains("link_diverged")
}

fn run_until_stopped(us: &Site, eu: &Site) -> Runner {
    let runner = us.run("dr", eu, &[]);
    us.wait("the alarm", |_| has_alarm(us));
    runner
}

#[test]
fn a_source_that_went_back_changes_no_copy_until_the_mirror_follows_it() {
    let (eu, us) = went_back(|eu| put(eu, "l", "c d"));
    put(&eu, "l", "X Y Z");
    eu.ok(&["log", "trim", "l", "--before", "1"]);
    let _runner = run_until_stopped(&us, &eu);
    assert_eq!(words(&us, "l"), "a b c d");
    us.fails(&["mirror", "switch", "dr", "--from", &eu.profile], 1);
    us.fails(&["mirror", "delete", "dr", "--from", &eu.profile, "--delete-copies"], 1);

    let plan = us.ok(&["mirror", "follow", "dr", "--from", &eu.profile, "--dry-run"]);
    assert!(plan.contains("l: offsets 0 to 0") && plan.contains("new incarnations"), "{plan}");
    assert_eq!(saving(&us, "follow", "dr", &eu), "a c d");
    await_words(&us, "l", "b X Y Z");
    us.wait("no alarm", |_| !has_alarm(&us));
}

#[test]
fn a_log_that_the_source_has_forgotten_is_not_taken_for_deleted() {
    let (eu, us) = went_back(|eu| put(eu, "later", "only"));
    put(&eu, "l", "X Y Z");
    let _runner = run_until_stopped(&us, &eu);
    assert_eq!([words(&us, "l"), words(&us, "later")], ["a b", "only"]);

    let incarnation = || eu.json(&["log", "describe", "l"])["incarnation"].take();
    let before = incarnation();
    assert_eq!(saving(&us, "follow", "dr", &eu), "only");
    await_words(&us, "l", "a b X Y Z");
    assert_eq!(incarnation(), before, "no offset was used twice");
}

#[test]
fn a_rejoin_finds_by_content_where_the_old_site_went_back() {
    let (eu, us) = went_back(|eu| put(eu, "l", "c d e"));
    put(&eu, "l", "X Y");
    us.ok(&["mirror", "promote", "dr", "--force"]);
    assert_eq!(saving(&us, "rejoin", "dr", &eu), "X Y");
    let _runner = eu.run("dr", &us, &[]);
    await_words(&eu, "l", "a b c d e");
}

#[test]
fn a_restore_of_an_earlier_point_cuts_the_copy_only_when_its_records_are_saved() {
    let (eu, us) = Site::pair();
    let archive = eu.path("archive").display().to_string();
    put(&eu, "l", "a b");
    eu.ok(&["archive", "run", "--once", "--hold-bytes", "0", "--to", &archive]);
    put(&eu, "l", "c d");
    us.mirror("dr", &eu, "l").stop();
    eu.ok(&["log", "delete", "l", "--yes"]);
    eu.ok(&["restore", "--yes", "--logs", "l", "--from", &archive]);
    put(&eu, "l", "X");

    let runner = run_until_stopped(&us, &eu);
    assert_eq!(words(&us, "l"), "a b c d");
    let printed = runner.0.output().unwrap();
    assert!(printed.contains("restored without the records from offset 2"), "{printed}");
    assert_eq!(saving(&us, "follow", "dr", &eu), "c d");
    await_words(&us, "l", "a b X");
    us.wait("no alarm", |_| !has_alarm(&us));
}
