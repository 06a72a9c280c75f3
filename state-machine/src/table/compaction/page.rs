//! Reads rows in the order of their offsets, for readers and for apply.

use std::ops::{
    ControlFlow::{Break, Continue},
    Range,
};

use bytes::Bytes;

use super::replaced::Replaced;
use crate::{
    codec::Malformed,
    keys::{self, Key},
    table::{Row, row::Listing},
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// What a row counts for in a page, in addition to its record.
pub(crate) const ROW_BYTES: usize = 32;

/// A page ends with the row that reaches one of these limits.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub rows: usize,
    pub bytes: usize,
}

/// All rows of one kind, from the start of a range up to `next`.
pub(crate) struct Page {
    pub rows: Vec<Row>,
    /// The end of the range, unless the page is full.
    pub next: Offset,
}

impl Page {
    /// The current rows, with deletions.
    pub(crate) fn current(
        view: &impl View,
        of: Incarnation,
        offsets: Range<Offset>,
        size: Size,
    ) -> Result<Self, ViewError> {
        let key = |offset| keys::row_by_offset(of, offset);
        Self::read(view, key, offsets, size, |listing| {
            let listing = Listing::decode(listing).map_err(ViewError::damaged(WHAT))?;
            let stored = view.get(&keys::row(of, listing.key))?;
            let row = stored.ok_or(Malformed("a listed row is missing"));
            let row = row.and_then(|row| Row::decode(&row)).map_err(ViewError::damaged(WHAT))?;
            if row.key == listing.key { Ok(Some(row)) } else { Err(misplaced(&row)) }
        })
    }

    /// Adds the replaced rows that readers see in a log that begins at `start`. This page has the
    /// current rows from `from` on.
    pub(crate) fn with_replaced(
        mut self,
        view: &impl View,
        of: Incarnation,
        Range { start: from, end: start }: Range<Offset>,
        size: Size,
    ) -> Result<Self, ViewError> {
        let end = self.next.min(start);
        let key = |offset| keys::replaced_row(of, offset);
        let replaced = Self::read(view, key, from..end, size, |stored| {
            let found = Replaced::decode(&Bytes::copy_from_slice(stored));
            let found = found.map_err(ViewError::damaged(WHAT))?;
            Ok((found.successor >= start).then_some(found.row))
        })?;
        if replaced.next < end {
            self.next = replaced.next;
        }
        self.rows.retain(|row| row.offset < self.next);
        self.rows.extend(replaced.rows);
        self.rows.sort_by_key(|row| row.offset);
        let mut left = size;
        if let Some(last) = self.rows.iter().position(|row| left.is_used_up_by(row)) {
            self.next = after(&self.rows[last]);
            self.rows.truncate(last + 1);
        }
        Ok(self)
    }

    /// Reads a keyspace that is sorted by offset. `load` returns `None` to leave a row out.
    fn read(
        view: &impl View,
        key: impl Fn(Offset) -> Key,
        offsets: Range<Offset>,
        mut left: Size,
        load: impl Fn(&[u8]) -> Result<Option<Row>, ViewError>,
    ) -> Result<Self, ViewError> {
        let mut page = Self { rows: Vec::new(), next: offsets.end };
        if offsets.is_empty() {
            return Ok(page);
        }
        let mut add = |at: &[u8], stored: &[u8]| {
            let Some(row) = load(stored)? else { return Ok(Continue(())) };
            if *key(row.offset) != *at {
                return Err(misplaced(&row));
            }
            let is_full = left.is_used_up_by(&row);
            if is_full {
                page.next = after(&row);
            }
            page.rows.push(row);
            Ok(if is_full { Break(()) } else { Continue(()) })
        };
        let mut flow = Ok(Continue(()));
        view.scan(&key(offsets.start), &key(offsets.end), &mut |at, stored| {
            flow = add(at, stored);
            *flow.as_ref().unwrap_or(&Break(()))
        })?;
        flow.map(|_| page)
    }
}

impl Size {
    fn is_used_up_by(&mut self, row: &Row) -> bool {
        self.rows = self.rows.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(row.record.len() + ROW_BYTES);
        self.rows == 0 || self.bytes == 0
    }
}

const WHAT: &str = "a table's rows";

fn misplaced(row: &Row) -> ViewError {
    ViewError::corrupt(WHAT, format!("row {} is misplaced", row.offset))
}

pub(super) fn after(row: &Row) -> Offset {
    Offset(row.offset.0 + 1)
}
