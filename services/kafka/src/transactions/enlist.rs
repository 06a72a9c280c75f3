//! AddPartitionsToTxn and AddOffsetsToTxn. They open a transaction.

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
use quorate_client::Consistency;
use tokio::time::timeout;

use super::{
    CONCURRENCY, access, error_of,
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

impl NotAdded<'_> {
    /// Whether the client will abort, instead of trying again.
    fn is_final(&self) -> bool {
        match self {
            Self::Request(refusal) => refusal.error == ResponseError::PolicyViolation,
            Self::Partitions(refused) => refused.values().any(|it| !it.error.is_retriable()),
        }
    }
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
    if added.as_ref().is_err_and(NotAdded::is_final) {
        let producer =
            Producer::new(request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
        allow_abort(call, id, producer).await;
    }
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

/// librdkafka aborts a transaction even if its first request was refused, and takes an error of that as fatal.
async fn allow_abort(call: &Call, id: &str, producer: Producer) {
    let sender = Sender { principal: &call.caller.principal, producer };
    let noted = async {
        let entry = Entry::if_enabled(&call.gateway, id)?;
        entry.apply(entry.read().await?, |row| row.note_refusal(sender)).await
    };
    if let Err(refusal) = noted.await {
        super::report(call, id, &refusal);
    }
}

async fn add_partitions<'a>(
    call: &Call,
    request: &'a AddPartitionsToTxnRequest,
) -> Result<(), NotAdded<'a>> {
    let entry = Entry::if_enabled(&call.gateway, &request.v3_and_below_transactional_id)?;
    let producer =
        Producer::new(request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
    let sender = Sender { principal: &call.caller.principal, producer };
    access::check_id(call, &entry.id)?;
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
        row.trust(call.connection.id_if_open());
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
                    None => *created.insert(entry.table.create_staging(sender.principal).await?),
                };
                row.stage_from(end);
            }
            row.add_targets(targets)?;
        }
        if entry.write_for(call, &seen, row).await?.is_some() {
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
            Ok((log, target)) => {
                targets.insert(log, target);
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

async fn find(call: &Call, topic: &str, index: i32) -> Result<(String, Target), Refusal> {
    let partition = call.gateway.topics.partition(call, topic, index).await?;
    access::check_log(call, &partition.log, Action::Append)?;
    let client = call.caller.client.with_timeout(CALL_TIMEOUT);
    let (log, _) = client.describe_log(&partition.log, &Consistency::linearizable()).await?;
    // The caller's client learns of a switch only after its next call, so this one has reached the old site.
    if !log.mirror.is_empty() && call.gateway.sites.has_link(&log.mirror) {
        let message = format!("{} is moving to another site; try again", log.name);
        return Err(Refusal::new(ResponseError::CoordinatorNotAvailable, message));
    }
    Target::of(&log).map(|target| (log.name, target))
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
        row.trust(call.connection.id_if_open());
        row.add_group(&request.group_id)
    };
    let added = async {
        let entry = Entry::if_enabled(&call.gateway, id)?;
        access::check_id(call, id)?;
        entry.update_for(call, add).await
    };
    let code = added.await.err().map_or(0, |refusal| error_of(call, id, &refusal, 2).code());
    AddOffsetsToTxnResponse::default().with_error_code(code)
}
