//! A replica that can't be opened waits for its repair, while the node's other replicas work.

use quorate_proto::{
    admin::v1::{DrainRequest, GetPlacementResponse},
    v1::DescribeLogRequest,
};

use super::{read_errors::ReadErrors, *};
use crate::service::{
    access::{by, closed},
    append, placement,
    rebuild::make_leader,
    splits::{log_of, split},
};

/// Damages the manifests of the stores in `dir`. A second call restores them.
fn flip_manifests(dir: &Path) {
    let entries = |dir: &Path| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut flipped = 0;
    for store in entries(dir).filter(|path| path.join("CURRENT").exists()) {
        let manifest = fs::read_to_string(store.join("CURRENT")).unwrap();
        super::starts::flip(&store.join(manifest.trim_end()), 20);
        flipped += 1;
    }
    assert!(flipped > 0, "{} has a store", dir.display());
}

fn damage(cluster: &Cluster, n: usize, group: u32) {
    flip_manifests(&cluster.data_dir(n).join(format!("groups/{group}")));
}

async fn page_has(cluster: &Cluster, n: usize, path: &str, text: &str) {
    let look = async || match cluster.try_get(n, path).await {
        Some((_, body)) if body.contains(text) => Ok(()),
        other => Err(format!("{path} of node {}: {other:?}", n + 1)),
    };
    until(TIMEOUT, look).await.expect(text);
}

async fn ready(cluster: &Cluster, n: usize) {
    page_has(cluster, n, "/readyz", "ready\n").await;
}

async fn has_records(cluster: &Cluster, n: usize, log: &str, wanted: &[&str]) {
    let ask = async || read(&mut cluster.logs(n), all(log, Level::Linearizable)).await;
    assert_eq!(until(TIMEOUT, ask).await.expect("a read").0, wanted);
}

