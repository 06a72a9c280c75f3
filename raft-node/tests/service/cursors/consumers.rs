//! A consumer goes on when the log changes under it, and when its program changes its mind.

use std::time::Duration;

use quorate_client::Missed;
use quorate_raft_node::runtime;

use super::{alone, append, next, pipe, values};

#[tokio::test]
async fn results_are_appended_after_the_log_forgot_the_producer() {
    let (_cluster, client) = alone().await;
    append(&client, 0..3).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    pipe(&mut consumer, 1).await;
    let mut results = client.read("{t}out").open().await.expect("a reader");
    let batch = results.next_batch().await.expect("an answer").expect("a batch");
    let (id, _) = batch.producer().expect("the consumer's");
    assert!(client.end_producer("{t}out", id, None).await.expect("it is forgotten"));
    pipe(&mut consumer, 2).await;
    assert_eq!(values(&client, "{t}out").await, [0, 1, 2]);
}

#[tokio::test]
async fn a_record_can_be_given_back_while_a_later_one_is_being_acknowledged() {
    let (cluster, client) = alone().await;
    append(&client, 0..2).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
    cluster.pause(0);
    consumer.done(&second);
    // The consumer's timer is on this thread, and is due earlier.
    runtime::sleep(Duration::from_millis(200)).await;
    consumer.give_back(&first, 0..1, Duration::ZERO);
    cluster.resume(0);
    consumer.close().await.expect("it closes");
}

#[tokio::test]
async fn giving_back_an_old_delivery_does_not_stop_the_next_claim() {
    let (_cluster, client) = alone().await;
    append(&client, 0..2).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
    consumer.give_back(&first, 0..1, Duration::ZERO);
    assert_eq!(next(&mut consumer).await.batch.offsets(), 0..1);
    consumer.give_back(&second, 1..2, Duration::ZERO);
    assert_eq!(next(&mut consumer).await.batch.offsets(), 1..2);
}

#[tokio::test]
async fn missed_records_add_up_until_the_program_asks() {
    let (_cluster, client) = alone().await;
    let consume = || client.consume("{t}in", "c").shared().open();
    consume().await.expect("a cursor");
    append(&client, 0..6).await;
    client.trim_log("{t}in", 2, None).await.expect("a trim");
    let mut consumer = consume().await.expect("a consumer");
    client.trim_log("{t}in", 5, None).await.expect("a trim");
    assert_eq!(next(&mut consumer).await.batch.offsets(), 5..6);
    assert_eq!(consumer.missed(), Some(Missed { offsets: 0..5, records: 5 }));
    assert_eq!(consumer.missed(), None);
}
