//! The services for clients and operators, tested against real nodes.

mod access;
mod alarms;
mod answers;
mod any_node;
mod append_limit;
mod appends;
mod attributes;
mod callers;
pub mod cluster;
mod cold_reads;
mod commits;
mod compacted;
mod connections;
mod copies;
mod cursor_list;
mod cursors;
mod damage;
mod dead_leader;
mod different;
mod drain;
mod exactly_once;
mod exclusive_groups;
mod failing_disk;
mod flushes;
mod forwarding;
mod full_disk;
mod fuzz;
mod goals;
mod hand_over;
mod health;
mod heavy_requests;
mod hung_disk;
mod identity;
mod large_records;
mod levels;
mod logins;
mod lost_data;
mod many;
mod members;
mod message_sizes;
mod metrics;
mod moved_replicas;
mod outdated_rules;
mod packed;
mod partitions;
mod placement;
mod proxy;
mod quiet_tails;
mod quotas;
mod reads;
mod rebuild;
mod retention;
pub mod salvage;
mod segments;
mod shared_tails;
mod small_calls;
mod small_frames;
mod split_budgets;
mod splits;
mod sponsors;
mod stalled_readers;
mod stopping;
mod systemd;
mod tables;
mod tail_many;
mod tails;
mod threads;
mod tls;
mod topic_rules;
mod topics;
mod truth;
mod unfit_leaders;
mod unread;
mod upgrade;
mod watched;
mod wrong_cluster;
mod zones;

use cluster::detail;
use quorate_proto::v1::{
    AppendConditions, AppendPart, AppendRequest, AppendResponse, Consistency, CreateLogRequest,
    ErrorKind, Level, ReadFrom, ReadRequest, ReadResponse, Record, RecordBatch,
    log_service_client::LogServiceClient, read_from::From,
};
use tonic::{Status, transport::Channel};

type Logs = LogServiceClient<Channel>;

fn records(values: &[&str]) -> Vec<Record> {
    values
        .iter()
        .map(|v| Record { value: v.as_bytes().to_vec().into(), ..Record::default() })
        .collect()
}

fn part(log: &str, values: &[&str], conditions: AppendConditions) -> AppendPart {
    AppendPart {
        log: log.to_owned(),
        records: records(values),
        conditions: Some(conditions),
        ..AppendPart::default()
    }
}

/// A request that only a leader serves.
fn redirected<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(quorate_proto::REDIRECT, "true".parse().expect("a header"));
    request
}

/// An append that only a leader accepts.
async fn append_here(
    logs: &mut Logs,
    log: &str,
    values: &[&str],
) -> Result<AppendResponse, Status> {
    let part = Some(part(log, values, AppendConditions::default()));
    Ok(logs.append(redirected(AppendRequest { part, ..Default::default() })).await?.into_inner())
}

async fn append_if(
    logs: &mut Logs,
    log: &str,
    values: &[&str],
    conditions: AppendConditions,
) -> Result<AppendResponse, Status> {
    let request = AppendRequest { part: Some(part(log, values, conditions)), ..Default::default() };
    Ok(logs.append(request).await?.into_inner())
}

async fn append(logs: &mut Logs, log: &str, values: &[&str]) -> AppendResponse {
    append_if(logs, log, values, AppendConditions::default()).await.expect("an append")
}

async fn create(logs: &mut Logs, log: &str) -> u64 {
    let request = CreateLogRequest { name: log.to_owned(), if_absent: false, ..Default::default() };
    logs.create_log(request)
        .await
        .expect("a new log")
        .into_inner()
        .log
        .expect("its info")
        .incarnation
}

async fn read(
    logs: &mut Logs,
    request: ReadRequest,
) -> Result<(Vec<String>, ReadResponse), Status> {
    let mut stream = logs.read(request).await?.into_inner();
    let mut values = Vec::new();
    let mut first = None;
    while let Some(message) = stream.message().await? {
        for stored in &message.batches {
            values.extend(visible(stored));
        }
        first.get_or_insert(message);
    }
    Ok((values, first.expect("the first message carries the header")))
}

fn visible(stored: &quorate_proto::v1::StoredBatch) -> Vec<String> {
    assert_eq!(crc32c::crc32c(&stored.batch), stored.batch_crc32c);
    let batch: RecordBatch = prost::Message::decode(&*stored.batch).expect("a batch");
    assert_eq!(batch.records.len() as u32, stored.count);
    let to = if stored.visible_to == 0 { u64::MAX } else { stored.visible_to };
    (stored.first_offset..)
        .zip(batch.records)
        .filter(|(offset, _)| (stored.visible_from..to).contains(offset))
        .map(|(_, r)| String::from_utf8(r.value.to_vec()).expect("text"))
        .collect()
}

fn from(log: &str, from: From) -> ReadRequest {
    ReadRequest {
        log: log.to_owned(),
        from: Some(ReadFrom { from: Some(from) }),
        ..Default::default()
    }
}

fn all(log: &str, level: Level) -> ReadRequest {
    let consistency = Some(Consistency { level: level.into(), ..Consistency::default() });
    ReadRequest { log: log.to_owned(), consistency, ..ReadRequest::default() }
}

#[track_caller]
fn refused<T: std::fmt::Debug>(
    result: Result<T, Status>,
    kind: ErrorKind,
) -> quorate_proto::v1::ErrorDetail {
    let status = result.expect_err("it must be refused");
    let detail = detail(&status);
    assert_eq!(detail.kind(), kind, "{detail:?}");
    assert!(!detail.message.is_empty());
    detail
}
