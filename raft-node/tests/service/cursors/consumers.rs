//! A consumer goes on when the log changes under it, and when its program changes its mind.

use std::time::Duration;

use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Batch, ClaimOptions, CursorMode, CursorPlace,
    Effect, ErrorKind, Missed,
};
use quorate_local::until;
use quorate_raft_node::runtime;

use super::{TIMEOUT, alone, append, next, pipe, values};

fn result(value: &'static str) -> Vec<AppendPart> {
    let batch = Batch::of([value]).expect("a batch");
    vec![AppendPart { log: "{t}out".to_owned(), batch, options: AppendOptions::default() }]
}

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
async fn a_failed_record_ends_the_later_deliveries_of_its_ordered_claim() {
    let (_cluster, client) = alone().await;
    append(&client, 0..3).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let earlier = next(&mut consumer).await;
    let failed = next(&mut consumer).await;
    let later = next(&mut consumer).await;
    consumer.fail(&failed, 1, "no", Duration::ZERO).await.expect("it is given back");
    assert_eq!(earlier.records().count(), 1);
    assert_eq!(later.records().count(), 0);
    for _ in 0..3 {
        assert_eq!(next(&mut consumer).await.records().count(), 1, "the next claim has all");
    }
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
    append(&client, 6..7).await;
    assert_eq!(next(&mut consumer).await.batch.offsets(), 6..7);
    assert_eq!(consumer.missed(), Some(Missed { offsets: 0..5, records: 5 }));
    assert_eq!(consumer.missed(), None);
    assert_eq!(client.cursor("{t}in", "c").await.expect("a cursor").missed_records, 5);
}

#[tokio::test]
async fn a_report_of_missed_records_outlasts_a_worker_that_got_no_records() {
    let (_cluster, client) = alone().await;
    let consume = || client.consume("{t}in", "c").open();
    consume().await.expect("a cursor").close().await.expect("it closes");
    append(&client, 0..3).await;
    client.trim_log("{t}in", 3, None).await.expect("a trim");
    consume().await.expect("a consumer").close().await.expect("it closes");
    let missed = consume().await.expect("a consumer").missed();
    assert_eq!(missed, Some(Missed { offsets: 0..3, records: 3 }));
}

#[tokio::test]
async fn results_are_appended_for_records_that_went_after_they_were_read() {
    let (_cluster, client) = alone().await;
    client.append("{t}in", ["0", "1", "2"]).await.expect("an append");
    let consumes = [
        client.consume("{t}in", "ordered"),
        client.consume("{t}in", "queue").shared().max_records(3),
    ];
    let mut working = Vec::new();
    for consume in &consumes {
        let mut consumer = consume.clone().open().await.expect("a consumer");
        working.push((next(&mut consumer).await, consumer));
    }
    client.trim_log("{t}in", 2, None).await.expect("a trim");
    for (consume, (delivery, mut consumer)) in consumes.into_iter().zip(working) {
        assert_eq!(consume.open().await.expect("another worker").missed(), None);
        consumer.append(&delivery, result("7")).await.expect("nobody has taken over");
    }
    assert_eq!(values(&client, "{t}out").await, [7, 7]);
}

#[tokio::test]
async fn results_do_not_pass_over_a_record_that_was_given_back() {
    let (_cluster, client) = alone().await;
    append(&client, 0..2).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
    consumer.give_back(&first, 0..1, Duration::ZERO);
    let error = consumer.append(&second, result("1")).await.expect_err("it comes again");
    assert_eq!((error.kind(), error.effect()), (ErrorKind::ClaimLost, Effect::None));
    assert_eq!(next(&mut consumer).await.batch.offsets(), 0..1);
}

#[tokio::test]
async fn an_earlier_state_does_not_replace_that_of_an_append() {
    let (_cluster, client) = alone().await;
    append(&client, 0..2).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
    consumer.set_state(&first, "earlier");
    consumer.done(&first);
    consumer.set_state(&second, "later");
    consumer.append(&second, result("1")).await.expect("an append");
    consumer.close().await.expect("it closes");
    assert_eq!(client.cursor("{t}in", "c").await.expect("a cursor").state, "later");
}

