//! Holds on copies: a cursor of the mirror's own site delays the trims that the copy follows.
//!
//! As at a source, a hold works only within its limits, and not against a trim on request.

use crate::{
    apply::Session,
    cursor,
    level::FormatLevel,
    outcome::Accepted,
    retention::{apply::set_due, commands::HELD_MS},
    table::compaction::backlog,
    types::{Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// How far a copy can be trimmed at the moment, if its source begins at `source_start`.
pub(crate) fn allowed_start<V: View>(
    session: &Session<'_, V>,
    name: &str,
    log: &LogMeta,
    source_start: Offset,
) -> Result<Offset, ViewError> {
    let start = backlog::allowed_start(log, source_start);
    if !session.has(FormatLevel::V0_9) || start <= log.start_offset {
        return Ok(start);
    }
    let find = |offset| session.batch(name, log, offset);
    let held = cursor::holds::held(session, log, start, session.now(), find)?;
    Ok(held.map_or(start, |held| held.max(log.trimmed_on_request).min(start)))
}

/// Has the copy checked again while it has records below `source_start`, because an idle log gets
/// no update when a hold ends. The caller stores the log.
pub(super) fn schedule<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    source_start: Offset,
) {
    let is_held = session.has(FormatLevel::V0_9) && log.start_offset < source_start;
    let copy = log.mirroring.copy.as_mut().expect("only a copy has a source");
    copy.source_start = is_held.then_some(source_start);
    let due = TimestampMs(session.now().0.saturating_add(HELD_MS));
    set_due(session, log, is_held.then_some(due));
}

/// Trims what a copy's holds have released. `None` unless the log is a copy with held records.
pub(crate) fn retain<V: View>(
    session: &mut Session<'_, V>,
    name: &str,
) -> Result<Option<Accepted>, ViewError> {
    let source_start = session.log(name)?.and_then(|log| log.mirroring.copy.as_ref()?.source_start);
    let Some(source_start) = source_start else { return Ok(None) };
    let mut log = session.log(name)?.cloned().expect("it has just been read");
    let source_start = source_start.clamp(log.start_offset, log.next_offset);
    let start = allowed_start(session, name, &log, source_start)?.max(log.start_offset);
    let records = start.0 - log.start_offset.0;
    let bytes_before = log.stored_bytes();
    let trim = session.trim_to(name, &log, start)?;
    session.remove_batches(name, &mut log, &trim)?;
    schedule(session, &mut log, source_start);
    let bytes = bytes_before.saturating_sub(log.stored_bytes());
    let incarnation = log.incarnation;
    session.set_log(name, Some(log));
    Ok(Some(Accepted::Retained { incarnation, start, records, bytes }))
}
