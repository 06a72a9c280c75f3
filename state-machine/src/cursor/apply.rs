//! The steps that the commands about cursors share: loading, counting and storing cursors, and checking
//! acknowledgements.

use bytes::Bytes;

use super::{Ack, AckRefused, Cursor, Mode, Scene, Span, Start, Summary, owner, retries};
use crate::{
    access::decided::Limits,
    apply::{Applied, Done, Session},
    command::{Acknowledge, CursorId},
    keys::{self, CURSOR},
    limits::{MAX_CURSOR_PIECES, MAX_CURSORS_PER_LOG, MAX_HOLDING_CURSORS},
    outcome::Refused,
    retention,
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

/// The most cursors that a log can have, including those of decided commits.
pub(super) const MAX_CURSORS_WITH_RESERVE: u64 = 2 * MAX_CURSORS_PER_LOG;

/// A valid acknowledgement, and the cursor after it.
pub(crate) type Acknowledged<'a> = (&'a CursorId, Incarnation, Cursor);

pub(super) fn load<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &str,
) -> Result<Option<Cursor>, ViewError> {
    let row = session.row(&keys::cursor(CURSOR, of, name))?;
    let cursor = row.map(|row| Cursor::decode(&row)).transpose();
    cursor.map_err(ViewError::damaged("the row of a cursor"))
}

/// Stores or removes a cursor, and adds that to the digest.
pub(crate) fn store<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: Option<&Cursor>,
) {
    assert!(!name.is_empty(), "the empty name is the key of the summary row");
    let row = cursor.map(Cursor::encode);
    session.fold_name(name);
    session.fold(row.as_deref().unwrap_or(&[0]));
    session.set_row(keys::cursor(CURSOR, of, name), row.map(Bytes::from));
}

/// Stores a cursor that a worker has changed. Its position may be lower afterwards, but not below the stored one.
pub(crate) fn store_worked<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: &mut Cursor,
) -> Result<(), ViewError> {
    retries::page_out(session, of, name, cursor)?;
    store(session, of, name, Some(cursor));
    Ok(())
}

pub(super) fn summary<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
) -> Result<Summary, ViewError> {
    let row = session.row(&keys::cursor(CURSOR, of, ""))?;
    let summary = row.map(|row| Summary::decode(&row)).transpose();
    Ok(summary.map_err(ViewError::damaged("the row about cursors"))?.unwrap_or_default())
}

/// Updates the log's cursor counts. `change`: of all, and of those that keep records. `gone`: the one that is
/// deleted.
pub(super) fn count<V: View>(
    session: &mut Session<'_, V>,
    log: &LogMeta,
    name: &crate::types::LogName,
    change: (i64, i64),
    gone: Option<&Cursor>,
) -> Result<Result<(), Refused>, ViewError> {
    count_within(session, log, name, change, gone, MAX_CURSORS_PER_LOG)
}

/// Counts a new cursor that keeps no records. Those of decided commits have a reserve of the same size as the limit.
pub(super) fn count_new<V: View>(
    session: &mut Session<'_, V>,
    log: &LogMeta,
    name: &crate::types::LogName,
    limits: Limits,
) -> Result<Result<(), Refused>, ViewError> {
    let most = match limits {
        Limits::Apply => MAX_CURSORS_PER_LOG,
        Limits::Waived => MAX_CURSORS_WITH_RESERVE,
    };
    count_within(session, log, name, (1, 0), None, most)
}

fn count_within<V: View>(
    session: &mut Session<'_, V>,
    log: &LogMeta,
    name: &crate::types::LogName,
    change: (i64, i64),
    gone: Option<&Cursor>,
    most: u64,
) -> Result<Result<(), Refused>, ViewError> {
    let mut summary = summary(session, log.incarnation)?;
    summary.first_claim = summary.first_claim.max(gone.map_or(0, Cursor::next_claim));
    for (what, number, change, limit) in [
        ("cursors", &mut summary.cursors, change.0, most),
        ("cursors that keep records", &mut summary.holding, change.1, MAX_HOLDING_CURSORS),
    ] {
        *number = number.checked_add_signed(change).ok_or_else(|| {
            ViewError::corrupt("the row about cursors", "it counts fewer than there are")
        })?;
        if change > 0 && *number > limit {
            return Ok(Err(Refused::TooManyCursors { log: name.clone(), what, limit }));
        }
    }
    if change != (0, 0) {
        let key = keys::cursor(CURSOR, log.incarnation, "");
        session.set_row(key, Some(summary.encode().into()));
    }
    Ok(Ok(()))
}

/// Creates a cursor that keeps records, unless the log has it. If the log can't have another cursor, the cursor's user
/// learns that when it tries to move this one.
pub(crate) fn create_held<V: View>(
    session: &mut Session<'_, V>,
    log_name: &crate::types::LogName,
    log: &LogMeta,
    name: &super::CursorName,
    (mode, position): (Mode, Offset),
    hold: super::Hold,
) -> Result<(), ViewError> {
    let of = log.incarnation;
    let name = name.as_str();
    if load(session, of, name)?.is_some() || count(session, log, log_name, (1, 1), None)?.is_err() {
        return Ok(());
    }
    let mut cursor = Cursor::new(mode, position, summary(session, of)?.first_claim);
    cursor.hold = hold;
    if hold.is_some() {
        session.set_row(keys::cursor(keys::HOLD, of, name), Some(Bytes::new()));
    }
    store(session, of, name, Some(&cursor));
    Ok(())
}

