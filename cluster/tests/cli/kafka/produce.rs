//! Produce and InitProducerId. `quorate read` shows what was appended.

mod large;
mod together;

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    ResponseError::{self, *},
    messages::{
        DeleteTopicsRequest, InitProducerIdRequest, ProduceRequest, ProduceResponse,
        TransactionalId,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType},
};

use super::{
    harness::{Connection, Gateway, text, topic},
    security::log_in,
};
use crate::cluster::Cluster;

/// Producer ids begin with the hour in which they were issued.
const DAY: i64 = 24 << 43;

/// A producer's id and epoch, and the sequence of a batch.
type Numbered = (i64, i16, i32);
pub const NO_ID: Numbered = (-1, -1, -1);

fn records((producer_id, producer_epoch, first): Numbered, values: &[&str]) -> Vec<Record> {
    let record = |(value, n): (&&str, i32)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id,
        producer_epoch,
        timestamp_type: TimestampType::Creation,
        offset: n.into(),
        sequence: first.wrapping_add(n),
        timestamp: 1000,
        key: None,
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        headers: Default::default(),
    };
    values.iter().zip(0..).map(record).collect()
}

/// `log` is `TOPIC` or `TOPIC/PARTITION`.
fn request_of(log: &str, records: &[Record]) -> ProduceRequest {
    let (name, index) = log.split_once('/').unwrap_or((log, "0"));
    let mut batch = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut batch, records, &options).unwrap();
    let data = PartitionProduceData::default().with_index(index.parse().unwrap());
    let data = vec![data.with_records(Some(batch.freeze()))];
    let data = TopicProduceData::default().with_name(topic(name)).with_partition_data(data);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(60_000).with_topic_data(vec![data])
}

pub fn request(log: &str, numbered: Numbered, values: &[&str]) -> ProduceRequest {
    request_of(log, &records(numbered, values))
}

#[track_caller]
fn outcome(answer: ProduceResponse) -> Result<i64, ResponseError> {
    let partition = &answer.responses[0].partition_responses[0];
    let Some(error) = ResponseError::try_from_code(partition.error_code) else {
        return Ok(partition.base_offset);
    };
    assert_eq!(partition.base_offset, -1, "a failure has no offset");
    Err(error)
}

impl Connection {
    pub(super) fn new_producer(&mut self) -> i64 {
        let answer = self.call(4, &InitProducerIdRequest::default().with_transactional_id(None));
        assert_eq!((answer.error_code, answer.producer_epoch), (0, 0));
        answer.producer_id.0
    }

    #[track_caller]
    pub fn append(
        &mut self,
        log: &str,
        numbered: Numbered,
        values: &[&str],
    ) -> Result<i64, ResponseError> {
        outcome(self.call(9, &request(log, numbered, values)))
    }

    #[track_caller]
    fn next_outcome(&mut self) -> Result<i64, ResponseError> {
        outcome(self.receive::<ProduceRequest>())
    }
}

fn values(cluster: &Cluster, log: &str) -> Vec<String> {
    cluster.ok(&["read", log, "--partition", "0"]).lines().map(str::to_owned).collect()
}

