//! Commands about cursors ([`crate::cursor`]), and what cursors keep from a log's retention.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{Break, Continue},
};

use bytes::Bytes;

use super::{Done, logs, retention, session::Session};
use crate::{
    command::{CursorCommand, CursorId},
    cursor::{Ack, AckRefused, Cursor, Hold, Mode, Scene, Start, Summary},
    keys::{self, CURSOR, HOLD},
    level::Level,
    limits::{MAX_CURSOR_PIECES, MAX_CURSORS_PER_LOG, MAX_HOLDING_CURSORS},
    outcome::{Accepted, Refused},
    planted,
    retention::Retention,
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// An acknowledgement that holds, and the cursor after it.
pub(super) type Acknowledged<'a> = (&'a CursorId, Incarnation, Cursor);

fn load<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    name: &str,
) -> Result<Option<Cursor>, ViewError> {
    let row = session.row(&keys::cursor(CURSOR, of, name))?;
    let cursor = row.map(|row| Cursor::decode(&row)).transpose();
    cursor.map_err(ViewError::damaged("the row of a cursor"))
}

/// Stores or removes a cursor, and adds that to the digest.
pub(super) fn store<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    name: &str,
    cursor: Option<&Cursor>,
) {
    let row = cursor.map(Cursor::encode);
    session.fold_name(name);
    session.fold(row.as_deref().unwrap_or(&[0]));
    session.set_row(keys::cursor(CURSOR, of, name), row.map(Bytes::from));
}

fn summary<V: View>(session: &Session<'_, V>, of: Incarnation) -> Result<Summary, ViewError> {
    let row = session.row(&keys::cursor(CURSOR, of, ""))?;
    let summary = row.map(|row| Summary::decode(&row)).transpose();
    Ok(summary.map_err(ViewError::damaged("the row about cursors"))?.unwrap_or_default())
}

/// Counts the log's cursors anew. `change`: of all, and of those that keep records. `gone`: the one that is
/// deleted.
fn count<V: View>(
    session: &mut Session<'_, V>,
    log: &LogMeta,
    name: &crate::types::LogName,
    change: (i64, i64),
    gone: Option<&Cursor>,
) -> Result<Result<(), Refused>, ViewError> {
    let mut summary = summary(session, log.incarnation)?;
    summary.first_claim = summary.first_claim.max(gone.map_or(0, Cursor::next_claim));
    for (what, number, change, limit) in [
        ("cursors", &mut summary.cursors, change.0, MAX_CURSORS_PER_LOG),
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

fn place(log: &LogMeta, start: Start) -> Offset {
    match start {
        Start::Oldest => log.start_offset,
        Start::End => log.next_offset,
        Start::At(offset) => offset,
    }
}

fn scene<V: View>(session: &Session<'_, V>, log: &LogMeta) -> Scene {
    let (start, end) = (log.start_offset, log.next_offset);
    Scene { start, end, now: session.lease_time(), level: session.group.level }
}

/// Judges an acknowledgement without carrying it out.
pub(super) fn acknowledge<'a, V: View>(
    session: &mut Session<'_, V>,
    id: &'a CursorId,
    ack: &Ack,
    strict: bool,
) -> Result<Result<Acknowledged<'a>, Done>, ViewError> {
    settle(session, id, ack.claim, |cursor, scene| cursor.ack(ack, scene, strict))
}

