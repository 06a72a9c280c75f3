//! The largest batch that can be appended can also be read and followed.

use quorate_client::{Batch, MAX_BATCH_BYTES, MAX_SMALL_RECORD_BYTES, ReadBatch, TailEvent};

use crate::sdk::cluster::Cluster;

/// Exactly [`MAX_BATCH_BYTES`].
fn largest() -> Batch {
    // Bytes around a value in a batch of this size.
    const AROUND: usize = 8;
    let value = |bytes: usize| vec![7_u8; bytes];
    let whole = MAX_SMALL_RECORD_BYTES - AROUND;
    let mut values = vec![value(whole); MAX_BATCH_BYTES / MAX_SMALL_RECORD_BYTES - 1];
    let rest = MAX_BATCH_BYTES - Batch::of(values.clone()).unwrap().bytes().len();
    values.push(value(rest - AROUND));
    let batch = Batch::of(values).unwrap();
    assert_eq!(batch.bytes().len(), MAX_BATCH_BYTES);
    batch
}

#[tokio::test]
async fn the_largest_batch_comes_back() {
    let cluster = Cluster::start().await;
    let (client, batch) = (cluster.client(), largest());
    let producer = client.producer("l").open().await.unwrap();
    producer.append_batch(batch.clone()).await.unwrap().await.unwrap();
    let same = |read: &ReadBatch| assert!(read.bytes() == batch.bytes());
    // The first one seems small enough to share a stream, the second one is a call of its own.
    for read in [client.read("l").max_records(1), client.read("l")] {
        let mut reader = read.open().await.unwrap();
        same(&reader.next_batch().await.unwrap().unwrap());
    }
    let mut tail = client.tail("l").from_offset(0).open().await.unwrap();
    loop {
        if let TailEvent::Batch(read) = tail.next().await.unwrap() {
            same(&read);
            break;
        }
    }
}
