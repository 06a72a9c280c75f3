//! Cursors on a mirror's copies. Those of the source are read-only. One that was created on the copy has a mark, and
//! works as usual.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Cursor, CursorName, LAGGING_STATE, PROGRESS_PREFIX, Summary, apply, retries};
use crate::{
    apply::{Done, Session},
    archive::CURSOR_PREFIX,
    command::{CursorId, LogUpdate},
    copy::LEAP,
    keys::{self, CURSOR, HOLD, OWN_CURSOR},
    level::FormatLevel,
    limits::{MAX_CURSOR_STATE_BYTES, MAX_CURSORS_PER_LOG, MAX_HOLDING_CURSORS},
    logs,
    outcome::Refused,
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

pub(super) fn is_local<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &str,
) -> Result<bool, ViewError> {
    Ok(name.starts_with(CURSOR_PREFIX)
        || session.row(&keys::cursor(OWN_CURSOR, of, name))?.is_some())
}

/// The cursor's log, if it exists and clients may change the cursor.
pub(super) fn find<V: View, T>(
    session: &mut Session<'_, V>,
    id: &CursorId,
) -> Result<Result<LogMeta, Done<T>>, ViewError> {
    let log = match logs::find_any(session, id.log.as_str(), id.incarnation)? {
        Ok(log) => log,
        Err(done) => return Ok(Err(done)),
    };
    let (of, name) = (log.incarnation, id.name.as_str());
    let refused = match &log.mirroring.copy {
        _ if log.copying.is_some() => Refused::ReadOnly(id.log.clone()),
        Some(copy)
            if !is_local(session, of, name)?
                && session.row(&keys::cursor(CURSOR, of, name))?.is_some() =>
        {
            Refused::CursorMirrored { cursor: id.name.clone(), link: copy.link.clone() }
        }
        _ => return Ok(Ok(log)),
    };
    Ok(Err(Done::refused(Some(&log), refused)))
}

/// After a client has created or deleted a cursor.
pub(super) fn mark<V: View>(session: &mut Session<'_, V>, log: &LogMeta, name: &str, exists: bool) {
    if log.mirroring.copy.is_some() {
        session.set_row(keys::cursor(OWN_CURSOR, log.incarnation, name), exists.then(Bytes::new));
    }
}

/// The rows of a log in one of the tables about cursors, by name.
pub(super) fn rows<V: View>(
    session: &Session<'_, V>,
    table: u8,
    of: Incarnation,
) -> Result<Vec<(String, Bytes)>, ViewError> {
    // Most logs have never had a cursor, and a lookup costs much less than a scan.
    if session.row(&keys::cursor(CURSOR, of, ""))?.is_none() {
        return Ok(Vec::new());
    }
    let mut from = keys::cursor(table, of, "");
    from.push(0);
    let rows = session.scan(&from, &keys::after_incarnation(table, of))?.into_iter();
    let named = rows.map(|(key, row)| Ok((keys::parse_cursor(&key)?.to_owned(), row)));
    named.collect::<Result<_, _>>().map_err(ViewError::damaged("the key of a cursor"))
}

/// The log is no longer a copy.
pub(crate) fn forget_local_marks<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
) -> Result<(), ViewError> {
    for (name, _) in rows(session, OWN_CURSOR, of)? {
        session.set_row(keys::cursor(OWN_CURSOR, of, &name), None);
    }
    Ok(())
}

/// Marks the progress of outboxes in a partial copy that becomes writable. Its batches have travelled ahead of its
/// cursors, so an outbox that trusted its cursor would append some records again.
pub(crate) fn mark_outboxes_as_lagging<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
) -> Result<(), ViewError> {
    let is_id = |id: &str| id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    for (name, row) in rows(session, CURSOR, of)? {
        let mut cursor = Cursor::decode(&row).map_err(ViewError::damaged("the row of a cursor"))?;
        if name.strip_prefix(PROGRESS_PREFIX).is_some_and(is_id)
            && cursor.state.first().is_some_and(|first| *first != LAGGING_STATE)
            && cursor.state.len() < MAX_CURSOR_STATE_BYTES
        {
            cursor.state = [&[LAGGING_STATE], &cursor.state[..]].concat().into();
            apply::store(session, of, &name, Some(&cursor));
        }
    }
    Ok(())
}

