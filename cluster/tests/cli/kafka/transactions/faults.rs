//! Commits that are interrupted after some of their partitions have been published.

use std::time::Duration;

use kafka_protocol::ResponseError::*;
use prost::Message;
use quorate_client::{ClaimOptions, Consistency, CursorMode, CursorPlace};
use quorate_proto::kafka::{TRANSACTION_TABLES, transaction_table};

use super::{
    BOTH, OPTION, await_cleanup,
    client::{LONG_MS, Producer},
    has_printed, staging_logs, start, values,
};
use crate::{
    cluster::Cluster,
    kafka::{groups::client::result, harness::Gateway},
    sites::block_on,
};

/// The fields of a transaction's row that name its cursors.
#[derive(Message)]
struct Row {
    #[prost(uint64, tag = "7")]
    number: u64,
    #[prost(message, optional, tag = "10")]
    staging: Option<Staging>,
}

#[derive(Message)]
struct Staging {
    #[prost(fixed64, tag = "1")]
    nonce: u64,
}

const BLOCKER: &str = "a gateway that hangs";

/// Makes the commit of the producer's open transaction wait for `out/1`, by claiming its cursor there. Unlike a fence,
/// that can be undone.
fn block(cluster: &Cluster, producer: &Producer) {
    let id = producer.id.as_str();
    let table = transaction_table(crc32c::crc32c(id.as_bytes()) as usize % TRANSACTION_TABLES);
    let client = cluster.client();
    block_on(async {
        let table = client.table(&table);
        let found = table.get(format!("id/{id}"), &Consistency::linearizable()).await.unwrap();
        let Row { number, staging } = Row::decode(found.row.unwrap().value).unwrap();
        let cursor = format!("_progress.txn.{:016x}.{number}", staging.unwrap().nonce);
        let options = ClaimOptions {
            worker: BLOCKER.to_owned(),
            lease: Duration::from_secs(24 * 3600),
            create: Some((CursorMode::Ordered, CursorPlace::End)),
            ..ClaimOptions::default()
        };
        client.claim("out/1", &cursor, &options).await.unwrap();
    });
}

pub(super) fn unblock(cluster: &Cluster) {
    let client = cluster.client();
    block_on(async {
        for cursor in client.cursors("out/1").await.unwrap() {
            if cursor.claims.iter().any(|claim| claim.worker == BLOCKER) {
                client.delete_cursor("out/1", &cursor.name).await.unwrap();
            }
        }
    });
}

/// Sends a commit that publishes `out`, and then waits for `out/1`. The request stays unanswered.
pub(super) fn commit_half(cluster: &Cluster, producer: &mut Producer) {
    producer.add(&BOTH).unwrap();
    for log in BOTH {
        producer.produce(log, &["a", "b"]).unwrap();
    }
    block(cluster, producer);
    producer.connection.send(3, &producer.end_request(true));
    cluster.wait("the first partition", |cluster| cluster.next_offset("out") == 2);
}

#[test]
fn another_gateway_finishes_the_commit_of_one_that_was_killed() {
    let cluster = Cluster::of(1);
    let mut first = start(&cluster);
    let mut producer = Producer::start(first.connect(), "copier");
    commit_half(&cluster, &mut producer);
    first.process.kill().unwrap();
    unblock(&cluster);
    assert_eq!(values(&cluster, "out/1"), "");
    // The sweep trims the table's log from time to time.
    let staging = staging_logs(&cluster).remove(0);
    let (table, _) = staging.rsplit_once('/').unwrap();
    cluster.ok(&["log", "trim", table, "--before", &cluster.next_offset(table).to_string()]);

    // No client asks for it, and this gateway doesn't even serve transactions.
    let mut second = Gateway::start(&cluster, &["--broker-id", "2"]);
    cluster.wait("the second partition", |cluster| cluster.next_offset("out/1") > 0);
    await_cleanup(&cluster, &BOTH);
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b", "a b"]);

    // Flink commits again after its restart, without InitProducerId.
    second.process.kill().unwrap();
    first.restart(&cluster);
    assert_eq!(producer.on(first.connect()).commit(), Ok(()));
}

#[test]
fn a_paused_gateway_publishes_nothing_again_and_a_new_producer_waits_for_the_commit() {
    let cluster = Cluster::of(1);
    let first = start(&cluster);
    let second = Gateway::start(&cluster, &[OPTION]);
    let mut producer = Producer::start(first.connect(), "copier");
    commit_half(&cluster, &mut producer);
    first.process.pause().unwrap();

    let mut successor = Producer::new(second.connect(), "copier");
    cluster.wait("the new producer to be held up", |_| {
        let answer = successor.connection.call(4, &successor.init_request(LONG_MS));
        result(answer.error_code).expect_err("the commit is unfinished") == ConcurrentTransactions
    });
    unblock(&cluster);
    successor.init(LONG_MS).unwrap();
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b", "a b"]);

    first.process.resume().unwrap();
    let mut successor = successor.on(first.connect());
    successor.write(&BOTH, "c");
    successor.commit().unwrap();
    await_cleanup(&cluster, &BOTH);
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b c", "a b c"]);
}

#[test]
fn commits_appear_once_while_leaders_are_killed() {
    let mut cluster = Cluster::start();
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    let mut expected = Vec::new();
    for round in 0..2 {
        let leader = cluster.leader();
        let value = format!("v{round}");
        producer.write(&BOTH, &value);
        let mut repeating = producer.on(gateway.connect());
        producer.connection.send(3, &producer.end_request(true));
        cluster.kill_node(leader);
        repeating.commit().unwrap();
        cluster.start_node(leader);
        expected.push(value);
        // The unanswered request must not end the next transaction.
        producer = repeating;
        producer.write(&BOTH, "aborted");
        producer.abort().unwrap();
    }
    assert_eq!(BOTH.map(|log| values(&cluster, log)), [expected.join(" "), expected.join(" ")]);
}

#[test]
fn an_operator_gives_up_a_blocked_commit_by_deleting_its_staging_log() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    commit_half(&cluster, &mut producer);
    let staging = staging_logs(&cluster).remove(0);
    cluster.wait("the report", |_| has_printed(&gateway, "is waiting: out/1"));
    let advice = format!("{} '{staging}'", cluster.printed("log delete"));
    assert!(has_printed(&gateway, &advice), "{}", gateway.process.last_lines(3));
    let mut producer = producer.on(gateway.connect());
    assert_eq!(producer.state(), "PrepareCommit");

    cluster.ok(&["log", "delete", &staging, "--yes"]);
    assert_eq!(producer.commit(), Err(ProducerFenced));
    cluster.wait("the report", |_| has_printed(&gateway, "gave up the commit"));
    unblock(&cluster);
    await_cleanup(&cluster, &BOTH);
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b", ""]);

    // An open transaction whose staging log is gone can't commit the rest of its records.
    let mut next = Producer::start(gateway.connect(), "copier");
    next.write(&["out"], "lost");
    cluster.ok(&["log", "delete", &staging_logs(&cluster)[0], "--yes"]);
    assert_eq!(next.commit(), Err(ProducerFenced));
}
