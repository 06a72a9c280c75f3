//! A reader's progress through a log. Returns every record once and in order, whatever the streams repeat
//! or leave out. No I/O.

use std::{collections::VecDeque, ops::Range};

use quorate_proto::v1::{self as wire, read_from::From};

use crate::{
    errors::{Error, Result},
    stored::ReadBatch,
};

/// Where to start reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Start {
    /// The first record that can be read, or the end of the log for a tail.
    #[default]
    Default,
    Offset(u64),
    TimestampMs(u64),
    RecordTimestampMs(i64),
    Last(u64),
}

impl Start {
    pub(crate) fn to_wire(self) -> Option<wire::ReadFrom> {
        let from = match self {
            Self::Default => return None,
            Self::Offset(offset) => From::Offset(offset),
            Self::TimestampMs(at) => From::TimestampMs(at),
            Self::RecordTimestampMs(at) => From::RecordTimestampMs(at),
            Self::Last(n) => From::Last(n),
        };
        Some(wire::ReadFrom { from: Some(from) })
    }

    /// The offset that this means in a log whose `readable` offsets these are. `None` for a
    /// timestamp: only the first batch shows its offset.
    pub(crate) fn resolve(self, readable: &Range<u64>, default: u64) -> Option<u64> {
        match self {
            Self::Default => Some(default),
            Self::Offset(offset) => Some(offset),
            Self::Last(n) => Some(readable.end.saturating_sub(n).max(readable.start)),
            Self::TimestampMs(_) | Self::RecordTimestampMs(_) => None,
        }
    }
}

/// The offsets that can be read in the state that `header` describes, with or without the `compacted` records.
pub(crate) fn readable(header: &wire::ReadHeader, compacted: bool) -> Range<u64> {
    let rows_from = header.rows_from.filter(|_| compacted).unwrap_or(u64::MAX);
    header.start_offset.min(rows_from)..header.next_offset
}

/// Batches that were received but not yet returned to the caller, and the next offset.
#[derive(Debug)]
pub(crate) struct ReadProgress {
    next: Option<u64>,
    received: VecDeque<wire::StoredBatch>,
    verify: bool,
    needs_plain: bool,
    /// The reader gets a table's compacted records, whose offsets have gaps.
    allows_gaps: bool,
    /// No record below this offset follows the `received` ones.
    sent_to: Option<u64>,
}

impl ReadProgress {
    pub(crate) fn new(next: Option<u64>, verify: bool) -> Self {
        Self {
            next,
            received: VecDeque::new(),
            verify,
            needs_plain: false,
            allows_gaps: false,
            sent_to: None,
        }
    }

    /// Accepts gaps between offsets if the reader has asked for `compacted` records, and the log is a table.
    pub(crate) fn compacted(self, compacted: bool, header: &wire::ReadHeader) -> Self {
        Self { allows_gaps: compacted && header.rows_from.is_some(), ..self }
    }

    /// Whether a packed batch was unreadable, so that the next stream should leave unpacking to the node. Builds of
    /// zstd differ in which malformed frames they accept.
    pub(crate) fn needs_plain(&self) -> bool {
        self.needs_plain
    }

    /// The next offset. `None` until the first batch, if the read started at a timestamp.
    pub(crate) fn next_offset(&self) -> Option<u64> {
        self.next
    }

    /// Goes on at `offset`. Returns the offsets in between.
    pub(crate) fn skip_to(&mut self, offset: u64) -> Range<u64> {
        self.received.clear();
        self.sent_to = None;
        self.next.replace(offset).unwrap_or(offset)..offset
    }

    pub(crate) fn push(&mut self, message: wire::ReadResponse) {
        self.received.extend(message.batches);
        self.sent_to = message.filtered_to.filter(|_| self.allows_gaps);
    }

    /// The next batch, without records that were returned before. An error means that the stream
    /// can't be trusted: everything that it has sent is dropped.
    pub(crate) fn pop(&mut self) -> Result<Option<ReadBatch>> {
        let popped = self.try_pop();
        if popped.is_err() {
            self.received.clear();
            self.sent_to = None;
        }
        popped
    }

