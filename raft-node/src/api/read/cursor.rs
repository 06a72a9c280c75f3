//! How far a read has got in its log: where it starts, and which batches go into the next message.

use quorate_proto::v1::{self as wire, ReadFrom, read_from::From};
use quorate_state_machine::{
    outcome::LogDescription,
    read::StoredBatch,
    store::ReadView,
    types::{Incarnation, Offset, TimestampMs},
};

use super::MAX_ANSWER_BYTES;
use crate::{
    api::errors::ApiError,
    observe::{Metrics, metrics::Name},
    raft::tail_cache::TailCache,
    read::consistency::ConsistentView,
};

/// Bytes of batches in one message: large enough to stream at full rate, small enough to interleave
/// with other streams of the connection.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// Records, and so batches, that one message starts with at most. With one or two records in each
/// batch, the fields around a batch are much larger than the batch itself.
const MESSAGE_RECORDS: u64 = 16_384;

/// The most bytes around a batch on the wire: all numbers of `StoredBatch`, its producer, their
/// tags and lengths.
const AROUND_A_BATCH: usize = 112;

const _: () = assert!(
    MESSAGE_BYTES + MESSAGE_RECORDS as usize * AROUND_A_BATCH < MAX_ANSWER_BYTES,
    "clients must be able to accept an answer"
);

/// Counts the records that a refused read came too late for.
pub(super) fn count_missed(metrics: &Metrics, log: &LogDescription, from: Option<ReadFrom>) {
    if let Some(From::Offset(offset)) = from.and_then(|from| from.from) {
        metrics.add(Name::ReadMissed, (), log.start_offset.0.saturating_sub(offset));
    }
}

/// The first offset of a read. An offset that was trimmed and one beyond the end are different
/// errors. `seek` finds the first record of a time or later.
pub(super) fn start_of(
    log: &LogDescription,
    from: Option<ReadFrom>,
    default: Offset,
    seek: impl FnOnce(TimestampMs) -> Result<Option<Offset>, ApiError>,
) -> Result<Offset, ApiError> {
    let (start, next) = (log.start_offset, log.next_offset);
    let offset = match from.and_then(|f| f.from) {
        None => default,
        Some(From::Offset(offset)) => Offset(offset),
        Some(From::Last(n)) => Offset(next.0.saturating_sub(n).max(start.0)),
        Some(From::TimestampMs(at)) => seek(TimestampMs(at))?.unwrap_or(next).max(start),
    };
    if offset < start {
        return Err(ApiError::trimmed(log.name.as_str(), offset.0, start.0, next.0));
    }
    if offset > next {
        return Err(ApiError::out_of_range(log.name.as_str(), offset.0, start.0, next.0));
    }
    Ok(offset)
}

/// Finds a time in a view.
pub(super) fn seek_in<'a>(
    view: &'a ReadView,
    log: &'a LogDescription,
) -> impl FnOnce(TimestampMs) -> Result<Option<Offset>, ApiError> + 'a {
    |at| Ok(view.offset_for_timestamp(log, at)?)
}

fn on_wire(batch: StoredBatch, from: Offset, to: Offset) -> wire::StoredBatch {
    let end = batch.first_offset.0 + u64::from(batch.count);
    wire::StoredBatch {
        visible_from: from.0.max(batch.first_offset.0),
        visible_to: if to.0 < end { to.0 } else { 0 },
        first_offset: batch.first_offset.0,
        count: batch.count,
        timestamp_ms: batch.timestamp.0,
        batch: batch.bytes,
        batch_crc32c: batch.crc32c,
        writer_epoch: batch.writer_epoch.map(|e| e.0),
        producer: batch.producer.map(|(id, sequence)| wire::Producer {
            id: bytes::Bytes::copy_from_slice(&id.0),
            sequence: sequence.0,
        }),
    }
}

