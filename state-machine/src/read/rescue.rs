//! Takes batches out of a damaged block of a table file, when no other copy exists.
//!
//! One wrong byte makes a whole block unreadable, with all its batches and with the keys that trims
//! need. But each batch has a checksum of its own, and each key must fit its neighbours.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::{LogRange, Reader, StoredRow, Sums};
use crate::{
    entry::PartHeader,
    keys::{self, BATCH, Key},
    types::{Offset, TimestampMs},
    view::{View, ViewError},
};

/// The rows are held in memory, so more than this is not rescued.
const MAX_BYTES: usize = 64 << 20;

impl<V: View> Reader<V> {
    /// The rows of the unreadable `range`, as the view `unverified` of the same store shows them.
    /// The damaged batches are among them, and still fail their checksums.
    ///
    /// # Errors
    /// The damage may be outside the records, in a key or a header.
    pub fn rescue(&self, unverified: &Self, range: &LogRange) -> Result<Vec<StoredRow>, ViewError> {
        let unfit = || ViewError::corrupt(range.to_string(), "their keys can't be trusted");
        let log = self.stored_log(range.log)?.ok_or_else(unfit)?;
        let key_at = |offset: Offset| {
            let record = LogRange { log: range.log, offsets: offset..Offset(offset.0 + 1) };
            self.batch_rows(&record, 0)?[0].batch_key()
        };
        let mut next = range.offsets.start;
        let mut sums = self.sums_before(range.log, next)?;
        let mut time = match next > log.start_offset {
            true => key_at(Offset(next.0 - 1))?.timestamp,
            false => TimestampMs(0),
        };
        let mut is_explained = false;
        let rows = unverified.unchecked_rows(range)?;
        for row in &rows {
            let key = row.batch_key()?;
            let (header, at) = PartHeader::parse(&row.value).map_err(|_| unfit())?;
            let after = row.next_offset()?;
            let first = Offset(after.0.checked_sub(header.count.into()).ok_or_else(unfit)?);
            let follows = key.incarnation == range.log
                && first.max(log.start_offset) == next
                && Sums::before(&key) == sums
                && key.timestamp >= time;
            if !follows {
                return Err(unfit());
            }
            is_explained |= crc32c::crc32c(&row.value[at..]) != header.stored_crc32c();
            next = after;
            sums = row.sums_after()?;
            time = key.timestamp;
        }
        let fits_the_rest = if next < log.next_offset {
            let key = key_at(next)?;
            Sums::before(&key) == sums && key.timestamp >= time
        } else {
            next == log.next_offset && sums == Sums::of_all(&log) && time <= self.log_time()
        };
        let is_complete = next >= range.offsets.end;
        if is_explained && is_complete && fits_the_rest { Ok(rows) } else { Err(unfit()) }
    }

    fn unchecked_rows(&self, range: &LogRange) -> Result<Vec<StoredRow>, ViewError> {
        let from = self.batches_from(range.log, range.offsets.start)?;
        let last = keys::batches_from(range.log, Offset(range.offsets.end.0 - 1));
        let mut rows = Vec::new();
        let mut bytes = 0;
        self.view.scan(&from, &keys::after_incarnation(BATCH, range.log), &mut |key, value| {
            let value = self.follow_pointer(value);
            bytes += value.as_ref().map_or(MAX_BYTES, Bytes::len);
            rows.push(value.map(|value| StoredRow { key: Key::from_slice(key), value }));
            if key < &last[..] && bytes < MAX_BYTES { Continue(()) } else { Break(()) }
        })?;
        rows.into_iter().collect()
    }
}
