//! Fetch, ListOffsets and OffsetForLeaderEpoch. The records come from the SDK.

mod compaction;
mod compressed;
mod sessions;
mod zones;

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::{
    ResponseError,
    messages::{
        DeleteTopicsRequest, FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest,
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::PartitionData,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
    },
    records::{Record, RecordBatchDecoder},
};
use quorate_client::{BatchBuilder, Client};
use quorate_local::metrics::Metrics;
use tokio::runtime::Runtime;

use super::{
    harness::{Connection, Gateway, text, topic},
    security::log_in,
};
use crate::{archived_reads::Archived, cluster::Cluster};

const MIB: i32 = 1024 * 1024;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const HIGHEST: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// The longest wait that the gateway grants. Tests that use it must be woken.
const LONG_WAIT_MS: i32 = 30_000;

/// A record's key, value and time.
type Written<'a> = (Option<&'a str>, Option<&'a str>, Option<i64>);

struct Sdk {
    client: Client,
    runtime: Runtime,
}

impl Sdk {
    fn of(cluster: &Cluster) -> Self {
        let client = Client::builder().endpoints(cluster.endpoints().split(','));
        let client =
            client.request_timeout(crate::cluster::TIMEOUT).single_logs(true).build().unwrap();
        Self { client, runtime: Runtime::new().unwrap() }
    }