/// Three stopped nodes, with a record in each group. After splits, no Raft log can replace a state.
async fn stopped_after_splits(groups: u32) -> Cluster {
    let mut cluster = Cluster::start(3, NO_SCRUB).await;
    for group in 1..groups {
        split(&cluster, 3, group).await;
    }
    let client = sdk(&cluster);
    for log in (0..groups).map(|group| log_of(group, groups)) {
        client.create_log(&log, false).await.unwrap();
        client.append(&log, ["before"]).await.unwrap();
        for n in 0..3 {
            has_records(&cluster, n, &log, &["before"]).await;
        }
    }
    for n in 0..3 {
        cluster.stop(n).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_cannot_open_different_groups_repair_each_other() {
    let mut cluster = stopped_after_splits(3).await;
    for n in 0..3 {
        damage(&cluster, n, n as u32);
        cluster.run(n);
    }
    for n in 0..3 {
        ready(&cluster, n).await;
        has_records(&cluster, n, &log_of(n as u32, 3), &["before"]).await;
        assert_eq!(cluster.metric(n, "quorate_damage_repaired_total").await, 1.0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_without_an_intact_replica_stops_no_other_and_loses_no_file() {
    let mut cluster = stopped_after_splits(4).await;
    for n in 0..3 {
        damage(&cluster, n, 1);
        cluster.run(n);
    }
    // Group 3 is the child of the damaged group.
    for group in [0, 2, 3] {
        sdk(&cluster).append(&log_of(group, 4), ["meanwhile"]).await.unwrap();
    }
    page_has(&cluster, 0, "/readyz", "group 1: its replica is damaged").await;
    page_has(&cluster, 0, "/alarms", "needs a majority of the group").await;
    page_has(&cluster, 0, "/overview", "appends to 1 of 4 groups fail").await;
    refused(cluster.admin(0).drain(DrainRequest::default()).await, ErrorKind::Conflict);

    for n in 1..3 {
        cluster.stop(n).await;
        damage(&cluster, n, 1);
        cluster.run(n);
    }
    has_records(&cluster, 0, &log_of(1, 4), &["before"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_group_0_passes_on_entries_that_only_it_has() {
    let mut cluster = stopped_after_splits(2).await;
    let log = log_of(1, 2);
    (0..2).for_each(|n| cluster.run(n));
    sdk(&cluster).append(&log, ["without node 3"]).await.unwrap();
    (0..2).for_each(|n| cluster.kill(n));
    damage(&cluster, 0, 0);
    cluster.run(0);
    cluster.run(2);
    sdk(&cluster).append(&log, ["without node 2"]).await.unwrap();
    page_has(&cluster, 0, "/readyz", "waits for the repair of group 0").await;
    cluster.run(1);
    has_records(&cluster, 0, &log, &["before", "without node 3", "without node 2"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_its_principals_serves_nobody() {
    let (mut cluster, leader) = closed("").await;
    let split = async || {
        let request = quorate_proto::admin::v1::SplitGroupRequest { new_group: 1, force: false };
        cluster.admin(leader).split_group(by("root", request)).await
    };
    until(TIMEOUT, split).await.expect("a split");
    let has_child = async || cluster.data_dir(0).join("groups/1").metadata();
    until(TIMEOUT, has_child).await.expect("node 1 is divided");
    for n in 0..3 {
        cluster.stop(n).await;
    }
    damage(&cluster, 0, 0);
    cluster.run(0);
    page_has(&cluster, 0, "/alarms", "needs a majority of the group").await;
    assert_eq!(cluster.metric(0, "quorate_damage_unrepaired").await, 1.0);
    assert_eq!(cluster.get(0, "/replica").await.0, 503);
    let prices = || all("prices", Level::Eventual);
    refused(read(&mut cluster.logs(0), prices()).await, ErrorKind::Unavailable);
    refused(cluster.admin(0).status(by("root", StatusRequest {})).await, ErrorKind::Unavailable);

    cluster.stop(0).await;
    (0..3).for_each(|n| cluster.run(n));
    let describe = async || {
        assert!(read(&mut cluster.logs(0), prices()).await.is_err(), "a stranger has read");
        let request = DescribeLogRequest { name: "prices".to_owned(), consistency: None };
        cluster.logs(0).describe_log(by("guest", request)).await
    };
    until(TIMEOUT, describe).await.expect("a principal is served");
    refused(read(&mut cluster.logs(0), prices()).await, ErrorKind::NotAuthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_placement_map_keeps_its_groups_available() {
    let (mut cluster, client) = placement::placed("").await;
    let [leader, follower, outsider] = placement::roles(&cluster).await;
    (0..4).for_each(|n| cluster.kill(n));
    damage(&cluster, leader, 0);
    damage(&cluster, follower, 1);
    (0..4).filter(|n| *n != outsider).for_each(|n| cluster.run(n));
    client.append("a", ["second"]).await.unwrap();
    cluster.run(outsider);
    for n in [leader, follower] {
        ready(&cluster, n).await;
        has_records(&cluster, n, "a", &["first", "second"]).await;
    }
    placement::wait(&cluster, GetPlacementResponse::is_settled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_exits_with_advice() {
    let mut cluster = Cluster::start(1, "").await;
    split(&cluster, 1, 1).await;
    ready(&cluster, 0).await;
    cluster.stop(0).await;
    for group in [1, 0] {
        damage(&cluster, 0, group);
        cluster.run(0);
        let (code, last) = cluster.ended(0).await;
        assert_eq!(code, Some(74), "{last}");
        assert!(last.contains(&format!("group {group} can't be opened")), "{last}");
        assert!(last.contains("Restore the logs from an archive"), "{last}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_own_files_prevent_the_repair_is_rebuilt_automatically() {
    let mut cluster = Cluster::start(3, "membership.auto_replace = true").await;
    let mut logs = cluster.logs(cluster.leader().await);
    create(&mut logs, LOG).await;
    append(&mut logs, LOG, &["before"]).await;
    has_records(&cluster, 0, LOG, &["before"]).await;
    cluster.admin(0).trigger_snapshot(TriggerSnapshotRequest { group: 0 }).await.unwrap();
    cluster.stop(0).await;
    damage(&cluster, 0, 0);
    let snapshots = cluster.data_dir(0).join("groups/0/snapshots");
    flip_manifests(&snapshots);
    files(&snapshots, "meta").iter().for_each(|meta| super::starts::flip(meta, 0));
    cluster.run(0);
    page_has(&cluster, 0, "/alarms", "(rebuilt)").await;
    has_records(&cluster, 0, LOG, &["before"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_files_and_bad_sectors_are_repaired_like_other_damage() {
    let mut cluster = stopped_after_splits(3).await;
    fs::remove_file(cluster.data_dir(0).join("groups/0/CURRENT")).unwrap();
    fs::remove_file(cluster.data_dir(1).join("groups/1/state-1/CURRENT")).unwrap();
    let errors = ReadErrors::new();
    errors.run(&mut cluster, 2, "groups/2/state-1");
    (0..2).for_each(|n| cluster.run(n));
    for n in 0..3 {
        has_records(&cluster, n, &log_of(n as u32, 3), &["before"]).await;
        assert_eq!(cluster.metric(n, "quorate_damage_repaired_total").await, 1.0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_errors_stop_only_their_group_and_only_while_they_last() {
    let mut cluster = stopped_after_splits(2).await;
    let errors = ReadErrors::new();
    (0..3).for_each(|n| errors.run(&mut cluster, n, "groups/1"));
    for n in 0..3 {
        page_has(&cluster, n, "/alarms", "storage keeps failing").await;
    }
    sdk(&cluster).append(&log_of(0, 2), ["meanwhile"]).await.unwrap();
    drop(errors);
    for n in 0..3 {
        has_records(&cluster, n, &log_of(1, 2), &["before"]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_of_group_0_that_lacks_a_group_splits_and_replaces_nodes() {
    let mut cluster = Cluster::start(5, NO_SCRUB).await;
    split(&cluster, 5, 1).await;
    let log = log_of(1, 2);
    sdk(&cluster).create_log(&log, false).await.unwrap();
    sdk(&cluster).append(&log, ["before"]).await.unwrap();
    has_records(&cluster, 0, &log, &["before"]).await;
    cluster.stop(0).await;
    let errors = ReadErrors::new();
    errors.run(&mut cluster, 0, "groups/1");
    page_has(&cluster, 0, "/readyz", "group 1: its replica is damaged").await;
    make_leader(&cluster, 0, 0, 1).await;
    split(&cluster, 1, 2).await;

    cluster.stop(4).await;
    let output = cluster.rebuild(4, &[]);
    assert!(output.status.success(), "{output:?}");
    assert!(cluster.log(0).contains("a new node takes the place of node 5"));
    cluster.run(4);
    has_records(&cluster, 4, &log, &["before"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_snapshot_and_raft_log_supply_the_batches_that_the_others_have_lost() {
    let mut scene = Scene::without_raft_logs(BLOB).await;
    scene.append(3).await;
    scene.serves(0).await;
    let applied = scene.cluster.applied(0).await;
    scene.cluster.stop(0).await;
    scene.settle(1..3).await;
    for n in 1..3 {
        scene.cluster.wait_for(n, "purges its log", |now| now.purged_index > applied).await;
    }
    for n in 1..3 {
        scene.cluster.kill(n);
        scene.damage(n, 7);
        scene.damage(n, RECORDS);
    }
    damage(&scene.cluster, 0, 0);
    (0..3).for_each(|n| scene.cluster.run(n));
    scene.serves(0).await;
    scene.assert_whole(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_about_a_batch_without_any_copy_ends_the_wait() {
    let mut scene = Scene::without_raft_logs(BLOB).await;
    let lose = |scene: &Scene, n: usize| {
        scene.damage(n, 7);
        if n == 0 {
            damage(&scene.cluster, 0, 0);
        }
    };
    scene.damage_all(NO_SCRUB, lose).await;
    page_has(&scene.cluster, 0, "/alarms", "--lost-node 1").await;
    assert_eq!(scene.advised_loss(1).await, 7..8);
    assert!(scene.give_up(7..8, &[]).await.is_err(), "the kept files may have the batch");

    scene.cluster.stop(0).await;
    until(TIMEOUT, || scene.give_up(7..8, &[1])).await.expect("placeholders");
    scene.cluster.run(0);
    let mut values: Vec<String> = (0..RECORDS).map(|offset| scene.value(offset)).collect();
    values[7].clear();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    has_records(&scene.cluster, 0, LOG, &values).await;
}