#[tokio::test]
async fn results_are_appended_after_an_append_was_cancelled() {
    let (cluster, client) = alone().await;
    append(&client, 0..2).await;
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
    {
        let mut cancelled = std::pin::pin!(consumer.append(&first, result("7")));
        cluster.pause(0);
        let sent = runtime::timeout(Duration::from_millis(200), &mut cancelled).await;
        cluster.resume(0);
        assert!(sent.is_err(), "the node can't have answered");
        let appended = || async { values(&client, "{t}out").await.pop().ok_or("nothing yet") };
        until(TIMEOUT, appended).await.expect("it takes effect");
    }
    consumer.append(&second, result("7")).await.expect("an append");
    assert_eq!(values(&client, "{t}out").await, [7, 7]);
}

/// The way that docs/applications/consuming.md describes.
#[tokio::test]
async fn another_source_is_copied_exactly_once() {
    let (_cluster, client) = alone().await;
    let create = Some((CursorMode::Ordered, CursorPlace::End));
    let claim = async || {
        let options =
            ClaimOptions { create, lease: Duration::from_millis(1), ..Default::default() };
        let claimed = client.claim("{t}out", "import", &options).await.expect("an answer");
        claimed.claim.map(|claim| (claim, claimed.state)).ok_or("somebody else has it")
    };
    let copy = async |claim, value: &'static str, place: &'static str| {
        let moved_on = Acknowledgement {
            log: "{t}out".to_owned(),
            cursor: "import".to_owned(),
            claim,
            state: Some(place.into()),
            ..Acknowledgement::default()
        };
        client.append_and_acknowledge(result(value), &[moved_on]).await
    };
    let (first, place) = until(TIMEOUT, claim).await.expect("a claim");
    assert_eq!(place, "");
    copy(first, "0", "line 1").await.expect("an append");
    let (second, place) = until(TIMEOUT, claim).await.expect("its lease is over");
    assert_eq!(place, "line 1");
    let late = copy(first, "1", "line 2").await.expect_err("it was replaced");
    assert_eq!((late.kind(), late.effect()), (ErrorKind::ClaimLost, Effect::None));
    copy(second, "1", "line 2").await.expect("an append");
    assert_eq!(values(&client, "{t}out").await, [0, 1]);
}

#[tokio::test]
async fn records_that_are_done_twice_count_once() {
    let (_cluster, client) = alone().await;
    append(&client, 0..2).await;
    let mut consumer = client.consume("{t}in", "c").shared().open().await.expect("a consumer");
    let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
    for delivery in [&first, &first, &second] {
        consumer.done(delivery);
        consumer.flush().await.expect("it arrives");
    }
    assert_eq!(client.cursor("{t}in", "c").await.expect("a cursor").offset, 2);
}

#[tokio::test]
async fn the_records_of_a_delivery_end_when_its_claim_is_lost() {
    let (_cluster, client) = alone().await;
    client.append("{t}in", ["a", "b", "c"]).await.expect("an append");
    let mut consumer = client.consume("{t}in", "c").open().await.expect("a consumer");
    let delivery = next(&mut consumer).await;
    let mut records = delivery.records();
    assert!(records.next().is_some() && consumer.confirm(&delivery).await);
    let moved = client.set_cursor("{t}in", "c", CursorMode::Ordered, Some(CursorPlace::End), None);
    moved.await.expect("a move");
    consumer.done_with(&delivery, 0..1);
    assert!(!consumer.confirm(&delivery).await && records.next().is_none());
    let refused = consumer.append(&delivery, result("incomplete")).await.expect_err("it is lost");
    assert_eq!((refused.kind(), refused.effect()), (ErrorKind::ClaimLost, Effect::None));
}

#[tokio::test]
async fn a_new_worker_claims_one_record_and_more_when_they_are_fast() {
    let (_cluster, client) = alone().await;
    client.append("{t}in", vec!["x"; 100]).await.expect("an append");
    let mut consumer = client.consume("{t}in", "c").shared().open().await.expect("a consumer");
    let mut sizes = Vec::new();
    while sizes.iter().sum::<usize>() < 100 {
        let delivery = next(&mut consumer).await;
        sizes.push(delivery.records().count());
        consumer.done(&delivery);
    }
    assert!(sizes[0] == 1 && sizes.len() < 20, "{sizes:?}");
}