    /// Appends one batch. Each record has a header with a value, and one without.
    fn append(&self, log: &str, records: &[Written<'_>]) {
        let mut batch = BatchBuilder::new();
        for (key, value, time) in records {
            let headers = [("by", Some(&b"sdk"[..])), ("null", None)];
            let (key, value) = (key.map(str::as_bytes), value.map(str::as_bytes));
            batch.push_nullable(key, value, &headers, *time).unwrap();
        }
        self.runtime.block_on(self.client.append(log, batch.build().unwrap())).unwrap();
    }

    fn append_values(&self, log: &str, values: &[&str]) {
        let records: Vec<_> = values.iter().map(|value| (None, Some(*value), None)).collect();
        self.append(log, &records);
    }

    fn trim(&self, log: &str, before: u64) {
        self.runtime.block_on(self.client.trim_log(log, before, None)).unwrap();
    }

    fn metrics(&self, cluster: &Cluster) -> Metrics {
        self.runtime.block_on(Metrics::of(&cluster.http_address(1))).unwrap()
    }
}

/// For the partitions 0, 1, ... at these offsets. It does not wait.
pub(super) fn request(name: &str, offsets: &[i64], partition_max_bytes: i32) -> FetchRequest {
    let partitions = offsets.iter().zip(0..).map(|(offset, index)| {
        let partition = FetchPartition::default().with_partition(index).with_fetch_offset(*offset);
        partition.with_partition_max_bytes(partition_max_bytes)
    });
    let wanted = FetchTopic::default().with_topic(topic(name));
    FetchRequest::default().with_topics(vec![wanted.with_partitions(partitions.collect())])
}

pub fn waiting(name: &str, offsets: &[i64], max_wait_ms: i32) -> FetchRequest {
    request(name, offsets, MIB).with_min_bytes(1).with_max_wait_ms(max_wait_ms)
}

pub fn fetch(connection: &mut Connection, request: &FetchRequest) -> Vec<PartitionData> {
    connection.send(12, request);
    receive(connection)
}

fn receive(connection: &mut Connection) -> Vec<PartitionData> {
    connection.receive::<FetchRequest>().responses.remove(0).partitions
}

fn fetch_one(connection: &mut Connection, name: &str, offset: i64, limit: i32) -> PartitionData {
    fetch(connection, &request(name, &[offset], limit)).remove(0)
}

fn error(data: &PartitionData) -> Option<ResponseError> {
    ResponseError::try_from_code(data.error_code)
}

#[track_caller]
pub fn records(data: &PartitionData) -> Vec<Record> {
    assert_eq!(error(data), None);
    let batches = RecordBatchDecoder::decode_all(&mut data.records.clone().unwrap()).unwrap();
    batches.into_iter().flat_map(|batch| batch.records).collect()
}

#[track_caller]
fn offsets(data: &PartitionData) -> Vec<i64> {
    records(data).iter().map(|record| record.offset).collect()
}

/// Where a consumer continues after an answer with one batch: its base offset and last offset delta tell.
fn position_after(data: &PartitionData) -> i64 {
    let batch = data.records.as_ref().unwrap();
    let delta = i32::from_be_bytes(batch[23..27].try_into().unwrap());
    i64::from_be_bytes(batch[..8].try_into().unwrap()) + i64::from(delta) + 1
}

/// Like [`list_in`], for a log that isn't changing: the oldest and the newest version must agree.
fn list(connection: &mut Connection, name: &str, timestamp: i64) -> Result<(i64, i64), i16> {
    let oldest = list_in(1, connection, name, timestamp)?;
    let newest = list_in(7, connection, name, timestamp)?;
    assert_eq!(newest, oldest);
    Ok(newest)
}

/// The offset and the time that ListOffsets gives for partition 0, or its error code.
fn list_in(
    version: i16,
    connection: &mut Connection,
    name: &str,
    timestamp: i64,
) -> Result<(i64, i64), i16> {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let wanted = ListOffsetsTopic::default().with_name(topic(name));
    let request =
        ListOffsetsRequest::default().with_topics(vec![wanted.with_partitions(vec![partition])]);
    let found = &connection.call(version, &request).topics[0].partitions[0];
    if found.error_code == 0 { Ok((found.offset, found.timestamp)) } else { Err(found.error_code) }
}

#[test]
fn records_offsets_and_limits() {
    let cluster = Cluster::of(1);
    let (sdk, gateway) = (Sdk::of(&cluster), Gateway::start(&cluster, &[]));
    let connection = &mut gateway.connect();
    a_fetch_inside_a_batch_returns_its_records(&sdk, connection);
    time_lookups_work_with_unordered_timestamps(&sdk, connection);
    size_limits_never_skip_records(&sdk, connection);
    partitions_take_turns(&sdk, connection);
    a_compacted_topic_serves_rows_below_the_start_of_its_log(&sdk, connection);
    a_recreated_topic_never_shows_the_old_records(&cluster, &sdk, connection);
}

fn a_fetch_inside_a_batch_returns_its_records(sdk: &Sdk, connection: &mut Connection) {
    connection.create_topic("plain", 1, &[]);
    let written = [(Some(""), Some(""), Some(7)), (None, None, Some(5)), (Some("k"), None, None)];
    sdk.append("plain", &written);
    sdk.append_values("plain", &["d", "e", "f"]);
    for version in 4..=12 {
        connection.send(version, &request("plain", &[0], MIB));
        let data = receive(connection).remove(0);
        assert_eq!((data.high_watermark, data.last_stable_offset), (6, 6));
        for (record, (key, value, time)) in records(&data).into_iter().zip(written) {
            assert_eq!((record.key, record.value), (key.map(Bytes::from), value.map(Bytes::from)));
            assert!(time.map_or(record.timestamp > 1 << 40, |time| record.timestamp == time));
            let headers: Vec<_> = record.headers.into_iter().collect();
            assert_eq!(headers, [(text("by"), Some("sdk".into())), (text("null"), None)]);
            assert_eq!(record.producer_id, -1);
        }
    }
    for from in 0..=6 {
        assert_eq!(offsets(&fetch_one(connection, "plain", from, MIB)), Vec::from_iter(from..6));
    }
    sdk.trim("plain", 4);
    let data = fetch_one(connection, "plain", 4, MIB);
    assert_eq!((offsets(&data), data.log_start_offset), (vec![4, 5], 4));
    for outside in [-1, 3, 7] {
        let data = fetch_one(connection, "plain", outside, MIB);
        assert_eq!(error(&data), Some(ResponseError::OffsetOutOfRange), "{outside}");
    }
    assert_eq!(list(connection, "plain", EARLIEST), Ok((4, -1)));
    assert_eq!(list(connection, "plain", LATEST), Ok((6, -1)));
    assert_eq!(list_in(8, connection, "plain", EARLIEST_LOCAL), Ok((4, -1)));
    assert_eq!(list_in(9, connection, "plain", LATEST_TIERED), Ok((-1, -1)));
    let unsupported = Err(ResponseError::UnsupportedVersion.code());
    assert_eq!(list_in(8, connection, "plain", LATEST_TIERED), unsupported);
    let answer = fetch(connection, &waiting("plain", &[6, 0], LONG_WAIT_MS));
    assert_eq!(error(&answer[1]), Some(ResponseError::UnknownTopicOrPartition));

    let wanted = OffsetForLeaderTopic::default().with_topic(topic("plain"));
    let wanted = wanted.with_partitions(vec![OffsetForLeaderPartition::default()]);
    for version in 2..=4 {
        let request = OffsetForLeaderEpochRequest::default().with_topics(vec![wanted.clone()]);
        let end = &connection.call(version, &request).topics[0].partitions[0];
        assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, 0, 6));
    }
}

