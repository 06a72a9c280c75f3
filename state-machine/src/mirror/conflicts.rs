//! The cursors that were created at a mirror, and that its source's cursors of the same names have replaced.
//! Their consumers need the positions to continue under other names. No decision depends on this row.

use super::Moment;
use crate::{
    apply::Session,
    codec::{Input, Malformed, list, put_text, put_varint},
    keys::{self, Key},
    level::FormatLevel,
    types::{LogName, Offset, TimestampMs},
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
    if cursors.is_empty() || !session.has(FormatLevel::SERVICE) {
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