/// What remains of a read.
pub(super) struct Cursor {
    pub next: Offset,
    /// Exclusive.
    pub end: Offset,
    pub records_left: u64,
    pub bytes_left: u64,
}

/// A limit of 0 means none.
pub(super) fn or_unlimited(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}

impl Cursor {
    pub(super) fn done(&self) -> bool {
        self.next >= self.end || self.records_left == 0 || self.bytes_left == 0
    }

    /// Reads the batches of the next message.
    pub(super) fn step(
        &mut self,
        view: &ConsistentView,
        log: &LogDescription,
        recent: &TailCache,
        metrics: &Metrics,
    ) -> Result<Vec<wire::StoredBatch>, ApiError> {
        if let Some(batches) = self.step_in_memory(log.incarnation, recent, metrics) {
            return Ok(batches);
        }
        let (end, to, bytes) = self.bounds();
        let batches = view.state.batches(log.incarnation, self.next, to, bytes)?;
        metrics.batches_read("disk", batches.len());
        if batches.is_empty() {
            return Err(ApiError::corrupt(format!(
                "log {:?} should have records from offset {} on, but this node has none. Ask \
                 another node, and have the damage examined with `quorate verify --deep`",
                log.name.as_str(),
                self.next
            )));
        }
        Ok(self.advance(batches, end))
    }

    /// The same without access to the storage; `None` if the next batch is not in memory.
    pub(super) fn step_in_memory(
        &mut self,
        incarnation: Incarnation,
        recent: &TailCache,
        metrics: &Metrics,
    ) -> Option<Vec<wire::StoredBatch>> {
        let (end, to, bytes) = self.bounds();
        let batches = recent.batches(incarnation, self.next, to, bytes)?;
        metrics.batches_read("memory", batches.len());
        Some(self.advance(batches, end))
    }

    /// The end of the read, and two limits of the next message: the end of its last batch's start,
    /// and its bytes.
    fn bounds(&self) -> (Offset, Offset, usize) {
        let end = Offset(self.end.0.min(self.next.0.saturating_add(self.records_left)));
        let to = Offset(end.0.min(self.next.0.saturating_add(MESSAGE_RECORDS)));
        let bytes = usize::try_from(self.bytes_left).unwrap_or(usize::MAX);
        (end, to, MESSAGE_BYTES.min(bytes))
    }

    fn advance(&mut self, batches: Vec<StoredBatch>, end: Offset) -> Vec<wire::StoredBatch> {
        let last = batches.last().expect("a step has a batch");
        let reached = last.next_offset().min(end);
        let bytes: u64 = batches.iter().map(|b| b.bytes.len() as u64).sum();
        let from = self.next;
        self.records_left = self.records_left.saturating_sub(reached.0 - from.0);
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.next = reached;
        batches.into_iter().map(|b| on_wire(b, from, end)).collect()
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_state_machine::types::{ProducerId, Sequence, TimestampMs, WriterEpoch};

    use super::*;

    #[test]
    fn the_fields_around_a_batch_fit_into_their_allowance() {
        let batch = |bytes| StoredBatch {
            first_offset: Offset(u64::MAX - 10),
            count: 2,
            timestamp: TimestampMs(u64::MAX),
            bytes: bytes::Bytes::from(vec![0; bytes]),
            crc32c: u32::MAX,
            writer_epoch: Some(WriterEpoch(u64::MAX)),
            producer: Some((ProducerId([9; 16]), Sequence(u64::MAX))),
        };
        for bytes in [1, 1_000_000] {
            let stored = on_wire(batch(bytes), Offset(u64::MAX - 9), Offset(u64::MAX - 9));
            let all = wire::ReadResponse { batches: vec![stored], ..Default::default() };
            assert!(all.encoded_len() <= bytes + AROUND_A_BATCH, "{}", all.encoded_len() - bytes);
            assert!(all.batches[0].visible_to != 0, "all numbers are as large as possible");
        }
    }
}
