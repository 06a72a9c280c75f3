//! Fetch: waiting until there is enough to answer with.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use kafka_protocol::{
    ResponseError,
    messages::{
        FetchRequest, FetchResponse,
        fetch_response::{FetchableTopicResponse, PartitionData},
    },
};
use tokio::time::{Instant, sleep_until};

use super::{
    CONCURRENT_CHECKS,
    gather::{Slot, gather},
    log::{STEP_TIMEOUT, report, signed},
};
use crate::call::Call;

/// A request runs to its end even if its client has gone. An early empty answer is harmless.
const MAX_WAIT: Duration = Duration::from_secs(30);

pub(crate) async fn fetch(call: &Call, request: FetchRequest) -> FetchResponse {
    // Such a request names only what has changed in a session, and none was granted.
    if request.session_epoch > 0 {
        let error = ResponseError::FetchSessionIdNotFound;
        return FetchResponse::default().with_error_code(error.code());
    }
    let size = |number: i32| usize::try_from(number).unwrap_or(0);
    let (min_bytes, max_bytes) = (size(request.min_bytes), size(request.max_bytes));
    let max_wait = Duration::from_millis(size(request.max_wait_ms) as u64).min(MAX_WAIT);
    let mut slots = Vec::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            slots.push(Slot::new(&topic.topic, partition, max_bytes));
        }
    }
    // Partitions take turns at being first, even if a client always lists them in the same order. A counter could fall
    // into step with the requests of other clients.
    let first = rand::random_range(0..slots.len().max(1));
    slots.rotate_left(first);
    fill(call, &mut slots, (min_bytes, max_bytes), max_wait).await;
    slots.rotate_right(first);

    let mut slots = slots.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = slots.by_ref().take(topic.partitions.len()).map(|slot| answer(call, slot));
        let response = FetchableTopicResponse::default().with_topic(topic.topic.clone());
        response.with_partitions(partitions.collect())
    });
    FetchResponse::default().with_responses(topics.collect())
}

/// Returns when the slots hold the answer.
///
/// A waiting request holds no memory. Records that are too few are only counted, and read again for the answer.
async fn fill(
    call: &Call,
    slots: &mut [Slot<'_>],
    (min_bytes, max_bytes): (usize, usize),
    max_wait: Duration,
) {
    let deadline = Instant::now() + max_wait;
    // A watch hears of an append a moment after the producer does. That must not hide it from a request that won't wait.
    let never_waits = max_wait.is_zero() || min_bytes == 0;
    let (mut is_due, mut counted) = (never_waits, 0);
    loop {
        let checked_by = Instant::now() + STEP_TIMEOUT;
        let check = futures::stream::iter(slots.iter_mut());
        check
            .for_each_concurrent(CONCURRENT_CHECKS, |slot| {
                slot.check(call, never_waits, checked_by)
            })
            .await;
        is_due |= Instant::now() >= deadline || slots.iter().any(Slot::has_failed);
        if is_due {
            slots.iter_mut().for_each(|slot| slot.next = slot.offset);
        }
        let is_whole = slots.iter().all(|slot| slot.next == slot.offset);
        let gathered = gather(call, slots, max_bytes).await;
        counted += gathered.bytes;
        is_due |= counted >= min_bytes || gathered.is_full || slots.iter().any(Slot::has_failed);
        if is_due && is_whole {
            return;
        }
        slots.iter_mut().for_each(|slot| slot.chunk = None);
        if !is_due {
            wait(slots, deadline).await;
        }
    }
}

/// Waits until a partition has more records or can't be watched any more, or until the deadline.
async fn wait(slots: &[Slot<'_>], deadline: Instant) {
    let mut changes = FuturesUnordered::new();
    for slot in slots {
        changes.extend(slot.watched().map(|(_, watch)| watch.reaches(slot.next)));
    }
    tokio::select! {
        Some(()) = changes.next() => {}
        () = sleep_until(deadline) => {}
    }
}

fn answer(call: &Call, slot: Slot<'_>) -> PartitionData {
    // librdkafka can't parse null records.
    let data = PartitionData::default().with_records(Some(Bytes::new()));
    let mut data = data.with_partition_index(slot.index);
    let (log, watch) = match slot.source.expect("every slot has been checked") {
        Ok(watched) => watched,
        Err(refusal) => {
            let code = report(call, slot.topic, &refusal);
            return data.with_error_code(code).with_high_watermark(-1);
        }
    };
    if let Some((chunk, share)) = slot.chunk {
        if chunk.next < chunk.bounds.end {
            watch.read_ahead(&log, chunk.next, slot.limit, &call.gateway.fetcher.memory);
        }
        call.hold(share);
        data.records = Some(chunk.batches);
    }
    let bounds = watch.bounds();
    // Records from an archive are below the log's start.
    data.with_log_start_offset(signed(log.earliest(bounds).min(slot.offset)))
        .with_high_watermark(signed(bounds.end))
        .with_last_stable_offset(signed(bounds.end))
}
