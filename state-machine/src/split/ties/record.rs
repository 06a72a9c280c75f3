//! Records the ties that commands reveal.

use super::{FORM, RecordedSince, Tie, decode, put_ties};
use crate::{
    apply::Session,
    codec::owned,
    command::{CommandView, CursorId, PartView},
    cursor::{Ack, Cursor, CursorName, Mode, is_consumer},
    keys::{self, CURSOR, Key},
    level::FormatLevel,
    limits::MAX_TIES_PER_LOG,
    outcome::{Accepted, Refused},
    split::routing_hash,
    types::{Incarnation, LogName, Offset},
    view::{View, ViewError},
};

/// The time of a repeated step is stored at most this often, so that most steps write no row.
const REFRESH_MS: u64 = 60_000;

/// The ties of one log.
pub(super) struct Row {
    incarnation: Incarnation,
    hash: u32,
    ties: Vec<Tie>,
}

impl Row {
    /// Returns `None` if there is no such log.
    pub(super) fn load<V: View>(
        session: &mut Session<'_, V>,
        log: &str,
    ) -> Result<Option<Self>, ViewError> {
        let Some(incarnation) = session.log(log)?.map(|log| log.incarnation) else {
            return Ok(None);
        };
        let row = session.row(&keys::ties(incarnation))?;
        let mut ties = decode(row.as_deref()).map_err(ViewError::damaged("a log's ties"))?;
        ties.retain(|tie| !tie.has_expired(&session.group));
        Ok(Some(Self { incarnation, hash: routing_hash(log), ties }))
    }

    /// A row has one tie for each cursor, and one for the steps with each other log.
    fn slot_of(&self, new: &Tie) -> Option<usize> {
        self.ties.iter().position(|old| {
            old.cursor() == new.cursor() && (new.cursor().is_some() || old.other() == new.other())
        })
    }

    fn has_space_for(&self, tie: &Tie) -> bool {
        self.ties.len() < MAX_TIES_PER_LOG || self.slot_of(tie).is_some()
    }

    /// Adds or renews a tie, and stores the row if that has changed it.
    pub(super) fn add<V: View>(&mut self, session: &mut Session<'_, V>, new: Tie) {
        // Splits separate two logs the later, the more low bits their hashes have in common. A full
        // row keeps the ties that break first, so it still holds back the right split.
        let hash = self.hash;
        let slack = |tie: &Tie| match tie.other().map(LogName::as_str) {
            Some(other) if session.group.owns(other) => {
                (routing_hash(other) ^ hash).trailing_zeros()
            }
            Some(_) => u32::MAX,
            None => 0,
        };
        match self.slot_of(&new) {
            Some(slot) if supersedes(&new, &self.ties[slot]) => self.ties[slot] = new,
            Some(_) => return,
            None if self.ties.len() < MAX_TIES_PER_LOG => self.ties.push(new),
            None => match self.ties.iter_mut().max_by_key(|old| slack(old)) {
                Some(old) if slack(old) >= slack(&new) => *old = new,
                _ => return,
            },
        }
        self.store(session);
    }

    fn store<V: View>(&self, session: &mut Session<'_, V>) {
        let mut row = vec![FORM];
        put_ties(&mut row, &self.ties);
        session.fold(&row);
        session.set_row(keys::ties(self.incarnation), (!self.ties.is_empty()).then(|| row.into()));
    }
}

fn supersedes(new: &Tie, old: &Tie) -> bool {
    match (new, old) {
        (Tie::Step { at: new, .. }, Tie::Step { at: old, .. }) => {
            new.0.saturating_sub(old.0) >= REFRESH_MS
        }
        _ => new.other().is_some() && new != old,
    }
}

/// Records the ties of an authorized command that has had this result.
pub(crate) fn note<V: View>(
    session: &mut Session<'_, V>,
    command: &CommandView<'_>,
    result: &Result<Accepted, Refused>,
) -> Result<(), ViewError> {
    match (command, result) {
        (CommandView::As { command, .. }, _) => note(session, command, result),
        (CommandView::Append(parts), Ok(_)) if parts.len() > 1 => step(session, parts, &[]),
        (CommandView::Step { parts, acks }, Ok(_)) => step(session, parts, acks),
        // A worker of any SDK checks its dead-letter log at its start, with a move that expects an
        // offset which no log reaches. Nothing else names that log before the first dead letter.
        (
            CommandView::Step { acks, .. },
            Err(Refused::OffsetMismatch { log, expected: Offset(u64::MAX), .. }),
        ) => acks.iter().try_for_each(|(cursor, _)| dead_letters(session, cursor, Some(log))),
        (CommandView::ClaimRecords(claim), Ok(_)) if claim.ask.max_deliveries.is_some() => {
            dead_letters(session, &claim.id, None)
        }
        (CommandView::ClaimRecords(claim), Ok(_)) => {
            forget(session, &claim.id, |tie| tie.other().is_none())
        }
        (CommandView::DeleteCursor(delete), Ok(_)) => forget(session, &delete.id, |_| true),
        _ => Ok(()),
    }
}

