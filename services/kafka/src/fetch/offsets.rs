//! ListOffsets and OffsetForLeaderEpoch. Both ask the cluster each time.

use std::time::Duration;

use futures::StreamExt;
use kafka_protocol::{
    ResponseError,
    messages::{
        ListOffsetsRequest, ListOffsetsResponse, OffsetForLeaderEpochRequest,
        OffsetForLeaderEpochResponse,
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
        offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult},
    },
};
use tokio::time::Instant;

use super::{
    CONCURRENT_CHECKS, archived,
    batch::lacks,
    chunk::Page,
    log::{Bounds, Log, STEP_TIMEOUT, refusal, report, signed, until},
    memory::MIB,
};
use crate::{
    call::Call,
    codec::{Time, stored_records},
    refusal::Refusal,
    topics::{EpochEnd, NO_EPOCH},
};

/// Timestamps that stand for the two ends of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The timestamp that stands for the highest one in a log.
const HIGHEST: i64 = -3;

/// The timestamps of tiered storage, which here is a log's archive reads. They stand for the first
/// offset in the cluster, the last one before it, and again the first that the archive doesn't serve.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// A search through a large table takes a while. Java's clients wait for 30 s.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25);

/// An offset, and the time of its record if that was searched for.
#[derive(Clone, Copy)]
pub(super) struct Found {
    pub offset: u64,
    pub time_ms: i64,
}

#[derive(Clone, Copy)]
enum Wanted {
    Timestamp(i64),
    EndOfEpoch(i32),
}

struct Question<'a> {
    topic: &'a str,
    index: i32,
    /// The leader epoch that the client takes for the current one.
    assumed_epoch: i32,
    wanted: Wanted,
    /// With its leader epoch. `Ok(None)`: there is no such offset. An error is Kafka's code.
    answer: Result<Option<(Found, i32)>, i16>,
}

pub(crate) async fn list_offsets(call: &Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let mut questions = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            questions.push(Question::new(
                &topic.name,
                partition.partition_index,
                partition.current_leader_epoch,
                Wanted::Timestamp(partition.timestamp),
            ));
        }
    }
    let mut answers = ask(call, questions).await.into_iter().map(|question| {
        let response = ListOffsetsPartitionResponse::default().with_partition_index(question.index);
        match question.answer {
            Ok(Some((Found { offset, time_ms }, epoch))) => response
                .with_offset(signed(offset))
                .with_timestamp(time_ms)
                .with_leader_epoch(if call.version >= 4 { epoch } else { NO_EPOCH }),
            Ok(None) => response,
            Err(code) => response.with_error_code(code),
        }
    });
    let topics = request.topics.iter().map(|topic| {
        let response = ListOffsetsTopicResponse::default().with_name(topic.name.clone());
        response.with_partitions(answers.by_ref().take(topic.partitions.len()).collect())
    });
    ListOffsetsResponse::default().with_topics(topics.collect())
}

pub(crate) async fn offset_for_leader_epoch(
    call: &Call,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let mut questions = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            questions.push(Question::new(
                &topic.topic,
                partition.partition,
                partition.current_leader_epoch,
                Wanted::EndOfEpoch(partition.leader_epoch),
            ));
        }
    }
    let mut answers = ask(call, questions).await.into_iter().map(|question| {
        let response = EpochEndOffset::default().with_partition(question.index);
        match question.answer {
            Ok(end) => response
                .with_end_offset(end.map_or(-1, |(end, _)| signed(end.offset)))
                .with_leader_epoch(end.map_or(NO_EPOCH, |(_, epoch)| epoch)),
            Err(code) => response.with_error_code(code),
        }
    });
    let topics = request.topics.iter().map(|topic| {
        let response = OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone());
        response.with_partitions(answers.by_ref().take(topic.partitions.len()).collect())
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

async fn ask<'a>(call: &Call, mut questions: Vec<Question<'a>>) -> Vec<Question<'a>> {
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    let all = futures::stream::iter(questions.iter_mut());
    all.for_each_concurrent(CONCURRENT_CHECKS, |question| question.ask(call, deadline)).await;
    questions
}

impl<'a> Question<'a> {
    fn new(topic: &'a str, index: i32, assumed_epoch: i32, wanted: Wanted) -> Self {
        Self { topic, index, assumed_epoch, wanted, answer: Ok(None) }
    }

    async fn ask(&mut self, call: &Call, deadline: Instant) {
        let lowest = lowest_timestamp(call.version);
        self.answer = if matches!(self.wanted, Wanted::Timestamp(wanted) if wanted < lowest) {
            Err(ResponseError::UnsupportedVersion.code())
        } else {
            let found = until(deadline, self.find(call)).await;
            found.map_err(|refusal| report(call, self.topic, &refusal))
        };
    }