#[test]
fn sequences_are_checked_by_the_log_whichever_gateway_is_asked() {
    let cluster = Cluster::of(1);
    let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    let (mut one, mut other) = (gateways[0].connect(), gateways[1].connect());
    one.create_topic("t", 4, &[]);

    let id = one.new_producer();
    assert_eq!(one.append("t", (id, 0, 0), &["a", "b"]), Ok(0));
    let mut later = records((id, 0, 0), &["a", "b"]);
    later.iter_mut().for_each(|record| record.timestamp += 5000);
    assert_eq!(outcome(other.call(7, &request_of("t", &later))), Ok(0), "new times, same batch");
    assert_eq!(other.append("t", (id, 1, 0), &["c"]), Ok(2), "the producer raises its own epoch");
    assert_eq!(one.append("t", (id, 0, 2), &["stale"]), Err(InvalidProducerEpoch));
    assert_eq!(values(&cluster, "t"), ["a", "b", "c"]);

    // Each of these three lacks its predecessor.
    one.send(9, &request("t", (id, 1, 2), &["gap"]));
    one.send(9, &request("t/1", (id, 0, 1), &["second"]));
    let idle = request("t/2", (id - 2 * DAY, 0, i32::MAX - 1), &["idle", "for days"]);
    one.send(9, &idle);
    assert_eq!(one.next_outcome(), Err(OutOfOrderSequenceNumber));
    assert_eq!(one.next_outcome(), Err(UnknownProducerId), "the first batch was lost");
    assert_eq!(one.next_outcome(), Err(RequestTimedOut), "another gateway may have an older batch");
    assert_eq!(outcome(one.call(9, &idle)), Ok(0), "a retry begins with the oldest batch");
    assert_eq!(one.append("t/1", (id, 0, 0), &["first"]), Ok(0));
    assert_eq!(one.append("t/1", (id, 0, 1), &["second"]), Ok(1));
    assert_eq!(one.append("t/2", (id - 2 * DAY, 0, 0), &["wrapped"]), Ok(2));

    // A damaged batch is sent again, so its successor must neither overtake it nor get a sequence error.
    let old = id - 2 * DAY;
    let mut damaged = request("t/3", (old, 0, 70), &["x"]);
    let batch = damaged.topic_data[0].partition_data[0].records.as_mut().unwrap();
    *batch = [&batch[..batch.len() - 2], b"?\0"].concat().into();
    assert_eq!(outcome(one.call(9, &damaged)), Err(CorruptMessage));
    assert_eq!(one.append("t/3", (old, 0, 71), &["y"]), Err(RequestTimedOut));
    assert_eq!(one.append("t/3", (old, 0, 70), &["x"]), Ok(0));
}

#[test]
fn settings_and_refusals_take_effect() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let mut client = gateway.connect();
    client.create_topic("small", 1, &[("max.message.bytes", "100")]);
    client.create_topic("timed", 1, &[("message.timestamp.type", "LogAppendTime")]);
    client.create_topic("keyed", 1, &[("cleanup.policy", "compact")]);

    assert_eq!(client.append("small", NO_ID, &[&"x".repeat(100)]), Err(MessageTooLarge));
    assert_eq!(client.append("small/1", NO_ID, &["x"]), Err(UnknownTopicOrPartition));
    for version in 3..=12 {
        let answer = client.call(version, &request("small", NO_ID, &["x"]));
        assert_eq!(answer.responses[0].partition_responses[0].log_append_time_ms, -1);
        assert_eq!(outcome(answer), Ok(i64::from(version) - 3));
        let refused = request("small", NO_ID, &["x"]).with_acks(2);
        assert_eq!(outcome(client.call(version, &refused)), Err(InvalidRequiredAcks));
    }
    let answer = client.call(9, &request("timed", NO_ID, &["x"]));
    assert!(answer.responses[0].partition_responses[0].log_append_time_ms > 1 << 40);

    assert_eq!(client.append("keyed", NO_ID, &["x"]), Err(InvalidRecord));
    let mut mixed = records((client.new_producer(), 0, 0), &["no key", "valid", "no key"]);
    mixed[1].key = Some("refused too".into());
    for version in 3..=12 {
        let answer = client.call(version, &request_of("keyed", &mixed));
        let errors = &answer.responses[0].partition_responses[0].record_errors;
        let listed: Vec<i32> = errors.iter().map(|error| error.batch_index).collect();
        assert_eq!(listed, if version >= 8 { vec![0, 2] } else { Vec::new() });
        assert_eq!(outcome(answer), Err(InvalidRecord));
    }
    let mut keyed = records(NO_ID, &["1", "2", ""]);
    for (record, key) in keyed.iter_mut().zip(["kept", "gone", "gone"]) {
        record.key = Some(key.into());
    }
    keyed[2].value = None;
    assert_eq!(outcome(client.call(9, &request_of("keyed", &keyed))), Ok(0));
    let rows = cluster.ok(&["scan", "keyed"]);
    assert!(rows.contains("kept") && !rows.contains("gone"), "{rows}");

    let transaction = Some(TransactionalId(text("payments")));
    let init = InitProducerIdRequest::default().with_transactional_id(transaction.clone());
    assert_eq!(client.call(0, &init).error_code, TransactionalIdAuthorizationFailed.code());
    let refused = request("small", NO_ID, &["x"]).with_transactional_id(transaction);
    assert_eq!(outcome(client.call(9, &refused)), Err(TransactionalIdAuthorizationFailed));

    cluster.ok(&["fence", "timed"]);
    assert_eq!(client.append("timed", NO_ID, &["x"]), Err(PolicyViolation));

    // Another gateway replaces the topic, and this one still has the old one in its cache.
    let other = Gateway::start(&cluster, &[]);
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic("small")]);
    other.connect().call(5, &delete.with_timeout_ms(60_000));
    other.connect().create_topic("small", 1, &[]);
    let first = client.append("small", NO_ID, &["new"]);
    let retried = first.or_else(|error| {
        assert_eq!(error, UnknownTopicOrPartition);
        client.append("small", NO_ID, &["new"])
    });
    assert_eq!(retried, Ok(0));

    // Large batches are decoded on other threads. Together, these are more than the gateway keeps in flight.
    let large = "x".repeat(1_000_000);
    let unanswered = request("small", NO_ID, &[&large]).with_acks(0);
    (0..40).for_each(|_| client.send_unanswered(9, &unanswered));
    assert_eq!(client.append("small", NO_ID, &["last"]), Ok(41));
    client.send_unanswered(9, &request("missing", NO_ID, &["x"]).with_acks(0));
    assert_eq!(client.receive_frame(), None);
}

