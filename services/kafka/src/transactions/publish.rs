//! Appending a committed transaction's staged batches to their partitions, exactly once.
//!
//! Each partition has a cursor whose state is the staging offset up to which it has its batches. An append stores the
//! new state in the same step, and only under the latest claim. So a new claim fences whatever is still in flight, and
//! returns where to continue. Producer sequences would not do, because logs forget them after a day.

use std::{collections::HashMap, time::Duration};

use bytes::BytesMut;
use futures::{StreamExt, stream};
use quorate_budget::Account;
use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Batch, ClaimOptions, Client, Consistency,
    CursorMode, CursorPlace, Error, ErrorKind, MAX_BATCH_RECORDS, ProducerId, ReadBatch,
};
use quorate_proto::kafka::Progress;

use super::{
    CONCURRENCY, leftovers, names,
    row::{Row, State},
    sequences::Ends,
    store::Entry,
};
use crate::{produce, refusal::Refusal};

/// The staging log is read in pieces of about this size, unpacked.
const PIECE_BYTES: usize = 4 << 20;
/// A partition's batches are joined up to this size.
const APPEND_BYTES: usize = 1 << 20;
/// Unpacking more than this would hold up other tasks.
const INLINE_BYTES: usize = 64 << 10;

/// Why an attempt has not published everything.
#[derive(Debug)]
pub enum Obstacle {
    /// Another gateway has finished the commit.
    Overtaken,
    StagingGone,
    /// Another principal may succeed.
    NotAllowed(String),
    /// A later attempt may succeed.
    Blocked(String),
}

impl Obstacle {
    pub fn at(log: &str, error: &Error) -> Self {
        let why = format!("{log}: {}", error.message());
        if error.kind() == ErrorKind::NotAllowed {
            Self::NotAllowed(why)
        } else {
            Self::Blocked(why)
        }
    }
}

impl From<Refusal> for Obstacle {
    fn from(refusal: Refusal) -> Self {
        Self::Blocked(refusal.message)
    }
}

/// A partition whose cursor has been claimed.
struct Lane {
    claim: Acknowledgement,
    /// The partition has all its batches before this staging offset.
    published_to: u64,
    /// Its batches in the current piece.
    batches: Vec<ReadBatch>,
}

/// The partitions that this attempt can still append to, by the producer of their staged batches.
type Lanes = HashMap<ProducerId, Lane>;

