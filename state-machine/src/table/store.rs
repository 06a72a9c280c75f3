//! Changes rows during apply. Every change goes through [`replace`], which keeps all keyspaces and the totals equal.

use std::ops::{
    ControlFlow::{Break, Continue},
    Range,
};

use bytes::Bytes;

use super::{
    Row, Table,
    compaction::replaced,
    expiry,
    head::RowHead,
    layout::{self, Place},
    pending::Pending,
    row::Listing,
};
use crate::{
    apply::Session,
    keys::{self, Key, OF_TABLE, ROW_BY_OFFSET},
    limits::TABLE_SWEEP,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// The current row of a key, which may be a deletion.
pub(super) fn head<V: View>(
    session: &Session<'_, V>,
    (of, table): (Incarnation, &Table),
    key: &[u8],
) -> Result<Option<RowHead>, ViewError> {
    let found = layout::find(&Pending::new(session, of), (of, table), key)?;
    let head = found.map(|(stored, is_apart)| RowHead::decode(&stored, key, is_apart));
    head.transpose().map_err(ViewError::damaged("a table's row"))
}

/// A row that is still stored, with its record.
pub(super) fn with_record<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    head: &RowHead,
) -> Result<Row, ViewError> {
    if let Some(row) = head.kept() {
        return Ok(row);
    }
    let view = Pending::new(session, of);
    let stored = view.get(&head.place.key(of, &head.key))?.ok_or_else(|| missing(head.offset))?;
    layout::whole_row(&view, of, &stored)
}

/// The row with this offset, unless it was replaced.
pub(super) fn head_at<V: View>(
    session: &Session<'_, V>,
    (of, table): (Incarnation, &Table),
    offset: Offset,
) -> Result<Option<RowHead>, ViewError> {
    let Some(listing) = Pending::new(session, of).get(&keys::row_by_offset(of, offset))? else {
        return Ok(None);
    };
    let listing =
        Listing::decode(&listing).map_err(ViewError::damaged("a table's list of rows"))?;
    listed_head(session, (of, table), offset, &listing)
}

/// The row that a listing names, unless it was replaced.
pub(super) fn listed_head<V: View>(
    session: &Session<'_, V>,
    (of, table): (Incarnation, &Table),
    offset: Offset,
    listing: &Listing<'_>,
) -> Result<Option<RowHead>, ViewError> {
    match head(session, (of, table), listing.key)?.filter(|head| head.offset == offset) {
        Some(head) => Ok(Some(head)),
        None if listing.has_record && replaced::exists(session, of, offset)? => Ok(None),
        None => Err(missing(offset)),
    }
}

pub(super) fn missing(offset: Offset) -> ViewError {
    ViewError::corrupt("a table", format!("row {offset} is missing"))
}

/// Removes a current row. The caller stores the log.
pub(super) fn remove<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    key: &[u8],
    offset: Offset,
) -> Result<(), ViewError> {
    let old = head(session, (of, table), key)?.filter(|head| head.offset == offset);
    replace(session, (of, table), Some(&old.ok_or_else(|| missing(offset))?), None)
}

/// Like [`replace`], for a record that the table may have had before. A copy can get such a record back.
pub(super) fn reinstate<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    old: Option<&RowHead>,
    new: &Row,
) -> Result<(), ViewError> {
    replaced::vacate(session, (of, table), new.offset)?;
    replace(session, (of, table), old, Some(new))
}

