//! Kafka's transactions. `quorate read` shows what has been published.

pub mod client;
mod decided;
mod faults;
mod groups;
mod limits;
mod orphans;
mod sequences;
mod sites;
mod switch;

use std::net::Shutdown;

use kafka_protocol::{
    ResponseError::{self, *},
    messages::{
        DescribeProducersRequest, FindCoordinatorRequest, ListTransactionsRequest,
        describe_producers_request::TopicRequest,
    },
    protocol::Request,
};

use self::client::{LONG_MS, Producer};
use super::{
    fetch,
    groups::client::{Member, TOPIC, result},
    harness::{Connection, Gateway, text, topic},
    security::log_in,
};
use crate::{cluster::Cluster, placement_services::group_of};

const OPTION: &str = "--kafka-transactions";
const BOTH: [&str; 2] = ["out", "out/1"];

/// A gateway with transactions, and the topics `out` and [`TOPIC`] with two partitions each.
fn start(cluster: &Cluster) -> Gateway {
    let gateway = Gateway::start(cluster, &[OPTION]);
    for name in ["out", TOPIC] {
        gateway.connect().create_topic(name, 2, &[]);
    }
    gateway
}

/// The values of a log, separated by spaces.
fn values(cluster: &Cluster, log: &str) -> String {
    cluster.ok(&["read", log, "--partition", "0"]).lines().collect::<Vec<_>>().join(" ")
}

fn has_printed(gateway: &Gateway, words: &str) -> bool {
    gateway.process.output().unwrap().contains(words)
}

fn staging_logs(cluster: &Cluster) -> Vec<String> {
    let listed = cluster.ok(&["log", "list", "_kafka/txn/"]);
    listed.split_whitespace().filter(|word| word.contains("}/")).map(str::to_owned).collect()
}

fn await_cleanup(cluster: &Cluster, logs: &[&str]) {
    cluster.wait("the deletion of the cursors", |cluster| {
        logs.iter().all(|log| {
            !cluster.ok(&["cursor", "list", log, "--partition", "0"]).contains("_progress.txn.")
        })
    });
}

#[test]
fn a_transaction_publishes_the_largest_record_between_small_ones() {
    let cluster = Cluster::of(1);
    crate::large_records::await_level(&cluster);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "large");
    let largest = "v".repeat(quorate_client::MAX_RECORD_BYTES);
    producer.add(&BOTH).unwrap();
    producer.produce("out", &["a", &largest, "b"]).unwrap();
    producer.produce("out/1", &[&largest[..2 << 20]]).unwrap();
    producer.commit().unwrap();
    await_cleanup(&cluster, &BOTH);
    assert!(values(&cluster, "out") == format!("a {largest} b"));
    assert!(values(&cluster, "out/1") == largest[..2 << 20]);
}

#[test]
fn readers_see_all_of_a_committed_transaction_and_nothing_of_an_aborted_one() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    assert_eq!((producer.epoch, producer.state().as_str()), (0, "Empty"));
    assert_eq!(producer.commit(), Err(InvalidTxnState));

    producer.add(&BOTH).unwrap();
    assert_eq!(producer.produce("out", &["a", "b"]), Ok(0));
    let repeated = producer.produce_request("out", &["c"]);
    assert_eq!([producer.send(&repeated), producer.send(&repeated)], [Ok(2), Ok(0)]);
    assert_eq!(producer.produce("out/1", &["d"]), Ok(0));
    assert_eq!(producer.on(gateway.connect()).produce(TOPIC, &["x"]), Err(InvalidTxnState));
    assert_eq!(BOTH.map(|log| cluster.next_offset(log)), [0, 0]);
    producer.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b c", "d"]);
    assert_eq!([producer.commit(), producer.abort()], [Ok(()), Err(InvalidTxnState)]);

    producer.write(&BOTH, "aborted");
    producer.abort().unwrap();
    assert_eq!([producer.abort(), producer.commit()], [Ok(()), Err(InvalidTxnState)]);

    // An open transaction holds up no other writer, whose records make its offsets too low.
    producer.add(&["out"]).unwrap();
    assert_eq!(producer.send(&repeated), Ok(3), "a late copy from an earlier transaction");
    assert_eq!(producer.produce("out", &["e"]), Ok(3));
    assert_eq!(gateway.connect().append("out", (-1, -1, -1), &["plain"]), Ok(3));
    producer.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["a b c plain e", "d"]);

    await_cleanup(&cluster, &BOTH);
    let [staging] = &staging_logs(&cluster)[..] else { panic!("an epoch has one staging log") };
    cluster.wait("the trim", |cluster| values(cluster, staging).is_empty());
}

