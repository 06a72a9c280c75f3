//! Finds a record by its own timestamp, with the index in [`crate::record_times`].

use super::{Reader, StoredBatch};
use crate::{
    batch, keys,
    limits::SEARCH_PAGE_BYTES,
    outcome::LogDescription,
    record_times::{first_reaching, signed},
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// Returns the first batches from one offset up to another.
type ReadBatches<'a> = dyn Fn(Offset, Offset) -> Result<Vec<StoredBatch>, ViewError> + 'a;

impl<V: View> Reader<V> {
    /// The offset of the first readable record whose own timestamp is `time_ms` or later, if there is one. A record
    /// without a timestamp has that of its batch. Reads the batches of at most two stretches.
    pub fn offset_for_record_time(
        &self,
        log: &LogDescription,
        time_ms: i64,
    ) -> Result<Option<Offset>, ViewError> {
        let by_batch =
            self.offset_for_timestamp(log, TimestampMs(time_ms.try_into().unwrap_or(0)))?;
        let read = |from, to| self.batches(log.incarnation, from, to, SEARCH_PAGE_BYTES);
        self.offset_for_record_time_with(log, time_ms, by_batch, &read)
    }

    /// The same with batches from `read`. `by_batch` is the result of a search by their timestamps.
    pub fn offset_for_record_time_with(
        &self,
        log: &LogDescription,
        time_ms: i64,
        by_batch: Option<Offset>,
        read: &ReadBatches<'_>,
    ) -> Result<Option<Offset>, ViewError> {
        let row = self.view.get(&keys::log(log.name.as_str()))?.unwrap_or_default();
        let log = LogMeta::decode(&row).map_err(ViewError::damaged("a log's row"))?;
        let Some(index) = log.record_times else { return Ok(by_batch) };
        if by_batch.is_some_and(|offset| offset < index.indexed_from) {
            return Ok(by_batch);
        }
        let mut from = log.start_offset.max(index.indexed_from);
        // The latest time of the first stretch may be that of a trimmed record.
        while let Some((begin, end)) = first_reaching(&self.view, &log, from, time_ms)? {
            if let Some(found) = Self::search(read, log.incarnation, begin, end, time_ms)? {
                return Ok(Some(found));
            }
            from = end;
        }
        Ok(None)
    }

    fn search(
        read: &ReadBatches<'_>,
        of: Incarnation,
        mut from: Offset,
        to: Offset,
        time_ms: i64,
    ) -> Result<Option<Offset>, ViewError> {
        while from < to {
            let damaged = move |why: String| {
                ViewError::corrupt(format!("the batch of offset {from} of incarnation {of}"), why)
            };
            let batches = read(from, to)?;
            for stored in &batches {
                let plain = stored.plain()?;
                for (record, offset) in batch::records(&plain).zip(stored.first_offset.0..) {
                    let own = record.map_err(|why| damaged(why.to_string()))?.timestamp_ms;
                    if offset >= from.0 && own.unwrap_or(signed(stored.timestamp)) >= time_ms {
                        return Ok(Some(Offset(offset)));
                    }
                }
            }
            from = batches.last().ok_or_else(|| damaged("it is missing".to_owned()))?.next_offset();
        }
        Ok(None)
    }
}