/// Makes every claim invalid that the source may have granted.
pub(crate) fn leap_claims<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
) -> Result<(), ViewError> {
    for (name, row) in rows(session, CURSOR, of)? {
        let mut cursor = Cursor::decode(&row).map_err(ViewError::damaged("the row of a cursor"))?;
        if !is_local(session, of, &name)? {
            if session.has(FormatLevel::V0_9) {
                cursor.revoke_claims();
            } else {
                cursor = Cursor::from_copy(cursor.copy()).unwrap_or(cursor);
            }
        }
        cursor.next_claim = cursor.next_claim.saturating_add(LEAP);
        apply::store(session, of, &name, Some(&cursor));
    }
    let mut summary = apply::summary(session, of)?;
    summary.first_claim = summary.first_claim.saturating_add(LEAP);
    session.set_row(keys::cursor(CURSOR, of, ""), Some(summary.encode().into()));
    Ok(())
}

/// Moves the cursors of a log that was cut back to its end. Their workers lose their claims, because
/// they may have records that are gone.
pub(crate) fn rewind<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    end: Offset,
) -> Result<(), ViewError> {
    for (name, row) in rows(session, CURSOR, of)? {
        let old = Cursor::decode(&row).map_err(ViewError::damaged("the row of a cursor"))?;
        let mut copy = old.copy();
        let below = copy.delivered.partition_point(|span| span.to < end);
        copy.delivered.truncate(if copy.position < end { below + 1 } else { 0 });
        copy.delivered.iter_mut().for_each(|span| span.to = span.to.min(end));
        copy.committed = copy.committed.map(|offset| offset.min(end));
        if copy.position >= end {
            copy.position = end;
            copy.deliveries = 0;
        }
        let new = Cursor::from_copy(copy).map_err(ViewError::damaged("the row of a cursor"))?;
        apply::store(session, of, &name, Some(&new));
    }
    retries::copy::rewind(session, of, end)
}

/// Why the cursors of an update are refused, if they are. A copy has room for its source's cursors, its own, and a
/// replacement of all of the source's, so that its readers can't stop the mirror.
pub(crate) fn check<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    update: &LogUpdate,
) -> Result<Option<Refused>, ViewError> {
    if update.cursors.is_empty() {
        return Ok(None);
    }
    let (log, mut names) = (update.name.clone(), BTreeSet::new());
    let is_valid = |name: &str| !name.starts_with(CURSOR_PREFIX);
    if !update.cursors.iter().all(|(name, _)| names.insert(name) && is_valid(name.as_str())) {
        let why = "a cursor appears twice, or is an archiver's";
        return Ok(Some(Refused::BadCopy { log, why }));
    }
    let leases_of = |name: &CursorName| update.source.as_ref()?.handover.leases.get(name);
    if update.cursors.iter().any(|(name, cursor)| leases_of(name).is_some_and(|it| !it.fit(cursor)))
    {
        return Ok(Some(Refused::BadCopy { log, why: "a cursor has the claims of another" }));
    }
    let mut after = apply::summary(session, of)?;
    for (name, cursor) in update.cursors.iter().filter(|(name, _)| !name.is_page()) {
        let is_stored =
            |table| session.row(&keys::cursor(table, of, name.as_str())).map(|row| row.is_some());
        after.cursors += u64::from(!is_stored(CURSOR)?);
        after.holding += u64::from(cursor.hold.is_some() && !is_stored(HOLD)?);
    }
    let counts = [
        ("cursors", after.cursors, 3 * MAX_CURSORS_PER_LOG),
        ("cursors that keep records", after.holding, 3 * MAX_HOLDING_CURSORS),
    ];
    let over = counts.into_iter().find(|(_, count, limit)| count > limit);
    Ok(over.map(|(what, _, limit)| Refused::TooManyCursors { log, what, limit }))
}

