//! AddPartitionsToTxn and AddOffsetsToTxn. A decision is final, so they refuse whatever would block the commit.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use futures::{StreamExt, stream};
use kafka_protocol::{
    ResponseError,
    messages::{
        AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
        AddPartitionsToTxnResponse,
        add_partitions_to_txn_response::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
        },
    },
};
use quorate_client::{Consistency, LogInfo, OnFull, Retention};
use tokio::time::timeout;

use super::{
    CONCURRENCY, error_of,
    row::{Producer, Row, Target},
    store::{CALL_TIMEOUT, Entry, MAX_ATTEMPTS, contended},
    transitions::{MAX_PARTITIONS, Sender, StagingEnd},
};
use crate::{call::Call, refusal::Refusal, security::Action, topics};

/// Shorter than the 30 s after which clients give up on a request.
const TIMEOUT: Duration = Duration::from_secs(20);

type Place<'a> = (&'a str, i32);

/// Why no partition was added.
enum NotAdded<'a> {
    Request(Refusal),
    Partitions(BTreeMap<Place<'a>, Refusal>),
}

impl From<Refusal> for NotAdded<'_> {
    fn from(refusal: Refusal) -> Self {
        Self::Request(refusal)
    }
}

pub(super) fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}

pub(crate) async fn add_partitions_to_txn(
    call: &Call,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let id = request.v3_and_below_transactional_id.as_str();
    let timed_out = |_| {
        let message = "the cluster did not answer in time";
        Err(Refusal::new(ResponseError::CoordinatorNotAvailable, message).into())
    };
    let added = timeout(TIMEOUT, add_partitions(call, &request)).await.unwrap_or_else(timed_out);
    let (code, refused) = match added {
        Ok(()) => (0, BTreeMap::new()),
        Err(NotAdded::Request(refusal)) => {
            (error_of(call, id, &refusal, 2).code(), BTreeMap::new())
        }
        Err(NotAdded::Partitions(refused)) => {
            refused.values().take(1).for_each(|refusal| super::report(call, id, refusal));
            (ResponseError::OperationNotAttempted.code(), refused)
        }
    };
    let topics = request.v3_and_below_topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| {
            let code = refused.get(&(topic.name.as_str(), index)).map_or(code, Refusal::code);
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
}

async fn add_partitions<'a>(
    call: &Call,
    request: &'a AddPartitionsToTxnRequest,
) -> Result<(), NotAdded<'a>> {
    let entry = Entry::if_enabled(&call.gateway, &request.v3_and_below_transactional_id)?;
    let producer =
        Producer::new(request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
    let sender = Sender { principal: &call.caller.principal, producer };
    let mut wanted = BTreeSet::new();
    for topic in &request.v3_and_below_topics {
        wanted.extend(topic.partitions.iter().map(|index| (topic.name.as_str(), *index)));
    }
    // A staging log that this request has created, and that no row has yet.
    let mut created = None;
    for _ in 0..MAX_ATTEMPTS {
        let seen = entry.read().await?;
        let mut row = seen.row.clone();
        row.open(sender, now_ms())?;
        let is_new = |(topic, index): &Place<'_>| {
            !row.targets.contains_key(&topics::log_name(topic, *index))
        };
        // One more than the limit is enough to be refused.
        let new: Vec<Place<'a>> =
            wanted.iter().copied().filter(is_new).take(MAX_PARTITIONS + 1).collect();
        if !new.is_empty() {
            // Both are read after the row, so they include everything of the previous transaction.
            let (targets, end) = tokio::join!(find_all(call, &new), staging_end(&entry, &row));
            let targets = targets?;
            if row.targets.is_empty() {
                let end = match end?.or(created) {
                    Some(end) => end,
                    None => *created.insert(entry.table.create_staging().await?),
                };
                row.stage_from(end);
            }
            row.add_targets(targets)?;
        }
        if entry.write(&seen, row).await?.is_some() {
            return Ok(());
        }
    }
    Err(contended().into())
}

/// Where the transaction's range would begin, if it has none yet and the epoch has a staging log.
async fn staging_end(entry: &Entry, row: &Row) -> Result<Option<StagingEnd>, Refusal> {
    match row.staging.filter(|_| row.targets.is_empty()) {
        Some(staging) => entry.table.end_of(staging).await,
        None => Ok(None),
    }
}

