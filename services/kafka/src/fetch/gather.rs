//! Which partitions get into an answer, and with how much.

use std::sync::Arc;

use futures::future::join_all;
use kafka_protocol::{ResponseError, messages::fetch_request::FetchPartition};
use tokio::time::{Instant, timeout_at};

use super::{
    chunk::Chunk,
    log::{Log, STEP_TIMEOUT, until},
    memory::{MIB, Share, settle},
    watch::Watch,
};
use crate::{call::Call, refusal::Refusal};

/// The most that one partition contributes to an answer, unless its first batch is larger.
const MAX_PARTITION_BYTES: usize = 4 * MIB;

/// How many partitions one request reads at the same time.
const CONCURRENT_READS: usize = 16;

/// One partition of a request.
pub(super) struct Slot<'a> {
    pub topic: &'a str,
    pub index: i32,
    /// The leader epoch that the client takes for the current one.
    assumed_epoch: i32,
    /// A negative offset is out of range, like this one.
    pub offset: u64,
    pub limit: usize,
    /// The records from `offset` up to here have been counted towards `min_bytes`.
    pub next: u64,
    /// `None` until the first check.
    pub source: Option<Result<(Log, Arc<Watch>), Refusal>>,
    pub chunk: Option<(Chunk, Share)>,
}

impl<'a> Slot<'a> {
    pub fn new(topic: &'a str, partition: &FetchPartition, max_bytes: usize) -> Self {
        let offset = u64::try_from(partition.fetch_offset).unwrap_or(u64::MAX);
        let limit = usize::try_from(partition.partition_max_bytes).unwrap_or(0);
        let limit = limit.min(max_bytes).clamp(1, MAX_PARTITION_BYTES);
        let index = partition.partition;
        let assumed_epoch = partition.current_leader_epoch;
        Self { topic, index, assumed_epoch, offset, limit, next: offset, source: None, chunk: None }
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.source, Some(Err(_)))
    }

    pub fn watched(&self) -> Option<&(Log, Arc<Watch>)> {
        self.source.as_ref()?.as_ref().ok()
    }

    /// Finds the partition's log and its end. With `must_ask`, the end is current even by the strictest standard.
    pub async fn check(&mut self, call: &Call, must_ask: bool, deadline: Instant) {
        if !self.has_failed() {
            self.source = Some(until(deadline, self.find(call, must_ask)).await);
        }
    }

    async fn find(&self, call: &Call, must_ask: bool) -> Result<(Log, Arc<Watch>), Refusal> {
        let watches = &call.gateway.fetcher.watches;
        let log = Log::of(call, self.topic, self.index).await?;
        let suffices = |watch: &Arc<Watch>| watch.is_trusted() && self.offset <= watch.bounds().end;
        // If the epochs differ, the cache may be the one that is behind.
        let agrees = log.partition.epochs.check(self.assumed_epoch).is_ok();
        if !must_ask
            && agrees
            && let Some(watch) = watches.get(&log).filter(suffices)
        {
            return Ok((log, watch));
        }
        // Only a linearizable read may declare an offset out of range, because consumers then skip or repeat records.
        let (log, bounds) = Box::pin(Log::locate(call, self.topic, self.index)).await?;
        log.partition.epochs.check(self.assumed_epoch)?;
        if self.offset > bounds.end && log.may_lag() {
            let message = format!("the copy has only reached offset {}", bounds.end);
            return Err(Refusal::new(ResponseError::RequestTimedOut, message));
        }
        if self.offset > bounds.end {
            let message = format!("the log ends at offset {}", bounds.end);
            return Err(Refusal::new(ResponseError::OffsetOutOfRange, message));
        }
        let watch = watches.start(&log, bounds);
        Ok((log, watch))
    }
}

#[derive(Default)]
pub(super) struct Gathered {
    /// The size of the chunks that have records.
    pub bytes: usize,
    /// A limit has kept records out.
    pub is_full: bool,
}