    async fn find(&self, call: &Call) -> Result<Option<(Found, i32)>, Refusal> {
        let locate = Log::locate(call, self.topic, self.index);
        let (log, bounds) = until(Instant::now() + STEP_TIMEOUT, locate).await?;
        // A fetch that follows must not report a lower watermark.
        let watches = &call.gateway.fetcher.watches;
        watches.observe(&log.partition.log, log.partition.incarnation, bounds);
        let epochs = &log.partition.epochs;
        epochs.check(self.assumed_epoch)?;
        Ok(match self.wanted {
            Wanted::EndOfEpoch(epoch) => end_of_epoch(&log, bounds, epoch)
                .map(|end| (Found { offset: end.offset, time_ms: -1 }, end.epoch)),
            Wanted::Timestamp(timestamp) => {
                let found = Box::pin(offset_at(call, &log, bounds, timestamp)).await?;
                found.map(|found| (found, epochs.at(found.offset)))
            }
        })
    }
}

/// The lowest timestamp that has a meaning in this version of ListOffsets.
fn lowest_timestamp(version: i16) -> i64 {
    match version {
        ..=7 => HIGHEST,
        8 => EARLIEST_LOCAL,
        9..=10 => LATEST_TIERED,
        11.. => EARLIEST_PENDING_UPLOAD,
    }
}

/// A consumer that is past this offset goes back to it.
fn end_of_epoch(log: &Log, bounds: Bounds, epoch: i32) -> Option<EpochEnd> {
    let epochs = &log.partition.epochs;
    let current = epochs.current();
    if epochs.is_of_earlier_log(epoch) {
        return Some(EpochEnd { epoch: current, offset: log.earliest(bounds) });
    }
    // The end of a copy that lags would look like a truncation.
    let offset = if log.may_lag() { u64::MAX } else { bounds.end };
    let end = epochs.end_of(epoch).unwrap_or(EpochEnd { epoch: current, offset });
    (epoch <= current).then_some(end)
}

async fn offset_at(
    call: &Call,
    log: &Log,
    bounds: Bounds,
    timestamp: i64,
) -> Result<Option<Found>, Refusal> {
    let gap = call.gateway.fetcher.gaps.take(call, log);
    let offset = match timestamp {
        LATEST => bounds.end,
        EARLIEST => match archived::has_history(log, bounds).await? {
            true => archived::earliest(call, log, gap.unwrap_or(0)).await?,
            false => log.earliest(bounds),
        },
        EARLIEST_LOCAL => log.earliest(bounds),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            match archived::has_history(log, bounds).await? {
                true if timestamp == LATEST_TIERED => bounds.start - 1,
                true => bounds.start,
                false => return Ok(None),
            }
        }
        HIGHEST => return Box::pin(search_highest(call, log, bounds)).await,
        time_ms => {
            if archived::has_history(log, bounds).await?
                && let Some(found) = archived::search(call, log, bounds, time_ms).await?
            {
                return Ok(Some(found));
            }
            return Box::pin(search(call, log, bounds, time_ms)).await;
        }
    };
    Ok(Some(Found { offset, time_ms: -1 }))
}

/// The first record with the highest time, by bisection. It takes at most 64 searches.
async fn search_highest(call: &Call, log: &Log, bounds: Bounds) -> Result<Option<Found>, Refusal> {
    let Some(mut best) = search(call, log, bounds, 0).await? else { return Ok(None) };
    let mut at_most = i64::MAX;
    while best.time_ms < at_most {
        let middle = (best.time_ms + 1).midpoint(at_most);
        match search(call, log, bounds, middle).await? {
            Some(found) if found.time_ms >= middle => best = found,
            _ => at_most = middle - 1,
        }
    }
    Ok(Some(best))
}

/// The first record whose time is `wanted_ms` or later. The log has had these bounds.
async fn search(
    call: &Call,
    log: &Log,
    mut bounds: Bounds,
    wanted_ms: i64,
) -> Result<Option<Found>, Refusal> {
    let mut searched = 0;
    loop {
        let _share = call.gateway.fetcher.memory.of(&call.caller.tenant).reserve(4 * MIB).await;
        // Rows have no index by time.
        if log.earliest(bounds).max(searched) < bounds.start {
            let page = Page::read(log, searched, MIB).await?;
            for row in page.rows() {
                let row = row?;
                if row.time.ms() >= wanted_ms {
                    return Ok(Some(Found { offset: row.offset, time_ms: row.time.ms() }));
                }
            }
            searched = page.next;
            bounds = page.bounds;
            continue;
        }
        let read = log.read().from_record_timestamp_ms(wanted_ms);
        let mut reader = read.max_records(1).open().await.map_err(refusal)?;
        bounds = reader.header().into();
        // A trim may have moved records out of the log since the rows were searched.
        if log.earliest(bounds).max(searched) < bounds.start {
            continue;
        }
        let Some(batch) = reader.next_batch().await.map_err(refusal)? else { return Ok(None) };
        let offset = batch.offsets().start;
        let record = stored_records(batch.bytes()).nth((offset - batch.first_offset()) as usize);
        let own_ms = record.unwrap_or_else(|| Err(lacks(offset)))?.timestamp_ms;
        let time_ms = Time::of(own_ms, batch.timestamp_ms()).ms();
        return Ok(Some(Found { offset, time_ms }));
    }
}
