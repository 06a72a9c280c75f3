//! Which partitions get into an answer, and with how much.

use futures::future::join_all;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, timeout_at};

use super::{
    chunk::Chunk,
    log::{STEP_TIMEOUT, until},
    memory::{Memory, Share, settle},
    slot::{Freshness, Slot, Source},
};
use crate::{call::Call, refusal::Refusal};

/// How many partitions one request reads at the same time.
const CONCURRENT_READS: usize = 16;

#[derive(Default)]
pub(super) struct Gathered {
    /// The size of the chunks that have records.
    pub bytes: usize,
    /// A limit has kept records out.
    pub is_full: bool,
}

/// A partition whose records will be in the answer, if they fit.
struct Planned {
    /// The records, if they need no read.
    kept: Option<Chunk>,
    limit: usize,
    share: Share,
}

/// Gets the records past `Slot::next`, in the order of the slots, until `requested_bytes` are reached.
///
/// The first batch is taken whatever its size. So is each partition's first batch, if it fits into the answer.
pub(super) async fn gather(
    call: &Call,
    slots: &mut [Slot],
    requested_bytes: usize,
    freshness: Freshness,
) -> Gathered {
    let memory = &call.gateway.fetcher.memory.of(&call.caller.tenant);
    let max_bytes = requested_bytes.min(memory.answer_bytes());
    let deadline = Instant::now() + STEP_TIMEOUT;
    let mut pending = Vec::new();
    for slot in slots {
        if slot.watched().is_some_and(|(_, watch)| slot.next < watch.bounds().end) {
            pending.push(slot);
        }
    }
    let mut pending = pending.into_iter().peekable();
    let mut gathered = Gathered::default();
    let mut used = 0;
    let mut has_room = true;
    while has_room && pending.peek().is_some() && Instant::now() < deadline {
        // Most partitions have far less than their limit, so what one wave leaves goes to the next.
        let mut wave = Vec::new();
        let mut planned = used;
        while wave.len() < CONCURRENT_READS
            && let Some(slot) = pending.peek()
        {
            let left = max_bytes.saturating_sub(planned);
            let limit = slot.limit_within(requested_bytes);
            let Some(limit) = allowance(limit, planned, left, wave.is_empty()) else { break };
            let wait_until = (planned == 0).then_some(deadline);
            let Some(plan) = plan(slot, limit, freshness, memory, wait_until).await else { break };
            let Some(slot) = pending.next() else { break };
            planned += plan.share.bytes();
            wave.push(async move {
                let Planned { kept, limit, share } = plan;
                let chunk = match kept {
                    Some(chunk) => Ok(chunk),
                    None => Box::pin(until(deadline, read(call, slot, limit))).await,
                };
                (slot, share, chunk)
            });
        }
        has_room = !wave.is_empty();
        for (slot, share, chunk) in join_all(wave).await {
            let chunk = match chunk {
                Ok(chunk) => chunk,
                Err(refusal) => {
                    slot.source = Some(Source::Refused(refusal));
                    continue;
                }
            };
            let bytes = chunk.bytes();
            let fits = used == 0 || used + bytes <= max_bytes;
            // If the memory is missing, the next attempt has a better estimate and waits for it.
            let Some(share) = settle(share, bytes).filter(|_| fits) else {
                has_room = false;
                continue;
            };
            used += bytes;
            gathered.bytes += if chunk.has_records { bytes } else { 0 };
            gathered.is_full |= chunk.next < chunk.bounds.end;
            slot.next = chunk.next;
            slot.chunk = Some((chunk, share));
        }
    }
    gathered.is_full |= used > 0 && (!has_room || pending.peek().is_some());
    gathered
}

/// Reserves the memory for a partition's records. `None` if there is not enough.
async fn plan(
    slot: &Slot,
    limit: usize,
    freshness: Freshness,
    memory: &Memory,
    wait_until: Option<Instant>,
) -> Option<Planned> {
    let (_, watch) = slot.watched().expect("a partition with records is watched");
    if let Some(chunk) = watch.kept(slot.next, limit, freshness.must_ask)
        && let Some(share) = memory.try_reserve_for_kept(chunk.bytes())
    {
        return Some(Planned { kept: Some(chunk), limit, share });
    }
    let estimate = watch.estimate(limit);
    let share = match wait_until {
        Some(deadline) => timeout_at(deadline, memory.reserve(estimate)).await.ok()?,
        None => memory.try_reserve(estimate)?,
    };
    Some(Planned { kept: None, limit, share })
}

async fn read(call: &Call, slot: &Slot, limit: usize) -> Result<Chunk, Refusal> {
    let (log, watch) = slot.watched().expect("a partition with records is watched");
    let chunk = watch.read(log, slot.next, limit).await;
    if chunk.as_ref().is_err_and(|refusal| refusal.error == ResponseError::OffsetOutOfRange) {
        call.gateway.fetcher.gaps.note(call, log, slot.next);
    }
    chunk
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
