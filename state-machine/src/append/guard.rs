//! Guards: parts of an append that have no records, and only check a table.

use super::apply::{fencing, partitioned};
use crate::{
    access::decided::Limits,
    apply::{Done, Session},
    codec::owned,
    command::PartView,
    logs,
    outcome::{Appended, Refused},
    table,
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// The refusal, if a condition does not hold. A copy is refused too, because its rows may be stale.
pub(super) fn check<V: View, T>(
    session: &mut Session<'_, V>,
    part: &PartView<'_>,
) -> Result<Option<Done<T>>, ViewError> {
    if let Some(log) = session.log(part.log)?.cloned()
        && let Some(refused) = partitioned(session, part, &log)?
    {
        return Ok(Some(Done::refused(Some(&log), refused)));
    }
    let log = match logs::find(session, part.log, part.header.incarnation)? {
        Ok(log) => log,
        Err(refused) => return Ok(Some(refused)),
    };
    let fenced = part.header.writer_epoch.and_then(|epoch| fencing(part.log, &log, Some(epoch)));
    let actual = log.next_offset;
    let refused = match part.header.expected_offset {
        _ if fenced.is_some() => fenced,
        Some(expected) if expected != actual => {
            Some(Refused::OffsetMismatch { log: owned(part.log), expected, actual })
        }
        _ => table::append::check(session, &log, part, Limits::Apply)?.err(),
    };
    Ok(refused.map(|refused| Done::refused(Some(&log), refused)))
}

/// An empty range at the table's end. A retry may find that the table has been deleted.
pub(super) fn answer<V: View>(
    session: &mut Session<'_, V>,
    part: &PartView<'_>,
    deduplicated: bool,
) -> Result<Appended, ViewError> {
    let timestamp = session.now();
    let log = session.log(part.log)?;
    let end = log.map_or(Offset(0), |log| log.next_offset);
    Ok(Appended {
        first_offset: end,
        next_offset: end,
        timestamp,
        deduplicated,
        incarnation: log.map_or(Incarnation(0), |log| log.incarnation),
        shown: log.and_then(|log| log.mirroring.shown),
    })
}
