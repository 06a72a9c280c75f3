//! Files are deleted or replaced under running nodes. The scrub is off, because they must notice sooner.

use super::*;
use crate::service::placement;

/// Each node has records that are only in its state, and some that are only in its Raft log.
async fn scene(kind: Kind) -> Scene {
    let mut scene = Scene::filled(kind, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    for n in 0..3 {
        scene.purged(n).await;
    }
    scene.append(3).await;
    scene
}

/// Calls `change` with each node's number and data directory, while all nodes are paused.
fn on_all_at_once(scene: &Scene, change: impl Fn(usize, &Path)) {
    (0..3).for_each(|n| scene.cluster.pause(n));
    (0..3).for_each(|n| change(n, &scene.cluster.data_dir(n)));
    (0..3).for_each(|n| scene.cluster.resume(n));
}

fn delete(path: &Path) {
    let deleted = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    deleted.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

async fn all_start_whole(scene: &mut Scene) {
    (0..3).for_each(|n| scene.cluster.run(n));
    for n in 0..3 {
        scene.serves(n).await;
        scene.assert_whole(n).await;
    }
}

async fn all_repair_and_survive_a_crash(mut scene: Scene, what: &str) {
    scene.append(3).await;
    for n in 0..3 {
        scene.repaired(n, what).await;
        scene.alarm(n, "damage_repaired").await;
    }
    scene.append(3).await;
    (0..3).for_each(|n| scene.cluster.kill(n));
    all_start_whole(&mut scene).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_put_their_raft_logs_back() {
    let scene = scene(SEGMENT).await;
    on_all_at_once(&scene, |_, dir| delete(&dir.join("log")));
    all_repair_and_survive_a_crash(scene, "the files of the Raft log").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_put_their_whole_data_directories_back() {
    let scene = scene(SEGMENT).await;
    on_all_at_once(&scene, |n, dir| {
        // No snapshot is intact, which must not keep the other records from being put back.
        scene.damage(n, 10 * (n as u64 + 1));
        delete(dir);
    });
    all_repair_and_survive_a_crash(scene, "the files of group 0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_are_stopped_at_once_put_their_files_back_first() {
    let mut scene = scene(BLOB).await;
    for n in 0..3 {
        let dir = scene.cluster.data_dir(n);
        fs::rename(&dir, dir.with_extension("moved")).expect("the directory is moved");
        scene.cluster.stop(n).await;
    }
    all_start_whole(&mut scene).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_small_files_are_put_back() {
    let scene = scene(BLOB).await;
    on_all_at_once(&scene, |n, dir| match n {
        0 => fs::write(dir.join("identity.json"), "{}").expect("a write"),
        1 => delete(&dir.join("start.json")),
        _ => delete(&dir.join("groups/0/CURRENT")),
    });
    all_repair_and_survive_a_crash(scene, "the files of").await;
}

/// Deletes a node's groups, and returns the file that keeps it from putting them back.
fn block_groups(cluster: &Cluster, n: usize) -> PathBuf {
    let groups = cluster.data_dir(n).join("groups");
    cluster.pause(n);
    delete(&groups);
    fs::write(&groups, "").expect("a file in place of the directory");
    cluster.resume(n);
    groups
}

async fn logs(cluster: &Cluster, n: usize, text: &str) {
    let look = async || cluster.log(n).contains(text).then_some(()).ok_or_else(|| cluster.log(n));
    until(TIMEOUT, look).await.expect(text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_placement_waits_for_its_files() {
    let (cluster, _client) = placement::placed("groups = 2").await;
    let [_, follower, _] = placement::roles(&cluster).await;
    // With nothing to flush, only the search for dropped replicas meets the obstacle.
    for group in 0..2 {
        let request = TriggerSnapshotRequest { group };
        cluster.admin(follower).trigger_snapshot(request).await.expect("a snapshot");
    }
    let obstacle = block_groups(&cluster, follower);
    logs(&cluster, follower, "when the lost files are back").await;
    delete(&obstacle);
    let scene = Scene { cluster, kind: BLOB, incarnation: 0, records: 0 };
    scene.repaired(follower, "the files of group 1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_group_fails_puts_its_files_back_before_it_exits() {
    let mut scene =
        Scene::filled(BLOB, &format!("{NO_SCRUB}[state]\nflush_interval_s = 1\n")).await;
    let obstacle = block_groups(&scene.cluster, 2);
    // RocksDB refuses all writes after a flush has failed.
    let client = sdk(&scene.cluster);
    let has_failed = async || {
        client.append("filler", [quorate_local::noise(0, 100_000)]).await.expect("a majority");
        let log = scene.cluster.log(2);
        log.contains("exits when its files are back").then_some(()).ok_or(log)
    };
    until(TIMEOUT, has_failed).await.expect("the group fails");
    delete(&obstacle);
    assert_eq!(scene.cluster.ended(2).await.0, Some(74));
    (0..2).for_each(|n| scene.cluster.kill(n));
    scene.cluster.run(2);
    scene.cluster.wait_for(2, "has its own state", |now| now.applied_index > RECORDS).await;
    scene.assert_whole(2).await;
}
