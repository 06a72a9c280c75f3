//! `quorate drill link`, and the same checks before a switch.

use quorate_client::{AppendOptions, AppendPart, IntoBatch};
use quorate_local::Process;
use quorate_proto::route::group_of;

use super::{answer, append, finding, paste_fix, run};
use crate::{
    cluster::Cluster,
    sites::{Site, block_on},
};

/// Lets a worker name its dead-letter log, without using it.
fn work(site: &Site, queue: &str, dead_letters: &str) {
    append(site, queue, "job\n");
    run(
        site,
        &format!("consume {queue} --cursor work --limit 1 --dead-letter {dead_letters} -- true"),
    );
}

#[test]
fn what_a_link_leaves_behind_is_found_and_fixed() {
    let [eu, us] = [1, 2].map(Site::with_groups);
    run(
        &eu,
        "log create jobs --trim-acknowledged
         log create {jobs}-failed
         log create clicks
         cursor move jobs kafka:shop --to oldest",
    );
    eu.commit_offset("clicks", "shop", 0);
    work(&eu, "jobs", "{jobs}-failed");
    let mut runner = us.mirror("dr", &eu, "jobs");
    run(&us, "cursor move jobs peek --to oldest");
    let drill = ["drill", "link", "dr", "--from", &eu.profile];
    let found = answer(&us, &drill, 4);
    for (check, text) in
        [("cursors", "peek"), ("dead_letters", "{jobs}-failed"), ("groups", "clicks")]
    {
        paste_fix(&eu, finding(&found, check, text));
    }
    us.wait("the drill passes", |us| us.quorate(&drill).status.success());
    answer(&eu, &["drill", "link", "dr", "--from", &us.profile], 0);

    run(&us, "cursor move jobs smoke --to oldest");
    runner.stop();
    run(&eu, "topic grow clicks --partitions 2");
    let found = answer(&us, &drill, 4);
    finding(&found, "age", "no runner");
    finding(&found, "topics", "clicks");
    finding(
        &answer(&us, &["mirror", "switch", "dr", "--from", &eu.profile], 0),
        "cursors",
        "smoke",
    );
}

#[test]
fn a_switch_does_not_separate_a_queue_from_its_dead_letters() {
    let [eu, us] = [1, 2].map(Site::with_groups);
    let mut far =
        (0..100).map(|n| format!("q/{n}")).filter(|n| group_of(n, 2) != group_of("q/a", 2));
    let [failed, results] = [(); 2].map(|()| far.next().expect("a name in the other group"));
    run(&eu, &format!("log create {failed}\nlog create {results}"));
    work(&eu, "q/a", &failed);
    block_on(async {
        let part = |log: &str| AppendPart {
            log: log.to_owned(),
            batch: ["x"].into_batch().expect("a batch"),
            options: AppendOptions::default(),
        };
        eu.client().append_multi(vec![part("q/a"), part(&results)]).await.expect("one group");
    });
    let _runner = us.mirror("dr", &eu, "q/*");
    let switch = ["mirror", "switch", "dr", "--from", &eu.profile];
    assert!(us.fails(&switch, 1).contains("--skip-checks"));
    finding(&answer(&us, &["mirror", "promote", "dr"], 1), "dead_letters", "another group");
    us.ok(&[&switch[..], &["--skip-checks"]].concat());
    assert!(us.ok(&switch).contains("already the source"));
    eu.ok(&["mirror", "switch", "dr", "--from", &us.profile]);

    let found = answer(&us, &["drill", "link", "dr", "--from", &eu.profile], 4);
    finding(&found, "atomic_appends", &results);
    paste_fix(&us, finding(&found, "dead_letters", "another group"));
    let tagged = format!("{failed}{{q/a}}");
    work(&eu, "q/a", &tagged);
    us.ok(&switch);
    work(&us, "q/a", &tagged);
}

#[test]
fn an_unused_cursor_of_a_restored_queue_does_not_refuse_a_switch() {
    let [eu, us] = [1, 2].map(Site::with_groups);
    let mut queues = (0..100).map(|n| format!("q{n}"));
    let queue = queues.find(|it| group_of(it, 2) != group_of(&format!("old/{it}"), 2)).unwrap();
    let failed = format!("{{{queue}}}-failed");
    let archive = eu.path("archive").display().to_string();
    append(&eu, &queue, "job\n");
    run(&eu, &format!("log create {failed}"));
    let worker = ["consume", &queue, "--cursor", "work", "--shared", "--attempts", "1"];
    let worker = [&worker[..], &["--dead-letter", &failed, "--", "false"]].concat();
    let mut process = Process::new(eu.path("worker.log"));
    process.start(eu.command(&worker)).expect("quorate starts");
    eu.wait("the dead letter", |eu| eu.next_offset(&failed) == 1);
    drop(process);
    run(&eu, &format!("archive run --once --to {archive}"));
    run(&eu, &format!("restore --yes --from {archive} --logs {queue} --prefix old/"));

    let _runner = us.mirror("dr", &eu, "*");
    let switched = answer(&us, &["mirror", "switch", "dr", "--from", &eu.profile], 0);
    finding(&switched, "dead_letters", "another group");
}

#[test]
fn a_mirror_fails_without_the_archive_and_when_it_is_down() {
    let archive = tempfile::tempdir().expect("a folder");
    let archive = archive.path().display();
    let eu = Site::of(Cluster::configured(1, &format!("[archive]\nurl = \"{archive}\"\n")), "");
    let mut us = Site::with_groups(1);
    append(&eu, "a", "1\n");
    append(&eu, "a", "2\n");
    run(
        &eu,
        &format!(
            "archive run --once --to {archive}\nlog archive-reads a on\nlog retention a --max-records 1"
        ),
    );
    eu.wait("the trim", |eu| eu.json(&["log", "describe", "a"])["start_offset"] == 1);
    let _runner = us.mirror("dr", &eu, "a");
    let drill = ["drill", "link", "dr", "--from", &eu.profile];
    finding(&answer(&us, &drill, 4), "archive_reads", "offset 0 of a");

    us.cluster.kill_node(1);
    let from_source = ["drill", "link", "dr", "--from", &us.profile, "--timeout", "1s"];
    finding(&answer(&eu, &from_source, 4), "health", "unavailable");
}
