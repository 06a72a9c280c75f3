//! Carries out what [`crate::retention`] decides.

use bytes::Bytes;

use super::{Done, batches::Trim, cursors, logs, owned, session::Session};
use crate::{
    keys::{self, BatchKey},
    outcome::Accepted,
    planted,
    retention::{AT_ONCE, Retained, Retention},
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// Sets when a log has to be looked at next. `oldest`: its first batch. The caller stores the log.
pub(super) fn schedule<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    oldest: Option<&BatchKey>,
) {
    let Some(retained) = log.retained else { return };
    let due = retained.retention.due(log, retained.since, oldest, &session.group.gains);
    set_due(session, log, due);
}

fn set_due<V: View>(session: &mut Session<'_, V>, log: &mut LogMeta, due: Option<TimestampMs>) {
    let Some(retained) = log.retained else { return };
    if due != retained.due {
        unschedule(session, log);
        if let Some(due) = due {
            session.set_row(keys::due(due, log.incarnation), Some(Bytes::new()));
        }
        log.retained = Some(Retained { due, ..retained });
    }
}

/// Before a log whose records a cursor keeps is looked at again, milliseconds.
const HELD_MS: u64 = 10_000;

/// Removes a log from the table of those that are due.
pub(super) fn unschedule<V: View>(session: &mut Session<'_, V>, log: &LogMeta) {
    if let Some(due) = log.retained.and_then(|retained| retained.due) {
        session.set_row(keys::due(due, log.incarnation), None);
    }
}

/// Makes a log due at once if it trims acknowledged records and has any records. Only [`enforce`] reads all
/// cursors to find out how many can be trimmed. The caller stores the log.
pub(super) fn schedule_acknowledged<V: View>(session: &mut Session<'_, V>, log: &mut LogMeta) {
    if log.trims_acknowledged() && log.records() > 0 {
        set_due(session, log, Some(AT_ONCE));
    }
}

/// After a cursor of a log was stored with this position, or deleted (`None`).
pub(super) fn cursor_changed<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    position: Option<Offset>,
) -> Result<(), ViewError> {
    let may_trim = |log: &&LogMeta| {
        log.trims_acknowledged()
            && log.retained.is_some_and(|retained| retained.due != Some(AT_ONCE))
            && position.unwrap_or(log.next_offset) > log.start_offset
    };
    if let Some(mut log) = session.log(name)?.filter(may_trim).cloned() {
        schedule_acknowledged(session, &mut log);
        session.set_log(name, Some(log));
    }
    Ok(())
}

/// Gives a log limits, or takes them away. The caller stores the log.
pub(super) fn apply_to<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    log: &mut LogMeta,
    retention: Option<Retention>,
) -> Result<(), ViewError> {
    unschedule(session, log);
    let since = session.now();
    log.retained = retention.map(|retention| Retained { retention, since, due: None });
    let oldest = (log.records() > 0).then(|| session.batch(name, log, log.start_offset));
    schedule(session, log, oldest.transpose()?.as_ref());
    schedule_acknowledged(session, log);
    Ok(())
}

pub(super) fn set<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    retention: Option<Retention>,
    incarnation: Option<Incarnation>,
) -> Result<Done, ViewError> {
    let mut log = match logs::find(session, name, incarnation)? {
        Ok(log) => log,
        Err(done) => return Ok(done),
    };
    if log.retained.map(|retained| retained.retention) != retention {
        apply_to(session, name, &mut log, retention)?;
        session.set_log(name, Some(log.clone()));
    }
    Ok(Done::accepted(Some(&log), Accepted::RetentionSet(log.describe(owned(name)))))
}

