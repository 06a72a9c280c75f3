//! In which form readers get packed batches.

use quorate_proto::v1::{
    Cleanup, CleanupChange, CleanupPolicy, KeyFilter, ReadFrom, SetTableLimitsRequest, TailRequest,
    read_from::From as Start,
};

use super::*;

fn tail_of(packings: &[Packing]) -> TailRequest {
    let from = Some(ReadFrom { from: Some(Start::Offset(0)) });
    TailRequest { log: LOG.into(), from, packings: codes(packings), ..Default::default() }
}

#[tokio::test]
async fn a_reader_gets_only_the_packings_that_it_accepts() {
    let (mut cluster, mut logs) = start(1, "").await;
    let expected = [batch(500_000), kafka(1).unpack().unwrap(), batch(10)];
    for part in [packed_part(zstd(&expected[0])), packed_part(kafka(1)), plain_part(&expected[2])] {
        send(&mut logs, part).await.unwrap();
    }
    for is_from_disk in [false, true] {
        if is_from_disk {
            cluster.stop(0).await;
            cluster.run(0);
            logs = cluster.logs(cluster.leader().await);
        }
        for accepted in [&BOTH[..0], &BOTH[..1], &BOTH[1..], BOTH] {
            let read = messages(&mut logs, accepting(accepted)).await.concat();
            let form = |packing: Packing| accepted.contains(&packing).then_some(packing);
            assert_eq!(forms(&read), [form(Packing::Zstd), form(Packing::Kafka), None]);
            assert!(contents(&read) == expected);
            let mut tail = logs.tail(tail_of(accepted)).await.unwrap().into_inner();
            let mut followed = Vec::new();
            while followed.len() < read.len() {
                followed.extend(tail.message().await.unwrap().expect("it goes on").batches);
            }
            assert!(followed == read);
        }
    }
    let unpacked = 4 * (expected[0].len() + expected[1].len());
    assert_eq!(cluster.metric(0, "quorate_read_unpacked_bytes_total").await, unpacked as f64);
}

#[tokio::test]
async fn answers_are_bounded_in_plain_bytes() {
    let (_cluster, mut logs) = start(1, "").await;
    let plain = batch(400_000);
    for _ in 0..5 {
        send(&mut logs, packed_part(zstd(&plain))).await.unwrap();
    }
    for accepted in [&BOTH[..0], BOTH] {
        for (max_bytes, expected) in [(0, vec![2, 2, 1]), (3 * plain.len() as u64, vec![2, 1])] {
            let read = messages(&mut logs, ReadRequest { max_bytes, ..accepting(accepted) }).await;
            assert_eq!(read.iter().map(Vec::len).collect::<Vec<_>>(), expected);
        }
    }
}

#[tokio::test]
async fn a_record_time_is_found_in_packed_batches() {
    let (_cluster, mut logs) = start(1, "").await;
    for timestamp_ms in [1_000, 2_000, 3_000] {
        send(&mut logs, packed_part(kafka(timestamp_ms))).await.unwrap();
    }
    let from = Some(ReadFrom { from: Some(Start::RecordTimestampMs(1_500)) });
    let read = messages(&mut logs, ReadRequest { from, ..accepting(BOTH) }).await.concat();
    assert_eq!(read.iter().map(|batch| batch.visible_from).collect::<Vec<_>>(), [2, 4]);
}

#[tokio::test]
async fn a_log_that_becomes_a_table_stores_plain_batches_and_filters_its_packed_ones() {
    let (_cluster, mut logs) = start(1, "").await;
    let part = packed_part(zstd(&batch(50_000)));
    send(&mut logs, part.clone()).await.unwrap();
    let cleanup = Some(Cleanup { policy: CleanupPolicy::Compact.into(), ..Default::default() });
    let change = SetTableLimitsRequest {
        expiry: None,
        unset: None,
        name: LOG.into(),
        limits: Some(Default::default()),
        cleanup: Some(CleanupChange { cleanup, retention: None, unset: None }),
        incarnation: None,
        single_log: false,
        revive: false,
    };
    logs.set_table_limits(change).await.expect("a table");
    send(&mut logs, part).await.unwrap();
    send(&mut logs, plain_part(&batch(50_000))).await.unwrap();
    assert_eq!(forms(&stored(&mut logs).await), [Some(Packing::Zstd), None, None]);

    let filter = Some(KeyFilter { keys: vec!["k".into()], prefixes: Vec::new() });
    let filtered = TailRequest { filter, ..tail_of(BOTH) };
    let open = async || logs.clone().tail(filtered.clone()).await;
    let tail = quorate_local::until(crate::service::cluster::TIMEOUT, open).await;
    let first = tail.unwrap().into_inner().message().await.unwrap().expect("a message");
    assert_eq!(first.rows.iter().map(|row| row.offset).collect::<Vec<_>>(), [0, 1, 2]);
}