fn time_lookups_work_with_unordered_timestamps(sdk: &Sdk, connection: &mut Connection) {
    let times = [30, 10, 50, 20, 40, 70, 60, 65];
    connection.create_topic("times", 1, &[]);
    connection.create_topic("keyed-times", 1, &[("cleanup.policy", "compact")]);
    connection.create_topic("append-times", 1, &[("message.timestamp.type", "LogAppendTime")]);
    let keys = times.map(|time: i64| time.to_string());
    let written: Vec<_> =
        keys.iter().zip(times).map(|(key, time)| (Some(&key[..]), Some("v"), Some(time))).collect();
    for name in ["times", "keyed-times"] {
        assert_eq!(list(connection, name, HIGHEST), Ok((-1, -1)));
        written.chunks(3).for_each(|batch| sdk.append(name, batch));
    }
    assert_eq!(connection.append("append-times", (-1, -1, -1), &["v"]), Ok(0));
    sdk.trim("times", 1);
    sdk.trim("keyed-times", 4);
    for (name, first) in [("times", 1), ("keyed-times", 0)] {
        for wanted in (0..80).step_by(5) {
            let found = (0..).zip(times).skip(first).find(|(_, time)| *time >= wanted);
            let expected = found.unwrap_or((-1, -1));
            assert_eq!(list(connection, name, wanted), Ok(expected), "{name} at {wanted}");
        }
        assert_eq!(list(connection, name, HIGHEST), Ok((5, 70)));
    }
    let appended = records(&fetch_one(connection, "append-times", 0, MIB))[0].timestamp;
    assert!(appended > 1 << 40);
    assert_eq!(list(connection, "append-times", 1000), Ok((0, appended)));
}

fn size_limits_never_skip_records(sdk: &Sdk, connection: &mut Connection) {
    connection.create_topic("sizes", 1, &[]);
    let (small, large) = ("s".repeat(1000), "l".repeat(MIB as usize - 100));
    (0..3).for_each(|_| sdk.append_values("sizes", &[&small[..]; 2]));
    sdk.append_values("sizes", &[&large[..]; 4]);
    (0..3).for_each(|_| sdk.append_values("sizes", &[&small[..]; 2]));
    for limit in [0, 1, 3000, 4300, MIB, i32::MAX] {
        let mut seen = Vec::new();
        while seen.len() < 16 {
            let data = fetch_one(connection, "sizes", seen.len() as i64, limit);
            let mut bytes = data.records.clone().unwrap();
            let is_within = bytes.len() <= limit as usize;
            let batches = RecordBatchDecoder::decode_all(&mut bytes).unwrap().len();
            assert!(batches == 1 || batches > 1 && is_within, "{batches} batches in {limit} bytes");
            seen.extend(offsets(&data));
        }
        assert_eq!(seen, Vec::from_iter(0..16));
    }
    // The gateway has read the next records ahead, but they are deleted before they are fetched.
    assert_eq!(offsets(&fetch_one(connection, "sizes", 0, 1)), [0, 1]);
    sdk.trim("sizes", 3);
    assert_eq!(error(&fetch_one(connection, "sizes", 2, 1)), Some(ResponseError::OffsetOutOfRange));
}

