//! The same damage on every replica costs only its batches, and the advice about it works.

use quorate_client::Consistency;
use quorate_proto::v1::{Retention, SetRetentionRequest};

use std::{collections::BTreeMap, os::unix::fs::MetadataExt as _};

use super::*;

async fn filled() -> Scene {
    Scene::filled(TABLE, &format!("{NO_SCRUB}{SHORT_LOG}")).await
}

/// Follows the advice, and checks that all nodes are whole and that a new replica gets the rest.
async fn give_up(mut scene: Scene, advised: Range<u64>) {
    let end = until(TIMEOUT, || scene.give_up(advised.clone(), &[])).await.expect("placeholders");
    let repeated = until(TIMEOUT, || scene.give_up(advised.clone(), &[])).await;
    assert_eq!(repeated.expect("the same answer"), end);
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
    let lost = advised.start..end;
    let value = |offset| if lost.contains(&offset) { String::new() } else { scene.value(offset) };
    assert!(values.into_iter().eq((0..scene.records).map(value)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_raft_log_repairs_all_states() {
    // The Raft logs lose their first entries, so that applying them again is no way out.
    let settings = format!("{NO_SCRUB}[log]\nsegment_mb = 16\nretain_mb = 4\ncache_mb = 1\n");
    let mut scene = Scene::start(BLOB, &settings).await;
    scene.settle(0..3).await;
    scene.append(RECORDS).await;
    scene.settle(0..3).await;
    (0..3).for_each(|n| scene.damage(n, 7));
    (0..2).for_each(|n| scene.damage_raft_log(n, 7));
    scene.serves(0).await;
    for n in 0..3 {
        scene.repaired(n, "offset 7 ").await;
        scene.assert_whole(n).await;
    }
}

async fn a_follower_catches_up_without_the_lost_batch(kind: Kind) {
    let mut scene = Scene::start(kind, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    let leader = scene.leave_one_behind().await;
    for n in 0..2 {
        scene.purged(n).await;
        scene.damage(n, 7);
    }
    let applied = scene.cluster.applied(leader).await;
    scene.cluster.run(2);
    scene.cluster.wait_for(2, "catches up", |now| now.applied_index >= applied).await;
    refused(read(&mut scene.cluster.logs(2), all(LOG, Level::Eventual)).await, ErrorKind::Corrupt);
    give_up(scene, 7..8).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_without_a_batch_that_is_lost_in_a_segment() {
    a_follower_catches_up_without_the_lost_batch(SEGMENT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_without_a_batch_that_is_lost_in_a_blob_file() {
    a_follower_catches_up_without_the_lost_batch(BLOB).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_lost_batch_does_not_take_its_block_with_it() {
    let mut scene = filled().await;
    scene.damage_all(SCRUB, |scene, n| scene.damage(n, 20)).await;
    assert_eq!(scene.advised_loss(0).await, 20..21);
    give_up(scene, 20..21).await;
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
pub(super) fn destroy_a_key(scene: &Scene, n: usize) {
    let text = marker(20);
    // After a compaction, the snapshot has a copy in a file of its own.
    let mut paths = scene.state_files(n, "sst");
    paths.extend(files(&scene.cluster.data_dir(n).join("groups/0/snapshots"), "sst"));
    let with_inode = |path: PathBuf| (fs::metadata(&path).expect("a table file").ino(), path);
    let distinct: BTreeMap<u64, PathBuf> = paths.into_iter().map(with_inode).collect();
    for path in distinct.into_values() {
        let mut bytes = fs::read(&path).expect("a table file");
        if let Some(at) = memchr::memmem::find(&bytes, text.as_bytes()) {
            bytes[at..at + TABLE.record_bytes + 200].fill(0);
            fs::write(path, bytes).expect("a write");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_from_before_the_snapshot_repair_lost_keys() {
    // The Raft logs lose their first entries, so that applying them again is no way out.
    let settings = format!("{NO_SCRUB}[log]\nsegment_mb = 16\nretain_mb = 4\ncache_mb = 1\n");
    let mut scene = Scene::start(TABLE, &settings).await;
    scene.settle(0..3).await;
    scene.append(RECORDS).await;
    scene.settle(0..3).await;
    for n in 0..3 {
        scene.cluster.wait_for(n, "purges its log", |now| now.purged_index > 0).await;
    }
    for n in 0..3 {
        scene.cluster.kill(n);
        destroy_a_key(&scene, n);
        // A start begins a segment, which is more than the short retention.
        scene.cluster.write_config(n, &format!("{SCRUB}[log]\nsegment_mb = 16\n"));
    }
    (0..3).for_each(|n| scene.cluster.run(n));
    for n in 0..3 {
        scene.repaired(n, "group 0").await;
        scene.assert_whole(n).await;
    }
    scene.serves(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_without_batches_whose_keys_are_lost() {
    let mut scene = Scene::start(TABLE, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    scene.leave_one_behind().await;
    for n in 0..2 {
        scene.purged(n).await;
    }
    // A running node would repair the block from its cache.
    for n in 0..2 {
        scene.cluster.kill(n);
        destroy_a_key(&scene, n);
    }
    (0..3).for_each(|n| scene.cluster.run(n));
    scene.cluster.wait_for(2, "catches up", |now| now.applied_index > RECORDS).await;
    refused(read(&mut scene.cluster.logs(2), all(LOG, Level::Eventual)).await, ErrorKind::Corrupt);
    // The group needs the follower for its majority.
    scene.cluster.kill(0);
    scene.append(1).await;
    scene.cluster.run(0);
    let advised = scene.advised_loss(2).await;
    let names_no_batch = async || {
        let refusal =
            scene.give_up(advised.start + 1..advised.end, &[]).await.expect_err("no known start");
        refusal.message().contains("no lost batch begins").then_some(()).ok_or(refusal)
    };
    until(TIMEOUT, names_no_batch).await.expect("a reason");
    give_up(scene, advised).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_keys_stop_neither_appends_nor_giving_them_up() {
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
    let advised = scene.advised_loss(leader).await;
    let within = quorate_proto::v1::TrimLogRequest {
        name: LOG.to_owned(),
        before_offset: 21,
        ..Default::default()
    };
    refused(
        scene.cluster.logs(scene.cluster.leader().await).trim_log(within).await,
        ErrorKind::Corrupt,
    );
    give_up(scene, advised).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_waits_at_lost_keys_and_stops_no_other_log() {
    let mut scene = filled().await;
    limit(&scene, LOG, RECORDS).await;
    scene.damage_all(SCRUB, destroy_a_key).await;
    let advised = scene.advised_loss(scene.cluster.leader().await).await;
    scene.append(21).await;
    limit(&scene, "filler", 1).await;
    let client = sdk(&scene.cluster);
    let reaches = async |name: &str, start: u64| {
        let (log, _) =
            client.describe_log(name, &Consistency::linearizable()).await.expect("a log");
        (log.start_offset >= start).then_some(()).ok_or(log.start_offset)
    };
    until(TIMEOUT, || reaches("filler", 1)).await.expect("the other log's retention");
    until(TIMEOUT, || scene.give_up(advised.clone(), &[])).await.expect("placeholders");
    scene.append(10).await;
    until(TIMEOUT, || reaches(LOG, 31)).await.expect("its own retention");
}

async fn limit(scene: &Scene, name: &str, max_records: u64) {
    let retention = Some(Retention { max_records: Some(max_records), ..Default::default() });
    let request = SetRetentionRequest { name: name.to_owned(), retention, ..Default::default() };
    let leader = scene.cluster.leader().await;
    scene.cluster.logs(leader).set_retention(request).await.expect("retention");
}
