//! Packed batches stay unchanged when a node recovers.

use super::{super::salvage::Salvage, *};

const SHORT_LOG: &str = "[log]\nsegment_mb = 16\nretain_mb = 1\n";

/// Appends a batch of each packing, and returns their plain bytes. The first is large even when packed.
async fn append_both(logs: &mut Logs, round: u32) -> [Bytes; 2] {
    let value = "v".repeat(200_000) + &quorate_local::noise(round.into(), 100_000);
    let records = vec![Record { value: value.into(), ..Record::default() }];
    let large = RecordBatch { records }.encode_to_vec();
    let small = kafka(round.into());
    let small_plain = small.unpack().expect("it unpacks");
    send(logs, packed_part(zstd(&large))).await.expect("an append");
    send(logs, packed_part(small)).await.expect("an append");
    [large.into(), small_plain]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_packings_survive_a_snapshot_a_crash_and_a_salvage() {
    const ROUNDS: u32 = 40;
    let (mut cluster, mut logs) = start(3, SHORT_LOG).await;
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    cluster.stop(behind).await;
    let mut expected = append_both(&mut logs, 1).await.to_vec();
    let missed = cluster.applied(leader).await;
    for round in 2..ROUNDS {
        expected.extend(append_both(&mut logs, round).await);
    }
    for n in (0..3).filter(|n| *n != behind) {
        cluster.wait_for(n, "purges its log", |group| group.purged_index > missed).await;
    }
    let applied = cluster.applied(leader).await;
    cluster.run(behind);
    cluster.wait_for(behind, "catches up", |group| group.applied_index >= applied).await;

    // These two are not in the snapshot.
    let mut logs = cluster.logs(cluster.leader().await);
    expected.extend(append_both(&mut logs, ROUNDS).await);
    let batches = stored(&mut cluster.logs(behind)).await;
    let both = [Some(Packing::Zstd), Some(Packing::Kafka)];
    assert_eq!(forms(&batches), both.repeat(ROUNDS as usize));
    assert!(contents(&batches) == expected);

    (0..3).for_each(|n| cluster.kill(n));
    let salvage = Salvage::start(&cluster.config(behind), &[]).await;
    let read = ReadRequest { packings: codes(BOTH), ..all(LOG, Level::Eventual) };
    assert!(messages(&mut Logs::new(salvage.channel()), read).await.concat() == batches);
    salvage.stop().await;
}
