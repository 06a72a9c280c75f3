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
pub(super) const MESSAGE_BYTES: usize = 1024 * 1024;

/// Records, and so batches, that one message starts with at most. With one or two records in each
/// batch, the fields around a batch are much larger than the batch itself.
const MESSAGE_RECORDS: u64 = 16_384;

/// The most bytes around a batch on the wire: all numbers of `StoredBatch`, its producer, their
/// tags and lengths.
const AROUND_A_BATCH: usize = 120;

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
        Some(From::RecordTimestampMs(at)) => return source.seek_record_time(at),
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
            counts_records: batch
                .producer_epoch
                .map(|epoch| wire::RecordSequence { epoch, may_resume: false }),
        }),
        packed: None,
        sent_bytes: None,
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
        let (from, Next { to, end, bytes }) = (self.next, self.next_message());
        let Some(batches) = source.batches(from, to, bytes)? else { return Ok(None) };
        let last = batches.last().expect("a step has a batch");
        let bytes = batches.iter().map(|b| b.bytes.len()).sum();
        self.advance(last.next_offset().min(end), bytes);
        Ok(Some(batches.into_iter().map(|b| on_wire(b, from, end)).collect()))
    }

    /// The same for consecutive batches that were read elsewhere. The first one holds the next offset.
    pub(super) fn step_over(
        &mut self,
        mut batches: Vec<wire::StoredBatch>,
    ) -> Vec<wire::StoredBatch> {
        if self.done() {
            return Vec::new();
        }
        let (from, Next { to, end, bytes: max_bytes }) = (self.next, self.next_message());
        let (mut taken, mut bytes, mut reached) = (0, 0, from.0);
        for batch in &mut batches {
            if taken > 0 && (batch.first_offset >= to.0 || bytes + batch.batch.len() > max_bytes) {
                break;
            }
            let next = batch.first_offset + u64::from(batch.count);
            assert!((batch.first_offset..next).contains(&reached), "the batches are consecutive");
            batch.visible_from = reached;
            batch.visible_to = if end.0 < next { end.0 } else { 0 };
            (taken, bytes, reached) = (taken + 1, bytes + batch.batch.len(), next);
        }
        batches.truncate(taken);
        self.advance(Offset(reached).min(end), bytes);
        batches
    }

    fn next_message(&self) -> Next {
        let end = Offset(self.end.0.min(self.next.0.saturating_add(self.records_left)));
        let to = Offset(end.0.min(self.next.0.saturating_add(MESSAGE_RECORDS)));
        let bytes = usize::try_from(self.bytes_left).unwrap_or(usize::MAX).min(MESSAGE_BYTES);
        Next { to, end, bytes }
    }

    fn advance(&mut self, reached: Offset, bytes: usize) {
        self.records_left = self.records_left.saturating_sub(reached.0 - self.next.0);
        self.bytes_left = self.bytes_left.saturating_sub(bytes as u64);
        self.next = reached;
    }
}

/// The limits of a cursor's next message.
struct Next {
    /// Its last batch starts below this offset.
    to: Offset,
    /// Records from this offset on are hidden.
    end: Offset,
    /// Only a single batch may be larger.
    bytes: usize,
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_state_machine::types::{ProducerId, Sequence, TimestampMs, WriterEpoch};

    use super::*;

    #[test]
    fn batches_from_elsewhere_are_cut_to_the_read() {
        let batch = |first_offset| wire::StoredBatch {
            first_offset,
            count: 3,
            batch: vec![0; 10].into(),
            ..Default::default()
        };
        // End, records and bytes of a read from offset 1; what is visible of each batch; the next offset.
        let table: [(_, &[_], _); 6] = [
            ((99, 99, 99), &[(1, 0), (3, 0), (6, 0)], 9),
            ((5, 99, 99), &[(1, 0), (3, 5)], 5),
            ((99, 2, 99), &[(1, 0)], 3),
            ((99, 99, 29), &[(1, 0), (3, 0)], 6),
            ((99, 1, 1), &[(1, 2)], 2),
            ((1, 99, 99), &[], 1),
        ];
        for ((end, records_left, bytes_left), visible, next) in table {
            let mut cursor = Cursor { next: Offset(1), end: Offset(end), records_left, bytes_left };
            let sent = cursor.step_over([0, 3, 6].map(batch).into());
            let shown: Vec<_> = sent.iter().map(|b| (b.visible_from, b.visible_to)).collect();
            assert_eq!((&shown[..], cursor.next.0), (visible, next));
        }
    }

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
            producer_epoch: Some(u32::MAX),
        };
        for bytes in [1, 1_000_000] {
            let stored = on_wire(batch(bytes), Offset(u64::MAX - 9), Offset(u64::MAX - 9));
            let all = wire::ReadResponse { batches: vec![stored], ..Default::default() };
            assert!(all.encoded_len() <= bytes + AROUND_A_BATCH, "{}", all.encoded_len() - bytes);
            assert!(all.batches[0].visible_to != 0, "all numbers are as large as possible");
        }
    }
}