fn partitions_take_turns(sdk: &Sdk, connection: &mut Connection) {
    connection.create_topic("turns", 3, &[]);
    for log in ["turns", "turns/1", "turns/2"] {
        sdk.append_values(log, &[log]);
    }
    let mut served = BTreeSet::new();
    for _ in 0..60 {
        let answer = fetch(connection, &request("turns", &[0; 3], MIB).with_max_bytes(1));
        assert!(answer.iter().zip(0..).all(|(data, index)| data.partition_index == index));
        assert!(answer.iter().all(|data| data.high_watermark == 1));
        let mut all: Vec<_> = answer.iter().flat_map(records).collect();
        assert_eq!(all.len(), 1);
        served.insert(all.remove(0).value.unwrap());
    }
    assert_eq!(Vec::from_iter(served), ["turns", "turns/1", "turns/2"]);
    let answer = fetch(connection, &request("turns", &[0; 3], MIB).with_max_bytes(MIB));
    assert_eq!(answer.iter().flat_map(records).count(), 3);
}

fn a_compacted_topic_serves_rows_below_the_start_of_its_log(
    sdk: &Sdk,
    connection: &mut Connection,
) {
    connection.create_topic("rows", 1, &[("cleanup.policy", "compact")]);
    let put = |key, value| (Some(key), value, Some(9));
    let keys = ["a", "b", "a", "", "b", "d", "d"];
    let values = [Some("0"), Some("1"), Some("2"), Some("3"), None, Some("5"), Some("6")];
    sdk.append(
        "rows",
        &keys.into_iter().zip(values).map(|(key, value)| put(key, value)).collect::<Vec<_>>(),
    );
    sdk.trim("rows", 6);
    assert_eq!(list(connection, "rows", EARLIEST), Ok((0, -1)));

    let data = fetch_one(connection, "rows", 0, MIB);
    let rows = records(&data);
    let shown: Vec<_> =
        rows.iter().map(|row| (row.offset, row.value.as_deref(), row.timestamp)).collect();
    assert_eq!(shown, [(2, Some(&b"2"[..]), 9), (3, Some(&b"3"[..]), 9), (4, None, 9)]);
    assert_eq!(rows[0].headers[&text("null")], None);
    assert_eq!(rows[1].key.as_deref(), Some(&b""[..]));
    assert_eq!((data.log_start_offset, position_after(&data)), (0, 6));
    // One row at a time. Offset 5 has none, so the log follows.
    for (from, expected) in [(0, 2), (3, 3), (4, 4), (5, 6)] {
        assert_eq!(offsets(&fetch_one(connection, "rows", from, 1)), [expected]);
    }

    // The last record stays, even if it is an old tombstone.
    let settings = [("cleanup.policy", "compact"), ("delete.retention.ms", "0")];
    connection.create_topic("emptied", 1, &settings);
    sdk.append("emptied", &[put("a", Some("0")), put("a", None)]);
    sdk.trim("emptied", 2);
    let data = fetch_one(connection, "emptied", 0, MIB);
    assert_eq!((offsets(&data), position_after(&data), data.high_watermark), (vec![1], 2, 2));
}

fn a_recreated_topic_never_shows_the_old_records(
    cluster: &Cluster,
    sdk: &Sdk,
    connection: &mut Connection,
) {
    connection.create_topic("again", 1, &[]);
    sdk.append_values("again", &["old"]);
    sdk.append_values("again", &["old"]);
    assert_eq!(offsets(&fetch_one(connection, "again", 0, 1)), [0]);
    // Behind the gateway's back.
    cluster.ok(&["log", "delete", "again", "--yes"]);
    cluster.ok(&["log", "create", "again"]);
    assert!(cluster.quorate_with(&["append", "again"], b"new\nnewer\nnewest\n").status.success());
    assert_eq!(list(connection, "again", LATEST), Ok((3, -1)));
    assert_eq!(records(&fetch_one(connection, "again", 1, 1))[0].value, Some("newer".into()));

    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic("again")]);
    assert_eq!(connection.call(5, &delete.with_timeout_ms(60_000)).responses[0].error_code, 0);
    let unknown = ResponseError::UnknownTopicOrPartition;
    assert_eq!(error(&fetch(connection, &waiting("again", &[3], LONG_WAIT_MS))[0]), Some(unknown));
    assert_eq!(list(connection, "again", LATEST), Err(unknown.code()));
}

