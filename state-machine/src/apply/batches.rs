//! The batches of a log during apply: adding one, finding one, and removing those at either end.

use std::ops::{
    ControlFlow::{self, Break, Continue},
    Range,
};

use bytes::Bytes;

use super::session::Session;
use crate::{
    keys::{self, BATCH, BatchKey},
    lost::Placeholders,
    record_times,
    table::compaction,
    types::Offset,
    values::LogMeta,
    view::{View, ViewError},
};

/// A trim up to this size deletes its batches one by one. The state is the same either way, but each deleted range
/// slows RocksDB's reads until the next flush, and retention makes many small trims.
const SMALL_TRIM_RECORDS: u64 = 64;
const SMALL_TRIM_BYTES: u64 = 64 << 10;

/// A new start for a log.
pub(crate) struct Trim {
    /// The first record that stays.
    pub start: Offset,
    /// Its batch; `None`: nothing stays.
    pub first: Option<BatchKey>,
    /// The batches to delete, if they are few.
    gone: Option<Vec<BatchKey>>,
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

    /// Adds a batch before the first one. The caller then lowers the log's start.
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

    /// The trim that removes the oldest batches as long as `expired` holds, found without a search. `expired` gets a batch
    /// and its first record that is still there. `None`: the trim would not be small.
    pub(crate) fn small_trim(
        &self,
        name: &str,
        log: &LogMeta,
        expired: impl Fn(Offset, &BatchKey) -> bool,
    ) -> Result<Option<Trim>, ViewError> {
        let is_small = |start: Offset, bytes_before: u64| {
            start.0 - log.start_offset.0 <= SMALL_TRIM_RECORDS
                && bytes_before.saturating_sub(log.trimmed_bytes) <= SMALL_TRIM_BYTES
        };
        let (mut start, mut first, mut gone) = (log.start_offset, None, Vec::new());
        self.walk(log, |batch| {
            if !is_small(start, batch.bytes_before) || !expired(start, &batch) {
                first = Some(batch);
                return Break(());
            }
            start = Offset(batch.last_offset.0.saturating_add(1));
            gone.push(batch);
            Continue(())
        })?;
        if first.is_none() != (start == log.next_offset) || start > log.next_offset {
            return Err(missing(name, start));
        }
        let small = is_small(start, first.map_or(log.total_bytes, |batch| batch.bytes_before));
        Ok(small.then_some(Trim { start, first, gone: Some(gone) }))
    }

    /// The trim that makes a log begin at `start`, which is in the log or its end.
    pub(crate) fn trim_to(
        &self,
        name: &str,
        log: &LogMeta,
        start: Offset,
    ) -> Result<Trim, ViewError> {
        assert!(start >= log.start_offset, "a trim never restores records");
        if start.0 - log.start_offset.0 <= SMALL_TRIM_RECORDS {
            match self.small_trim(name, log, |_, batch| batch.last_offset < start) {
                Ok(Some(trim)) => return Ok(Trim { start, ..trim }),
                Err(error) if !error.is_damage() => return Err(error),
                // Deleting a range has the same result, and needs none of the keys in it.
                Ok(None) | Err(_) => {}
            }
        }
        let first = (start < log.next_offset).then(|| self.batch(name, log, start)).transpose()?;
        Ok(Trim { start, first, gone: None })
    }

    /// Applies a trim. The caller stores the log.
    pub(crate) fn remove_batches(
        &mut self,
        name: &str,
        log: &mut LogMeta,
        Trim { start, first, gone }: &Trim,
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
        let key = |offset| keys::batches_from(log.incarnation, offset);
        match gone {
            Some(gone) => gone.iter().for_each(|batch| self.writes.delete(batch.key())),
            None => self.writes.delete_range(key(log.start_offset), key(*start)),
        }
        (log.start_offset, log.trimmed_bytes) = (*start, trimmed);
        log.savings.trimmed_bytes = saved;
        Ok(())
    }
}
