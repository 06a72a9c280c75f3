//! The rows of a copy that don't follow from its batches, because their records were trimmed before they were copied.

use bytes::Bytes;

use super::{Limits, Row, Table, store};
use crate::{
    apply::Session,
    batch::RecordView,
    codec::{Input, Malformed, Output},
    level::FormatLevel,
    limits::MAX_TABLE_KEY_BYTES,
    values::LogMeta,
    view::{View, ViewError},
};

/// Steps for a table, in the order of the fields. The default takes none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rows {
    /// Deletes all rows, and makes the table incomplete.
    pub reset: bool,
    /// Each replaces an earlier row of its key. A complete table has them already.
    pub rows: Vec<Row>,
    /// After the batches of the same command, the table is complete.
    pub complete: bool,
}

impl Rows {
    pub(crate) fn encode(&self, table: Option<Limits>, out: &mut impl Output) {
        for flag in [table.is_some(), self.reset, self.complete] {
            out.push(u8::from(flag));
        }
        table.iter().for_each(|limits| limits.encode(out));
        Row::put_all(out, &self.rows);
    }

    pub(crate) fn read(
        entry: &Bytes,
        input: &mut Input<'_>,
    ) -> Result<(Option<Limits>, Self), Malformed> {
        let (is_table, reset, complete) = (input.flag()?, input.flag()?, input.flag()?);
        let table = is_table.then(|| Limits::read(input)).transpose()?;
        let rows = Row::read_all(entry, input)?;
        Ok((table, Self { reset, rows, complete }))
    }

    /// The lowest level that has the forms of all its rows.
    pub(crate) fn level(&self) -> FormatLevel {
        // Such a key was appended before its log became a table.
        if self.rows.iter().any(|row| row.key.len() > MAX_TABLE_KEY_BYTES) {
            return FormatLevel::V0_9;
        }
        let records = self.rows.iter().map(|row| RecordView::of(&row.record));
        let levels = records.map(|record| record.expect("a row is a record").level());
        levels.fold(FormatLevel::FIRST, Ord::max)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.rows.iter().map(|row| row.record.len() as u64).sum()
    }

    /// Why the log, before its new batches, can't take these steps.
    pub(crate) fn obstacle(&self, log: &LogMeta) -> Option<&'static str> {
        if log.table.is_none() {
            return (*self != Self::default()).then_some("it has rows, but is no table");
        }
        let is_late = |row: &Row| row.offset >= log.next_offset;
        self.rows.iter().any(is_late).then_some("a row is past its end")
    }

    /// Stores the checked rows, after a reset if `reset` is set. The caller stores the log.
    pub(crate) fn write<V: View>(
        &self,
        session: &mut Session<'_, V>,
        log: &mut LogMeta,
        reset: bool,
    ) -> Result<(), ViewError> {
        let of = log.incarnation;
        let Some(table) = log.table.as_deref_mut() else { return Ok(()) };
        let first_offset = table.first_offset();
        if reset {
            if table.keys + table.deletions > 0
                || table.compaction.as_ref().is_some_and(|state| state.replaced > 0)
            {
                store::clear(session, of);
            }
            let records = log.start_offset..log.next_offset;
            let compaction =
                table.compaction.as_ref().map(|state| state.reset(records, first_offset));
            *table =
                Table { limits: table.limits, incomplete: true, compaction, ..Table::default() };
        }
        if !table.incomplete {
            return Ok(());
        }
        for new in self.rows.iter().filter(|row| row.offset >= first_offset) {
            let old = store::head(session, (of, table), &new.key)?;
            let is_later = old.as_ref().is_none_or(|old| old.offset < new.offset);
            if is_later && store::head_at(session, (of, table), new.offset)?.is_none() {
                store::reinstate(session, (of, table), old.as_ref(), new)?;
            }
        }
        Ok(())
    }

    /// The step after the batches.
    pub(crate) fn end(&self, log: &mut LogMeta) {
        if let Some(table) = &mut log.table {
            table.incomplete &= !self.complete;
        }
    }
}
