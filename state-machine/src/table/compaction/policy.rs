//! A topic's cleanup policy, and what it means for a table.

use super::Compaction;
use crate::{
    codec::{Input, Malformed, Output, owned, put_option, put_varint},
    outcome::Refused,
    table::Table,
    types::Offset,
};

/// What happens to the records that leave a table's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// The latest record of each key stays.
    #[default]
    Compact,
    /// The same, until it exceeds a limit. `max_bytes` counts the log and the rows before it.
    CompactAndDelete { max_age_ms: Option<u64>, max_bytes: Option<u64> },
    /// They are deleted. The log's retention also applies to the rows from earlier policies.
    Delete,
}

/// A policy, and what has been deleted so far. Copies of the table get both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleanup {
    pub policy: Policy,
    /// The rows below this offset are deleted, even if they are still stored.
    pub first_offset: Offset,
}

impl Policy {
    pub(crate) fn encode(self, out: &mut impl Output) {
        match self {
            Self::Compact => out.push(1),
            Self::CompactAndDelete { max_age_ms, max_bytes } => {
                out.push(2);
                put_option(out, max_age_ms);
                put_option(out, max_bytes);
            }
            Self::Delete => out.push(3),
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            1 => Self::Compact,
            2 => Self::CompactAndDelete { max_age_ms: input.option()?, max_bytes: input.option()? },
            3 => Self::Delete,
            _ => return Err(Malformed("a cleanup policy this build does not know")),
        })
    }
}

impl Cleanup {
    pub(crate) fn encode(this: Option<Self>, out: &mut impl Output) {
        out.push(u8::from(this.is_some()));
        if let Some(this) = this {
            this.policy.encode(out);
            put_varint(out, this.first_offset.0);
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Option<Self>, Malformed> {
        if !input.flag()? {
            return Ok(None);
        }
        Ok(Some(Self { policy: Policy::read(input)?, first_offset: Offset(input.varint()?) }))
    }
}

impl Table {
    /// Where a reader by offset begins.
    #[must_use]
    pub fn first_offset(&self) -> Offset {
        self.limits.cleanup.unwrap_or_default().first_offset
    }

    /// The same, but at most `start`, which is the start offset of a log that may be no table.
    pub(crate) fn rows_from(this: Option<&Self>, start: Offset) -> Offset {
        this.map_or(start, |table| table.first_offset().min(start))
    }

    /// Whether it is a topic's partition that may have rows below `start`.
    pub(crate) fn is_compacted(&self, start: Offset) -> bool {
        self.is_topic() && self.first_offset() < start && self.keys + self.deletions > 0
    }

    /// Why single keys can't be looked up. The caller ignores rows below [`Self::first_offset`].
    #[must_use]
    pub fn refuses_lookups(&self, log: &str) -> Option<Refused> {
        if !self.compacts() {
            return Some(Refused::NoKeyAccess(owned(log)));
        }
        let lacks_rows = self.compaction.as_ref().is_some_and(Compaction::lacks_rows);
        lacks_rows.then(|| Refused::RowsNotReady(owned(log)))
    }

    /// Why ranges of keys can't be used. A cache begins with a scan, and would keep the rows that a policy deletes.
    #[must_use]
    pub fn refuses_keys(&self, log: &str) -> Option<Refused> {
        match self.deletes() {
            true => Some(Refused::NoKeyAccess(owned(log))),
            false => (!self.is_current()).then(|| Refused::RowsNotReady(owned(log))),
        }
    }

    /// Whether each stored row is the latest record of its key, and no key lacks its row.
    pub(crate) fn is_current(&self) -> bool {
        let lags =
            |state: &Compaction| state.lacks_rows() || state.cleared_to < self.first_offset();
        self.compacts() && !self.compaction.as_ref().is_some_and(lags)
    }

    pub(super) fn policy(&self) -> Policy {
        self.limits.cleanup.unwrap_or_default().policy
    }

    /// Whether new records get rows.
    pub(crate) fn compacts(&self) -> bool {
        self.policy() != Policy::Delete
    }

    /// Whether rows can disappear without a record that deletes them.
    pub(crate) fn deletes(&self) -> bool {
        self.policy() != Policy::Compact
    }

    pub(crate) fn is_topic(&self) -> bool {
        self.compaction.as_ref().is_some_and(|state| state.is_topic)
    }

    pub(super) fn state_mut(&mut self) -> &mut Compaction {
        self.compaction.as_mut().expect("the table was adopted")
    }

    /// Hides the rows below `offset`. Later steps remove them.
    pub(crate) fn delete_before(&mut self, offset: Offset) {
        let cleanup = self.limits.cleanup.as_mut().expect("only a policy deletes rows");
        let offset = cleanup.first_offset.max(offset);
        cleanup.first_offset = offset;
        let has_rows = self.keys + self.deletions > 0;
        let state = self.state_mut();
        state.backlog.start = state.backlog.start.max(offset);
        if !has_rows {
            state.cleared_to = offset;
        }
    }
}