    fn try_pop(&mut self) -> Result<Option<ReadBatch>> {
        while let Some(batch) = self.received.pop_front() {
            let is_packed = batch.packed.is_some();
            let read = ReadBatch::from_wire(batch, self.verify);
            self.needs_plain |= is_packed && read.is_err();
            let mut batch = read?;
            let offsets = batch.offsets();
            let next = self.next.unwrap_or(offsets.start);
            if offsets.end <= next {
                // A repetition.
                continue;
            }
            if offsets.start > next && !self.allows_gaps {
                return Err(Error::corrupt(format!(
                    "the answer lacks the records from offset {next} to {}",
                    offsets.start
                )));
            }
            batch.hide_before(next);
            self.next = Some(offsets.end);
            return Ok(Some(batch));
        }
        // A read from a time resumes by that time, until it has had a record.
        if let (Some(next), Some(sent_to)) = (&mut self.next, self.sent_to.take()) {
            *next = sent_to.max(*next);
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Batch;

    fn stored(offsets: Range<u64>) -> wire::StoredBatch {
        let batch = Batch::of(offsets.clone().map(|n| n.to_string())).unwrap();
        wire::StoredBatch {
            first_offset: offsets.start,
            count: batch.record_count(),
            visible_from: offsets.start,
            batch: batch.bytes().clone(),
            batch_crc32c: batch.crc32c(),
            ..Default::default()
        }
    }

    fn message(batches: Vec<wire::StoredBatch>) -> wire::ReadResponse {
        wire::ReadResponse { batches, ..Default::default() }
    }

    fn drain(progress: &mut ReadProgress) -> Result<Vec<Range<u64>>> {
        std::iter::from_fn(|| progress.pop().transpose()).map(|b| Ok(b?.offsets())).collect()
    }

    #[test]
    fn repetitions_are_cut_off() {
        let mut progress = ReadProgress::new(Some(4), true);
        progress.push(message(vec![
            stored(0..2),
            stored(2..6),
            stored(2..6),
            stored(6..7),
            stored(5..9),
        ]));
        assert_eq!(drain(&mut progress).unwrap(), [4..6, 6..7, 7..9]);
        assert_eq!(progress.next_offset(), Some(9));
    }

    #[test]
    fn a_gap_is_an_error_and_nothing_after_it_is_returned() {
        let mut progress = ReadProgress::new(Some(0), true);
        progress.push(message(vec![stored(0..2), stored(3..4), stored(2..3)]));
        assert_eq!(progress.pop().unwrap().unwrap().offsets(), 0..2);
        assert!(progress.pop().is_err());
        assert_eq!(progress.pop().unwrap(), None);
        assert_eq!(progress.next_offset(), Some(2));
    }

    #[test]
    fn compacted_records_may_have_gaps_also_at_their_end_but_only_in_a_table() {
        let sparse = wire::ReadResponse {
            filtered_to: Some(12),
            ..message(vec![stored(2..3), stored(7..9)])
        };
        let table = wire::ReadHeader { rows_from: Some(0), ..Default::default() };
        let mut progress = ReadProgress::new(Some(0), true).compacted(true, &table);
        progress.push(sparse.clone());
        assert_eq!(drain(&mut progress).unwrap(), [2..3, 7..9]);
        assert_eq!(progress.next_offset(), Some(12));

        let log = wire::ReadHeader::default();
        let mut progress = ReadProgress::new(Some(0), true).compacted(true, &log);
        progress.push(sparse);
        assert!(progress.pop().is_err());
    }

    #[test]
    fn a_timestamp_is_resolved_by_the_first_batch() {
        let mut progress = ReadProgress::new(None, true);
        progress.push(message(vec![stored(7..9)]));
        assert_eq!(drain(&mut progress).unwrap(), vec![7..9]);
        assert_eq!(progress.next_offset(), Some(9));
    }

    #[test]
    fn after_an_unreadable_packed_batch_plain_ones_are_needed() {
        let mut progress = ReadProgress::new(Some(0), true);
        assert!(!progress.needs_plain());
        let packed = Some(wire::Packed::default());
        progress.push(message(vec![wire::StoredBatch { packed, ..stored(0..1) }]));
        assert!(progress.pop().unwrap_err().is_retryable());
        assert!(progress.needs_plain());
    }

    #[test]
    fn starts() {
        let table = [
            (Start::Default, Some(99)),
            (Start::Offset(12), Some(12)),
            (Start::Last(3), Some(17)),
            (Start::Last(30), Some(10)),
            (Start::TimestampMs(5), None),
        ];
        for (start, expected) in table {
            assert_eq!(start.resolve(&(10..20), 99), expected, "{start:?}");
        }
    }
}
