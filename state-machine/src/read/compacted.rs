//! The records that compaction has kept below the start of a table's log, in the form of batches.

use std::ops::Range;

use super::{Reader, StoredBatch};
use crate::{
    batch::{self, Body},
    limits::MAX_SMALL_RECORD_BYTES,
    outcome::LogDescription,
    table::{Row, compaction::page::Size},
    types::{Offset, TimestampMs},
    view::{View, ViewError},
};

/// The compacted records of a range of offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactedPage {
    /// One for each run of small rows with consecutive offsets and the same timestamp.
    pub batches: Vec<StoredBatch>,
    /// The page has all records below this offset.
    pub next: Offset,
}

/// The compacted records from a cursor's position on.
pub(super) struct Ahead {
    /// At least their number, because counting them would read them all.
    pub records: u64,
    pub oldest: TimestampMs,
}

impl<V: View> Reader<V> {
    /// The compacted records with these offsets, until they are `max_records` or have about `max_bytes`.
    ///
    /// # Panics
    /// If the range ends after the log's start.
    pub fn compacted(
        &self,
        log: &LogDescription,
        offsets: Range<Offset>,
        max_records: usize,
        max_bytes: usize,
    ) -> Result<CompactedPage, ViewError> {
        assert!(offsets.end <= log.start_offset, "records that are in the log are read there");
        let rows =
            self.rows_by_offset(log, (offsets.start, offsets.end), (max_records, max_bytes))?;
        let mut left = Size { rows: max_records, bytes: max_bytes };
        let last_of_full_page = rows.iter().find(|row| left.is_used_up_by(row));
        let next = last_of_full_page.map_or(offsets.end, |last| Offset(last.offset.0 + 1));
        Ok(CompactedPage { batches: rows.chunk_by(is_run).map(batch_of).collect(), next })
    }

    /// The first compacted record from this offset on.
    pub fn first_compacted(
        &self,
        log: &LogDescription,
        from: Offset,
    ) -> Result<Option<Row>, ViewError> {
        Ok(self.rows_by_offset(log, (from, log.start_offset), (1, usize::MAX))?.pop())
    }

    /// The lowest offset from which no compacted record is older than `time`. It is at most the log's start.
    pub fn compacted_since(
        &self,
        log: &LogDescription,
        time: TimestampMs,
    ) -> Result<Offset, ViewError> {
        // Timestamps never fall within a log.
        let mut low = log.rows_from();
        let mut high = log.start_offset;
        while low < high {
            let middle = Offset(low.0.midpoint(high.0));
            match self.first_compacted(log, middle)? {
                Some(row) if row.timestamp < time => low = Offset(row.offset.0 + 1),
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// `None`: there are none.
    pub(super) fn compacted_ahead(
        &self,
        log: &LogDescription,
        position: Offset,
    ) -> Result<Option<Ahead>, ViewError> {
        let Some(table) = &log.table else { return Ok(None) };
        let Some(first) = self.first_compacted(log, position)? else { return Ok(None) };
        // Below the start, a key has at most one row that readers see.
        let most = (table.keys + table.deletions).max(1);
        let records = most.min(log.start_offset.0 - first.offset.0);
        Ok(Some(Ahead { records, oldest: first.timestamp }))
    }
}

/// Whether two rows share a batch. A large one stays alone, so that the batch is within the limits of an append.
fn is_run(first: &Row, second: &Row) -> bool {
    let are_small = first.record.len().max(second.record.len()) <= MAX_SMALL_RECORD_BYTES;
    are_small && first.offset.0 + 1 == second.offset.0 && first.timestamp == second.timestamp
}

fn batch_of(rows: &[Row]) -> StoredBatch {
    let plain = batch::of_serialized(rows.iter().map(|row| &row.record[..]));
    StoredBatch {
        first_offset: rows[0].offset,
        count: u32::try_from(rows.len()).expect("a run is part of one page"),
        timestamp: rows[0].timestamp,
        crc32c: crc32c::crc32c(&plain),
        body: Body::Plain(plain),
        sent_bytes: None,
        writer_epoch: None,
        producer: None,
        producer_epoch: None,
    }
}
