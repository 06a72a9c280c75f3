//! Changes rows during apply. Every change goes through [`replace_old`], which keeps all keyspaces and the totals equal.

use std::ops::{
    ControlFlow::{Break, Continue},
    Range,
};

use bytes::Bytes;

use super::{
    Row, Table, compaction::replaced, expiry, old_row::OldRow, pending::Pending, row::Listing,
};
use crate::{
    apply::Session,
    keys::{self, Key, OF_TABLE, ROW_BY_OFFSET},
    limits::TABLE_SWEEP,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// The row of a key, which may be a deletion.
pub(super) fn row<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    key: &[u8],
) -> Result<Option<Row>, ViewError> {
    let stored = Pending::new(session, of).get(&keys::row(of, key))?;
    stored.as_ref().map(Row::decode).transpose().map_err(ViewError::damaged("a table's row"))
}

/// A row that is still stored, with its record.
pub(super) fn with_record<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    old: &OldRow,
) -> Result<Row, ViewError> {
    let listing = Listing { deleted: old.deleted, timestamp: old.timestamp, key: &old.key };
    old.kept().map_or_else(|| listed_row(session, of, old.offset, &listing), Ok)
}

/// The row with this offset, unless it was replaced.
pub(super) fn row_at<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    offset: Offset,
) -> Result<Option<Row>, ViewError> {
    let Some(listing) = Pending::new(session, of).get(&keys::row_by_offset(of, offset))? else {
        return Ok(None);
    };
    let listing =
        Listing::decode(&listing).map_err(ViewError::damaged("a table's list of rows"))?;
    listed_row(session, of, offset, &listing).map(Some)
}

/// The row that a listing names.
pub(super) fn listed_row<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    offset: Offset,
    listing: &Listing<'_>,
) -> Result<Row, ViewError> {
    let found = row(session, of, listing.key)?.filter(|row| row.offset == offset);
    found.ok_or_else(|| ViewError::corrupt("a table", format!("row {offset} is missing")))
}

pub(super) fn has_offset<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    offset: Offset,
) -> Result<bool, ViewError> {
    Ok(Pending::new(session, of).get(&keys::row_by_offset(of, offset))?.is_some())
}

/// `old` is the stored row of the key. The caller stores the log.
pub(super) fn replace<V: View>(
    session: &mut Session<'_, V>,
    table: (Incarnation, &mut Table),
    old: Option<&Row>,
    new: Option<&Row>,
) -> Result<(), ViewError> {
    replace_old(session, table, old.map(OldRow::whole).as_ref(), new)
}

/// The same for a row whose record may not be in memory.
pub(super) fn replace_old<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    old: Option<&OldRow>,
    new: Option<&Row>,
) -> Result<(), ViewError> {
    if let Some((old, new)) = old.zip(new) {
        assert!(
            old.key == new.key && old.offset < new.offset,
            "only a later record replaces a row"
        );
    }
    replaced::row_changed(session, (of, table), old, new)?;
    if let Some(old) = old {
        let less = |total: u64, part: u64| {
            let wrong = || ViewError::corrupt("a table's totals", "they count less than its rows");
            total.checked_sub(part).ok_or_else(wrong)
        };
        let (keys, bytes) = old.size;
        (table.keys, table.bytes) = (less(table.keys, keys)?, less(table.bytes, bytes)?);
        table.deletions = less(table.deletions, old.deleted.into())?;
        table.digest = table.digest.wrapping_sub(old.hash);
        expiry::forget(session, of, table, old);
        session.set_row(keys::row_by_offset(of, old.offset), None);
        if new.is_none() {
            session.set_row(keys::row(of, &old.key), None);
        }
    }
    let Some(new) = new else { return Ok(()) };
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
    table.digest = table.digest.wrapping_add(new.hash());
    expiry::track(session, of, table, new);
    session.set_row(keys::row_by_offset(of, new.offset), Some(new.listing()));
    session.set_row(keys::row(of, &new.key), Some(new.encode()));
    Ok(())
}

/// Deletes all rows. The caller resets the totals, or deletes the log.
pub(crate) fn clear<V: View>(session: &mut Session<'_, V>, of: Incarnation) {
    session.delete_rows_of(of, &OF_TABLE);
    session.cleared_tables.insert(of);
}

/// The first `limit` listings from an offset on, however the entries were divided among sessions.
pub(super) fn listings<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    from: Offset,
    limit: usize,
) -> Result<Vec<(Key, Bytes)>, ViewError> {
    let (from, to) = (keys::row_by_offset(of, from), keys::after_incarnation(ROW_BY_OFFSET, of));
    first_stored(session, of, from..to, limit, usize::MAX)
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
    for (key, listing) in listings(session, of, from, 2 * appended + TABLE_SWEEP)? {
        let read =
            keys::parse_row_by_offset(&key).and_then(|at| Ok((at, Listing::decode(&listing)?)));
        let (offset, listing) = read.map_err(ViewError::damaged("a table's list of rows"))?;
        table.first_deletion = (offset, listing.timestamp);
        if !is_expired(session, listing.timestamp) {
            break;
        }
        if listing.deleted {
            let missing = || ViewError::corrupt("a table", format!("row {offset} is missing"));
            let old = row(session, of, listing.key)?.filter(|row| row.offset == offset);
            replace(session, (of, table), Some(&old.ok_or_else(missing)?), None)?;
        }
    }
    Ok(())
}