#[test]
fn the_permission_to_append_is_enough_and_necessary() {
    let cluster = Cluster::secured_as("8a1f3c52-0b7d-4e69-b2c4-5d6e7f809a1b", 1);
    let gateway = Gateway::start(&cluster, &["--share-credentials"]);
    gateway.connect().create_topic("t", 2, &[]);
    for (action, expected) in [("read", Err(TopicAuthorizationFailed)), ("append", Ok(()))] {
        let rules = [format!("{action}:t"), format!("{action}:t/*")];
        cluster.ok(&["access", "add", action, "--allow", &rules[0], "--allow", &rules[1]]);
        let token = cluster.ok(&["access", "token", action]);
        let mut client = log_in(&gateway, action, token.trim()).unwrap();
        let id = client.new_producer();
        for (log, numbered) in [("t/1", NO_ID), ("t/1", (id, 0, 0)), ("t", NO_ID)] {
            assert_eq!(
                client.append(log, numbered, &[action]).map(drop),
                expected,
                "{action} {log}"
            );
        }
    }
    assert_eq!(values(&cluster, "t/1"), ["append", "append"]);
}

#[test]
fn batches_in_flight_are_appended_once_and_in_order_when_leaders_and_gateways_fail() {
    let mut cluster = Cluster::start();
    let mut gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    let (mut one, mut other) = (gateways[0].connect(), gateways[1].connect());
    one.create_topic("t", 2, &[]);
    let id = one.new_producer();
    let numbered = |n: i32| request("t", (id, 0, n), &[&n.to_string()]);
    let plain = |n: i32| request("t/1", NO_ID, &[&n.to_string()]);
    assert_eq!(outcome(one.call(9, &numbered(0))), Ok(0));
    assert_eq!(outcome(one.call(9, &plain(0))), Ok(0));

    // The same batches go through both gateways, to a leader that dies without having answered.
    let leader = cluster.leader();
    cluster.pause_node(leader);
    for n in 1..6 {
        one.send(9, &numbered(n));
        one.send(9, &plain(n));
        other.send(9, &numbered(n));
    }
    cluster.wait("another leader", |cluster| {
        cluster.quorate(&["log", "describe", "t"]).status.success()
    });
    cluster.kill_node(leader);
    for n in 1..6 {
        assert_eq!([one.next_outcome(), one.next_outcome()], [Ok(n); 2]);
        // This gateway has to look the topic up first, which may time out.
        assert!([Ok(n), Err(RequestTimedOut)].contains(&other.next_outcome()));
    }

    // The client gets none of these answers.
    (6..11).for_each(|n| one.send(9, &numbered(n)));
    cluster.wait("the first of them", |cluster| cluster.next_offset("t") > 6);
    gateways[0].process.kill().unwrap();
    (6..11).for_each(|n| other.send(9, &numbered(n)));
    (6..11).for_each(|n| assert_eq!(other.next_outcome(), Ok(n)));

    let numbers = |end: i32| (0..end).map(|n| n.to_string()).collect::<Vec<_>>();
    assert_eq!((values(&cluster, "t"), values(&cluster, "t/1")), (numbers(11), numbers(6)));
}