#[test]
fn waiting_fetches_share_a_tail_and_are_woken_by_records() {
    let cluster = Cluster::of(1);
    let (sdk, mut gateway) = (Sdk::of(&cluster), Gateway::start(&cluster, &[]));
    let (mut first, mut second) = (gateway.connect(), gateway.connect());
    first.create_topic("t", 20, &[]);
    let tails = || sdk.metrics(&cluster).get("quorate_tail_subscribers");
    let reads = || sdk.metrics(&cluster).sum("quorate_read_duration_seconds_count");
    let (others, started) = (tails(), std::time::Instant::now());

    first.send(12, &waiting("t", &[0; 20], LONG_WAIT_MS));
    second.send(12, &waiting("t", &[0; 20], LONG_WAIT_MS).with_min_bytes(1500));
    cluster.wait("a tail for each partition", |_| tails() >= others + 20.0);
    let value = "v".repeat(1000);
    sdk.append_values("t/7", &[&value]);
    assert_eq!(offsets(&receive(&mut first)[7]), [0]);
    sdk.append_values("t/9", &[&value]);
    let answer = receive(&mut second);
    assert_eq!((offsets(&answer[7]), offsets(&answer[9])), (vec![0], vec![0]));
    assert!(started.elapsed().as_millis() < LONG_WAIT_MS as u128, "nothing woke them");
    assert!(tails() < others + 40.0);

    // Too little is returned at the end of the wait.
    let answer = fetch(&mut first, &waiting("t", &[0; 8], 20).with_min_bytes(MIB));
    assert_eq!(offsets(&answer[7]), [0]);

    // The cluster hears nothing of idle fetches. Each tail proves its age once a second, as does the gateway.
    let mut ends = [0; 20];
    (ends[7], ends[9]) = (1, 1);
    let (before, started) = (reads(), std::time::Instant::now());
    for _ in 0..50 {
        let answer = fetch(&mut first, &waiting("t", &ends, 1));
        assert!(answer.iter().zip(ends).all(|(data, end)| data.high_watermark == end));
    }
    let asked = reads() - before;
    assert!(asked < 100.0 * (started.elapsed().as_secs_f64() + 2.0), "{asked} reads");

    // An idle partition's watermark is current after a pause, and after a restart.
    gateway.process.pause().unwrap();
    sdk.append_values("t", &["during the pause"]);
    gateway.process.resume().unwrap();
    assert_eq!(fetch_one(&mut first, "t", 1, MIB).high_watermark, 1);
    gateway.process.kill().unwrap();
    sdk.append_values("t", &["while it was down"]);
    gateway.restart(&cluster);
    let mut connection = gateway.connect();
    assert_eq!(fetch(&mut connection, &waiting("t", &[2], 1))[0].high_watermark, 2);

    connection.send(12, &waiting("t", &[2], LONG_WAIT_MS));
    cluster.ok(&["log", "delete", "t", "--yes"]);
    assert_eq!(error(&receive(&mut connection)[0]), Some(ResponseError::UnknownTopicOrPartition));
}

#[test]
fn a_lagging_replica_or_another_gateway_never_resets_a_consumer() {
    let mut cluster = Cluster::start();
    let (sdk, gateways) = (Sdk::of(&cluster), [(); 2].map(|()| Gateway::start(&cluster, &[])));
    let [mut first, mut second] = gateways.each_ref().map(Gateway::connect);
    first.create_topic("t", 1, &[]);
    assert_eq!(fetch(&mut second, &waiting("t", &[0], 1))[0].high_watermark, 0);

    // The second gateway's watch can't know of these records when the consumer arrives.
    let leader = cluster.leader();
    let lagging = leader % 3 + 1;
    let address = cluster.address(lagging);
    let has_empty_topic = |cluster: &Cluster| {
        let read = cluster.quorate(&["read", "t", "--node", &address, "--consistency", "eventual"]);
        read.status.success() && read.stdout.is_empty()
    };
    cluster.wait("the topic", has_empty_topic);
    cluster.stop_node(lagging);
    gateways[1].process.pause().unwrap();
    sdk.append_values("t", &["a", "b", "c"]);
    second.send(12, &waiting("t", &[3], 1));
    gateways[1].process.resume().unwrap();
    let data = receive(&mut second).remove(0);
    let is_retried = |data: &PartitionData| error(data) == Some(ResponseError::NotLeaderOrFollower);
    assert!(is_retried(&data) || (error(&data), data.high_watermark) == (None, 3), "{data:?}");

    // Only the replica without the records is left.
    (1..=3).filter(|node| *node != lagging).for_each(|node| cluster.kill_node(node));
    cluster.start_node(lagging);
    cluster.wait("the outdated replica", has_empty_topic);
    first.send(12, &waiting("t", &[2], 1));
    assert_eq!(list(&mut second, "t", LATEST), Err(ResponseError::NotLeaderOrFollower.code()));
    assert!(is_retried(&receive(&mut first)[0]));

    cluster.start_node(leader);
    cluster.wait("the records", |_| {
        let data = fetch(&mut first, &waiting("t", &[2], 1)).remove(0);
        !is_retried(&data) && offsets(&data) == [2]
    });
}