async fn find_all<'a>(
    call: &Call,
    places: &[Place<'a>],
) -> Result<BTreeMap<String, Target>, NotAdded<'a>> {
    let lookups = stream::iter(0..places.len()).map(|at| find(call, places[at].0, places[at].1));
    let found: Vec<_> = lookups.buffered(CONCURRENCY).collect().await;
    let mut targets = BTreeMap::new();
    let mut refused = BTreeMap::new();
    for (place, found) in places.iter().zip(found) {
        match found {
            Ok(log) => {
                let target = Target { incarnation: log.incarnation, next_offset: log.next_offset };
                targets.insert(log.name, target);
            }
            Err(refusal) if refusal.error == ResponseError::UnknownTopicOrPartition => {
                call.gateway.topics.forget(place.0);
                refused.insert(*place, refusal);
            }
            // Not all clients retry the temporary errors of topics here.
            Err(refusal) if refusal.error.is_retriable() => {
                let code = ResponseError::CoordinatorNotAvailable;
                return Err(Refusal::new(code, refusal.message).into());
            }
            Err(refusal) => {
                refused.insert(*place, refusal);
            }
        }
    }
    if refused.is_empty() { Ok(targets) } else { Err(NotAdded::Partitions(refused)) }
}

async fn find(call: &Call, topic: &str, index: i32) -> Result<LogInfo, Refusal> {
    let partition = call.gateway.topics.partition(call, topic, index).await?;
    check_permitted(call, &partition.log, Action::Append)?;
    let client = call.caller.client.with_timeout(CALL_TIMEOUT);
    let (log, _) = client.describe_log(&partition.log, &Consistency::linearizable()).await?;
    // The caller's client learns of a switch only after its next call, so this one has reached the old site.
    if !log.mirror.is_empty() && call.gateway.sites.has_link(&log.mirror) {
        let message = format!("{} is moving to another site; try again", log.name);
        return Err(Refusal::new(ResponseError::CoordinatorNotAvailable, message));
    }
    if let Some(why) = why_refuses(&log) {
        let message = format!("a transaction can't write to {}, because {why}", log.name);
        return Err(Refusal::new(ResponseError::PolicyViolation, message));
    }
    Ok(log)
}

/// Why the log would refuse any append.
fn why_refuses(log: &LogInfo) -> Option<&'static str> {
    let has_reached = |size: u64, limit: Option<u64>| limit.is_some_and(|limit| size >= limit);
    let is_full = Retention::of(log).is_some_and(|limits| {
        let bytes = log.sent_bytes.unwrap_or(log.stored_bytes);
        let records = log.next_offset - log.start_offset;
        limits.on_full == OnFull::RefuseAppends
            && (has_reached(bytes, limits.max_bytes) || has_reached(records, limits.max_records))
    });
    if log.writer_epoch.is_some() {
        Some("it is fenced for a single writer")
    } else if !log.mirror.is_empty() || !log.copying.is_empty() {
        Some("it is a read-only copy")
    } else {
        is_full.then_some("it is full")
    }
}

/// The cluster checks the permission again when the commit is published.
pub(super) fn check_permitted(call: &Call, log: &str, action: Action) -> Result<(), Refusal> {
    if call.caller.administrator || call.caller.rights.allow(action, log) {
        return Ok(());
    }
    let verb = if action == Action::Append { "append to" } else { "read" };
    let message = format!("{} may not {verb} {log}", call.caller.principal);
    Err(Refusal::new(ResponseError::TopicAuthorizationFailed, message))
}

pub(crate) async fn add_offsets_to_txn(
    call: &Call,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let id = request.transactional_id.as_str();
    let producer = Producer::new(request.producer_id.0, request.producer_epoch);
    let sender = Sender { principal: &call.caller.principal, producer };
    let add = |row: &mut Row| {
        row.open(sender, now_ms())?;
        row.add_group(&request.group_id)
    };
    let added = async {
        let entry = Entry::if_enabled(&call.gateway, id)?;
        entry.update(entry.read().await?, add).await
    };
    let code = added.await.err().map_or(0, |refusal| error_of(call, id, &refusal, 2).code());
    AddOffsetsToTxnResponse::default().with_error_code(code)
}
