//! How far a read has got in its log: where it starts, and which batches go into the next message.

use quorate_proto::v1::{self as wire, ReadFrom, read_from::From};
use quorate_state_machine::{
    outcome::LogDescription,
    read::StoredBatch,
    types::{Offset, TimestampMs},
};

use super::{MAX_ANSWER_BYTES, source::Source};
use crate::{
    api::errors::ApiError,
    observe::{Metrics, metrics::Name},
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

/// Counts the records that were trimmed before a read asked for them.
pub(super) fn count_missed(metrics: &Metrics, log: &LogDescription, from: Option<ReadFrom>) {
    if let Some(From::Offset(offset)) = from.and_then(|from| from.from)
        && offset < log.start_offset.0
    {
        metrics.add(Name::ReadMissed, (), log.start_offset.0 - offset);
    }
}

/// The first offset of a read. An offset that was trimmed and one beyond the end are different
/// errors. `None`: the source can't find the time that was asked for.
pub(super) fn start_of(
    log: &LogDescription,
    from: Option<ReadFrom>,
    default: Offset,
    source: Source<'_>,
) -> Result<Option<Offset>, ApiError> {
    let (start, next) = (log.start_offset, log.next_offset);
    let offset = match from.and_then(|f| f.from) {
        None => default,
        Some(From::Offset(offset)) => Offset(offset),
        Some(From::Last(n)) => Offset(next.0.saturating_sub(n).max(start.0)),
        Some(From::TimestampMs(at)) => return source.seek(TimestampMs(at)),
    };
    if offset < start {
        return Err(ApiError::trimmed(log.name.as_str(), offset.0, start.0, next.0));
    }
    if offset > next {
        return Err(ApiError::out_of_range(log.name.as_str(), offset.0, start.0, next.0));
    }
    Ok(Some(offset))
}

fn on_wire(batch: StoredBatch, from: Offset, to: Offset) -> wire::StoredBatch {
    let end = batch.first_offset.0 + u64::from(batch.count);
    wire::StoredBatch {
        visible_from: from.0.max(batch.first_offset.0),
        visible_to: if to.0 < end { to.0 } else { 0 },
        ..whole_batch(batch)
    }
}

/// A batch on the wire, without the range that a reader may see.
pub(in crate::api) fn whole_batch(batch: StoredBatch) -> wire::StoredBatch {
    wire::StoredBatch {
        visible_from: 0,
        visible_to: 0,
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

    /// Reads the batches of the next message; none at the end. `None`: the source does not have them.
    pub(super) fn step(
        &mut self,
        source: Source<'_>,
    ) -> Result<Option<Vec<wire::StoredBatch>>, ApiError> {
        if self.done() {
            return Ok(Some(Vec::new()));
        }
        let end = Offset(self.end.0.min(self.next.0.saturating_add(self.records_left)));
        // A message's last batch starts below this offset.
        let to = Offset(end.0.min(self.next.0.saturating_add(MESSAGE_RECORDS)));
        let bytes = usize::try_from(self.bytes_left).unwrap_or(usize::MAX).min(MESSAGE_BYTES);
        let Some(batches) = source.batches(self.next, to, bytes)? else { return Ok(None) };
        let last = batches.last().expect("a step has a batch");
        let reached = last.next_offset().min(end);
        let bytes: u64 = batches.iter().map(|b| b.bytes.len() as u64).sum();
        let from = self.next;
        self.records_left = self.records_left.saturating_sub(reached.0 - from.0);
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.next = reached;
        Ok(Some(batches.into_iter().map(|b| on_wire(b, from, end)).collect()))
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
