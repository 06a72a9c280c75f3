//! Damage in the same table file on every replica stops no node, and the advice about it works.

use super::*;

async fn filled() -> Scene {
    Scene::filled(TABLE, &format!("{NO_SCRUB}{SHORT_LOG}")).await
}

/// Trims, and checks that all nodes are whole and that a new replica gets the rest.
async fn give_up(mut scene: Scene, before: u64) {
    sdk(&scene.cluster).trim_log(LOG, before, None).await.expect("a trim");
    scene.append(1).await;
    for n in 0..3 {
        scene.repaired(n, "group 0").await;
    }
    scene.cluster.stop(0).await;
    let output = scene.cluster.rebuild(0, &[]);
    assert!(output.status.success(), "{output:?}");
    scene.cluster.run(0);
    let ask = async || read(&mut scene.cluster.logs(0), all(LOG, Level::Linearizable)).await;
    let (values, _) = until(TIMEOUT, ask).await.expect("a read");
    assert!(values.into_iter().eq((before..scene.records).map(|offset| scene.value(offset))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_lost_batch_does_not_take_its_block_with_it() {
    let mut scene = filled().await;
    scene.damage_all(SCRUB, |scene, n| scene.damage(n, 20)).await;
    assert_eq!(scene.advised_trim(0).await, 21);
    give_up(scene, 21).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_with_different_damage_in_the_same_block_end_up_whole() {
    let mut scene = filled().await;
    scene.damage_all(SCRUB, |scene, n| scene.damage(n, 20 + n as u64)).await;
    for n in 0..3 {
        scene.repaired(n, "group 0").await;
        scene.assert_whole(n).await;
    }
}

/// Overwrites record 20, and the key and the header of the next one.
fn destroy_a_key(scene: &Scene, n: usize) {
    let text = marker(20);
    for path in scene.state_files(n, "sst") {
        let mut bytes = fs::read(&path).expect("a table file");
        if let Some(at) = memchr::memmem::find(&bytes, text.as_bytes()) {
            bytes[at..at + TABLE.record_bytes + 200].fill(0);
            fs::write(path, bytes).expect("a write");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_keys_stop_neither_appends_nor_the_advised_trim() {
    let mut scene = filled().await;
    scene.damage_all(SCRUB, destroy_a_key).await;
    // Each pass of the scrub flushes a file, and a few files start a compaction.
    let append_until_compacted = async || {
        scene.append(1).await;
        let has_failed = |n| scene.cluster.log(n).contains("compactions are suspended");
        (0..3).all(has_failed).then_some(()).ok_or("no compaction has met the damage")
    };
    until(TIMEOUT, append_until_compacted).await.expect("a compaction");
    let leader = scene.cluster.leader().await;
    let before = scene.advised_trim(leader).await;
    let within = quorate_proto::v1::TrimLogRequest {
        name: LOG.to_owned(),
        before_offset: 21,
        ..Default::default()
    };
    refused(
        scene.cluster.logs(scene.cluster.leader().await).trim_log(within).await,
        ErrorKind::Corrupt,
    );
    give_up(scene, before).await;
}
