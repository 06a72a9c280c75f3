//! Reads a whole state back in small steps, and compares it with its own checksums.

use std::{fmt, ops::Range};

use super::{Reader, StoredRow};
use crate::{
    keys::{self, BATCH},
    planted,
    types::{Incarnation, Offset},
    view::{FileKind, View, ViewError},
};

/// How far a check has got. A position stays valid in later views of the same group.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum CheckPosition {
    #[default]
    Start,
    /// At this key, among the rows that are not batches.
    Rows(Vec<u8>),
    /// Before the first log with this incarnation or a higher one.
    Logs(Incarnation),
    /// Within a log. The end is fixed, so the check also finishes a log that grows quickly.
    Batches(LogRange),
    Done,
}

/// Records of one log.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LogRange {
    pub log: Incarnation,
    pub offsets: Range<Offset>,
}

impl fmt::Display for LogRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.offsets.start.0;
        match self.offsets.end.0.saturating_sub(1) {
            last if last > first => write!(f, "offsets {first} to {last}")?,
            _ => write!(f, "offset {first}")?,
        }
        write!(f, " of the log with incarnation {}", self.log)
    }
}

/// A part of a state that can't be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The records concerned. `None`: the damage is in rows that are not batches.
    pub records: Option<LogRange>,
    pub error: ViewError,
}

impl Damage {
    /// Whether writing the batches again repairs it. That doesn't help with a table file, because
    /// RocksDB's scans and compactions still read the damaged block.
    #[must_use]
    pub fn is_confined_to_batches(&self) -> bool {
        self.records.is_some() && self.error.damaged_file() != Some(FileKind::Table)
    }
}

/// The result of one step of a check.
#[derive(Debug, Default)]
pub struct Checked {
    /// The sum of [`StoredRow::weight`] of the intact rows.
    pub bytes: usize,
    pub damage: Option<Damage>,
}

impl<V: View> Reader<V> {
    /// Checks about `max_bytes`, and advances `position`. A check continues after damaged batches,
    /// and ends at any other damage.
    ///
    /// # Errors
    /// A failure that says nothing about the data, such as a lack of file descriptors.
    pub fn check(
        &self,
        position: &mut CheckPosition,
        max_bytes: usize,
    ) -> Result<Checked, ViewError> {
        match self.check_step(position, max_bytes) {
            Err(error) if error.is_damage() => {
                *position = CheckPosition::Done;
                Ok(Checked { bytes: 0, damage: Some(Damage { records: None, error }) })
            }
            checked => checked,
        }
    }

    fn check_step(
        &self,
        position: &mut CheckPosition,
        max_bytes: usize,
    ) -> Result<Checked, ViewError> {
        let mut checked = Checked::default();
        *position = match &*position {
            CheckPosition::Start => CheckPosition::Rows(Vec::new()),
            CheckPosition::Rows(from) => {
                let rows = self.other_rows(from, max_bytes)?;
                checked.bytes = rows.iter().map(StoredRow::weight).sum();
                match rows.last() {
                    Some(last) => CheckPosition::Rows(last.next_key()),
                    None if planted::is("check_skips_batches") => CheckPosition::Done,
                    None => CheckPosition::Logs(Incarnation(0)),
                }
            }
            CheckPosition::Logs(from) => {
                self.next_log(*from)?.map_or(CheckPosition::Done, CheckPosition::Batches)
            }
            CheckPosition::Batches(range) => match self.still_stored(range)? {
                Some(mut rest) => {
                    checked = self.check_batches(&mut rest, max_bytes)?;
                    CheckPosition::Batches(rest)
                }
                None => CheckPosition::Logs(Incarnation(range.log.0 + 1)),
            },
            CheckPosition::Done => CheckPosition::Done,
        };
        Ok(checked)
    }

    /// Checks the first batches of `rest`, and removes them from it.
    fn check_batches(&self, rest: &mut LogRange, max_bytes: usize) -> Result<Checked, ViewError> {
        match self.batch_rows(rest, max_bytes) {
            Ok(rows) => {
                rest.offsets.start = rows.last().expect("there is at least one").next_offset()?;
                Ok(Checked { bytes: rows.iter().map(StoredRow::weight).sum(), damage: None })
            }
            Err(error) if error.is_damage() => {
                let offsets = rest.offsets.start..self.end_of_damage(rest);
                rest.offsets.start = offsets.end;
                let records = Some(LogRange { log: rest.log, offsets });
                Ok(Checked { bytes: 0, damage: Some(Damage { records, error }) })
            }
            Err(error) => Err(error),
        }
    }

    /// The unreadable records at the start of `range`, if the key of their first batch is damaged
    /// too. A trim needs the key of the first batch that it keeps.
    ///
    /// # Errors
    /// A failure that says nothing about the data.
    pub fn damaged_keys(&self, range: &LogRange) -> Result<Option<LogRange>, ViewError> {
        let from = self.batches_from(range.log, range.offsets.start)?;
        match self.view.first_key(&from, &keys::after_incarnation(BATCH, range.log)) {
            Err(error) if error.is_damage() => {
                let offsets = range.offsets.start..self.end_of_damage(range);
                Ok(Some(LogRange { log: range.log, offsets }))
            }
            found => found.map(|_| None),
        }
    }

    /// A readable offset that directly follows a damaged one, or the end of `range`, which begins
    /// with damage. This takes a search, because the keys may be unreadable too.
    fn end_of_damage(&self, range: &LogRange) -> Offset {
        let mut damaged = range.offsets.start.0;
        let mut readable = range.offsets.end.0;
        let mut stride = 1_u64;
        while readable - damaged > 1 {
            let probe = damaged + stride.min((readable - damaged) / 2);
            let offsets = Offset(probe)..Offset(probe + 1);
            match self.batch_rows(&LogRange { log: range.log, offsets }, 0) {
                Ok(_) => readable = probe,
                Err(_) => damaged = probe,
            }
            stride = stride.saturating_mul(2);
        }
        Offset(readable)
    }
}