#[test]
fn a_large_transaction_keeps_its_order_and_its_compression() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "bulk");
    producer.add(&BOTH).unwrap();
    let value = |number: usize| format!("{number:03}{}", "v".repeat(100_000));
    for number in 0..100 {
        let offset = producer.produce(BOTH[number % 2], &[&value(number)]);
        assert_eq!(offset, Ok(number as i64 / 2));
    }
    producer.commit().unwrap();
    for (first, log) in BOTH.into_iter().enumerate() {
        let expected: Vec<String> = (first..100).step_by(2).map(value).collect();
        assert!(values(&cluster, log) == expected.join(" "), "{log} has other records");
    }
    let fetched = fetch::fetch(&mut gateway.connect(), &fetch::request("out", &[0], 1 << 20));
    let bytes = fetched[0].records.clone().unwrap();
    for batch in quorate_packing::kafka::batches(&bytes) {
        let (header, _) = batch.unwrap();
        assert_eq!((header.attributes, header.producer_id), (quorate_packing::kafka::ZSTD, -1));
    }
    assert!((1..10_000).contains(&bytes.len()), "{} bytes", bytes.len());
}

#[test]
fn a_new_epoch_or_a_timeout_aborts_the_transaction_and_fences_its_producer() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut zombie = Producer::start(gateway.connect(), "copier");
    zombie.write(&BOTH, "zombie");
    let mut producer = Producer::start(gateway.connect(), "copier");
    assert_eq!((producer.producer_id, producer.epoch), (zombie.producer_id, 1));
    assert_eq!(zombie.produce("out", &["zombie"]), Err(InvalidProducerEpoch));
    assert_eq!(
        [zombie.commit(), zombie.add(&BOTH), zombie.init(LONG_MS)],
        [Err(ProducerFenced); 3]
    );
    let old_version = zombie.connection.call(1, &zombie.end_request(true));
    assert_eq!(result(old_version.error_code), Err(InvalidProducerEpoch));

    // A producer raises its own epoch, and repeats that request after a lost answer.
    let mut before = producer.on(gateway.connect());
    producer.init(1000).unwrap();
    before.init(1000).unwrap();
    assert_eq!([producer.epoch, before.epoch], [2, 2]);

    producer.add(&BOTH).unwrap();
    // On a slow machine, the timeout comes first.
    assert!(matches!(producer.produce("out", &["late"]), Ok(0) | Err(InvalidProducerEpoch)));
    cluster
        .wait("the timeout", |_| has_printed(&gateway, "longer than its transaction.timeout.ms"));
    assert_eq!(producer.state(), "CompleteAbort");
    assert_eq!(producer.commit(), Err(ProducerFenced));
    cluster.wait("the deletion of the staging logs", |cluster| staging_logs(cluster).is_empty());

    let mut next = Producer::start(gateway.connect(), "copier");
    next.write(&BOTH, "next");
    next.commit().unwrap();
    assert_eq!(BOTH.map(|log| values(&cluster, log)), ["next", "next"]);
    assert_eq!(next.init(8 * 24 * LONG_MS), Err(InvalidTransactionTimeout));
    next.producer_id.0 += 1;
    assert_eq!(next.add(&BOTH), Err(InvalidProducerIdMapping));
}

/// Sends a request and closes the connection, as a client does that gives up. Returns the answer's error.
fn give_up_on<R: Request>(
    mut connection: Connection,
    request: &R,
    code: impl Fn(R::Response) -> i16,
) -> Result<(), ResponseError> {
    connection.send(3, request);
    connection.stream.shutdown(Shutdown::Write).unwrap();
    result(code(connection.receive::<R>()))
}

#[test]
fn a_late_request_on_an_abandoned_connection_does_not_affect_the_next_transaction() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut abandoned = Producer::start(gateway.connect(), "copier");
    let tool = Member::new(gateway.connect(), "readers");
    abandoned.write(&["out"], "first");
    abandoned.send_offset(&tool, 0, 1).unwrap();
    abandoned.commit().unwrap();
    // The producer has missed that answer, and its repetition on the same connection is delayed.
    let mut producer = abandoned.on(gateway.connect());
    producer.commit().unwrap();

    producer.write(&["out"], "half");
    producer.add_group(&tool).unwrap();
    let end = producer.end_request(true);
    let late = give_up_on(abandoned.connection, &end, |answer| answer.error_code);
    assert_eq!(late, Err(CoordinatorLoadInProgress));
    let offset = producer.offset_request(&tool, 0, 0);
    let late =
        give_up_on(gateway.connect(), &offset, |answer| answer.topics[0].partitions[0].error_code);
    assert_eq!(late, Err(CoordinatorLoadInProgress));
    assert_eq!(producer.state(), "Ongoing");
    producer.abort().unwrap();
    assert_eq!(values(&cluster, "out"), "first");
}

