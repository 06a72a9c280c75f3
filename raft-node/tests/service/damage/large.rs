//! Repair carries records of the largest size.

use quorate_state_machine::limits::MAX_RECORD_BYTES;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_records_are_repaired_from_other_replicas() {
    let record_bytes = MAX_RECORD_BYTES - marker(0).len();
    let mut scene =
        Scene::start(Kind { record_bytes, ..SEGMENT }, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    scene.append(3).await;
    // The second round pushes the last record out of the Raft log.
    for _ in 0..2 {
        scene.settle(0..3).await;
    }
    scene.damage_all(SCRUB, |scene, n| scene.damage(n, n as u64)).await;
    for n in 0..3 {
        scene.repaired(n, "group 0").await;
        scene.assert_whole(n).await;
        scene.serves(n).await;
    }
}