#[test]
fn records_reach_only_callers_that_may_read_them() {
    let cluster = Cluster::secured_as("7b1e2a44-0c55-4d0b-8f37-5a6c9d2e4f81", 1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "t"]);
    for line in [b"a\n", b"b\n"] {
        assert!(cluster.quorate_with(&["append", "t"], line).status.success());
    }
    let connect = |name, rule| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        log_in(&gateway, name, cluster.ok(&["access", "token", name]).trim()).unwrap()
    };
    let (mut reader, mut writer) = (connect("reader", "read:t"), connect("writer", "append:t"));
    let refused = ResponseError::TopicAuthorizationFailed;

    // The reader's fetch starts a watch, and reads offset 1 ahead.
    let soon = |offset| request("t", &[offset], 1).with_min_bytes(1).with_max_wait_ms(1);
    assert_eq!(offsets(&fetch(&mut reader, &soon(0))[0]), [0]);
    for offset in [1, 2] {
        let data = fetch(&mut writer, &soon(offset)).remove(0);
        assert_eq!((error(&data), data.records), (Some(refused), Some(Bytes::new())));
    }
    assert_eq!(list(&mut writer, "t", 0), Err(refused.code()));

    let mut viewer = connect("viewer", "view:t");
    assert_eq!(offsets(&fetch(&mut viewer, &soon(0))[0]), [0]);
    assert_eq!(list(&mut viewer, "t", LATEST), Ok((2, -1)));

    let mut idle = connect("reader", "read:t");
    idle.send(12, &waiting("t", &[2], LONG_WAIT_MS));
    assert_eq!(offsets(&fetch(&mut reader, &soon(0))[0]), [0]);
    cluster.ok(&["access", "add", "reader", "--only", "--allow", "append:t"]);
    assert_eq!(error(&fetch(&mut reader, &soon(1))[0]), Some(refused));
    assert_eq!(error(&receive(&mut idle)[0]), Some(refused));
}

#[test]
fn expired_records_come_from_the_archive_up_to_a_gap() {
    let log = Archived::with_a_gap();
    let gateway = Gateway::start(&log.cluster, &[]);
    let connection = &mut gateway.connect();
    assert_eq!(list(connection, "l", EARLIEST), Ok((0, -1)));
    let (local, _) = list_in(10, connection, "l", EARLIEST_LOCAL).unwrap();
    assert_eq!(local, 30);
    assert_eq!(list_in(10, connection, "l", LATEST_TIERED), Ok((local - 1, -1)));
    assert_eq!(list(connection, "l", 1).unwrap().0, 0);
    assert_eq!(list(connection, "l", i64::MAX), Ok((-1, -1)));
    let data = fetch_one(connection, "l", 2, MIB);
    assert_eq!((offsets(&data), data.log_start_offset), (Vec::from_iter(2..10), 2));
    assert_eq!(error(&fetch_one(connection, "l", 10, MIB)), Some(ResponseError::OffsetOutOfRange));
    assert_eq!(list_in(7, connection, "l", EARLIEST), Ok((20, -1)), "a reset must not loop");
    assert_eq!(offsets(&fetch_one(connection, "l", 20, MIB)), Vec::from_iter(20..35));
}
