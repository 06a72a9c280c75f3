//! A topic's producer and consumer in the Rust SDK.

use std::time::Duration;

use quorate_client::{Client, Consumer, CursorPlace, Delivery, ErrorKind, Record, topic::log_name};

use super::with_orders;
use crate::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(60);

fn run(cluster: &Cluster, test: impl AsyncFnOnce(Client)) {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::builder().endpoints([cluster.endpoints()]).request_timeout(TIMEOUT);
        tokio::time::timeout(2 * TIMEOUT, test(client.build().unwrap()))
            .await
            .expect("it ends in time");
    });
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn open(client: &Client) -> Consumer {
    client.consume_topic("orders", "c").lease(5 * TIMEOUT).max_records(1).open().await.unwrap()
}

/// `partition:value:deliveries` of the first record.
fn shown(delivery: &Delivery) -> String {
    let value = delivery.batch.records().next().unwrap().unwrap().record.value;
    format!("{}:{}:{}", delivery.partition(), value.escape_ascii(), delivery.deliveries)
}

#[test]
fn a_partition_is_handed_over_only_after_its_delivery_and_that_is_no_attempt() {
    run(&with_orders(2), async |client| {
        for index in 0..2 {
            client.append(&log_name("orders", index), ["a", "b"]).await.unwrap();
        }
        let mut first = open(&client).await;
        let busy = [first.next().await.unwrap(), first.next().await.unwrap()];
        assert_ne!(busy[0].partition(), busy[1].partition(), "one delivery for each partition");
        let mut second = open(&client).await;
        until(|| first.partitions().len() == 1 && second.partitions().len() == 1).await;
        let early = tokio::time::timeout(Duration::from_secs(1), second.next()).await;
        assert!(early.is_err(), "the first worker is still busy");
        for delivery in &busy {
            first.set_state(delivery, delivery.log().to_owned());
            first.done(delivery);
        }
        let moved = second.next().await.unwrap();
        assert_eq!(shown(&moved), format!("{}:b:1", moved.partition()));
        assert_eq!(moved.state(), moved.log());
        first.close().await.unwrap();
        assert_eq!(shown(&second.next().await.unwrap()), format!("{}:b:1", 1 - moved.partition()));
    });
}

#[test]
fn a_refused_partition_stops_none_of_those_that_share_its_stream() {
    run(&with_orders(12), async |client| {
        let producer = client.topic_producer("orders").await.unwrap();
        for round in 0..2 {
            // Records without a key go to each partition in turn.
            for sent in producer.send_all(["x"; 12]).await.unwrap() {
                let is_fenced = round == 1 && sent.partition == 5;
                let expected = if is_fenced { Err(ErrorKind::Fenced) } else { Ok(round) };
                let offset = sent.ticket.await.map(|appended| appended.first_offset);
                assert_eq!(offset.map_err(|error| error.kind()), expected);
            }
            client.fence("orders/5", None, None).await.unwrap();
        }
    });
}

#[test]
fn added_partitions_are_written_and_are_read_from_their_start() {
    run(&with_orders(2), async |client| {
        let producer = client.topic_producer("orders").await.unwrap();
        let send = async |value: &'static str| {
            let sent = producer.send(Record::new(value).with_key("abc")).await.unwrap();
            sent.ticket.await.unwrap();
            sent.partition
        };
        assert_eq!(send("old").await, 1);
        let from_end = client.consume_topic("orders", "c").start_at(CursorPlace::End);
        from_end.clone().open().await.unwrap().close().await.unwrap();
        client.topics().grow("orders", 4).await.unwrap();
        until(|| producer.partitions() == 4).await;
        assert_eq!(send("new").await, 3);
        assert_eq!(shown(&from_end.open().await.unwrap().next().await.unwrap()), "3:new:1");
        assert_eq!(client.cursor("orders/1", "c").await.unwrap().offset, 1);
    });
}

#[test]
fn a_lost_partition_stops_only_itself_and_a_deleted_topic_ends_the_worker() {
    run(&with_orders(3), async |client| {
        let mut worker = open(&client).await;
        until(|| worker.partitions() == [0, 1, 2]).await;
        client.delete_log("orders/1", None).await.unwrap();
        while worker.partitions() != [0, 2] {
            let next = tokio::time::timeout(Duration::from_millis(20), worker.next()).await;
            assert!(next.is_err(), "the worker only waits, but got {next:?}");
        }
        client.append("orders/2", ["a"]).await.unwrap();
        assert_eq!(shown(&worker.next().await.unwrap()), "2:a:1");
        client.topics().recreate("orders", 1).await.unwrap();
        client.append("orders/1", ["b"]).await.unwrap();
        assert_eq!(shown(&worker.next().await.unwrap()), "1:b:1");
        client.topics().delete("orders").await.unwrap();
        assert_eq!(worker.next().await.unwrap_err().kind(), ErrorKind::LogNotFound);
    });
}

#[test]
fn no_record_overtakes_one_that_has_failed() {
    run(&with_orders(1), async |client| {
        client.append("orders", ["a", "b"]).await.unwrap();
        let mut worker = client.consume_topic("orders", "c").max_records(2).open().await.unwrap();
        let delivery = worker.next().await.unwrap();
        let mut records = delivery.records();
        let first = records.next().unwrap().unwrap();
        worker.fail(&delivery, first.offset, "no", Duration::ZERO).await.unwrap();
        assert!(records.next().is_none());
        worker.done(&delivery);
        assert_eq!(shown(&worker.next().await.unwrap()), "0:a:2");
    });
}
