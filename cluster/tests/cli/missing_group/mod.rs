//! One group has no majority. Whatever doesn't need it continues, and names it.

mod archive;
mod commands;
mod first_group;
mod kafka;
mod kafka_defaults;
mod kafka_partitions;
mod keys;
mod mirror;
mod permissions;
mod restore;
mod topics;

use crate::{
    cluster::Cluster,
    placement_services::{group_of, holders},
};

/// Five nodes. The log `here` is in group 1, on nodes 1 to 3, and `yonder` in group 2, on nodes 3 to
/// 5. Neither log exists yet.
fn apart() -> Cluster {
    let cluster = Cluster::configured(5, "[reads]\nprobation_s = 1\n");
    cluster.wait("the format level for splits", |c| {
        c.quorate(&["group", "split", "--until", "2"]).status.success()
    });
    cluster.ok(&["placement", "enable", "--wait", "60s"]);
    cluster.ok(&["placement", "pause"]);
    place(&cluster, 1, [1, 2, 3]);
    place(&cluster, 2, [3, 4, 5]);
    cluster
}

/// The same, with the record `before` in both logs.
fn with_logs() -> Cluster {
    let cluster = apart();
    append(&cluster, "here", "before");
    append(&cluster, "yonder", "before");
    assert_eq!(["here", "yonder"].map(|log| group_of(&cluster, log)), [1, 2]);
    cluster
}

fn place(cluster: &Cluster, group: u64, wanted: [usize; 3]) {
    let present = holders(cluster, group).0;
    let leaving = present.iter().filter(|node| !wanted.contains(node));
    let arriving = wanted.iter().filter(|node| !present.contains(node));
    for (from, to) in leaving.zip(arriving) {
        let line = format!("group move {group} --from {from} --to {to} --catch-up-timeout 60s");
        let args: Vec<_> = line.split(' ').collect();
        // On a busy machine, an election can make the command fail before or after the move began.
        cluster.wait(&line, |c| {
            let has_moved = || {
                let present = holders(c, group).0;
                present.contains(to) && !present.contains(from)
            };
            c.quorate(&args).status.success() || has_moved()
        });
    }
}

/// Kills two voters of group 2, and waits until the other groups have leaders.
fn lose_group(cluster: &mut Cluster) {
    cluster.kill_node(4);
    cluster.kill_node(5);
    cluster.wait("leaders in groups 0 and 1 only", |c| {
        let groups = c.json(&["status"])["groups"].take();
        [0, 1, 2].map(|group| groups[group]["leader_id"].is_u64()) == [true, true, false]
    });
}

#[track_caller]
fn append(cluster: &Cluster, log: &str, record: &str) {
    let done = cluster.quorate_with(&["append", log, "--create"], record.as_bytes());
    assert!(done.status.success(), "{done:?}");
}

/// The answer to a health check; empty if there is none.
fn probe(cluster: &Cluster, node: usize, path: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let answer = runtime.block_on(quorate_local::metrics::get(&cluster.http_address(node), path));
    answer.map(|answer| answer.1).unwrap_or_default()
}

/// Waits until a command fails with this text on stderr. A busy node may not answer in time.
#[track_caller]
fn fails_with(cluster: &Cluster, args: &[&str], wanted: &str) {
    cluster.wait(&format!("{wanted:?} from {args:?}"), |c| {
        let output = c.quorate_with(args, b"record");
        assert!(!output.status.success(), "{output:?}");
        crate::cluster::text(&output.stderr).contains(wanted)
    });
}