/// One attempt. A partition that refuses doesn't stop the others. The cursors get the transactional id, so that
/// a restore can name it.
pub async fn records(
    entry: &Entry,
    row: &Row,
    client: &Client,
    memory: &Account,
) -> Result<Ends, Obstacle> {
    let Some(staging) = row.staging.filter(|_| !row.targets.is_empty()) else {
        return Ok(Ends::new());
    };
    let cursor = names::cursor(staging.nonce, row.number);
    let logs: Vec<String> = row.targets.keys().cloned().collect();
    let claims = stream::iter(0..logs.len()).map(|at| claim(client, row, &logs[at], &cursor));
    let claims: Vec<_> = claims.buffer_unordered(CONCURRENCY).collect().await;

    // The cursors of a finished commit are deleted, so these claims may have created them again. Only a row that is
    // read after them shows that their states are the true ones.
    if !entry.read().await?.row.is_in(State::Committing, row.transaction()) {
        let deleted = leftovers::delete_cursors(client, &logs, &cursor).await;
        deleted.map_err(|error| Obstacle::at(&cursor, &error))?;
        return Err(Obstacle::Overtaken);
    }

    let mut lanes = Lanes::new();
    let mut blocked = Ok(());
    for claimed in claims {
        match claimed {
            Ok(Some(lane)) => {
                lanes.insert(produce::stored_producer(names::tag(&lane.claim.log)), lane);
            }
            Ok(None) => {}
            Err(obstacle) => blocked = blocked.and(Err(obstacle)),
        }
    }
    let log = entry.table.staging_log(staging.nonce);
    let unreadable = |error: Error| match error.kind() {
        ErrorKind::LogNotFound => Obstacle::StagingGone,
        _ => Obstacle::at(&log, &error),
    };
    let from = lanes.values().map(|lane| lane.published_to).min().unwrap_or(row.staged_to);
    // A piece exists twice while it is joined.
    let piece =
        usize::try_from(row.staged_bytes).ok().filter(|bytes| (1..PIECE_BYTES).contains(bytes));
    let usual_bytes = 2 * piece.unwrap_or(PIECE_BYTES);
    let mut share = memory.take(usual_bytes).await;
    let read = entry.table.client.read(&log).from_offset(from).to_offset(row.staged_to);
    let read = read.consistency(Consistency::linearizable()).keep_kafka_batches();
    let mut reader = read.open().await.map_err(unreadable)?;
    let mut read_to = from;
    let mut piece_bytes = 0;
    let mut ends = Ends::new();
    while read_to < row.staged_to && !lanes.is_empty() {
        let Some(batch) = reader.next_batch().await.map_err(unreadable)? else {
            let message = format!("{log} ends at offset {read_to}, before {}", row.staged_to);
            return Err(Obstacle::Blocked(message));
        };
        read_to = batch.offsets().end;
        let Some((producer, sequence)) = batch.producer() else {
            let message = format!("the batch before offset {read_to} of {log} names no partition");
            return Err(Obstacle::Blocked(message));
        };
        // Batches share the buffers in which they have arrived, so those that are skipped take memory too.
        piece_bytes += batch.plain_len();
        // A large record has arrived already, so it is counted without waiting.
        share.set(usual_bytes.max(2 * piece_bytes));
        if let Some(lane) = lanes.get_mut(&producer) {
            // Kafka's sequences have 31 bits, and wrap around.
            let end = (sequence + u64::from(batch.count())) as i32 & i32::MAX;
            ends.insert(names::tag(&lane.claim.log), end);
            if batch.first_offset() >= lane.published_to {
                lane.batches.push(batch);
            }
        }
        if piece_bytes >= PIECE_BYTES || read_to >= row.staged_to {
            piece_bytes = 0;
            let appended = append_piece(client, &mut lanes, &entry.id).await;
            blocked = blocked.and(appended);
        }
    }
    blocked.map(|()| ends)
}

/// `None`: the partition has been deleted.
async fn claim(
    client: &Client,
    row: &Row,
    log: &str,
    cursor: &str,
) -> Result<Option<Lane>, Obstacle> {
    // The lease is minimal: any gateway may take over at any time.
    let options = ClaimOptions {
        worker: "Kafka gateway".to_owned(),
        lease: Duration::from_millis(1),
        create: Some((CursorMode::Ordered, CursorPlace::End)),
        ..ClaimOptions::default()
    };
    let claimed = match client.claim(log, cursor, &options).await {
        Ok(claimed) => claimed,
        Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(None),
        Err(error) => return Err(Obstacle::at(log, &error)),
    };
    let joined = row.targets[log].incarnation;
    if claimed.incarnation != joined && successor(client, log, joined).await?.is_none() {
        return Ok(None);
    }
    let Some(claim) = claimed.claim else {
        return Err(Obstacle::Blocked(format!("{log}: somebody else has claimed {cursor}")));
    };
    let published_to = match Progress::decode(&claimed.state).map(|it| it.published_to) {
        Some(offset) if (row.staged_from..=row.staged_to).contains(&offset) => offset,
        _ if claimed.state.is_empty() => row.staged_from,
        _ => return Err(Obstacle::Blocked(format!("{log}: {cursor} has a foreign state"))),
    };
    let claim = Acknowledgement {
        log: log.to_owned(),
        cursor: cursor.to_owned(),
        claim,
        incarnation: Some(claimed.incarnation),
        ..Acknowledgement::default()
    };
    Ok(Some(Lane { claim, published_to, batches: Vec::new() }))
}

