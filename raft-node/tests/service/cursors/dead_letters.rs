//! Records that keep failing become dead letters, and no others do.

use std::{cell::Cell, time::Duration};

use quorate_client::{Client, Consume};
use quorate_raft_node::runtime;

use super::{alone, append, next, values};

fn consume(client: &Client, shared: bool) -> Consume {
    let consume = client.consume("{t}in", &format!("shared-{shared}")).dead_letter(2, "{t}out");
    if shared { consume.shared().max_records(1000) } else { consume }
}

#[tokio::test]
async fn restarts_do_not_count_for_records_that_nobody_saw() {
    let (_cluster, client) = alone().await;
    let restart = async |shared| {
        for _ in 0..3 {
            let consumer = consume(&client, shared).open().await.expect("a consumer");
            consumer.close().await.expect("it closes");
        }
    };
    restart(false).await;
    client.append("{t}in", ["0", "1"]).await.expect("an append");
    for shared in [false, true] {
        restart(shared).await;
        let mut consumer = consume(&client, shared).open().await.expect("a consumer");
        let delivery = next(&mut consumer).await;
        assert_eq!((delivery.batch.offsets(), delivery.deliveries), (0..2, 1), "shared: {shared}");
    }
}

/// As when an exception leaves a `with` block in Python.
#[tokio::test]
async fn a_record_counts_if_its_worker_closes_without_finishing_it() {
    let (_cluster, client) = alone().await;
    append(&client, 0..2).await;
    for shared in [false, true] {
        for expected in [(0..1, 1), (0..1, 2), (1..2, 1)] {
            let mut consumer = consume(&client, shared).open().await.expect("a consumer");
            let delivery = next(&mut consumer).await;
            assert_eq!((delivery.batch.offsets(), delivery.deliveries), expected);
            consumer.close().await.expect("it closes");
        }
    }
    assert_eq!(values(&client, "{t}out").await, [0, 0]);
}

#[tokio::test]
async fn only_the_record_that_crashes_its_worker_becomes_a_dead_letter() {
    let (_cluster, client) = alone().await;
    client.append("{t}in", ["0", "1", "2", "3"]).await.expect("an append");
    append(&client, 4..6).await;
    client.append("{t}in", ["6", "7"]).await.expect("an append");
    for (shared, letters) in [(false, 1), (true, 2)] {
        let saw_last = Cell::new(false);
        let workers = async {
            'workers: loop {
                let worker = consume(&client, shared).lease(Duration::from_millis(300));
                let mut consumer = worker.open().await.expect("a consumer");
                loop {
                    let delivery = next(&mut consumer).await;
                    for offset in delivery.batch.offsets() {
                        if offset == 2 {
                            // Its last acknowledgements are lost with it.
                            continue 'workers;
                        }
                        consumer.done_with(&delivery, offset..offset + 1);
                        saw_last.set(saw_last.get() || offset == 7);
                    }
                }
            }
        };
        // A shared cursor may deliver the last record while the lease of a crashed worker still runs.
        let finished = async {
            while !saw_last.get() || values(&client, "{t}out").await.len() < letters {
                runtime::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = workers => {}
            () = finished => {}
        }
    }
    assert_eq!(values(&client, "{t}out").await, [2, 2]);
}
