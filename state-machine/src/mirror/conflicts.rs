//! The cursors that were created at a mirror, and that its source's cursors of the same names have replaced.
//! Their consumers need the positions to continue under other names. No decision depends on this row.
//! A note ends when a cursor is moved to its position, or when the site becomes the source.

use super::{Link, Moment, Role};
use crate::{
    apply::Session,
    codec::{Input, Malformed, list, put_text, put_varint},
    keys::{self, Key},
    level::FormatLevel,
    types::{LogName, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

const FORM: u8 = 1;

/// A group remembers this many for each link, the latest ones.
const KEPT: usize = 64;

/// A cursor of the mirror's own, as it was when it was replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedCursor {
    pub log: LogName,
    pub cursor: String,
    /// Its first unacknowledged record.
    pub position: Offset,
    pub at: Moment,
}

pub(crate) fn key(link: u64) -> Key {
    keys::lane(link, u64::MAX - 20)
}

fn encode(all: &[ReplacedCursor]) -> Vec<u8> {
    let mut out = vec![FORM];
    put_varint(&mut out, all.len() as u64);
    for replaced in all {
        put_text(&mut out, replaced.log.as_str());
        put_text(&mut out, &replaced.cursor);
        for number in [replaced.position.0, replaced.at.clock.0, replaced.at.led_ms] {
            put_varint(&mut out, number);
        }
    }
    out
}

fn read(row: &[u8]) -> Result<Vec<ReplacedCursor>, Malformed> {
    let mut input = Input(row);
    input.version(FORM)?;
    let all = list(&mut input, |input| {
        Ok(ReplacedCursor {
            log: input.log_name()?,
            cursor: input.text()?.to_owned(),
            position: Offset(input.varint()?),
            at: Moment { clock: TimestampMs(input.varint()?), led_ms: input.varint()? },
        })
    })?;
    input.end().map(|()| all)
}

/// Oldest first.
pub(crate) fn decode(row: Option<&[u8]>) -> Result<Vec<ReplacedCursor>, ViewError> {
    let all = row.map(read).transpose();
    Ok(all.map_err(ViewError::damaged("the row about replaced cursors"))?.unwrap_or_default())
}

/// Notes the names and positions of cursors of `log` that the current entry replaces.
pub(super) fn note<V: View>(
    session: &mut Session<'_, V>,
    link: u64,
    log: &LogName,
    cursors: Vec<(String, Offset)>,
) -> Result<(), ViewError> {
    if cursors.is_empty() || !session.has(FormatLevel::V0_10) {
        return Ok(());
    }
    let at = Moment::of(&session.group);
    let mut all = decode(session.row(&key(link))?.as_deref())?;
    for (cursor, position) in cursors {
        all.push(ReplacedCursor { log: log.clone(), cursor, position, at });
    }
    let latest = &all[all.len().saturating_sub(KEPT)..];
    session.set_row(key(link), Some(encode(latest).into()));
    Ok(())
}

/// Ends the note about one cursor of the copy `log`, if an operator has moved another one `to` its
/// position. Below the format level of these notes, there is none.
pub(crate) fn resolve<V: View>(
    session: &mut Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
    to: Offset,
) -> Result<(), ViewError> {
    let Some(copy) = &log.mirroring.copy else { return Ok(()) };
    let link = session.links()?.iter().find(|link| link.key.name == copy.link);
    let Some(id) = link.map(|link| link.key.id) else { return Ok(()) };
    let mut all = decode(session.row(&key(id))?.as_deref())?;
    // Records that were trimmed in the meantime can't be read from either offset.
    let readable = |offset: Offset| offset.max(log.start_offset);
    let is_continued =
        |old: &ReplacedCursor| old.log == *name && readable(old.position) == readable(to);
    // The earlier notes may be too old to be shown.
    if let Some(at) = all.iter().rposition(is_continued) {
        all.remove(at);
        session.set_row(key(id), (!all.is_empty()).then(|| encode(&all).into()));
    }
    Ok(())
}

/// Ends all notes of a link whose site is the source.
pub(super) fn follow<V: View>(session: &mut Session<'_, V>, link: &Link) -> Result<(), ViewError> {
    if link.role == Role::Source && session.row(&key(link.key.id))?.is_some() {
        session.set_row(key(link.key.id), None);
    }
    Ok(())
}
