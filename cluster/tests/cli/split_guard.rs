//! `group split` names exactly the logs that it would separate.

use quorate_client::{AppendOptions, AppendPart, Batch};
use quorate_local::Process;
use quorate_proto::route::Layout;

use crate::{
    cluster::{Cluster, text},
    sites::{Site, block_on},
};

/// Creates a log that belongs to `group` once there are four groups.
fn log_in(site: &Site, stem: &str, group: u32) -> String {
    let mut names = (0..).map(|n| format!("{stem}-{n}"));
    let name = names.find(|name| Layout::new(4, 3).group_of(name) == group).unwrap();
    site.ok(&["log", "create", &name]);
    name
}

fn append_atomically(site: &Site, logs: [&str; 2]) {
    let parts = logs.map(|log| AppendPart {
        log: log.to_owned(),
        batch: Batch::of(["x"]).unwrap(),
        options: AppendOptions::default(),
    });
    block_on(async { site.client().append_multi(parts.into()).await }).unwrap();
}

#[test]
fn every_separated_pair_is_named_and_no_other() {
    let site = Site::with_groups(1);
    for (stem, groups) in [("first", [0, 2]), ("second", [1, 3]), ("together", [3, 3])] {
        let one = log_in(&site, stem, groups[0]);
        let other = log_in(&site, &format!("{stem}-other"), groups[1]);
        append_atomically(&site, [&one, &other]);
    }
    let why = site.fails(&["group", "split", "--until", "4", "--dry-run"], 1);
    let named = ["first-other", "second-other", "together-other"].map(|log| why.contains(log));
    assert_eq!(named, [true, true, false], "{why}");
    site.ok(&["group", "split", "--until", "2"]);
    assert!(site.fails(&["group", "split", "--until", "4"], 1).contains("second-other"));
    let forced = site.json(&["group", "split", "--until", "4", "--force"]);
    assert_eq!(forced["separations"].as_array().map(Vec::len), Some(2), "{forced}");
    site.ok(&["group", "split", "--until", "5", "--dry-run"]);
    for log in site.json(&["log", "list"])["logs"].as_array().unwrap() {
        assert_eq!(site.ok(&["read", log["name"].as_str().unwrap()]), "x\n", "{log}");
    }
}

#[test]
fn a_dead_letter_log_counts_before_its_first_record() {
    let site = Site::with_groups(1);
    let jobs = log_in(&site, "jobs", 0);
    let failed = log_in(&site, "failed", 1);
    let mut worker = Process::new(site.path("worker.log"));
    let args = ["consume", &jobs, "--cursor", "senders", "--dead-letter", &failed, "--", "true"];
    worker.start(site.command(&args)).unwrap();
    site.wait("the cursor", |site| site.ok(&["cursor", "list", &jobs]).contains("senders"));
    let why = site.fails(&["group", "split", "--until", "2"], 1);
    assert!(why.contains(&failed) && why.contains("senders"), "{why}");

    // A caller that asks for no plan is refused too.
    let refusal = block_on(async {
        let client = site.client();
        client.admin(&client.node_at(&site.address(1)).unwrap()).split_group(1, false).await
    });
    assert!(refusal.unwrap_err().message().contains(&failed));
}

#[test]
fn a_mirror_keeps_together_what_its_source_changes_atomically() {
    let (source, mirror) = Site::pair();
    let debit = log_in(&source, "debit", 0);
    let credit = log_in(&source, "credit", 2);
    log_in(&source, "unrelated", 1);
    append_atomically(&source, [&debit, &credit]);
    let _runner = mirror.mirror("dr", &source, "*");
    mirror.ok(&["group", "split", "--until", "2"]);
    let why = mirror.fails(&["group", "split", "--until", "4"], 1);
    assert!(why.contains(&debit) && why.contains(&credit), "{why}");
}

#[test]
fn a_split_needs_force_after_an_upgrade_from_a_release_that_recorded_no_steps() {
    let cluster = Cluster::stored("format-7");
    cluster.wait("the refusal", |cluster| {
        let plan = cluster.quorate(&["group", "split", "--until", "8", "--dry-run"]);
        text(&plan.stderr).contains("only since its upgrade")
    });
    cluster.fails(&["group", "split", "--until", "8"], 1);
}

#[test]
fn a_split_warns_if_the_raft_logs_may_outgrow_a_disk() {
    // Each group may take 2 TiB.
    let cluster =
        Cluster::edited(1, |_, text| text.replace("[log]\n", "[log]\nretain_mb = 1048576\n"));
    let planned = cluster.quorate(&["group", "split", "--until", "256", "--dry-run"]);
    let warning = "warning: with 256 groups, the Raft log of node 1 may take 512 TiB, but its disk";
    assert!(planned.status.success() && text(&planned.stderr).contains(warning), "{planned:?}");
    let document = cluster.json(&["group", "split", "--until", "256", "--dry-run"]);
    assert_eq!(document["warnings"].as_array().map(Vec::len), Some(1), "{document}");
}