/// The names and positions of the copy's own cursors that [`update`] is about to replace.
pub(crate) fn conflicting<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    update: &LogUpdate,
) -> Result<Vec<(String, Offset)>, ViewError> {
    let mut names = BTreeSet::new();
    for (name, _) in &update.cursors {
        names.extend(if name.is_page() { retries::copy::owner(name) } else { Some(name.as_str()) });
    }
    let mut conflicting = Vec::new();
    for name in names {
        if is_local(session, of, name)?
            && let Some(own) = apply::load(session, of, name)?
        {
            conflicting.push((name.to_owned(), own.position));
        }
    }
    Ok(conflicting)
}

/// Stores the checked cursors of an update. `next_claim`: above all claims that the source's log has granted.
pub(crate) fn update<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    update: &LogUpdate,
    next_claim: u64,
) -> Result<(), ViewError> {
    let before = apply::summary(session, of)?;
    let mut summary = before;
    let (gone_pages, gone): (Vec<_>, Vec<_>) =
        update.deleted_cursors.iter().partition(|name| name.is_page());
    let mut gone: Vec<String> = gone.into_iter().map(|name| name.as_str().to_owned()).collect();
    if update.reset_cursors {
        gone.extend(rows(session, CURSOR, of)?.into_iter().map(|(name, _)| name));
        retries::copy::remove_all(session, of, |session, name| is_local(session, of, name))?;
    }
    for name in gone {
        if !is_local(session, of, &name)? {
            replace(session, of, &name, None, &mut summary)?;
        }
    }
    let now = session.lease_time();
    let with_leases = |name: &CursorName, cursor: &Cursor| {
        assert!(cursor.claims.is_empty(), "a copied cursor has no claims");
        let handover =
            &update.source.as_ref().expect("only a log that exists has cursors").handover;
        match handover.leases.get(name) {
            Some(leases) => leases.added_to(cursor, handover.lease_clock_ms, now),
            None => cursor.clone(),
        }
    };
    let (pages, cursors): (Vec<_>, Vec<_>) = update.cursors.iter().partition(|it| it.0.is_page());
    // The source's cursor replaces a local one of the same name, so its first page does that too.
    for name in pages.iter().filter_map(|(page, _)| retries::copy::owner(page)) {
        if session.row(&keys::cursor(OWN_CURSOR, of, name))?.is_some() {
            let local = apply::load(session, of, name)?;
            replace(session, of, name, local, &mut summary)?;
        }
    }
    let pages = pages.into_iter().map(|(name, page)| (name, Some(with_leases(name, page))));
    let pages = gone_pages.into_iter().map(|name| (name, None)).chain(pages);
    let mut changed = retries::copy::store(session, of, pages)?;
    for (name, cursor) in cursors {
        replace(session, of, name.as_str(), Some(with_leases(name, cursor)), &mut summary)?;
        changed.insert(name.as_str());
    }
    retries::copy::hold_back(session, of, changed)?;
    if next_claim > 1 {
        summary.first_claim = summary.first_claim.max(next_claim);
    }
    if summary != before {
        session.set_row(keys::cursor(CURSOR, of, ""), Some(summary.encode().into()));
    }
    Ok(())
}

fn replace<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    name: &str,
    mut new: Option<Cursor>,
    summary: &mut Summary,
) -> Result<(), ViewError> {
    let old = apply::load(session, of, name)?;
    if let (Some(old), Some(new)) = (&old, &mut new)
        && is_local(session, of, name)?
    {
        // The workers of the cursor that it replaces must lose their claims permanently.
        new.next_claim = new.next_claim.max(old.next_claim);
        new.revoke_claims();
        session.set_row(keys::cursor(OWN_CURSOR, of, name), None);
        retries::remove(session, of, name)?;
    }
    if new.is_none() {
        retries::remove(session, of, name)?;
    }
    let holds =
        |cursor: &Option<Cursor>| cursor.as_ref().is_some_and(|cursor| cursor.hold.is_some());
    let count =
        |count: u64, old: bool, new: bool| (count + u64::from(new)).saturating_sub(old.into());
    summary.cursors = count(summary.cursors, old.is_some(), new.is_some());
    summary.holding = count(summary.holding, holds(&old), holds(&new));
    if holds(&old) != holds(&new) {
        session.set_row(keys::cursor(HOLD, of, name), holds(&new).then(Bytes::new));
    }
    apply::store(session, of, name, new.as_ref());
    Ok(())
}
