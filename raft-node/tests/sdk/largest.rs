//! The largest batch that is accepted can be read back.

use quorate_client::{
    Batch, Consistency, Endpoint, MAX_BATCH_BYTES, MAX_SMALL_RECORD_BYTES, OnUnmet, TailEvent,
};

use crate::sdk::{client, cluster::Cluster};

/// Exactly [`MAX_BATCH_BYTES`].
fn largest() -> Batch {
    // The bytes around a value in a batch of this size.
    const AROUND: usize = 8;
    let whole = MAX_SMALL_RECORD_BYTES - AROUND;
    let mut values = vec![
        quorate_local::noise(0, whole).into_bytes();
        MAX_BATCH_BYTES / MAX_SMALL_RECORD_BYTES - 1
    ];
    let rest = MAX_BATCH_BYTES - Batch::of(values.clone()).expect("a batch").bytes().len();
    values.push(vec![7; rest - AROUND]);
    let batch = Batch::of(values).expect("a batch");
    assert_eq!(batch.bytes().len(), MAX_BATCH_BYTES);
    batch
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_batch_comes_back_from_every_node() {
    let cluster = Cluster::start(3, "").await;
    let (client, batch) = (client(&cluster), largest());
    client.create_log("l", false).await.expect("a log");
    let producer = client.producer("l").open().await.expect("a producer");
    let ticket = producer.append_batch(batch.clone()).await.expect("admission");
    let position = ticket.await.expect("an append").position;
    for node in 0..3 {
        let at = Endpoint::new(&cluster.url(node)).expect("an address");
        let seen = Consistency::eventual().at_least(position.clone());
        let read = || client.read("l").at(&at).consistency(seen.clone());
        // By a call, on a shared stream, and forwarded by a node.
        let forwarded = Consistency::linearizable().on_unmet(OnUnmet::Forward);
        for read in [read(), read().max_records(1), read().consistency(forwarded)] {
            let what = format!("{read:?}");
            let mut reader = read.open().await.expect(&what);
            let back = reader.next_batch().await.expect(&what).expect("a batch");
            assert!(back.bytes() == batch.bytes(), "{what}");
        }
        let tail = client.tail("l").from_offset(0).at(&at).consistency(seen);
        let mut tail = tail.open().await.expect("a tail");
        loop {
            if let TailEvent::Batch(back) = tail.next().await.expect("the tail continues") {
                assert!(back.bytes() == batch.bytes());
                break;
            }
        }
    }
}
