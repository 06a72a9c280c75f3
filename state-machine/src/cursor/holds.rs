//! How cursors affect a log's retention: the records that they hold, and those that all of them have acknowledged.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{Break, Continue},
};

use super::{Cursor, Hold, apply::load};
use crate::{
    apply::Session,
    archive::CURSOR_PREFIX,
    keys::{self, CURSOR, HOLD},
    level::FormatLevel,
    planted,
    retention::{OnFull, Retention},
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

fn is_archiver<V>(session: &Session<'_, V>, name: &str) -> bool {
    session.has(FormatLevel::V0_8) && name.starts_with(CURSOR_PREFIX)
}

pub(super) fn is_progress<V>(session: &Session<'_, V>, name: &str) -> bool {
    session.has(FormatLevel::V0_8) && name.starts_with(super::PROGRESS_PREFIX)
}

/// Whether the log has a cursor that counts for trimming acknowledged records.
pub(super) fn has_consumer<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
) -> Result<bool, ViewError> {
    let cursors = super::mirror::rows(session, CURSOR, of)?;
    Ok(cursors.iter().any(|(name, _)| !is_archiver(session, name) && !is_progress(session, name)))
}

/// The lowest position of the log's consumers. `None` if there are none, or if it is not past `start`.
pub(crate) fn acknowledged_by_all<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
    start: Offset,
) -> Result<Option<Offset>, ViewError> {
    let of = log.incarnation;
    let (summary, end) = (keys::cursor(CURSOR, of, ""), keys::after_incarnation(CURSOR, of));
    let changed = session.rows.range(summary.clone()..end.clone());
    let changed: BTreeMap<&[u8], _> = changed.map(|(key, row)| (key.as_slice(), row)).collect();
    let mut lowest = Ok(None::<Offset>);
    let mut visit = |key: &[u8], row: &[u8]| {
        if key != summary.as_slice()
            && !keys::parse_cursor(key)
                .is_ok_and(|name| is_archiver(session, name) || is_progress(session, name))
            && let Ok(before) = lowest
        {
            let position = Cursor::decode(row).map(|cursor| cursor.position);
            lowest = position.map(|at| Some(before.map_or(at, |before| before.min(at))));
        }
        match lowest {
            Ok(lowest) if lowest.is_none_or(|lowest| lowest > start) => Continue(()),
            _ => Break(()),
        }
    };
    let mut stored = changed.iter().filter_map(|(key, row)| Some((*key, row.as_deref()?)));
    if stored.try_for_each(|(key, row)| visit(key, row)).is_continue() {
        session.view.scan(&summary, &end, &mut |key, row| match changed.contains_key(key) {
            true => Continue(()),
            false => visit(key, row),
        })?;
    }
    let lowest = lowest.map_err(ViewError::damaged("the row of a cursor"))?;
    if lowest.is_some_and(|lowest| lowest > log.next_offset) {
        return Err(ViewError::corrupt("the row of a cursor", "it is past the end of its log"));
    }
    Ok(lowest.filter(|lowest| *lowest > start))
}

/// The first record that cursors keep, if any is below `first`. Each keeps records within its own limits
/// only.
pub(crate) fn held<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
    first: Offset,
    now: TimestampMs,
    batch: impl Fn(Offset) -> Result<keys::BatchKey, ViewError>,
) -> Result<Option<Offset>, ViewError> {
    if planted::is("hold_ignored") {
        return Ok(None);
    }
    let of = log.incarnation;
    let (from, to) = (keys::cursor(HOLD, of, ""), keys::after_incarnation(HOLD, of));
    let mut names = std::collections::BTreeSet::new();
    session.view.front(&from, &mut |key| {
        names.insert(key.to_vec());
        Continue(())
    })?;
    for (key, row) in session.rows.range(from..to) {
        match row {
            Some(_) => names.insert(key.to_vec()),
            None => names.remove(key.as_slice()),
        };
    }
    // A hold on a copy waits for a reader at this site, so this site's outages are those that don't count.
    let ages = match log.mirroring.copy {
        Some(_) => session.group.ages(),
        None => session.group.ages_in(&log.aging),
    };
    let mut kept: Option<Offset> = None;
    for key in names {
        let name = keys::parse_cursor(&key).map_err(ViewError::damaged("a cursor that keeps"))?;
        let cursor = load(session, of, name)?.ok_or_else(|| {
            ViewError::corrupt(format!("cursor {name:?}"), "it keeps records and is missing")
        })?;
        // The source has respected the holds of the cursors that were copied from it.
        if log.mirroring.copy.is_some() && !super::mirror::is_local(session, of, name)? {
            continue;
        }
        if cursor.position >= first {
            continue;
        }
        let Hold { bytes: max_bytes, age_ms: max_age_ms } = cursor.hold;
        let mut limits = Retention { max_bytes, max_age_ms, ..Retention::default() };
        // A slow archiver must not make the log refuse appends.
        let own = log.retained.map(|retained| retained.retention);
        let own =
            own.filter(|own| own.on_full == OnFull::RefuseAppends && is_archiver(session, name));
        if let Some(own) = own {
            limits.max_bytes = own.max_bytes.map(|max| max / 2).into_iter().chain(max_bytes).min();
            limits.max_records = own.max_records.map(|max| max / 2);
        }
        let allowed = limits.first_kept(log, (now, ages), &batch)?;
        // Limits always spare the newest batch, which alone may exceed them.
        if own.is_some() && allowed < log.next_offset {
            let bytes = log.counted_bytes_from(&batch(allowed)?);
            if limits.max_bytes.is_some_and(|max| bytes > max)
                || limits.max_records.is_some_and(|max| log.next_offset.0 - allowed.0 > max)
            {
                continue;
            }
        }
        let keeps = allowed.max(cursor.position);
        kept = Some(kept.map_or(keeps, |kept| kept.min(keeps)));
    }
    Ok(kept.filter(|kept| *kept < first))
}
