//! Where a row is stored (docs/adr/0044).
//!
//! Each row has one entry by key and one by offset, and its record is in one of them:
//!
//! | | by key | by offset |
//! |---|---|---|
//! | a small row of a plain table | the row | its key |
//! | a large row, or any row of a topic | its [head](RowHead) | the row |
//!
//! A deletion's entry by key is in a keyspace of its own. Below [`FormatLevel::V0_10`], all rows
//! have the first form, and deletions are among them. Every entry names its form, so a table works
//! with any mixture, and [`super::compaction::moves`] converts it in steps.

use bytes::Bytes;

use super::{Row, Table, head::RowHead, row::Listing};
use crate::{
    codec::Malformed,
    keys::{self, Key},
    level::FormatLevel,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// From this size on, a second lookup adds little to reading a record.
const LARGE_RECORD_BYTES: usize = 4096;

const WHAT: &str = "a table's row";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// The record is in the entry by offset.
    pub is_by_offset: bool,
    /// The entry by key is in [`keys::DELETION`].
    pub is_apart: bool,
}

impl Place {
    /// Where a group at this level stores a row.
    pub(super) fn of(row: &Row, table: &Table, level: FormatLevel) -> Self {
        if level < FormatLevel::V0_10 {
            return Self::default();
        }
        let is_by_offset = table.is_topic() || row.record.len() >= LARGE_RECORD_BYTES;
        Self { is_by_offset, is_apart: row.deleted }
    }

    /// Where the entry by key is.
    pub(super) fn key(self, of: Incarnation, key: &[u8]) -> Key {
        if self.is_apart { keys::deletion(of, key) } else { keys::row(of, key) }
    }
}

/// The entry of a key, and whether it is among the deletions.
pub(crate) fn find(
    view: &impl View,
    (of, table): (Incarnation, &Table),
    key: &[u8],
) -> Result<Option<(Bytes, bool)>, ViewError> {
    if let Some(stored) = view.get(&keys::row(of, key))? {
        return Ok(Some((stored, false)));
    }
    if table.deletions == 0 {
        return Ok(None);
    }
    Ok(view.get(&keys::deletion(of, key))?.map(|stored| (stored, true)))
}

/// The row whose entry by key is `stored`.
pub(crate) fn whole_row(
    view: &impl View,
    of: Incarnation,
    stored: &Bytes,
) -> Result<Row, ViewError> {
    if !RowHead::is_head(stored) {
        return Row::decode(stored).map_err(ViewError::damaged(WHAT));
    }
    let head = RowHead::decode(stored, &[], false).map_err(ViewError::damaged(WHAT))?;
    let by_offset = view.get(&keys::row_by_offset(of, head.offset))?;
    let row = by_offset.ok_or(Malformed("its record is missing"));
    let row = row.and_then(|row| Row::decode_by_offset(head.offset, &row));
    row.map_err(ViewError::damaged(WHAT))
}

/// The row whose entry by offset is `stored`.
pub(crate) fn listed_row(
    view: &impl View,
    of: Incarnation,
    offset: Offset,
    stored: &[u8],
) -> Result<Row, ViewError> {
    if Listing::has_record(stored) {
        let row = Row::decode_by_offset(offset, &Bytes::copy_from_slice(stored));
        return row.map_err(ViewError::damaged(WHAT));
    }
    let listing = Listing::decode(stored).map_err(ViewError::damaged(WHAT))?;
    let by_key = match view.get(&keys::row(of, listing.key))? {
        None if listing.deleted => view.get(&keys::deletion(of, listing.key))?,
        found => found,
    };
    let row = by_key.ok_or(Malformed("a listed row is missing")).and_then(|row| Row::decode(&row));
    let row = row.map_err(ViewError::damaged(WHAT))?;
    if row.key != listing.key || row.offset != offset {
        return Err(ViewError::corrupt(WHAT, format!("row {offset} is misplaced")));
    }
    Ok(row)
}
