//! Replicas repair each other's rows of tables, and a row that is lost everywhere ends no node.

use quorate_proto::v1::{AppendRequest, Effect, GetKeysRequest};

use super::*;
use crate::service::{append_if, cluster::detail, tables::put};

fn set(keys: Range<u64>) -> AppendRequest {
    put(keys.map(|key| (format!("{key:04}"), marker(key).repeat(20).into_bytes())), Vec::new())
}

/// A table in which each node has damage in one of these rows.
async fn with_damaged_rows(keys: [u64; 3], settings: &str) -> Scene {
    let mut scene = Scene::filled(BLOB, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    add_table(&scene).await;
    scene.damage_all(settings, |scene, n| damage_row(scene, n, keys[n])).await;
    scene
}

fn damage_row(scene: &Scene, n: usize, key: u64) {
    assert!(damage_text(&scene.state_files(n, "sst"), &marker(key)));
}

async fn add_table(scene: &Scene) {
    // The SDK follows a change of leader, and writes the rows only once.
    let client = sdk(&scene.cluster);
    client.create_table("t", &Default::default()).await.expect("a table");
    let mut write = client.table("t").write();
    for key in 0..1000 {
        write = write.put(format!("{key:04}"), marker(key).repeat(20));
    }
    write.commit().await.expect("its rows");
    scene.settle(0..3).await;
}

/// Sends a write that may never be answered.
async fn send(scene: &Scene, key: u64) {
    let mut request = tonic::Request::new(set(key..key + 1));
    request.set_timeout(std::time::Duration::from_millis(300));
    drop(scene.cluster.logs(scene.cluster.leader().await).append(request).await);
}

async fn all_end_up_whole(mut scene: Scene) {
    for n in 0..3 {
        let keys = (0..1000).step_by(4).map(|key| format!("{key:04}").into()).collect();
        let request = GetKeysRequest { log: "t".into(), keys, ..Default::default() };
        let get = async || scene.cluster.logs(n).get_keys(request.clone()).await;
        let answer = format!("{:?}", until(TIMEOUT, get).await.expect("the rows"));
        assert!((0..1000).step_by(4).all(|key| answer.contains(&marker(key).repeat(20))));
    }
    scene.append(1).await;
    for n in 0..3 {
        scene.serves(n).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_with_different_damaged_rows_end_up_whole() {
    all_end_up_whole(with_damaged_rows([400, 600, 800], SCRUB).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_that_stop_at_different_entries_end_up_whole() {
    let keys = [400, 600, 800];
    let scene = with_damaged_rows(keys, NO_SCRUB).await;
    let leader = scene.cluster.leader().await;
    // The leader stops last.
    for step in 1..=3 {
        send(&scene, keys[(leader + step) % 3]).await;
    }
    all_end_up_whole(scene).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_although_its_replica_cannot_apply_an_entry() {
    let mut scene = with_damaged_rows([400; 3], NO_SCRUB).await;
    let meets_damage = async || {
        send(&scene, 400).await;
        scene.cluster.log(0).contains("found damage").then_some(()).ok_or("it was not applied")
    };
    until(TIMEOUT, meets_damage).await.expect("apply meets the damage");
    scene.cluster.stop(0).await;
    scene.cluster.run(0);
    scene.alarm(0, "data_damaged").await;
    scene.assert_whole(0).await;
    assert!((0..3).all(|n| scene.cluster.is_running(n)));
}

/// These nodes have damage in row 400. Keys that all replicas have lost keep them from getting a new state.
async fn with_unrepairable_row(nodes: Range<usize>) -> Scene {
    let mut scene = Scene::start(TABLE, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    scene.append(RECORDS).await;
    add_table(&scene).await;
    let damage = |scene: &Scene, n| {
        super::lost::destroy_a_key(scene, n);
        if nodes.contains(&n) {
            damage_row(scene, n, 400);
        }
    };
    scene.damage_all(SCRUB, damage).await;
    scene
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_that_cannot_apply_refuses_appends_and_still_gives_records_up() {
    let scene = with_unrepairable_row(1..3).await;
    let client = sdk(&scene.cluster);
    let filler = quorate_local::noise(0, 500_000);
    let fill = async || {
        append_if(&mut scene.cluster.logs(0), "filler", &[&filler], Default::default()).await
    };
    let is_refused = async || {
        // If a damaged replica leads, it can't answer this write, and a retry is refused.
        send(&scene, 400).await;
        match fill().await {
            Err(status) if status.message().contains("wait for a repair") => Ok(status),
            other => Err(format!("{other:?}")),
        }
    };
    let refusal = detail(&until(TIMEOUT, is_refused).await.expect("a bound"));
    assert_eq!((refusal.kind(), refusal.effect()), (ErrorKind::Unavailable, Effect::None));

    let lost = scene.advised_loss(0).await;
    until(TIMEOUT, || scene.give_up(lost.clone(), &[])).await.expect("placeholders");
    for n in 1..3 {
        scene.repaired(n, "group 0").await;
    }
    client.append("filler", ["again"]).await.expect("appends resume");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_apply_stops_taking_entries_and_catches_up_after_its_repair() {
    let scene = with_unrepairable_row(2..3).await;
    let client = sdk(&scene.cluster);
    client.table("t").write().put("0400", "new").commit().await.expect("two replicas apply it");
    let fill = async || client.append("filler", [quorate_local::noise(0, 500_000)]).await;
    let is_refused = async || {
        fill().await.expect("the other replicas serve");
        scene.cluster.log(2).contains("takes no more entries").then_some(()).ok_or("it takes them")
    };
    until(TIMEOUT, is_refused).await.expect("a bound");
    let leader = scene.cluster.leader().await;
    let last_index = async |n| scene.cluster.status(n).await.expect("it runs").last_log_index;
    // A compaction that meets the lost key stops another replica for a moment. Then the group needs this one.
    let takes_none = async || {
        let sent = last_index(leader).await;
        for _ in 0..3 {
            fill().await.expect("the other replicas serve");
        }
        let lost = scene.advised_loss(leader).await;
        (last_index(2).await <= sent).then_some(lost).ok_or("it takes entries")
    };
    let lost = until(TIMEOUT, takes_none).await.expect("a log that stays as it is");

    until(TIMEOUT, || scene.give_up(lost.clone(), &[])).await.expect("placeholders");
    let applied = scene.cluster.applied(leader).await;
    scene.cluster.wait_for(2, "catches up", |now| now.applied_index >= applied).await;
    scene.repaired(2, "group 0").await;
}
