//! Reads rows in the order of their offsets, for readers and for apply.

use std::ops::{
    ControlFlow::{self, Break, Continue},
    Range,
};

use bytes::Bytes;

use super::replaced::Replaced;
use crate::{
    codec::Input,
    keys::{self, Key},
    table::{Row, head::RowHead, layout, row::Listing},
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
    /// The replaced rows that are stored among these, with their successors. They count towards the
    /// page's size, so even a page without rows can be full.
    replaced: Vec<(Row, Offset)>,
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
        let mut may_have_replaced = false;
        let mut page = Self::read(view, key, offsets.clone(), size, |offset, stored| {
            may_have_replaced |= Listing::has_record(stored);
            layout::listed_row(view, of, offset, stored).map(Some)
        })?;
        if may_have_replaced {
            page.set_replaced_aside(view, of, offsets.start)?;
        }
        Ok(page)
    }

    fn set_replaced_aside(
        &mut self,
        view: &impl View,
        of: Incarnation,
        from: Offset,
    ) -> Result<(), ViewError> {
        let mut successors = Vec::new();
        scan(
            view,
            |offset| keys::replaced_row(of, offset),
            from..self.next,
            |offset, stored| {
                let (successor, stored) = Replaced::split(stored)?;
                if RowHead::is_head(stored) {
                    successors.push((offset, successor));
                }
                Ok(Continue(()))
            },
        )?;
        let mut offsets = successors.iter().map(|(offset, _)| offset).peekable();
        let replaced = self.rows.extract_if(.., |row| offsets.next_if_eq(&&row.offset).is_some());
        self.replaced = replaced.zip(successors.iter().map(|(_, successor)| *successor)).collect();
        match offsets.next() {
            None => Ok(()),
            Some(offset) => {
                Err(ViewError::corrupt(WHAT, format!("replaced row {offset} is missing")))
            }
        }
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
        let replaced = Self::read(view, key, from..end, size, |_, stored| {
            let (successor, stored) = Replaced::split(stored)?;
            if RowHead::is_head(stored) || successor < start {
                return Ok(None);
            }
            layout::whole_row(view, of, &Bytes::copy_from_slice(stored)).map(Some)
        })?;
        let is_seen = |(row, successor): &(Row, Offset)| row.offset < start && start <= *successor;
        self.rows.extend(self.replaced.drain(..).filter(is_seen).map(|(row, _)| row));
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
        mut load: impl FnMut(Offset, &[u8]) -> Result<Option<Row>, ViewError>,
    ) -> Result<Self, ViewError> {
        let mut page = Self { rows: Vec::new(), next: offsets.end, replaced: Vec::new() };
        scan(view, key, offsets, |offset, stored| {
            let Some(row) = load(offset, stored)? else { return Ok(Continue(())) };
            if row.offset != offset {
                return Err(misplaced(&row));
            }
            let is_full = left.is_used_up_by(&row);
            if is_full {
                page.next = after(&row);
            }
            page.rows.push(row);
            Ok(if is_full { Break(()) } else { Continue(()) })
        })?;
        Ok(page)
    }
}

/// Visits the entries of a keyspace that is sorted by offset.
fn scan(
    view: &impl View,
    key: impl Fn(Offset) -> Key,
    offsets: Range<Offset>,
    mut visit: impl FnMut(Offset, &[u8]) -> Result<ControlFlow<()>, ViewError>,
) -> Result<(), ViewError> {
    if offsets.is_empty() {
        return Ok(());
    }
    let mut flow = Ok(Continue(()));
    view.scan(&key(offsets.start), &key(offsets.end), &mut |key, stored| {
        let offset = Input(&key[keys::OF_INCARNATION_BYTES..]).u64_be();
        let offset = offset.map_err(ViewError::damaged(WHAT));
        flow = offset.and_then(|offset| visit(Offset(offset), stored));
        *flow.as_ref().unwrap_or(&Break(()))
    })?;
    flow.map(drop)
}

impl Size {
    pub(crate) fn is_used_up_by(&mut self, row: &Row) -> bool {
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