/// Reads the partitions that have records past `Slot::next`, in order, until `max_bytes` are reached.
///
/// The first batch is taken whatever its size. So is each partition's first batch, if it fits into `max_bytes`.
pub(super) async fn gather(call: &Call, slots: &mut [Slot<'_>], max_bytes: usize) -> Gathered {
    let memory = &call.gateway.fetcher.memory;
    let max_bytes = max_bytes.min(memory.answer_bytes());
    let deadline = Instant::now() + STEP_TIMEOUT;
    let mut pending = Vec::new();
    for slot in slots {
        if let Some((log, watch)) = slot.watched()
            && slot.next < watch.bounds().end
        {
            let (log, watch) = (log.clone(), watch.clone());
            pending.push((slot, log, watch));
        }
    }
    let mut pending = pending.into_iter().peekable();
    let (mut gathered, mut used) = (Gathered::default(), 0);
    let mut has_room = true;
    while has_room && pending.peek().is_some() && Instant::now() < deadline {
        // Most partitions have far less than their limit, so what one wave leaves goes to the next.
        let (mut wave, mut planned) = (Vec::new(), used);
        while wave.len() < CONCURRENT_READS
            && let Some((slot, _, watch)) = pending.peek()
        {
            let left = max_bytes.saturating_sub(planned);
            let Some(limit) = allowance(slot.limit, planned, left, wave.is_empty()) else { break };
            let estimate = watch.estimate(limit);
            let share = match planned {
                0 => timeout_at(deadline, memory.reserve(estimate)).await.ok(),
                _ => memory.try_reserve(estimate),
            };
            let Some(share) = share else { break };
            let Some((slot, log, watch)) = pending.next() else { break };
            planned += estimate;
            wave.push(async move {
                let chunk = until(deadline, watch.read(&log, slot.next, limit)).await;
                (slot, share, chunk)
            });
        }
        has_room = !wave.is_empty();
        for (slot, share, chunk) in join_all(wave).await {
            let chunk = match chunk {
                Ok(chunk) => chunk,
                Err(refusal) => {
                    if refusal.error == ResponseError::OffsetOutOfRange
                        && let Some((log, _)) = slot.watched()
                    {
                        call.gateway.fetcher.gaps.note(call, log, slot.next);
                    }
                    slot.source = Some(Err(refusal));
                    continue;
                }
            };
            let bytes = chunk.batches.len();
            let fits = used == 0 || used + bytes <= max_bytes;
            // If the memory is missing, the next attempt has a better estimate and waits for it.
            let Some(share) = settle(share, bytes).filter(|_| fits) else {
                has_room = false;
                continue;
            };
            used += bytes;
            gathered.bytes += if chunk.has_records { bytes } else { 0 };
            gathered.is_full |= chunk.next < chunk.bounds.end;
            (slot.next, slot.chunk) = (chunk.next, Some((chunk, share)));
        }
    }
    gathered.is_full |= used > 0 && (!has_room || pending.peek().is_some());
    gathered
}

/// The limit for a partition's read, if the answer has `planned` bytes and room for `left` more. `None`: not in this
/// wave. A partition gets less than its own limit only if the answer would stay more than half empty otherwise.
fn allowance(limit: usize, planned: usize, left: usize, begins_wave: bool) -> Option<usize> {
    let may_shrink = planned == 0 || begins_wave && left > planned;
    (limit <= left || may_shrink).then(|| limit.min(left).max(1))
}

#[cfg(test)]
mod tests {
    use super::allowance;

    #[test]
    fn the_first_partition_is_always_read_and_small_ones_leave_room_for_the_next() {
        let table = [
            ((100, 0, 0, true), Some(1)),
            ((100, 0, 50, true), Some(50)),
            ((100, 100, 100, false), Some(100)),
            ((100, 10, 90, true), Some(90)),
            ((100, 10, 90, false), None),
            ((100, 60, 40, true), None),
            ((1, 500, 0, true), None),
        ];
        for (case @ (limit, planned, left, begins_wave), expected) in table {
            assert_eq!(allowance(limit, planned, left, begins_wave), expected, "{case:?}");
        }
    }
}