/// Ties each log of a step to the first one. A split that separates any two breaks such a tie.
fn step<V: View>(
    session: &mut Session<'_, V>,
    parts: &[PartView<'_>],
    acks: &[(CursorId, Ack)],
) -> Result<(), ViewError> {
    let mut logs: Vec<&str> = parts.iter().map(|part| part.log).collect();
    for (cursor, ack) in acks {
        match &ack.dead_letter_log {
            Some(target) => dead_letters(session, cursor, Some(target))?,
            None => logs.push(cursor.log.as_str()),
        }
    }
    let (first, others) = logs.split_first().expect("a decoded append has at least one part");
    let hash = routing_hash(first);
    let at = session.now();
    for other in others.iter().filter(|other| routing_hash(other) != hash) {
        // Either log can hold the tie, so one log may be tied to any number of others.
        let tie = Tie::Step { other: owned(first), at };
        if let Some(mut row) = Row::load(session, other)?.filter(|row| row.has_space_for(&tie)) {
            row.add(session, tie);
        } else if let Some(mut row) = Row::load(session, first)? {
            row.add(session, Tie::Step { other: owned(other), at });
        }
    }
    Ok(())
}

fn dead_letters<V: View>(
    session: &mut Session<'_, V>,
    cursor: &CursorId,
    target: Option<&LogName>,
) -> Result<(), ViewError> {
    if let Some(mut row) = Row::load(session, cursor.log.as_str())? {
        row.add(session, Tie::DeadLetters { cursor: cursor.name.clone(), target: target.cloned() });
    }
    Ok(())
}

/// Removes a cursor's tie if it is outdated.
fn forget<V: View>(
    session: &mut Session<'_, V>,
    id: &CursorId,
    is_outdated: fn(&Tie) -> bool,
) -> Result<(), ViewError> {
    if let Some(mut row) = Row::load(session, id.log.as_str())?
        && let Some(slot) = row.ties.iter().position(|tie| tie.cursor() == Some(&id.name))
        && is_outdated(&row.ties[slot])
    {
        row.ties.remove(slot);
        row.store(session);
    }
    Ok(())
}

/// Notes the moment if the group has just reached the level that records ties, and may have missed
/// some.
pub(crate) fn begin<V: View>(
    session: &mut Session<'_, V>,
    earlier_level: FormatLevel,
) -> Result<(), ViewError> {
    let begins = earlier_level < FormatLevel::V0_9 && session.has(FormatLevel::V0_9);
    if begins && session.group.logs > 1 {
        let row = RecordedSince { at: session.now(), earlier_level }.encode();
        session.fold(&row);
        session.set_row(keys::ties_since(), Some(row.into()));
        note_running_workers(session)?;
    }
    Ok(())
}

/// The worker of an ordered cursor keeps its claim for as long as it runs. Until the cursor's next
/// claim, nothing shows whether it has a dead-letter log, so it is assumed to have one.
fn note_running_workers<V: View>(session: &mut Session<'_, V>) -> Result<(), ViewError> {
    let damaged = || ViewError::corrupt("the key of a cursor", "it names no cursor of a log");
    for (key, row) in session.scan(&Key::from_slice(&[CURSOR]), &Key::from_slice(&[CURSOR + 1]))? {
        let name = keys::parse_cursor(&key).map_err(|_| damaged())?;
        if name.is_empty() || !is_consumer(name) {
            continue;
        }
        let cursor = Cursor::decode(&row).map_err(ViewError::damaged("the row of a cursor"))?;
        let is_claimed = cursor.claims.iter().any(|claim| claim.expires_ms > session.lease_time());
        if cursor.mode != Mode::Ordered || !is_claimed {
            continue;
        }
        let incarnation = u64::from_be_bytes(*key[1..].first_chunk().ok_or_else(damaged)?);
        // The scan still shows the cursors of a log that this batch of entries has deleted.
        let Some(log) = session.row(&keys::name(Incarnation(incarnation)))? else { continue };
        let log = std::str::from_utf8(&log).ok().and_then(|log| LogName::new(log).ok());
        let name = CursorName::new(name).map_err(|_| damaged())?;
        let id = CursorId { log: log.ok_or_else(damaged)?, incarnation: None, name };
        dead_letters(session, &id, None)?;
    }
    Ok(())
}