/// `old` is the stored row of the key. The caller stores the log.
pub(super) fn replace<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    old: Option<&RowHead>,
    new: Option<&Row>,
) -> Result<(), ViewError> {
    if let Some((old, new)) = old.zip(new) {
        assert!(
            old.key == new.key && old.offset < new.offset,
            "only a later record replaces a row"
        );
    }
    let keeps_record = replaced::row_changed(session, (of, table), old, new)?;
    let place = new.map(|new| Place::of(new, table, session.group.level));
    if let Some(old) = old {
        let less = |total: u64, part: u64| {
            let wrong = || ViewError::corrupt("a table's totals", "they count less than its rows");
            total.checked_sub(part).ok_or_else(wrong)
        };
        let (keys, bytes) = old.size();
        (table.keys, table.bytes) = (less(table.keys, keys)?, less(table.bytes, bytes)?);
        table.deletions = less(table.deletions, old.deleted.into())?;
        table.digest = table.digest.wrapping_sub(old.hash);
        expiry::forget(session, of, table, old)?;
        if !keeps_record {
            session.set_row(keys::row_by_offset(of, old.offset), None);
        }
        if place.is_none_or(|place| place.is_apart != old.place.is_apart) {
            session.set_row(old.place.key(of, &old.key), None);
        }
    }
    let Some((new, place)) = new.zip(place) else { return Ok(()) };
    if new.deleted {
        let (offset, timestamp) = table.first_deletion;
        table.first_deletion = match table.deletions {
            0 => (new.offset, new.timestamp),
            _ => (offset.min(new.offset), timestamp.min(new.timestamp)),
        };
        table.deletions += 1;
    }
    let (keys, bytes) = new.size();
    (table.keys, table.bytes) = (table.keys + keys, table.bytes + bytes);
    let head = RowHead::in_table(new, place, table);
    table.digest = table.digest.wrapping_add(head.hash);
    expiry::track(session, of, table, &head);
    put(session, of, new, &head);
    Ok(())
}

/// Writes both entries of a row, for the place in its head.
pub(super) fn put<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    row: &Row,
    head: &RowHead,
) {
    let by_offset = keys::row_by_offset(of, row.offset);
    let by_key = head.place.key(of, &row.key);
    if head.place.is_by_offset {
        session.set_row(by_offset, Some(row.encode_by_offset()));
        session.set_row(by_key, Some(head.encode()));
    } else {
        session.set_row(by_offset, Some(row.listing()));
        session.set_row(by_key, Some(row.encode()));
    }
}

/// Deletes all rows. The caller resets the totals, or deletes the log.
pub(crate) fn clear<V: View>(session: &mut Session<'_, V>, of: Incarnation) {
    session.delete_rows_of(of, &OF_TABLE);
    session.cleared_tables.insert(of);
}

/// The first `limit` entries in a range of one of the table's keyspaces, but none after their values
/// have reached `max_bytes`.
pub(super) fn first_stored<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    range: Range<Key>,
    limit: usize,
    max_bytes: usize,
) -> Result<Vec<(Key, Bytes)>, ViewError> {
    let mut found = Vec::new();
    let mut bytes = 0;
    Pending::new(session, of).scan(&range.start, &range.end, &mut |key, value| {
        bytes += value.len();
        found.push((Key::from_slice(key), Bytes::copy_from_slice(value)));
        if found.len() < limit && bytes < max_bytes { Continue(()) } else { Break(()) }
    })?;
    Ok(found)
}

/// Forgets expired deletions after `appended` records, at the levels that have no steps of
/// compaction. It passes more rows than were added, so it keeps up.
pub(super) fn forget_deletions<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    appended: usize,
) -> Result<(), ViewError> {
    let keep_ms = table.limits.keep_deletions_ms;
    let is_expired = |session: &Session<'_, V>, timestamp| {
        session.group.ages().reaches(timestamp, keep_ms) <= session.now()
    };
    let (from, timestamp) = table.first_deletion;
    // Older rows of a deleted key may still arrive at an incomplete table.
    if table.deletions == 0 || table.incomplete || !is_expired(session, timestamp) {
        return Ok(());
    }
    let rest = keys::row_by_offset(of, from)..keys::after_incarnation(ROW_BY_OFFSET, of);
    for (key, listing) in first_stored(session, of, rest, 2 * appended + TABLE_SWEEP, usize::MAX)? {
        let read =
            keys::parse_row_by_offset(&key).and_then(|at| Ok((at, Listing::decode(&listing)?)));
        let (offset, listing) = read.map_err(ViewError::damaged("a table's list of rows"))?;
        table.first_deletion = (offset, listing.timestamp);
        if !is_expired(session, listing.timestamp) {
            break;
        }
        if listing.deleted {
            remove(session, (of, table), listing.key, offset)?;
        }
    }
    Ok(())
}