/// After an append to a log that ended at `before`. The caller stores the log.
pub(super) fn appended<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    before: Offset,
    batch: &BatchKey,
) {
    let Some(retained) = log.retained else { return };
    // The oldest batch is another one, and all that matters of it is known.
    let oldest = BatchKey { last_offset: Offset(before.0.saturating_sub(1)), ..*batch };
    if log.start_offset == before {
        schedule(session, log, Some(batch));
    } else if retained.due != Some(AT_ONCE)
        && retained.retention.due(log, retained.since, Some(&oldest), &session.group.gains)
            == Some(AT_ONCE)
    {
        schedule(session, log, Some(&oldest));
    }
}

/// What goes at the time `now`, and whether a cursor keeps more.
fn decide<V: View>(
    session: &Session<'_, V>,
    name: &str,
    log: &LogMeta,
    retention: &Retention,
    now: TimestampMs,
) -> Result<(Trim, bool), ViewError> {
    let time = (now, &session.group.gains);
    let find = |offset| session.batch(name, log, offset);
    let goes = |first, batch: &BatchKey| retention.gives_up(log, time, first, batch);
    let trim = match session.small_trim(name, log, goes)? {
        Some(trim) => trim,
        None => session.trim_to(name, log, retention.first_kept(log, time, find)?)?,
    };
    let (trim, held) = match cursors::held(session, log, trim.start, now, find)? {
        Some(held) => (session.trim_to(name, log, held)?, true),
        None => (trim, false),
    };
    if retention.trim_acknowledged
        && let Some(end) = cursors::acknowledged_by_all(session, log, trim.start)?
    {
        return Ok((session.trim_to(name, log, end)?, held));
    }
    Ok((trim, held))
}

/// The first record of a log that would stay under `retention`, if an entry made at the wall-clock time `wall`
/// carried it out. `None`: there is no such log.
pub(crate) fn preview<V: View>(
    view: &V,
    name: &str,
    retention: &Retention,
    wall: TimestampMs,
) -> Result<Option<Offset>, ViewError> {
    let mut session = Session::open(view)?;
    let Some(log) = session.log(name)?.cloned() else { return Ok(None) };
    // The group's clock moves only with entries, and the last one may be days old.
    let now = match wall.0.checked_sub(session.group.log_time.0) {
        Some(idle_ms) => TimestampMs(session.now().0.saturating_add(idle_ms)),
        // Some leader's clock was ahead, so the time of the last entry is unknown. Rather show too much than too little.
        None => session.now().max(wall),
    };
    Ok(Some(decide(&session, name, &log, retention, now)?.0.start))
}

/// Looks at a log: what its limits don't allow goes.
pub(super) fn enforce<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    incarnation: Incarnation,
) -> Result<Done, ViewError> {
    let mut log = match logs::find(session, name, Some(incarnation))? {
        Ok(log) => log,
        Err(done) => return Ok(done),
    };
    let Some(retained) = log.retained else {
        let accepted = Accepted::Trimmed(incarnation, log.start_offset);
        return Ok(Done::accepted(Some(&log), accepted));
    };
    let now = match planted::is("age_by_wall_clock") {
        true => session.group.log_time,
        false => session.now(),
    };
    let idle = || retained.retention.due(&log, retained.since, None, &session.group.gains);
    if log.records() == 0 && idle().is_some_and(|due| due <= now) {
        return logs::delete(session, name, Some(incarnation));
    }
    let (trim, held) = decide(session, name, &log, &retained.retention, now)?;
    let (old_start, old_bytes) = (log.start_offset, log.stored_bytes());
    session.remove_batches(name, &mut log, &trim)?;
    schedule(session, &mut log, trim.first.as_ref());
    if held {
        set_due(session, &mut log, Some(TimestampMs(now.0.saturating_add(HELD_MS))));
    }
    session.set_log(name, Some(log.clone()));
    let start = log.start_offset;
    let (records, bytes) = (start.0 - old_start.0, old_bytes.saturating_sub(log.stored_bytes()));
    Ok(Done::accepted(Some(&log), Accepted::Retained { incarnation, start, records, bytes }))
}
