//! Fetch sessions, and answers from the gateway's memory.

use kafka_protocol::{
    ResponseError,
    messages::{
        DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        fetch_request::ForgottenTopic,
        fetch_response::PartitionData,
    },
};

use super::{LONG_WAIT_MS, Sdk, error, offsets, records, waiting};
use crate::{
    cluster::Cluster,
    kafka::{
        harness::{Connection, Gateway, topic},
        security::log_in,
    },
};

pub(super) struct Consumer {
    connection: Connection,
    session_id: i32,
    epoch: i32,
}

impl Consumer {
    /// Opens a session at offset 0 of these many partitions.
    pub fn open(mut connection: Connection, name: &str, partitions: usize) -> Self {
        let request = waiting(name, &vec![0; partitions], 1).with_session_epoch(0);
        let answer = connection.call(12, &request);
        assert_eq!(answer.responses[0].partitions.len(), partitions);
        assert_ne!(answer.session_id, 0);
        Self { connection, session_id: answer.session_id, epoch: 0 }
    }

    #[track_caller]
    pub fn fetch(&mut self, request: FetchRequest) -> Vec<PartitionData> {
        self.epoch += 1;
        let request = request.with_session_id(self.session_id).with_session_epoch(self.epoch);
        let answer = self.connection.call(12, &request);
        assert_eq!((answer.error_code, answer.session_id), (0, self.session_id));
        answer.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }
}

/// A request that names no partition.
pub(super) fn unchanged(max_wait_ms: i32) -> FetchRequest {
    FetchRequest::default().with_min_bytes(1).with_max_wait_ms(max_wait_ms)
}

fn indexes(answer: &[PartitionData]) -> Vec<i32> {
    answer.iter().map(|data| data.partition_index).collect()
}

#[test]
fn a_session_reports_what_has_changed() {
    let cluster = Cluster::of(1);
    let sdk = Sdk::of(&cluster);
    let gateway = Gateway::start(&cluster, &[]);
    let mut admin = gateway.connect();
    admin.create_topic("t", 3, &[]);
    let mut consumer = Consumer::open(gateway.connect(), "t", 3);
    assert!(consumer.fetch(unchanged(1)).is_empty());

    // Records are repeated until the consumer moves on.
    sdk.append_values("t/1", &["a"]);
    for _ in 0..2 {
        let answer = consumer.fetch(unchanged(LONG_WAIT_MS));
        assert_eq!((indexes(&answer), offsets(&answer[0])), (vec![1], vec![0]));
    }
    assert!(consumer.fetch(waiting("t", &[0, 1], 1)).is_empty());

    // Each answer has space for one batch, and the partitions take turns.
    for log in ["t", "t/1", "t/2"] {
        sdk.append_values(log, &["old"]);
    }
    let mut served = Vec::new();
    for _ in 0..6 {
        let mut answer = consumer.fetch(unchanged(0).with_max_bytes(1));
        answer.retain(|data| !records(data).is_empty());
        served.extend(indexes(&answer));
    }
    assert_eq!(served[..3], served[3..]);
    assert!((0..3).all(|index| served.contains(&index)), "{served:?}");

    let forgotten = ForgottenTopic::default().with_topic(topic("t")).with_partitions(vec![1, 2]);
    let answer = consumer.fetch(unchanged(1).with_forgotten_topics_data(vec![forgotten]));
    assert_eq!(indexes(&answer), [0]);

    // The memory still has the old topic's record at this offset.
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic("t")]);
    assert_eq!(admin.call(5, &delete.with_timeout_ms(60_000)).responses[0].error_code, 0);
    admin.create_topic("t", 1, &[]);
    assert_eq!(consumer.fetch(unchanged(1))[0].high_watermark, 0);
    sdk.append_values("t", &["new"]);
    assert_eq!(records(&consumer.fetch(unchanged(LONG_WAIT_MS))[0])[0].value, Some("new".into()));

    let partitions = vec![DeleteRecordsPartition::default().with_offset(1)];
    let trimmed = DeleteRecordsTopic::default().with_name(topic("t")).with_partitions(partitions);
    let trim = DeleteRecordsRequest::default().with_topics(vec![trimmed]).with_timeout_ms(60_000);
    assert_eq!(admin.call(1, &trim).topics[0].partitions[0].low_watermark, 1);
    assert_eq!(error(&consumer.fetch(unchanged(1))[0]), Some(ResponseError::OffsetOutOfRange));
    assert_eq!(consumer.fetch(waiting("t", &[1], 1))[0].log_start_offset, 1);
}

#[test]
fn consumers_that_keep_up_cause_no_reads() {
    let cluster = Cluster::of(1);
    let sdk = Sdk::of(&cluster);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic("t", 1, &[]);
    let mut consumers = [(); 10].map(|()| Consumer::open(gateway.connect(), "t", 1));
    let reads = || sdk.metrics(&cluster).sum("quorate_read_duration_seconds_count");
    let mut next = 0;
    // The gateway has reads of its own, and on a busy machine consumers can be late.
    cluster.wait("a record that all consumers get without a read", |_| {
        let before = reads();
        sdk.append_values("t", &["a"]);
        for consumer in &mut consumers {
            assert_eq!(offsets(&consumer.fetch(waiting("t", &[next], LONG_WAIT_MS))[0]), [next]);
        }
        next += 1;
        reads() - before < 5.0
    });
}

#[test]
fn sessions_and_records_in_memory_belong_to_their_principal() {
    let cluster = Cluster::secured_as("3f6d1c0e-52b7-4a19-9c44-8e07b1d5a2c6", 1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "t"]);
    let connect = |name, rule| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        log_in(&gateway, name, cluster.ok(&["access", "token", name]).trim()).unwrap()
    };
    let mut writer = connect("writer", "append:t");
    let mut reader = Consumer::open(connect("reader", "read:t"), "t", 1);
    let refused = Some(ResponseError::TopicAuthorizationFailed);

    let borrowed = unchanged(1).with_session_id(reader.session_id).with_session_epoch(1);
    assert_eq!(writer.call(12, &borrowed).error_code, ResponseError::FetchSessionIdNotFound.code());
    assert_eq!(writer.append("t", (-1, -1, -1), &["before"]), Ok(0));
    assert_eq!(offsets(&reader.fetch(unchanged(LONG_WAIT_MS))[0]), [0]);
    assert_eq!(error(&super::fetch(&mut writer, &waiting("t", &[0], 1))[0]), refused);

    cluster.ok(&["access", "add", "reader", "--only", "--allow", "append:t"]);
    assert_eq!(writer.append("t", (-1, -1, -1), &["after"]), Ok(1));
    assert_eq!(error(&reader.fetch(waiting("t", &[1], LONG_WAIT_MS))[0]), refused);
    assert_eq!(error(&reader.fetch(waiting("t", &[0], 1))[0]), refused);
}