/// The log's current incarnation, if it continues the given one after a restore or a promotion.
pub async fn successor(client: &Client, log: &str, of: u64) -> Result<Option<u64>, Obstacle> {
    match client.describe_log(log, &Consistency::linearizable()).await {
        Ok((info, _)) => {
            let mut ancestors = info.lineage.iter().map(|ancestor| ancestor.incarnation);
            let continues = info.incarnation == of || ancestors.any(|ancestor| ancestor == of);
            Ok(continues.then_some(info.incarnation))
        }
        Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(None),
        Err(error) => Err(Obstacle::at(log, &error)),
    }
}

/// Appends the batches of all lanes. A lane that fails is removed, because only a new claim shows what it has.
async fn append_piece(client: &Client, lanes: &mut Lanes, id: &str) -> Result<(), Obstacle> {
    let mut appends = Vec::new();
    for (&producer, lane) in lanes.iter_mut().filter(|(_, lane)| !lane.batches.is_empty()) {
        appends.push(async move { (producer, append(client, lane, id).await) });
    }
    let results: Vec<_> = stream::iter(appends).buffer_unordered(CONCURRENCY).collect().await;
    let mut blocked = Ok(());
    for (producer, result) in results {
        if result.is_err() {
            lanes.remove(&producer);
        }
        blocked = blocked.and(result);
    }
    blocked
}

async fn append(client: &Client, lane: &mut Lane, id: &str) -> Result<(), Obstacle> {
    let log = lane.claim.log.clone();
    let mut batches = std::mem::take(&mut lane.batches);
    while !batches.is_empty() {
        let run: Vec<ReadBatch> = batches.drain(..joinable(&batches)).collect();
        let published_to = run.last().expect("a run has a batch").offsets().end;
        let packed = run.iter().filter(|batch| batch.kafka_batches().is_some());
        let joined = if packed.map(ReadBatch::plain_len).sum::<usize>() <= INLINE_BYTES {
            join(&run)
        } else {
            let stopping = |_| Obstacle::Blocked("the gateway is stopping".to_owned());
            tokio::task::spawn_blocking(move || join(&run)).await.map_err(stopping)?
        };
        let batch = joined.map_err(|error| Obstacle::at(&log, &error))?;
        // Without a producer, the SDK repeats only an attempt that has had no effect.
        let part = AppendPart { log: log.clone(), batch, options: AppendOptions::default() };
        let state = Some(Progress { published_to, id }.encode());
        let progress = [Acknowledgement { state, ..lane.claim.clone() }];
        let appended = client.append_and_acknowledge(vec![part], &progress).await;
        appended.map_err(|error| Obstacle::at(&log, &error))?;
        lane.published_to = published_to;
    }
    Ok(())
}

/// How many of these batches go into the next append. At least one.
fn joinable(batches: &[ReadBatch]) -> usize {
    let is_packed = batches[0].kafka_batches().is_some();
    let mut bytes = 0;
    let mut records = 0;
    let fits = |batch: &&ReadBatch| {
        bytes += batch.plain_len();
        records += batch.count() as usize;
        bytes <= APPEND_BYTES
            && records <= MAX_BATCH_RECORDS
            && batch.kafka_batches().is_some() == is_packed
    };
    batches.iter().take_while(fits).count().max(1)
}

/// Batches that their producer has compressed stay compressed.
fn join(run: &[ReadBatch]) -> Result<Batch, Error> {
    let mut plain = BytesMut::with_capacity(run.iter().map(ReadBatch::plain_len).sum());
    let mut packed = BytesMut::new();
    for batch in run {
        plain.extend_from_slice(batch.unpacked()?.bytes());
        if let Some(kafka_batches) = batch.kafka_batches() {
            packed.extend_from_slice(kafka_batches);
        }
    }
    let batch = Batch::encoded(plain.freeze(), run.iter().map(ReadBatch::count).sum());
    if packed.is_empty() {
        return Ok(batch);
    }
    Ok(batch.sent_as(packed.len(), Some(packed.freeze())))
}
