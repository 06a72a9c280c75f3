//! Logs as a whole: creating, deleting, trimming and fencing them, and their default read level.

pub(crate) mod commands;
pub(crate) mod inherited;

use crate::{
    apply::{Done, Session},
    attributes,
    codec::owned,
    keys, mirror,
    outcome::Refused,
    retention, table,
    types::Incarnation,
    values::LogMeta,
    view::{View, ViewError},
};

/// The log, if it exists, has the expected incarnation and may be changed.
pub(crate) fn find<V: View, T>(
    session: &mut Session<'_, V>,
    name: &str,
    asked: Option<Incarnation>,
) -> Result<Result<LogMeta, Done<T>>, ViewError> {
    if session.log(name)?.is_none() {
        return Ok(Err(Done::refused(None, mirror::absent(session, name)?)));
    }
    Ok(find_any(session, name, asked)?.and_then(|log| {
        let restoring = log.copying.as_ref().map(|_| Refused::ReadOnly(owned(name)));
        match restoring.or_else(|| log.mirroring.refusal(name)) {
            Some(refused) => Err(Done::refused(Some(&log), refused)),
            None => Ok(log),
        }
    }))
}

/// The same, also if it is read-only.
pub(crate) fn find_any<V: View, T>(
    session: &mut Session<'_, V>,
    name: &str,
    asked: Option<Incarnation>,
) -> Result<Result<LogMeta, Done<T>>, ViewError> {
    Ok(match (session.log(name)?.cloned(), asked) {
        (None, _) => Err(Done::refused(None, Refused::LogNotFound(owned(name)))),
        (Some(log), Some(asked)) if asked != log.shown() => {
            let refused = Refused::LogRecreated { name: owned(name), asked, actual: log.shown() };
            Err(Done::refused(Some(&log), refused))
        }
        (Some(log), _) => Ok(log),
    })
}

/// Deletes a log with everything that is stored for it.
pub(crate) fn remove<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
    log: &LogMeta,
) -> Result<(), ViewError> {
    let epoch = log.writer_epoch.filter(|_| !retention::lock::is_token_past(session, name, log));
    let group = &mut session.group;
    group.epoch_floor = group.epoch_floor.max(epoch.map_or(0, |e| e.0));
    group.logs = group.logs.checked_sub(1).ok_or_else(|| {
        ViewError::corrupt("the group's row", "it counts fewer logs than there are")
    })?;
    retention::apply::unschedule(session, log);
    session.delete_incarnation(log.incarnation);
    if log.record_times.is_some() {
        session.delete_rows_of(log.incarnation, &[keys::STRETCH]);
    }
    if log.table.is_some() {
        table::store::clear(session, log.incarnation);
    }
    if log.attributes_version > 0 {
        session.set_row(attributes::key(log.incarnation), None);
    }
    if session.row(&keys::ties(log.incarnation))?.is_some() {
        session.set_row(keys::ties(log.incarnation), None);
    }
    session.set_row(keys::name(log.incarnation), None);
    session.set_log(name, None);
    Ok(())
}
