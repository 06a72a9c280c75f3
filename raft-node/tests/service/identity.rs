//! A node's identity when its machine is copied, moved or removed.

use std::time::{Duration, Instant};

use quorate_proto::{
    admin::v1::{ChangeMembersRequest, GroupStatus},
    v1::Level,
};
use quorate_raft_node::runtime;

use crate::service::{all, append, cluster::Cluster, create, read};

const TIMEOUT: Duration = Duration::from_secs(120);

/// The exit code of a node that must not be started again.
const WRONG: Option<i32> = Some(78);

/// Waits until a node is ready.
async fn ready(cluster: &Cluster, n: usize) {
    let started = Instant::now();
    loop {
        let (status, said) = cluster.try_get(n, "/readyz").await.unwrap_or_default();
        if status == 200 {
            return;
        }
        assert!(started.elapsed() < TIMEOUT, "node {}: {said}", n + 1);
        runtime::sleep(Duration::from_millis(20)).await;
    }
}

/// A node that does not lead.
async fn follower(cluster: &Cluster) -> usize {
    (cluster.leader().await + 1) % 3
}

async fn values(cluster: &Cluster, n: usize) -> Vec<String> {
    let request = all("l", Level::Linearizable);
    read(&mut cluster.logs(n), request).await.expect("a read").0
}

#[tokio::test]
async fn a_copy_next_to_its_original_stays_out() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "l").await;
    let n = follower(&cluster).await;
    cluster.stop(n).await;
    let copy = cluster.copy(n);
    cluster.run(n);
    ready(&cluster, n).await;
    for why in ["is a copy", "COPIED keeps this node out of service"] {
        cluster.run(copy);
        let (code, last) = cluster.ended(copy).await;
        assert_eq!(code, WRONG, "{last}");
        assert!(last.contains(why) && last.contains("quorate-node rebuild"), "{last}");
    }
    assert!(cluster.is_running(n));
    append(&mut cluster.logs(leader), "l", &["a"]).await;
    assert_eq!(values(&cluster, n).await, ["a"]);
}

/// The copy was made while the original ran, so its number of starts is as high.
#[tokio::test]
async fn a_copy_of_a_node_that_runs_stays_out() {
    let mut cluster = Cluster::start(3, "").await;
    let n = follower(&cluster).await;
    cluster.stop(n).await;
    let copy = cluster.copy(n);
    cluster.run(n);
    ready(&cluster, n).await;
    let start = |n| cluster.data_dir(n).join("start.json");
    std::fs::copy(start(n), start(copy)).expect("the number of the start that runs");
    cluster.run(copy);
    let (code, last) = cluster.ended(copy).await;
    assert_eq!(code, WRONG, "{last}");
    assert!(last.contains("is already running, at"), "{last}");
    assert!(cluster.is_running(n));
    ready(&cluster, n).await;
}

/// A node raises its number of starts while it runs, so that its backups become outdated.
#[tokio::test]
async fn a_backup_of_a_node_that_ran_stays_out_when_the_node_is_lost() {
    let mut cluster = Cluster::start(3, "").await;
    let n = follower(&cluster).await;
    cluster.stop(n).await;
    let backup = cluster.copy(n);
    cluster.run(n);
    ready(&cluster, n).await;
    let file = |node, name| cluster.data_dir(node).join(name);
    std::fs::copy(file(n, "start.json"), file(backup, "start.json")).expect("it is there");
    let json = |node, name| -> serde_json::Value {
        let text = std::fs::read_to_string(file(node, name)).expect("it is there");
        serde_json::from_str(&text).expect("JSON")
    };
    let saved = json(backup, "start.json")["number"].as_u64();
    let known =
        |by| json(by, "peer-starts.json")["nodes"][(n + 1).to_string()]["start"]["number"].as_u64();
    let started = Instant::now();
    while [(n + 1) % 3, (n + 2) % 3].into_iter().any(|by| known(by) <= saved) {
        assert!(started.elapsed() < TIMEOUT, "the others learn of no higher number");
        runtime::sleep(Duration::from_millis(100)).await;
    }
    cluster.kill(n);
    cluster.run(backup);
    let (code, last) = cluster.ended(backup).await;
    assert_eq!(code, WRONG, "{last}");
    assert!(last.contains("an old one that was put back"), "{last}");
}