/// Whether a new consumer at `position` would be the only one of a log that trims acknowledged records, and so make
/// it trim records that nobody has read.
pub(super) fn would_trim_unread<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
    position: Offset,
) -> Result<bool, ViewError> {
    Ok(log.trims_acknowledged()
        && position > log.start_offset
        && !super::holds::has_consumer(session, log.incarnation)?)
}

/// `compacted`: the oldest record may be a compacted one.
pub(super) fn offset_of(log: &LogMeta, start: Start, compacted: bool) -> Offset {
    match start {
        Start::Oldest if compacted => log.rows_from(),
        Start::Oldest => log.start_offset,
        Start::End => log.next_offset,
        Start::At(offset) => offset,
    }
}

pub(super) fn scene<V: View>(session: &Session<'_, V>, log: &LogMeta) -> Scene {
    Scene {
        start: log.start_offset,
        rows_from: log.rows_from(),
        end: log.next_offset,
        now: session.lease_time(),
        level: session.group.level,
    }
}

/// Checks an acknowledgement without storing its result.
pub(crate) fn acknowledge<'a, V: View, T>(
    session: &mut Session<'_, V>,
    principal: Option<&str>,
    id: &'a CursorId,
    ack: &Ack,
    strict: bool,
) -> Result<Result<Acknowledged<'a>, Done<T>>, ViewError> {
    let change = |cursor: &mut Cursor, scene| cursor.ack(ack, scene, strict);
    settle(session, principal, id, ack.claim, &ack.done, change)
}

/// Checks what the worker of `claim` reports. `done` are the records that it acknowledges.
pub(super) fn settle<'a, V: View, T>(
    session: &mut Session<'_, V>,
    principal: Option<&str>,
    id: &'a CursorId,
    claim: u64,
    done: &[Span],
    change: impl FnOnce(&mut Cursor, Scene) -> Result<(), AckRefused>,
) -> Result<Result<Acknowledged<'a>, Done<T>>, ViewError> {
    let log = match super::mirror::find(session, id)? {
        Ok(log) => log,
        Err(done) => return Ok(Err(done)),
    };
    let refuse = |refused| Ok(Err(Done::refused(Some(&log), refused)));
    let Some(mut cursor) = load(session, log.incarnation, id.name.as_str())? else {
        let (log, cursor) = (id.log.clone(), id.name.clone());
        return refuse(Refused::CursorNotFound { log, cursor });
    };
    if let Some(refused) = owner::check(session, id, &cursor, principal)? {
        return refuse(refused);
    }
    owner::take(session, id, &mut cursor, principal)?;
    let (cursor_name, position) = (id.name.clone(), cursor.position);
    cursor.pass_done();
    let changed = if retries::is_waiting(session, log.incarnation, id.name.as_str(), &cursor, done)?
    {
        Err(AckRefused::Lost(None))
    } else {
        change(&mut cursor, scene(session, &log))
    };
    match changed {
        Ok(()) => {
            assert!(cursor.position >= position, "an acknowledgement never moves a cursor back");
            Ok(Ok((id, log.incarnation, cursor)))
        }
        Err(AckRefused::Lost(holder)) => refuse(Refused::ClaimLost {
            cursor: cursor_name,
            claim,
            holder: holder.map(String::from),
        }),
        Err(AckRefused::Repeated) => refuse(Refused::AckRepeated(cursor_name)),
        Err(AckRefused::NotHanded(span)) => refuse(Refused::CursorUse {
            cursor: cursor_name,
            why: format!("records {} to {} were never handed out", span.from, span.to.0 - 1),
        }),
        Err(AckRefused::StateReplaced) => refuse(Refused::CursorUse {
            cursor: cursor_name,
            why: "this claim has stored that state before, so this may be a late copy, and the newer state stays. To \
                  return to a state without acknowledging records, put a counter into it"
                .to_owned(),
        }),
        Err(AckRefused::TooScattered) => refuse(Refused::CursorUse {
            cursor: cursor_name,
            why: format!(
                "more than {MAX_CURSOR_PIECES} separate spans would be acknowledged or with workers: \
                 acknowledge older records first"
            ),
        }),
    }
}

/// Stores the cursor that an accepted acknowledgement resulted in.
pub(super) fn store_acknowledged<V: View>(
    session: &mut Session<'_, V>,
    (id, incarnation, mut cursor): Acknowledged<'_>,
) -> Applied<Acknowledge> {
    store_worked(session, incarnation, id.name.as_str(), &mut cursor)?;
    retention::apply::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
    Ok(Done::accepted(session.log(id.log.as_str())?, (incarnation, cursor.position)))
}

pub(super) fn wrong_mode(id: &CursorId, mode: Mode) -> Refused {
    let why = match mode {
        Mode::Ordered => "it is ordered: one worker at a time gets everything in order",
        Mode::Shared => "it is shared: many workers get some records each",
    };
    Refused::CursorUse { cursor: id.name.clone(), why: why.to_owned() }
}

pub(super) fn beyond(id: &CursorId, to: Offset, log: &LogMeta) -> Refused {
    let why = format!("offset {to} is beyond the end of the log, {}", log.next_offset);
    Refused::CursorUse { cursor: id.name.clone(), why }
}
