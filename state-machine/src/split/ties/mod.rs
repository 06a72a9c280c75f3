//! *Ties*: pairs of logs that programs need in one group. Without a common tag, they share a group
//! only by chance, so the leader checks them before it splits the group.
//!
//! Each log has one row with its ties. `record` adds them in apply, and `commands` copies those of
//! a mirror's source.

pub(crate) mod commands;
pub(crate) mod record;

use crate::{
    codec::{Input, Malformed, Output, list, put_text, put_varint},
    cursor::CursorName,
    level::FormatLevel,
    limits::JOINT_STEP_KEPT_MS,
    types::{LogName, TimestampMs},
    values::GroupMeta,
};

const FORM: u8 = 1;

const STEP: u8 = 0;
const DEAD_LETTERS: u8 = 1;

/// Why a log needs another one in its group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    /// Both were changed in one atomic step. This lasts for [`JOINT_STEP_KEPT_MS`].
    Step { other: LogName, at: TimestampMs },
    /// A cursor's workers have a dead-letter log. This lasts as long as the cursor. The target is
    /// `None` if they may have one, and have not named it since
    /// the group began to record ties.
    DeadLetters { cursor: CursorName, target: Option<LogName> },
}

impl Tie {
    /// The other log, if it is known.
    #[must_use]
    pub fn other(&self) -> Option<&LogName> {
        match self {
            Self::Step { other, .. } => Some(other),
            Self::DeadLetters { target, .. } => target.as_ref(),
        }
    }

    /// The cursor whose workers need the other log.
    #[must_use]
    pub fn cursor(&self) -> Option<&CursorName> {
        match self {
            Self::Step { .. } => None,
            Self::DeadLetters { cursor, .. } => Some(cursor),
        }
    }

    pub(crate) fn has_expired(&self, group: &GroupMeta) -> bool {
        matches!(self, Self::Step { at, .. } if group.age_ms(*at) >= JOINT_STEP_KEPT_MS)
    }

    fn encode(&self, out: &mut impl Output) {
        match self {
            Self::Step { other, at } => {
                out.push(STEP);
                put_text(out, other.as_str());
                put_varint(out, at.0);
            }
            Self::DeadLetters { cursor, target } => {
                out.push(DEAD_LETTERS);
                put_text(out, cursor.as_str());
                out.push(u8::from(target.is_some()));
                if let Some(target) = target {
                    put_text(out, target.as_str());
                }
            }
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        match input.u8()? {
            STEP => Ok(Self::Step { other: input.log_name()?, at: TimestampMs(input.varint()?) }),
            DEAD_LETTERS => Ok(Self::DeadLetters {
                cursor: CursorName::new(input.text()?)
                    .map_err(|_| Malformed("no valid name of a cursor"))?,
                target: input.flag()?.then(|| input.log_name()).transpose()?,
            }),
            _ => Err(Malformed("no kind of tie")),
        }
    }
}

fn put_ties(out: &mut impl Output, ties: &[Tie]) {
    put_varint(out, ties.len() as u64);
    ties.iter().for_each(|tie| tie.encode(out));
}

/// Reads a log's row of ties.
pub(crate) fn decode(row: Option<&[u8]>) -> Result<Vec<Tie>, Malformed> {
    let Some(row) = row else { return Ok(Vec::new()) };
    let mut input = Input(row);
    input.version(FORM)?;
    let ties = list(&mut input, Tie::read)?;
    input.end().map(|()| ties)
}

/// When a group that already had logs began to record ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordedSince {
    pub at: TimestampMs,
    /// The group's level until then.
    pub earlier_level: FormatLevel,
}

impl RecordedSince {
    fn encode(self) -> Vec<u8> {
        let mut row = vec![FORM];
        put_varint(&mut row, self.at.0);
        row.extend_from_slice(&self.earlier_level.0.to_le_bytes());
        row
    }

    pub(crate) fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(row);
        input.version(FORM)?;
        let at = TimestampMs(input.varint()?);
        let earlier_level = FormatLevel(input.u32()?);
        input.end().map(|()| Self { at, earlier_level })
    }
}
