//! No replica is dropped while it may have the only intact copy of a record.

use std::time::Duration;

use quorate_proto::admin::v1::ChangeMembersRequest;

use super::*;

/// A scene in which only the returned follower has record 7 intact, and no node knows that.
async fn with_one_good_copy() -> (Scene, usize) {
    let scene = Scene::without_raft_logs(BLOB).await;
    let good = (scene.cluster.leader().await + 1) % 3;
    (1..3).for_each(|step| scene.damage((good + step) % 3, 7));
    (scene, good)
}

async fn remove(scene: &Scene, n: usize) -> Result<(), tonic::Status> {
    let remove = vec![n as u64 + 1];
    let mut request = tonic::Request::new(ChangeMembersRequest { remove, ..Default::default() });
    request.set_timeout(Duration::from_secs(4));
    scene.cluster.admin(scene.cluster.leader().await).change_members(request).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_waits_until_the_others_have_the_leaving_nodes_copy() {
    let (mut scene, good) = with_one_good_copy().await;
    until(TIMEOUT, || remove(&scene, good)).await.expect("a removal");
    scene.cluster.kill(good);
    scene.serves((good + 1) % 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_removed_once_its_records_are_given_up() {
    let (mut scene, good) = with_one_good_copy().await;
    scene.cluster.kill(good);
    let advises = async || {
        let refusal = remove(&scene, good).await.expect_err("it has the only copy");
        refusal.message().contains("give-up LOG --from 7 --before 8`").then_some(()).ok_or(refusal)
    };
    until(TIMEOUT, advises).await.expect("advice");
    let lost_nodes = [good as u64 + 1];
    until(TIMEOUT, || scene.give_up(7..8, &lost_nodes)).await.expect("placeholders");
    until(TIMEOUT, || remove(&scene, good)).await.expect("a removal");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_with_the_only_good_copy_is_not_rebuilt() {
    let (mut scene, good) = with_one_good_copy().await;
    scene.cluster.stop(good).await;
    let output = scene.cluster.rebuild(good, &["--delete-old-data"]);
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(75) && text.contains("only intact copy"), "{output:?}");
    scene.cluster.run(good);
    scene.serves(good).await;
    scene.assert_whole(good).await;
}
