//! The batches of a log during apply: adding one, finding one, and removing those at either end.

use std::ops::{
    ControlFlow::{self, Break, Continue},
    Range,
};

use bytes::Bytes;

use super::session::Session;
use crate::{
    keys::{self, BATCH, BatchKey},
    level::FormatLevel,
    lost::Placeholders,
    record_times,
    table::compaction,
    types::Offset,
    values::LogMeta,
    view::{TrimmedBatches, View, ViewError, Write},
};

/// Stepping through this many batches, or through this many bytes of them, costs less than a search.
const WALKED_BATCHES: usize = 64;
pub(crate) const WALKED_BYTES: u64 = 64 << 10;

/// A new start for a log.
pub(crate) struct Trim {
    /// The first record that stays.
    pub start: Offset,
    /// Its batch; `None`: nothing stays.
    pub first: Option<BatchKey>,
}

fn missing(name: &str, offset: Offset) -> ViewError {
    ViewError::corrupt(format!("log {name:?}"), format!("the batch of offset {offset} is missing"))
}

impl<V: View> Session<'_, V> {
    pub(crate) fn put_batch(&mut self, key: BatchKey, stored: Bytes) {
        self.writes.put(key.key(), stored);
        self.appended.entry(key.incarnation).or_default().push(key);
    }

    /// Replaces the batches at the placeholders' offsets, without reading their keys.
    pub(crate) fn put_placeholders(&mut self, placeholders: Placeholders) {
        let of = placeholders.key.incarnation;
        let Range { start, end } = placeholders.offsets();
        let row = placeholders.row();
        self.writes.delete_range(keys::batches_from(of, start), keys::batches_from(of, end));
        self.writes.put(row.key, row.value);
        self.placeholders.entry(of).or_default().push(placeholders);
    }

    fn valid_in_view(&mut self, log: &LogMeta) -> &mut Range<Offset> {
        self.reshaped.entry(log.incarnation).or_insert(log.start_offset..Offset(u64::MAX))
    }

    /// Deletes the trimmed batches that a store may still have. Their keys may differ from those of the batches that
    /// take their place, and the store's own deletion relies on this write to notice that the start is lowered.
    pub(crate) fn clear_before_start(&mut self, log: &LogMeta) {
        let from = keys::of_incarnation(BATCH, log.incarnation);
        self.writes.delete_range(from, keys::batches_from(log.incarnation, log.start_offset));
    }

    /// Adds a batch before the first one, after [`Self::clear_before_start`]. The caller then lowers the log's start.
    pub(crate) fn put_earlier_batch(&mut self, log: &LogMeta, key: BatchKey, stored: &[u8]) {
        let valid = self.valid_in_view(log);
        valid.start = valid.start.max(log.start_offset);
        // A store leaves slices of an entry in its segment, and indexes them in ascending order.
        self.writes.put(key.key(), Bytes::copy_from_slice(stored));
        let own = self.appended.entry(log.incarnation).or_default();
        let trimmed = own.partition_point(|key| key.last_offset < log.start_offset);
        own.drain(..trimmed);
        own.insert(0, key);
        if let Some(placeholders) = self.placeholders.get_mut(&log.incarnation) {
            placeholders.retain(|kept| kept.key.last_offset >= log.start_offset);
        }
    }

    /// Deletes the batch that holds `offset`, and all later ones. The caller updates the log.
    pub(crate) fn remove_batches_from(&mut self, log: &LogMeta, offset: Offset) {
        let of = log.incarnation;
        let valid = self.valid_in_view(log);
        valid.end = valid.end.min(offset);
        self.appended.entry(of).or_default().retain(|key| key.last_offset < offset);
        if let Some(placeholders) = self.placeholders.get_mut(&of) {
            placeholders.retain(|kept| kept.key.last_offset < offset);
        }
        self.writes
            .delete_range(keys::batches_from(of, offset), keys::after_incarnation(BATCH, of));
    }

    /// The batches that this session has appended, from the one that holds `offset` on. They come after all that the
    /// view shows, unless the log was reshaped.
    fn appended_from(&self, log: &LogMeta, offset: Offset) -> &[BatchKey] {
        let appended = self.appended.get(&log.incarnation).map_or(&[][..], Vec::as_slice);
        &appended[appended.partition_point(|key| key.last_offset < offset)..]
    }

    /// Visits the batches of a log, the oldest first.
    fn walk(
        &self,
        log: &LogMeta,
        mut visit: impl FnMut(BatchKey) -> ControlFlow<()>,
    ) -> Result<(), ViewError> {
        if self.reshaped.contains_key(&log.incarnation)
            || self.placeholders.contains_key(&log.incarnation)
        {
            let mut next = log.start_offset;
            while let Some(batch) = self.batch_at(log, next)?
                && visit(batch).is_continue()
            {
                next = Offset(batch.last_offset.0.saturating_add(1));
            }
            return Ok(());
        }
        let mut flow = Ok(Continue(()));
        self.view.front(&keys::batches_from(log.incarnation, log.start_offset), &mut |key| {
            flow = BatchKey::parse(key).map(&mut visit);
            *flow.as_ref().unwrap_or(&Break(()))
        })?;
        if flow.map_err(ViewError::damaged("a batch's key"))?.is_continue() {
            let appended = self.appended_from(log, log.start_offset);
            let _ended = appended.iter().copied().try_for_each(visit);
        }
        Ok(())
    }

    /// The batch that holds `offset`, or the next one after it.
    pub(crate) fn batch_at(
        &self,
        log: &LogMeta,
        offset: Offset,
    ) -> Result<Option<BatchKey>, ViewError> {
        let of = log.incarnation;
        let mut placeholders = self.placeholders.get(&of).into_iter().flatten();
        if let Some(found) = placeholders.rfind(|found| found.offsets().contains(&offset)) {
            return Ok(Some(found.key));
        }
        let valid = self.reshaped.get(&of);
        let from = keys::batches_from(of, valid.map_or(offset, |valid| valid.start.max(offset)));
        let stored = self.view.first_key(&from, &keys::after_incarnation(BATCH, of))?;
        let stored = stored.as_deref().map(BatchKey::parse).transpose();
        let stored = stored.map_err(ViewError::damaged("a batch's key"))?;
        let stored = stored.filter(|key| valid.is_none_or(|valid| key.last_offset < valid.end));
        let own = self.appended_from(log, offset).first().copied();
        Ok(stored.into_iter().chain(own).min_by_key(|key| key.last_offset))
    }

    /// The batch that holds `offset`, which is in the log.
    pub(crate) fn batch(
        &self,
        name: &str,
        log: &LogMeta,
        offset: Offset,
    ) -> Result<BatchKey, ViewError> {
        self.batch_at(log, offset)?.ok_or_else(|| missing(name, offset))
    }

    /// The trim that removes the oldest batches as long as `expired` holds. `expired` gets a batch and its first record
    /// that is still there. `None`: so many have expired that it takes a search.
    pub(crate) fn trim_while(
        &self,
        name: &str,
        log: &LogMeta,
        expired: impl Fn(Offset, &BatchKey) -> bool,
    ) -> Result<Option<Trim>, ViewError> {
        let mut trim = Trim { start: log.start_offset, first: None };
        let mut walked = 0;
        let mut is_far = false;
        self.walk(log, |batch| {
            if !expired(trim.start, &batch) {
                trim.first = Some(batch);
                return Break(());
            }
            trim.start = Offset(batch.last_offset.0.saturating_add(1));
            walked += 1;
            is_far = walked > WALKED_BATCHES
                || batch.bytes_before.saturating_sub(log.trimmed_bytes) > WALKED_BYTES;
            if is_far { Break(()) } else { Continue(()) }
        })?;
        if is_far {
            return Ok(None);
        }
        if trim.first.is_none() != (trim.start == log.next_offset) || trim.start > log.next_offset {
            return Err(missing(name, trim.start));
        }
        Ok(Some(trim))
    }

    /// The trim that makes a log begin at `start`, which is in the log or its end.
    pub(crate) fn trim_to(
        &self,
        name: &str,
        log: &LogMeta,
        start: Offset,
    ) -> Result<Trim, ViewError> {
        assert!(start >= log.start_offset, "a trim never restores records");
        let first = (start < log.next_offset).then(|| self.batch(name, log, start)).transpose()?;
        Ok(Trim { start, first })
    }

    /// Applies a trim. The caller stores the log.
    pub(crate) fn remove_batches(
        &mut self,
        name: &str,
        log: &mut LogMeta,
        Trim { start, first }: &Trim,
    ) -> Result<(), ViewError> {
        let trimmed = first.map_or(log.total_bytes, |batch| batch.bytes_before);
        if *start > log.next_offset {
            return Err(missing(name, *start));
        }
        let saved = first.map_or(log.savings.total_bytes, |batch| batch.saved_before);
        if trimmed > log.total_bytes || saved > log.savings.total_bytes {
            return Err(ViewError::corrupt(
                format!("log {name:?}"),
                format!("the batch of offset {start} counts more bytes than the log"),
            ));
        }
        compaction::before_trim(self, log, *start)?;
        record_times::trim(self, log, *start)?;
        if *start > log.start_offset {
            self.writes.0.push(Write::Trim(TrimmedBatches {
                log: log.incarnation,
                offsets: log.start_offset..*start,
                bytes: trimmed.saturating_sub(log.trimmed_bytes),
                kept_bytes: log.total_bytes - trimmed,
                may_stay: self.has(FormatLevel::V0_10),
            }));
        }
        log.start_offset = *start;
        log.trimmed_bytes = trimmed;
        log.savings.trimmed_bytes = saved;
        Ok(())
    }
}
