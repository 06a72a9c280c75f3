//! Logs as a whole: creating, deleting, trimming and fencing them, and their default read level.

pub(crate) mod commands;

use crate::{
    apply::{Done, Session},
    codec::owned,
    outcome::Refused,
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
    Ok(find_any(session, name, asked)?.and_then(|log| match log.copying {
        Some(_) => Err(Done::refused(Some(&log), Refused::ReadOnly(owned(name)))),
        None => Ok(log),
    }))
}

/// The same, also if it is read-only.
fn find_any<V: View, T>(
    session: &mut Session<'_, V>,
    name: &str,
    asked: Option<Incarnation>,
) -> Result<Result<LogMeta, Done<T>>, ViewError> {
    Ok(match (session.log(name)?.cloned(), asked) {
        (None, _) => Err(Done::refused(None, Refused::LogNotFound(owned(name)))),
        (Some(log), Some(asked)) if asked != log.incarnation => {
            let actual = log.incarnation;
            let refused = Refused::LogRecreated { name: owned(name), asked, actual };
            Err(Done::refused(Some(&log), refused))
        }
        (Some(log), _) => Ok(log),
    })
}
