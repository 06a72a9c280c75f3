//! Schedules logs for retention checks, and finds what a check trims.

use bytes::Bytes;

use crate::{
    apply::{Session, Trim},
    archive,
    clock::Stamp,
    cursor,
    keys::{self, BatchKey},
    retention::{AT_ONCE, Retained, Retention, Slack, lock},
    types::{LogName, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// Sets when a log has to be checked next. `oldest`: its first batch. The caller stores the log.
pub(crate) fn schedule<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    oldest: Option<&BatchKey>,
) {
    let due = due(session, log, oldest, Slack::at(session.group.level));
    set_due(session, log, due);
}

/// When a log has to be checked next. `oldest`: its first batch.
pub(super) fn due<V>(
    session: &Session<'_, V>,
    log: &LogMeta,
    oldest: Option<&BatchKey>,
    slack: Slack,
) -> Option<TimestampMs> {
    let retained = log.retained?;
    retained.retention.due(log, retained.since, oldest, session.group.ages_in(&log.aging), slack)
}

pub(crate) fn set_due<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    due: Option<TimestampMs>,
) {
    let Some(retained) = log.retained else { return };
    if due != retained.due {
        unschedule(session, log);
        if let Some(due) = due {
            session.set_row(keys::due(due, log.incarnation), Some(Bytes::new()));
        }
        log.retained = Some(Retained { due, ..retained });
    }
}

/// Removes a log from the table of those that are due.
pub(crate) fn unschedule<V: View>(session: &mut Session<'_, V>, log: &LogMeta) {
    if let Some(due) = log.retained.and_then(|retained| retained.due) {
        session.set_row(keys::due(due, log.incarnation), None);
    }
}

/// Makes a log due at once if it trims acknowledged records and has any records. Only `Retain` reads all
/// cursors to find out how many can be trimmed. The caller stores the log.
pub(crate) fn schedule_acknowledged<V: View>(session: &mut Session<'_, V>, log: &mut LogMeta) {
    if log.trims_acknowledged() && log.records() > 0 {
        set_due(session, log, Some(AT_ONCE));
    }
}

/// After a cursor of a log was stored with this position, or deleted (`None`).
pub(crate) fn cursor_changed<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    position: Option<Offset>,
) -> Result<(), ViewError> {
    lock::note_use(session, name)?;
    let may_trim = |log: &&LogMeta| {
        log.trims_acknowledged()
            && log.mirroring.copy.is_none()
            && log.retained.is_some_and(|retained| retained.due != Some(AT_ONCE))
            && position.unwrap_or(log.next_offset) > log.start_offset
    };
    if let Some(mut log) = session.log(name)?.filter(may_trim).cloned() {
        schedule_acknowledged(session, &mut log);
        session.set_log(name, Some(log));
    }
    Ok(())
}

/// Gives a log limits, or takes them away. A lock or a schedule then has its default. The caller stores the log.
pub(crate) fn apply_to<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    log: &mut LogMeta,
    retention: Option<Retention>,
) -> Result<(), ViewError> {
    unschedule(session, log);
    let since = session.now();
    let retention = retention.or_else(|| lock::default_for(session, name, log));
    let retention =
        retention.or_else(|| log.is_schedule().then(crate::schedule::default_retention));
    log.retained = retention.map(|retention| Retained { retention, since, due: None });
    let oldest = (log.records() > 0).then(|| session.batch(name, log, log.start_offset));
    // New limits trim what their dry run has shown.
    let due = due(session, log, oldest.transpose()?.as_ref(), Slack::None);
    set_due(session, log, due);
    schedule_acknowledged(session, log);
    Ok(())
}

/// After an append to a log that ended at `before`. The caller stores the log.
pub(crate) fn appended<V: View>(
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
        && due(session, log, Some(&oldest), Slack::at(session.group.level)) == Some(AT_ONCE)
    {
        schedule(session, log, Some(&oldest));
    }
}

/// What is trimmed at the time `now`, and whether a cursor keeps more.
pub(super) fn decide<V: View>(
    session: &Session<'_, V>,
    name: &str,
    log: &LogMeta,
    retention: &Retention,
    now: TimestampMs,
) -> Result<(Trim, bool), ViewError> {
    let time = (now, session.group.ages_in(&log.aging));
    let find = |offset| session.batch(name, log, offset);
    let expired = |first, batch: &BatchKey| retention.expires(log, time, first, batch);
    let trim = match session.trim_while(name, log, expired)? {
        Some(trim) => trim,
        None => session.trim_to(name, log, retention.first_kept(log, time, find)?)?,
    };
    let (trim, held) = match cursor::holds::held(session, log, trim.start, now, find)? {
        Some(held) => (session.trim_to(name, log, held)?, true),
        None => (trim, false),
    };
    if retention.trim_acknowledged
        && let Some(end) = cursor::holds::acknowledged_by_all(session, log, trim.start)?
    {
        // Only an archiver's cursor can be below `end`.
        let unarchived = cursor::holds::held(session, log, end, now, find)?;
        let start = unarchived.map_or(end, |kept| kept.max(trim.start));
        return Ok((session.trim_to(name, log, start)?, held || unarchived.is_some()));
    }
    Ok((trim, held))
}

/// The first record of a log that would stay under `retention`, if an entry with this stamp enforced it.
/// `None`: there is no such log.
pub(crate) fn preview<V: View>(
    view: &V,
    log_name: &LogName,
    retention: &Retention,
    stamp: Stamp,
) -> Result<Option<Offset>, ViewError> {
    let mut session = session_at(view, stamp)?;
    let name = log_name.as_str();
    let Some(mut log) = session.log(name)?.cloned() else { return Ok(None) };
    // A first retention brings the archives' holds with it. The session is never committed.
    let is_new = log.retained.map(|retained| retained.retention) != Some(*retention);
    if is_new && !lock::has_chosen_retention(&session, name, &log) {
        apply_to(&mut session, name, &mut log, Some(*retention))?;
        archive::standing::hold_existing_log(&mut session, log_name, &log)?;
    }
    Ok(Some(decide(&session, name, &log, retention, session.now())?.0.start))
}

/// Like [`preview`], if no cursor held any records.
pub(crate) fn preview_without_holds<V: View>(
    view: &V,
    name: &str,
    retention: &Retention,
    stamp: Stamp,
) -> Result<Option<Offset>, ViewError> {
    let mut session = session_at(view, stamp)?;
    let Some(log) = session.log(name)?.cloned() else { return Ok(None) };
    let time = (session.now(), session.group.ages_in(&log.aging));
    let first_kept =
        retention.first_kept(&log, time, |offset| session.batch(name, &log, offset))?;
    if !retention.trim_acknowledged {
        return Ok(Some(first_kept));
    }
    let acknowledged = cursor::holds::acknowledged_by_all(&session, &log, first_kept)?;
    Ok(Some(acknowledged.unwrap_or(first_kept)))
}

/// The group's clock moves only with entries, and the last one may be days old.
fn session_at<V: View>(view: &V, stamp: Stamp) -> Result<Session<'_, V>, ViewError> {
    let mut session = Session::open(view)?;
    session.advance_clocks(session.group.clock.term_of(stamp), stamp);
    Ok(session)
}
