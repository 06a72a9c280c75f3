//! A state's rows in the form in which one replica repairs another.
//!
//! Intact batches change only when a mirror's copy is cut, so each may come from an archive, or from any
//! replica that has applied the same cuts. All other rows have to come from one view.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::{LogRange, Reader, StoredBatch, lost::unless_damaged};
use crate::{
    codec::Input,
    entry::{PackedHeader, PartHeader},
    keys::{self, BATCH, BatchKey, Key, NAME},
    planted,
    producers::Counting,
    store::Pointer,
    types::{Incarnation, LogIndex, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// Visiting a row takes about as long as reading this many bytes.
const ROW_WEIGHT: usize = 256;

/// The sums over all earlier batches that the key of a batch has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    plain_bytes: u64,
    saved_bytes: u64,
}

impl Sums {
    pub(super) fn of_all(log: &LogMeta) -> Self {
        Self { plain_bytes: log.total_bytes, saved_bytes: log.savings.total_bytes }
    }

    pub(crate) fn before(key: &BatchKey) -> Self {
        Self { plain_bytes: key.bytes_before, saved_bytes: key.saved_before }
    }

    /// The key of the batch that follows these sums.
    pub(super) fn key(self, log: Incarnation, last_offset: Offset, time: TimestampMs) -> BatchKey {
        BatchKey {
            incarnation: log,
            last_offset,
            timestamp: time,
            bytes_before: self.plain_bytes,
            saved_before: self.saved_bytes,
        }
    }
}

/// A row of a state. The row of a batch has its bytes, and never a pointer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRow {
    pub key: Key,
    pub value: Bytes,
}

impl StoredRow {
    /// The row for a batch from an archive. Its header lacks the fields that only apply reads.
    #[must_use]
    pub fn of_batch(log: Incarnation, before: Sums, batch: &StoredBatch) -> Self {
        let key = before.key(log, Offset(batch.next_offset().0.saturating_sub(1)), batch.timestamp);
        let header = PartHeader {
            writer_epoch: batch.writer_epoch,
            producer: batch.producer,
            counting: batch.producer_epoch.map(|epoch| Counting { epoch, may_resume: false }),
            count: batch.count,
            crc32c: batch.crc32c,
            packed: PackedHeader::of(&batch.body),
            sent_bytes: batch.sent_bytes,
            ..PartHeader::default()
        };
        let mut value = Vec::new();
        header.put(&mut value);
        value.extend_from_slice(batch.body.stored());
        Self { key: key.key(), value: value.into() }
    }

    /// What the row counts for in a page, and in a limit on the rate of reading.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.key.len() + self.value.len() + ROW_WEIGHT
    }

    /// The lowest key after this row.
    #[must_use]
    pub fn next_key(&self) -> Vec<u8> {
        [&self.key[..], &[0]].concat()
    }

    /// Whether the row describes its replica's own files, so that no other store may have it.
    #[must_use]
    pub fn describes_files(&self) -> bool {
        self.key == keys::format() || self.key.starts_with(&keys::span([]))
    }

    pub(crate) fn batch_key(&self) -> Result<BatchKey, ViewError> {
        BatchKey::parse(&self.key).map_err(ViewError::damaged("a batch's key"))
    }

    /// The offset after the batch in this row.
    pub fn next_offset(&self) -> Result<Offset, ViewError> {
        Ok(Offset(self.batch_key()?.last_offset.0.saturating_add(1)))
    }

    /// The batch in this row.
    ///
    /// # Errors
    /// The row does not have its checksums, or does not hold this record of this log.
    pub fn batch(&self, log: Incarnation, offset: Offset) -> Result<StoredBatch, ViewError> {
        let damaged = |why: &str| damaged_batch(log, offset, why);
        let key = self.batch_key()?;
        let (header, at) = PartHeader::parse(&self.value).map_err(|why| damaged(why.0))?;
        let first = self.next_offset()?.0.checked_sub(header.count.into()).map(Offset);
        let first_offset = first
            .filter(|first| key.incarnation == log && (*first..=key.last_offset).contains(&offset))
            .ok_or_else(|| damaged("it is missing"))?;
        let bytes = self.value.slice(at..);
        if crc32c::crc32c(&bytes) != header.stored_crc32c() && !planted::is("no_checksum_check") {
            return Err(damaged("it does not have its checksum"));
        }
        Ok(StoredBatch::new(first_offset, key.timestamp, &header, bytes))
    }

    /// The sums in the key of the next batch.
    pub(super) fn sums_after(&self) -> Result<Sums, ViewError> {
        let key = self.batch_key()?;
        let (header, at) =
            PartHeader::parse(&self.value).map_err(ViewError::damaged("a batch's row"))?;
        let stored_len = self.value.len() - at;
        Ok(Sums {
            plain_bytes: key.bytes_before.saturating_add(header.plain_len(stored_len) as u64),
            saved_bytes: key.saved_before.saturating_add(header.saved_bytes(stored_len)),
        })
    }
}