#[test]
fn a_client_that_never_repeats_a_request_or_reuses_a_connection_works_through_aborts() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    let mut tool = Member::new(gateway.connect(), "readers");
    // The group's log has been loaded after this.
    assert_eq!(tool.offset(), -1);
    for (offset, commit) in [(1, true), (2, false), (3, true)] {
        producer.write(&["out"], &offset.to_string());
        producer.add_group(&tool).unwrap();
        let sent = gateway.connect().call(3, &producer.offset_request(&tool, 0, offset));
        assert_eq!(result(sent.topics[0].partitions[0].error_code), Ok(()));
        let ended = gateway.connect().call(3, &producer.end_request(commit));
        assert_eq!(result(ended.error_code), Ok(()));
    }
    assert_eq!((values(&cluster, "out").as_str(), tool.offset()), ("1 3", 3));
}

#[test]
fn what_would_block_a_commit_is_refused_before_the_decision() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    gateway.connect().create_topic("keyed", 1, &[("cleanup.policy", "compact")]);
    gateway.connect().create_topic("full", 1, &[]);
    gateway.connect().append("full", (-1, -1, -1), &["only"]).unwrap();
    cluster.ok(&["log", "retention", "full", "--max-records", "1", "--refuse-when-full"]);
    cluster.ok(&["fence", "out/1"]);

    let mut producer = Producer::start(gateway.connect(), "copier");
    let results = producer.add_each(&["out", "out/1", "out/2", "full"]);
    let errors = [OperationNotAttempted, PolicyViolation, UnknownTopicOrPartition, PolicyViolation];
    assert_eq!(results, errors.map(Err));
    assert_eq!(producer.state(), "Empty");
    gateway.await_line("can't write to full, because it is full");
    assert_eq!(producer.abort(), Ok(()), "librdkafka aborts although no transaction has begun");

    producer.add(&["keyed", TOPIC]).unwrap();
    assert_eq!(producer.produce("keyed", &["without a key"]), Err(InvalidRecord));

    // A topic that is created again gets nothing of what was staged for its predecessor.
    producer.write(&[TOPIC, "out"], "staged");
    cluster.ok(&["topic", "delete", TOPIC, "--yes"]);
    gateway.connect().create_topic(TOPIC, 1, &[]);
    producer.commit().unwrap();
    assert_eq!([TOPIC, "out"].map(|log| values(&cluster, log)), ["", "staged"]);
}

#[test]
fn transactions_need_the_option_on_every_gateway() {
    let cluster = Cluster::of(1);
    let mut plain = Gateway::start(&cluster, &[]);
    let find = FindCoordinatorRequest::default().with_key(text("copier")).with_key_type(1);
    let refused = plain.connect().call(3, &find);
    assert_eq!(result(refused.error_code), Err(TransactionalIdAuthorizationFailed));
    assert!(refused.error_message.unwrap().contains(OPTION));
    let mut producer = Producer::new(plain.connect(), "copier");
    assert_eq!(producer.init(LONG_MS), Err(TransactionalIdAuthorizationFailed));
    plain.await_line(OPTION);

    let gateway = start(&cluster);
    assert_eq!(gateway.connect().call(3, &find).error_code, 0);
    let mut producer = Producer::new(gateway.connect(), "copier");
    let reason = format!("{} doesn't serve transactions", plain.address);
    cluster.wait("the reason", |_| {
        let answer = producer.connection.call(4, &producer.init_request(LONG_MS));
        assert_eq!(result(answer.error_code), Err(CoordinatorNotAvailable));
        has_printed(&gateway, &reason)
    });
    plain.process.kill().unwrap();
    producer.init(LONG_MS).unwrap();
}

