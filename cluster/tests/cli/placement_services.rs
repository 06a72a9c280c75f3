//! Scaling out, for the tests of the services: `restore::placed`, `sites::placed`, `gateway::placed` and `kafka::groups`.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use serde_json::Value;

use crate::cluster::Cluster;

/// Splits into this many groups, and enables placement. Afterwards, replicas move only on request.
pub fn scale_out(cluster: &Cluster, groups: u32) {
    cluster.ok(&["group", "split", "--until", &groups.to_string()]);
    cluster.ok(&["placement", "enable", "--wait", "60s"]);
    cluster.ok(&["placement", "pause"]);
}

pub fn group_of(cluster: &Cluster, log: &str) -> u64 {
    cluster.json(&["log", "describe", log])["group"].as_u64().expect("a number")
}

/// The nodes that have a group, and those that lack it.
pub fn holders(cluster: &Cluster, group: u64) -> (Vec<usize>, Vec<usize>) {
    let placement = placed(cluster, group);
    let nodes = placement["nodes"].as_array().expect("a list");
    (1..=nodes.len()).partition(|node| has(&nodes[node - 1], group))
}

fn has(node: &Value, group: u64) -> bool {
    node["groups"].as_array().expect("a list").contains(&group.into())
}

/// The placement, once this group is in it and has a leader.
fn placed(cluster: &Cluster, group: u64) -> Value {
    let mut placement = Value::Null;
    cluster.wait("the group's placement", |c| {
        placement = c.json(&["placement"]);
        placement["groups"][group as usize]["leader"].is_u64()
            && placement["nodes"].as_array().expect("a list").iter().any(|node| has(node, group))
    });
    placement
}

/// Moves the replica that leads a log's group. Returns the node that it has left, and its new one.
pub fn move_leader(cluster: &Cluster, log: &str) -> (usize, usize) {
    let group = group_of(cluster, log);
    let leader = &placed(cluster, group)["groups"][group as usize]["leader"];
    let (from, to) = (leader.as_u64().expect("a leader") as usize, holders(cluster, group).1[0]);
    let line = format!("group move {group} --from {from} --to {to} --catch-up-timeout 60s");
    cluster.ok(&line.split(' ').collect::<Vec<_>>());
    (from, to)
}

/// Names that cover four groups.
pub fn logs() -> Vec<String> {
    let in_group = |group| {
        let mut names = (0..).map(|n| format!("log-{n}"));
        names.find(|name| quorate_proto::route::group_of(name, 4) == group).expect("a name")
    };
    (0..4).map(in_group).collect()
}

/// Appends to all [`logs`] until `work` is done.
pub fn under_load<T>(cluster: &Cluster, work: impl FnOnce() -> T) -> T {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let stopped = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = Stop(&stopped);
        scope.spawn(|| {
            for round in (0..).take_while(|_| !stopped.load(Ordering::Relaxed)) {
                append_to_all(cluster, &round.to_string());
            }
        });
        work()
    })
}

pub fn append_to_all(cluster: &Cluster, record: &str) {
    for log in logs() {
        let done = cluster.quorate_with(&["append", &log, "--create"], record.as_bytes());
        assert!(done.status.success(), "{done:?}");
    }
}