fn damaged_batch(log: Incarnation, offset: Offset, why: &str) -> ViewError {
    ViewError::corrupt(format!("the batch at offset {offset} of incarnation {log}"), why)
}

impl<V: View> Reader<V> {
    /// About `max_bytes` of the rows that are not batches, from the key `from` on. The page is empty
    /// only at the end.
    pub fn other_rows(&self, from: &[u8], max_bytes: usize) -> Result<Vec<StoredRow>, ViewError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for (first, end) in [([0], [BATCH]), ([BATCH + 1], [u8::MAX])] {
            let from = from.max(&first[..]);
            if rows.is_empty() && from < &end[..] {
                self.view.scan(from, &end, &mut |key, value| {
                    let value = Bytes::copy_from_slice(value);
                    let row = StoredRow { key: Key::from_slice(key), value };
                    bytes += row.weight();
                    rows.push(row);
                    if bytes < max_bytes { Continue(()) } else { Break(()) }
                })?;
            }
        }
        Ok(rows)
    }

    /// The first batches of `range`, verified: about `max_bytes`, and at least one. The page ends
    /// before a batch that can't be read.
    ///
    /// # Errors
    /// The first batch is missing, or can't be read.
    pub fn batch_rows(
        &self,
        range: &LogRange,
        max_bytes: usize,
    ) -> Result<Vec<StoredRow>, ViewError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut next = range.offsets.start;
        let mut failure = None;
        let from = self.batches_from(range.log, next)?;
        let to = keys::after_incarnation(BATCH, range.log);
        let mut add = |key: &[u8], value: &[u8]| -> Result<bool, ViewError> {
            let row = StoredRow { key: Key::from_slice(key), value: self.follow_pointer(value)? };
            next = row.batch(range.log, next)?.next_offset();
            bytes += row.weight();
            rows.push(row);
            Ok(bytes < max_bytes && next < range.offsets.end)
        };
        let scanned = self.view.scan(&from, &to, &mut |key, value| match add(key, value) {
            Ok(true) => Continue(()),
            ended => {
                failure = ended.err();
                Break(())
            }
        });
        if rows.is_empty() {
            scanned?;
            return Err(failure.unwrap_or_else(|| damaged_batch(range.log, next, "it is missing")));
        }
        Ok(rows)
    }

    /// The header and the bytes of a batch, from the value of its row.
    pub(super) fn follow_pointer(&self, value: &[u8]) -> Result<Bytes, ViewError> {
        let (pointer, part) = Pointer::split(value).map_err(ViewError::damaged("a batch's row"))?;
        Ok(match pointer.zip(self.view.segment_files()) {
            Some((pointer, files)) => [part, &files.read(&[pointer])?[0]].concat().into(),
            None => Bytes::copy_from_slice(part),
        })
    }

    /// The row of a log, also if a split has moved the log and this group has not released it yet.
    pub(crate) fn stored_log(&self, log: Incarnation) -> Result<Option<LogMeta>, ViewError> {
        let Some(name) = self.name_of(log)? else { return Ok(None) };
        let Some(row) = self.view.get(&keys::log(name.as_str()))? else { return Ok(None) };
        let meta = LogMeta::decode(&row).map_err(ViewError::damaged("a log's row"))?;
        Ok(Some(meta).filter(|meta| meta.incarnation == log))
    }

    /// Where a search for the batch that holds `offset` begins. The store may still have batches below the log's start,
    /// and their segments may be gone, so no search begins there.
    pub(super) fn batches_from(&self, log: Incarnation, offset: Offset) -> Result<Key, ViewError> {
        // Damage in a log's row must not hide the intact batches from a repair.
        let meta = unless_damaged(self.stored_log(log))?.flatten();
        Ok(keys::batches_from(log, meta.map_or(offset, |meta| meta.start_offset.max(offset))))
    }

    /// All records of the first log with the incarnation `from` or a higher one.
    pub fn next_log(&self, mut from: Incarnation) -> Result<Option<LogRange>, ViewError> {
        while let Some(key) = self.view.first_key(&keys::name(from), &[NAME + 1])? {
            let log = Input(&key[1..]).u64_be().map_err(ViewError::damaged("a name's key"))?;
            if let Some(meta) = self.stored_log(Incarnation(log))? {
                let offsets = meta.start_offset..meta.next_offset;
                return Ok(Some(LogRange { log: meta.incarnation, offsets }));
            }
            from = Incarnation(log + 1);
        }
        Ok(None)
    }

    /// The part of `range` that was neither trimmed nor deleted, if there is any.
    pub fn still_stored(&self, range: &LogRange) -> Result<Option<LogRange>, ViewError> {
        let Some(meta) = self.stored_log(range.log)? else { return Ok(None) };
        let start = range.offsets.start.max(meta.start_offset);
        let end = range.offsets.end.min(meta.next_offset);
        Ok((start < end).then_some(LogRange { log: range.log, offsets: start..end }))
    }

    /// The entry that last cut or replaced a mirror's copy, or 0. A replica that has not applied it
    /// may have other batches at the same offsets.
    pub fn last_cut(&self, log: Incarnation) -> Result<LogIndex, ViewError> {
        let copy = self.stored_log(log)?.and_then(|log| log.mirroring.copy);
        Ok(copy.map_or(LogIndex(0), |copy| copy.replaced_at))
    }

    /// Whether the log is a mirror's copy, has been one, or may become one soon.
    fn may_be_cut(&self, log: Incarnation) -> Result<bool, ViewError> {
        let Some(log) = self.stored_log(log)? else { return Ok(false) };
        Ok(self.group.links > 0 || log.mirroring.shown.is_some())
    }

    /// The key of the row that records the cuts of this log. `None`: it can't have any.
    pub fn key_of_cuts(&self, log: Incarnation) -> Result<Option<Key>, ViewError> {
        if !self.may_be_cut(log)? {
            return Ok(None);
        }
        Ok(self.name_of(log)?.map(|name| keys::log(name.as_str())))
    }

    /// Whether another replica's row at [`Self::key_of_cuts`] has a cut that this view lacks.
    pub fn lacks_cut_in(&self, row: &StoredRow) -> Result<bool, ViewError> {
        let theirs = LogMeta::decode(&row.value).map_err(ViewError::damaged("a log's row"))?;
        let applied = self.applied().unwrap_or_default().index;
        Ok(theirs.mirroring.copy.is_some_and(|copy| copy.replaced_at > applied))
    }

    /// Whether a mirrored log has another batch in the place of this one. The row is then from a
    /// replica on the other side of a cut.
    pub fn is_from_another_fork(&self, row: &StoredRow) -> Result<bool, ViewError> {
        let key = row.batch_key()?;
        if !self.may_be_cut(key.incarnation)? {
            return Ok(false);
        }
        let batch = row.batch(key.incarnation, key.last_offset)?;
        let from = self.batches_from(key.incarnation, batch.first_offset)?;
        let own = match self.view.first_key(&from, &keys::after_incarnation(BATCH, key.incarnation))
        {
            Ok(Some(own)) => BatchKey::parse(&own).map_err(ViewError::damaged("a batch's key"))?,
            Err(error) if !error.is_damage() => return Err(error),
            Ok(None) | Err(_) => return Ok(false),
        };
        let is_later =
            own.last_offset > key.last_offset && own.bytes_before >= row.sums_after()?.plain_bytes;
        Ok(own != key && !is_later)
    }

    /// The sums in the key of `batch`, if this state has that key and can read it.
    pub fn stored_sums(&self, log: Incarnation, batch: &StoredBatch) -> Option<Sums> {
        let from = self.batches_from(log, batch.first_offset).ok()?;
        let to = keys::batches_from(log, batch.next_offset());
        let key = BatchKey::parse(&self.view.first_key(&from, &to).ok()??).ok()?;
        let is_same =
            key.last_offset.0 + 1 == batch.next_offset().0 && key.timestamp == batch.timestamp;
        is_same.then(|| Sums::before(&key))
    }

    /// Whether the next key, or the log's row, shows other savings up to the end of this batch.
    pub fn has_other_savings(&self, row: &StoredRow) -> Result<bool, ViewError> {
        let log = row.batch_key()?.incarnation;
        let from = self.batches_from(log, row.next_offset()?)?;
        let next = self.view.first_key(&from, &keys::after_incarnation(BATCH, log))?;
        let known = match (next, self.stored_log(log)?) {
            (Some(key), _) => {
                Sums::before(&BatchKey::parse(&key).map_err(ViewError::damaged("a batch's key"))?)
            }
            (None, Some(meta)) => Sums::of_all(&meta),
            (None, None) => return Ok(false),
        };
        let after = row.sums_after()?;
        Ok(known.plain_bytes == after.plain_bytes && known != after)
    }

    /// The sums for the batch that begins at `first`, without reading that batch or its key.
    pub fn sums_before(&self, log: Incarnation, first: Offset) -> Result<Sums, ViewError> {
        let meta = self.stored_log(log)?;
        let meta = meta.ok_or_else(|| damaged_batch(log, first, "its log is missing"))?;
        if first <= meta.start_offset {
            return Ok(Sums {
                plain_bytes: meta.trimmed_bytes,
                saved_bytes: meta.savings.trimmed_bytes,
            });
        }
        let previous = Offset(first.0 - 1);
        let row = &self.batch_rows(&LogRange { log, offsets: previous..first }, 0)?[0];
        if row.next_offset()? != first {
            return Err(damaged_batch(log, first, "it begins within another batch"));
        }
        // The sums count the lost batch, whose size is unknown.
        if row.batch(log, previous)?.is_given_up() {
            return Err(damaged_batch(log, first, "its key is lost, and it follows placeholders"));
        }
        row.sums_after()
    }
}
