//! Producers that count records, and records' own timestamps and null values, against real nodes.

use quorate_client::{
    Batch, BatchBuilder, Client, Consistency, CountingOptions, Effect, ErrorKind, ProducerId,
    table::TableOptions,
};

use super::{Cluster, client};

/// A record of the key "k" for each time. Each has a null header, and is large enough for a segment.
fn batch(times: &[i64]) -> Batch {
    let mut batch = BatchBuilder::new();
    for time in times {
        let (value, headers) = (Some(&[7; 20_000][..]), [("a", Some(&b""[..])), ("b", None)]);
        batch.push_nullable(Some(b"k"), value, &headers, Some(*time)).expect("a record");
    }
    batch.build().expect("a batch")
}

/// The offset and the timestamp of the first record of a read from this time.
async fn first(client: &Client, time: i64) -> Option<(u64, i64)> {
    let read = client.read("t").from_record_timestamp_ms(time).max_records(1);
    let batch = read.open().await.expect("a read").next_batch().await.expect("its answer")?;
    let (read, details) = batch.detailed_records().next()?.expect("a record");
    assert_eq!(details.null_headers, [1]);
    Some((read.offset, details.timestamp_ms.expect("a timestamp")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_recognises_retries_and_finds_record_times() {
    let mut cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    client.create_table("t", &TableOptions::default()).await.expect("a table");
    let producer = ProducerId::random();
    let append = async |epoch, sequence, times: &[i64]| {
        let options =
            CountingOptions { producer, epoch, sequence, may_resume: false, incarnation: None };
        client.append_counting("t", batch(times), &options).await
    };
    append(1, 0, &[-5, 30, 10]).await.expect("an append");
    append(1, 3, &[20, 40]).await.expect("an append");

    let leader = cluster.leader().await;
    cluster.stop(leader).await;
    let retry = append(1, 0, &[1, 2, 3]).await.expect("a retry");
    assert_eq!((retry.first_offset, retry.next_offset, retry.deduplicated), (0, 3, true));
    let gap = append(1, 6, &[0]).await.expect_err("a gap");
    assert_eq!((gap.kind(), gap.next_sequence()), (ErrorKind::SequenceGap, Some(5)));
    let beyond = append(1, 1 << 31, &[0]).await.expect_err("no such sequence");
    assert_eq!(beyond.kind(), ErrorKind::Invalid);
    assert_eq!(append(2, 0, &[35]).await.expect("a new epoch").first_offset, 5);
    let fenced = append(1, 5, &[0]).await.expect_err("the old epoch");
    assert_eq!((fenced.kind(), fenced.effect()), (ErrorKind::ProducerFenced, Effect::Unknown));

    for (time, found) in [(-9, Some((0, -5))), (15, Some((1, 30))), (31, Some((4, 40))), (41, None)]
    {
        assert_eq!(first(&client, time).await, found, "{time}");
    }
    let row = client.table("t").get("k", &Consistency::linearizable()).await.expect("a get").row;
    let row = row.expect("a row");
    assert_eq!((row.record_timestamp_ms, row.null_headers), (Some(35), vec![1]));
}
