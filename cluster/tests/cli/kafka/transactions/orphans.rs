//! Cursors that finished commits have left behind.

use super::{
    BOTH, OPTION, await_cleanup,
    client::Producer,
    faults::{commit_half, unblock},
    start, values,
};
use crate::{
    cluster::Cluster,
    kafka::harness::Gateway,
    passing_time::{MINUTE, Time},
    sites::Site,
};

/// It is the last cursor of its log, and so is deleted last.
const ORPHAN: &str = "_progress.txn.ffffffffffffffff.7";

fn add_cursor(cluster: &Cluster, log: &str, cursor: &str) {
    cluster.ok(&["cursor", "move", log, cursor, "--to", "oldest"]);
}

fn cursors(cluster: &Cluster, log: &str) -> Vec<String> {
    let all = cluster.json(&["cursor", "list", log, "--partition", "0"]);
    let names = all["cursors"].as_array().unwrap().iter().map(|cursor| &cursor["name"]);
    names.map(|name| name.as_str().unwrap().to_owned()).collect()
}

/// Waits for a condition while passes begin. The gateway's calls time out if they overlap with a skip.
fn await_passes(cluster: &Cluster, time: &Time, what: &str, holds: impl Fn() -> bool) {
    let mut checks = 0;
    cluster.wait(what, |_| {
        if checks % 50 == 0 {
            time.skip(10 * MINUTE);
        }
        checks += 1;
        holds()
    });
}

#[test]
fn a_finished_commit_loses_its_cursor_and_a_waiting_one_keeps_it() {
    let mut cluster = Cluster::of(1);
    let time = Time::of(&mut cluster);
    let mut gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    commit_half(&cluster, &mut producer);
    add_cursor(&cluster, "out", "_progress.txn.mine");
    let kept = cursors(&cluster, "out");
    assert_eq!(kept.len(), 2, "{kept:?}");
    BOTH.iter().for_each(|log| add_cursor(&cluster, log, ORPHAN));
    await_passes(&cluster, &time, "the deletion", || {
        BOTH.iter().all(|log| !cursors(&cluster, log).iter().any(|cursor| cursor == ORPHAN))
    });
    assert_eq!(cursors(&cluster, "out"), kept);

    // Only the cursor tells the next gateway what has been published.
    gateway.process.kill().unwrap();
    unblock(&cluster);
    gateway.restart(&cluster);
    cluster.ok(&["cursor", "delete", "out", "_progress.txn.mine"]);
    cluster.wait("the second partition", |cluster| cluster.next_offset("out/1") > 0);
    await_cleanup(&cluster, &BOTH);
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b", "a b"]);
}

#[test]
fn a_cursor_stays_while_another_site_has_its_commit_or_does_not_answer() {
    let (mut eu, mut us) = Site::pair();
    let time = Time::of(&mut us.cluster);
    let abroad = start(&eu);
    commit_half(&eu, &mut Producer::start(abroad.connect(), "copier"));
    drop(abroad);
    let waiting = cursors(&eu, "out");
    let gateway = Gateway::start(&us, &[OPTION, "--other-site", &eu.profile]);
    us.ok(&["log", "create", "here"]);
    add_cursor(&us, "here", &waiting[0]);
    add_cursor(&us, "here", ORPHAN);

    eu.cluster.kill_node(1);
    await_passes(&us, &time, "the report", || {
        gateway.process.output().unwrap().contains("can't delete the cursors of finished commits")
    });
    assert_eq!(cursors(&us, "here").len(), 2);
    eu.cluster.start_node(1);
    await_passes(&us, &time, "the deletion", || cursors(&us, "here").len() < 2);
    assert_eq!(cursors(&us, "here"), waiting);
    assert_eq!(cursors(&eu, "out"), waiting);
}