#[test]
fn tools_see_transactions_and_their_partitions() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut done = Producer::start(gateway.connect(), "done");
    done.write(&["out/1"], "a");
    done.commit().unwrap();
    let mut open = Producer::start(gateway.connect(), "open");
    open.write(&BOTH, "b");

    let described = open.describe().unwrap();
    assert_eq!(
        (described.producer_id, described.transaction_timeout_ms),
        (open.producer_id, LONG_MS)
    );
    assert_eq!(
        (&*described.topics[0].topic.0, &described.topics[0].partitions[..]),
        ("out", &[0, 1][..])
    );
    assert_eq!(
        Producer::new(gateway.connect(), "other").describe().err(),
        Some(TransactionalIdNotFound)
    );

    let list = |request: ListTransactionsRequest| {
        let answer = gateway.connect().call(2, &request);
        assert_eq!(answer.error_code, 0);
        let each = answer.transaction_states.iter();
        let mut listed: Vec<String> =
            each.map(|it| format!("{} {}", it.transactional_id.0, it.transaction_state)).collect();
        listed.sort();
        listed
    };
    let all = ListTransactionsRequest::default;
    assert_eq!(list(all()), ["done CompleteCommit", "open Ongoing"]);
    assert_eq!(list(all().with_state_filters(vec![text("Ongoing")])), ["open Ongoing"]);
    assert_eq!(
        list(all().with_producer_id_filters(vec![done.producer_id])),
        ["done CompleteCommit"]
    );
    assert_eq!(list(all().with_transactional_id_pattern(Some(text("o.*")))), ["open Ongoing"]);
    assert!(list(all().with_duration_filter(LONG_MS.into())).is_empty());

    let wanted = TopicRequest::default().with_name(topic("out")).with_partition_indexes(vec![1, 2]);
    let request = DescribeProducersRequest::default().with_topics(vec![wanted]);
    let partitions = gateway.connect().call(0, &request).topics.remove(0).partitions;
    let [active] = &partitions[0].active_producers[..] else { panic!("{partitions:?}") };
    assert_eq!((active.producer_id, active.current_txn_start_offset), (open.producer_id, 1));
    assert_eq!(result(partitions[1].error_code), Err(UnknownTopicOrPartition));
}

#[test]
fn a_secured_cluster_with_several_groups_checks_the_producers_permissions() {
    let cluster = Cluster::secured_as("7d1c3b52-0a9e-4f6b-8c27-5e4a9b1d6f30", 1);
    cluster.ok(&["group", "split", "--until", "4"]);
    cluster.ok(&["topic", "create", "out", "--partitions", "6"]);
    cluster.ok(&["topic", "create", TOPIC, "--partitions", "1"]);
    let logs = ["out", "out/1", "out/2", "out/3", "out/4", "out/5"];
    assert!(logs.iter().any(|log| group_of(&cluster, log) != group_of(&cluster, "out")));
    let own = "read,append,create,fence,trim,configure,delete:_kafka/*";
    let (reads, appends) = ("read:orders/#", "append:out/#");
    cluster.ok(&["access", "add", "kafka", "--allow", own]);
    cluster.ok(&["access", "add", "billing", "--allow", reads, "--allow", appends]);
    cluster.ok(&["access", "add", "other", "--allow", appends]);
    let file = cluster.path("kafka.token");
    std::fs::write(&file, cluster.ok(&["access", "token", "kafka"])).unwrap();
    let options = [OPTION, "--token-file", file.to_str().unwrap(), "--require-token"];
    let gateway = Gateway::start(&cluster, &options);
    let connect = |name: &str| {
        let token = cluster.ok(&["access", "token", name]);
        log_in(&gateway, name, token.trim()).unwrap()
    };

    let mut producer = Producer::new(connect("billing"), "copier");
    assert_eq!(producer.init(LONG_MS), Err(TransactionalIdAuthorizationFailed));
    gateway.await_line("--allow delegate");
    cluster.ok(&["access", "add", "kafka", "--allow", "delegate"]);
    producer.init(LONG_MS).unwrap();
    assert_eq!(producer.add(&[TOPIC]), Err(TopicAuthorizationFailed));
    producer.write(&logs, "first");
    let mut consumer = Member::new(connect("billing"), "readers");
    producer.send_offset(&consumer, 0, 7).unwrap();

    let mut thief = producer.on(connect("other"));
    assert_eq!(thief.produce("out", &["forged"]), Err(TransactionalIdAuthorizationFailed));
    assert_eq!([thief.abort(), thief.init(LONG_MS)], [Err(TransactionalIdAuthorizationFailed); 2]);
    assert_eq!(thief.describe().err(), Some(TransactionalIdAuthorizationFailed));
    let listed = thief.connection.call(0, &ListTransactionsRequest::default());
    assert!(listed.transaction_states.is_empty());

    cluster.ok(&["group", "split", "--until", "5"]);
    producer.commit().unwrap();
    assert_eq!(logs.map(|log| values(&cluster, log)), ["first"; 6]);
    assert_eq!(consumer.offset(), 7);
    await_cleanup(&cluster, &logs);

    // A revocation holds at once for a transaction that is not decided yet.
    producer.write(&logs, "second");
    cluster.ok(&["access", "add", "billing", "--only", "--allow", reads]);
    assert_eq!(producer.commit(), Err(TransactionalIdAuthorizationFailed));
    assert_eq!(producer.produce("out", &["third"]), Err(TopicAuthorizationFailed));
    assert_eq!(values(&cluster, "out"), "first");
    cluster.ok(&["access", "add", "billing", "--allow", appends]);
    producer.commit().unwrap();
    assert_eq!(logs.map(|log| values(&cluster, log)), ["first second"; 6]);
}