/// The others can't tell the copy from the original while that is silent. When it is back, it has
/// to go.
#[tokio::test]
async fn an_original_whose_place_was_taken_ends() {
    let mut cluster = Cluster::start(3, "").await;
    let n = follower(&cluster).await;
    // What the original confirms to the leader after it was copied, the copy would lack: the leader would
    // notice that, and the copy would never get ready.
    cluster.pause(n);
    let copy = cluster.copy(n);
    cluster.run(copy);
    ready(&cluster, copy).await;
    cluster.resume(n);
    let (code, last) = cluster.ended(n).await;
    assert_eq!(code, WRONG, "{last}");
    assert!(last.contains("is a copy, or an old one"), "{last}");
}

/// Waits until every node's members list has the addresses that the nodes have.
async fn listed(cluster: &Cluster) {
    let wanted: Vec<_> = (0..3).map(|n| cluster.addresses(n)).collect();
    for n in 0..3 {
        let right = |status: &GroupStatus| {
            let members = status.members.iter().flat_map(|members| &members.nodes);
            let places = members.map(|m| (m.peer_address.clone(), m.client_address.clone()));
            places.eq(wanted.iter().cloned())
        };
        cluster.wait_for(n, "knows where all are", right).await;
    }
}

#[tokio::test]
async fn nodes_with_new_addresses_find_each_other() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "l").await;
    append(&mut cluster.logs(leader), "l", &["a"]).await;

    // One node moves, and the others' configuration does not have its new addresses.
    let n = follower(&cluster).await;
    cluster.stop(n).await;
    cluster.relocate(&[n], &[]);
    cluster.run(n);
    listed(&cluster).await;
    assert_eq!(values(&cluster, n).await, ["a"]);

    // Two nodes move, so that there is no leader without them.
    let others = [(n + 1) % 3, (n + 2) % 3];
    for n in others {
        cluster.stop(n).await;
    }
    // The first one's configuration does not have the new addresses of the second one.
    others.iter().for_each(|n| cluster.relocate(&[*n], &[]));
    others.iter().for_each(|n| cluster.run(*n));
    listed(&cluster).await;

    // All nodes move, and each configuration has all new addresses.
    for n in 0..3 {
        cluster.stop(n).await;
    }
    cluster.relocate(&[0, 1, 2], &[0, 1, 2]);
    (0..3).for_each(|n| cluster.run(n));
    listed(&cluster).await;
    let leader = cluster.leader().await;
    append(&mut cluster.logs(leader), "l", &["b"]).await;
    for n in 0..3 {
        assert_eq!(values(&cluster, n).await, ["a", "b"]);
    }
}

#[tokio::test]
async fn a_removed_node_ends_with_the_reason_whenever_it_learns_it() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let n = (leader + 1) % 3;
    let remove = ChangeMembersRequest { remove: vec![n as u64 + 1], ..Default::default() };
    cluster.admin(leader).change_members(remove).await.expect("it is removed");
    for _ in ["while it runs", "at its next start"] {
        let (code, last) = cluster.ended(n).await;
        assert_eq!(code, WRONG, "{last}");
        assert!(last.contains(&format!("node {} was removed from the cluster", n + 1)), "{last}");
        cluster.run(n);
    }
    cluster.ended(n).await;
    let log = cluster.log(n);
    assert_eq!(log.matches("was removed from the cluster").count(), 3, "a line a start: {log}");
}

#[tokio::test]
async fn a_first_start_names_the_nodes_that_it_waits_for() {
    let mut cluster = Cluster::begin(3, &[0, 1]);
    let (missing, _) = cluster.addresses(2);
    let started = Instant::now();
    for n in [0, 1] {
        loop {
            let (status, said) = cluster.try_get(n, "/readyz").await.unwrap_or_default();
            let there = said.matches("; node ").count() == 1;
            let is_logged = cluster.log(n).contains("no cluster here yet");
            if there && is_logged && said.contains(&format!("node 3 at {missing}: ")) {
                assert!(status == 503 && said.contains("refused"), "{said}");
                break;
            }
            assert!(started.elapsed() < TIMEOUT, "node {}: {said}", n + 1);
            runtime::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(cluster.log(n).matches("no cluster here yet").count(), 1, "a line a minute");
    }
    cluster.run(2);
    cluster.leader().await;
}