/// Judges what the worker of `claim` reports.
fn settle<'a, V: View>(
    session: &mut Session<'_, V>,
    id: &'a CursorId,
    claim: u64,
    change: impl FnOnce(&mut Cursor, Scene) -> Result<(), AckRefused>,
) -> Result<Result<Acknowledged<'a>, Done>, ViewError> {
    let log = match logs::find(session, id.log.as_str(), id.incarnation)? {
        Ok(log) => log,
        Err(done) => return Ok(Err(done)),
    };
    let refuse = |refused| Ok(Err(Done::refused(Some(&log), refused)));
    let Some(mut cursor) = load(session, log.incarnation, id.name.as_str())? else {
        let (log, cursor) = (id.log.clone(), id.name.clone());
        return refuse(Refused::CursorNotFound { log, cursor });
    };
    let cursor_name = id.name.clone();
    match change(&mut cursor, scene(session, &log)) {
        Ok(()) => Ok(Ok((id, log.incarnation, cursor))),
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

pub(super) fn run<V: View>(
    session: &mut Session<'_, V>,
    id: &CursorId,
    command: &CursorCommand,
) -> Result<Done, ViewError> {
    let settled = match *command {
        CursorCommand::Ack(ref ack) => Some(acknowledge(session, id, ack, false)?),
        CursorCommand::Release { claim, untried_from } => {
            Some(settle(session, id, claim, |cursor, scene| {
                cursor.release_untried(claim, untried_from, scene)
            })?)
        }
        _ => None,
    };
    if let Some(settled) = settled {
        return Ok(match settled {
            Ok((_, incarnation, cursor)) => {
                store(session, incarnation, id.name.as_str(), Some(&cursor));
                retention::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
                let log = session.log(id.log.as_str())?;
                Done::accepted(log, Accepted::Acknowledged(incarnation, cursor.position))
            }
            Err(done) => done,
        });
    }
    let log = match logs::find(session, id.log.as_str(), id.incarnation)? {
        Ok(log) => log,
        Err(done) => return Ok(done),
    };
    let (of, name) = (log.incarnation, id.name.as_str());
    let found = load(session, of, name)?;
    let exists = found.is_some();
    let refuse = |refused| Ok(Done::refused(Some(&log), refused));
    let accepted = match command {
        CursorCommand::Claim(ask) => {
            let mut cursor = match (found, ask.create) {
                (Some(cursor), _) => cursor,
                (None, Some((mode, start))) => {
                    Cursor::new(mode, place(&log, start), summary(session, of)?.first_claim)
                }
                (None, None) => {
                    let (log, cursor) = (id.log.clone(), id.name.clone());
                    return refuse(Refused::CursorNotFound { log, cursor });
                }
            };
            if let Some((mode, _)) = ask.create
                && mode != cursor.mode
            {
                return refuse(wrong_mode(id, cursor.mode));
            }
            if cursor.position > log.next_offset {
                return refuse(beyond(id, cursor.position, &log));
            }
            // Creating a cursor by a claim needs only the permission to read.
            if !exists
                && log.trims_acknowledged()
                && cursor.position > log.start_offset
                && summary(session, of)?.cursors == 0
            {
                let why = "as the only cursor of a log that trims acknowledged records, it must start at the oldest \
                           record, or the earlier ones would be trimmed unread";
                return refuse(Refused::CursorUse { cursor: id.name.clone(), why: why.to_owned() });
            }
            if !exists && let Err(refused) = count(session, &log, &id.log, (1, 0), None)? {
                return refuse(refused);
            }
            let mut claimed = cursor.claim(ask, scene(session, &log));
            if session.has(Level::DELIVERIES) {
                cursor.discount_idle_claims(&mut claimed, log.next_offset);
            }
            store(session, of, name, Some(&cursor));
            retention::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
            Accepted::Claimed(of, Box::new(claimed))
        }
        CursorCommand::Set { mode, to, hold } => {
            let held = found.as_ref().is_some_and(|cursor| cursor.hold.is_some());
            let mut cursor = match found {
                Some(cursor) => cursor,
                None => Cursor::new(*mode, log.start_offset, summary(session, of)?.first_claim),
            };
            if cursor.mode != *mode {
                return refuse(wrong_mode(id, cursor.mode));
            }
            if let Some(to) = to {
                let to = place(&log, *to);
                if to > log.next_offset {
                    return refuse(beyond(id, to, &log));
                }
                cursor.move_to(to);
            }
            cursor.hold = hold.unwrap_or(cursor.hold);
            let holds = i64::from(cursor.hold.is_some()) - i64::from(held);
            if let Err(refused) = count(session, &log, &id.log, (i64::from(!exists), holds), None)?
            {
                return refuse(refused);
            }
            let kept = cursor.hold.is_some().then(Bytes::new);
            session.set_row(keys::cursor(HOLD, of, name), kept);
            store(session, of, name, Some(&cursor));
            retention::cursor_changed(session, id.log.as_str(), Some(cursor.position))?;
            Accepted::CursorSet(of, Box::new(cursor))
        }
        CursorCommand::Delete => {
            if let Some(cursor) = &found {
                let holds = i64::from(cursor.hold.is_some());
                if let Err(refused) = count(session, &log, &id.log, (-1, -holds), Some(cursor))? {
                    return refuse(refused);
                }
                session.set_row(keys::cursor(HOLD, of, name), None);
                store(session, of, name, None);
                retention::cursor_changed(session, id.log.as_str(), None)?;
            }
            Accepted::CursorDeleted(of, exists)
        }
        CursorCommand::Ack(_) | CursorCommand::Release { .. } => {
            unreachable!("it was answered above")
        }
    };
    Ok(Done::accepted(Some(&log), accepted))
}

fn wrong_mode(id: &CursorId, mode: Mode) -> Refused {
    let why = match mode {
        Mode::Ordered => "it is ordered: one worker at a time gets everything in order",
        Mode::Shared => "it is shared: many workers get some records each",
    };
    Refused::CursorUse { cursor: id.name.clone(), why: why.to_owned() }
}

fn beyond(id: &CursorId, to: Offset, log: &LogMeta) -> Refused {
    let why = format!("offset {to} is beyond the end of the log, {}", log.next_offset);
    Refused::CursorUse { cursor: id.name.clone(), why }
}

/// The lowest position of the log's cursors. `None` if there are no cursors, or if it is not past `start`.
pub(super) fn acknowledged_by_all<V: View>(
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
pub(super) fn held<V: View>(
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
    let mut kept: Option<Offset> = None;
    for key in names {
        let name = keys::parse_cursor(&key).map_err(ViewError::damaged("a cursor that keeps"))?;
        let cursor = load(session, of, name)?.ok_or_else(|| {
            ViewError::corrupt(format!("cursor {name:?}"), "it keeps records and is missing")
        })?;
        if cursor.position >= first {
            continue;
        }
        let Hold { bytes: max_bytes, age_ms: max_age_ms } = cursor.hold;
        let limits = Retention { max_bytes, max_age_ms, ..Retention::default() };
        let allowed = limits.first_kept(log, (now, &session.group.gains), &batch)?;
        let keeps = allowed.max(cursor.position);
        kept = Some(kept.map_or(keeps, |kept| kept.min(keeps)));
    }
    Ok(kept.filter(|kept| *kept < first))
}
