//! When the log of a lock is deleted, and why its tokens still rise afterwards.
//!
//! A lock without retention of its own is deleted when nobody has used it for [`IDLE_MS`]. Its tokens are times, or
//! higher: no token is below the group's clock, and a lock stays until that clock has passed its last token. So the
//! next token is higher wherever it is granted, also in a cluster that was restored or promoted without the lock.

use super::{Retained, Retention, apply::apply_to};
use crate::{
    apply::Session,
    clock::GRANT_MS,
    cursor::{self, lock::LOG_PREFIX},
    level::FormatLevel,
    schedule,
    types::TimestampMs,
    values::LogMeta,
    view::{View, ViewError},
};

/// It is not the period of a usual schedule, so that jobs don't start just when their locks are being deleted.
pub const IDLE_MS: u64 = 25 * 60_000;

const _: () =
    assert!(IDLE_MS > GRANT_MS, "an outage alone doesn't delete a lock that is waited for");

/// A token is safely past after this time, also on the clock of a mirror that follows the deletion.
const TOKEN_MARGIN_MS: u64 = IDLE_MS / 2;

fn default_retention() -> Retention {
    Retention { delete_idle_ms: Some(IDLE_MS), ..Retention::default() }
}

fn is_lock<V>(session: &Session<'_, V>, name: &str) -> bool {
    session.has(FormatLevel::V0_10) && name.starts_with(LOG_PREFIX)
}

/// The retention of a log that was given none. A log that holds data is not a lock, whatever its name.
pub(super) fn default_for<V>(
    session: &Session<'_, V>,
    name: &str,
    log: &LogMeta,
) -> Option<Retention> {
    let is_empty = log.next_offset.0 == 0 && log.table.is_none();
    (is_lock(session, name) && is_empty).then(default_retention)
}

/// A log's retention, unless that is the default of a lock. Archives and mirrors get only this, because a group at a
/// lower level would delete a lock that is held.
#[must_use]
pub fn without_default(name: &str, retention: Option<Retention>) -> Option<Retention> {
    retention.filter(|retention| !name.starts_with(LOG_PREFIX) || *retention != default_retention())
}

/// Whether the log has retention other than the default of a lock or a schedule.
pub(crate) fn has_chosen_retention<V>(session: &Session<'_, V>, name: &str, log: &LogMeta) -> bool {
    let retention = log.retained.map(|retained| retained.retention);
    match is_lock(session, name) {
        true => without_default(name, retention).is_some(),
        false if log.is_schedule() => {
            retention.is_some_and(|it| it != schedule::default_retention())
        }
        false => retention.is_some(),
    }
}

/// Gives the existing locks their retention, if the group has just reached the level. Copies get it when they open.
pub(crate) fn adopt_all<V: View>(
    session: &mut Session<'_, V>,
    earlier_level: FormatLevel,
) -> Result<(), ViewError> {
    if earlier_level >= FormatLevel::V0_10 || !session.has(FormatLevel::V0_10) {
        return Ok(());
    }
    let mut names = session.names_around([LOG_PREFIX].into_iter())?;
    names.retain(|name| is_lock(session, name.as_str()));
    for name in names {
        let Some(mut log) = session.log(name.as_str())?.cloned() else { continue };
        if log.copying.is_none() && log.mirroring.copy.is_none() {
            // This also restarts an idle time that was chosen earlier, and has not counted claims as uses.
            let retention = log.retained.map(|retained| retained.retention);
            apply_to(session, name.as_str(), &mut log, retention)?;
            session.set_log(name.as_str(), Some(log));
        }
    }
    Ok(())
}

/// Restarts the idle time of a lock. It stays due when it was, and that check schedules the next one.
pub(crate) fn note_use<V: View>(session: &mut Session<'_, V>, name: &str) -> Result<(), ViewError> {
    if !is_lock(session, name) {
        return Ok(());
    }
    let now = session.now();
    let log = session.log(name)?.filter(|log| log.mirroring.copy.is_none());
    if let Some(mut log) = log.cloned()
        && let Some(retained) = log.retained.filter(|retained| retained.since < now)
    {
        log.retained = Some(Retained { since: now, ..retained });
        session.set_log(name, Some(log));
    }
    Ok(())
}

/// Before the log is checked: a lock is in use while it is held or rests, and until the time of its last token. The
/// caller stores the log.
pub(super) fn extend_use<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    log: &mut LogMeta,
) -> Result<(), ViewError> {
    let Some(mut retained) = log.retained.filter(|_| is_lock(session, name)) else { return Ok(()) };
    if cursor::lock::is_taken(session, log.incarnation)? {
        retained.since = retained.since.max(session.now());
    }
    retained.since = retained.since.max(TimestampMs(last_token(log)));
    log.retained = Some(retained);
    Ok(())
}

fn last_token(log: &LogMeta) -> u64 {
    log.writer_epoch.map_or(0, |epoch| epoch.0)
}

/// The epochs that the log grants are above this, in addition to the floor of its group.
pub(crate) fn token_floor<V: View>(session: &Session<'_, V>, name: &str) -> u64 {
    if is_lock(session, name) { session.now().0 } else { 0 }
}

/// Whether [`token_floor`] alone keeps later tokens above those of a deleted log. The floor of the group then stays, so
/// that the epochs of other logs don't leap to the time.
pub(crate) fn is_token_past<V: View>(session: &Session<'_, V>, name: &str, log: &LogMeta) -> bool {
    last_token(log).saturating_add(TOKEN_MARGIN_MS) <= token_floor(session, name)
}
