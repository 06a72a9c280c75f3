//! What the leader reads in order to propose a step of compaction.

use std::ops::ControlFlow::Continue;

use super::Reader;
use crate::{
    command::Compact,
    keys,
    table::compaction::backlog,
    types::{Incarnation, Offset, TimestampMs},
    view::{View, ViewError},
};

/// Appends wait while a step is applied, so a step takes about this many records of a backlog.
const BACKLOG_RECORDS: u64 = 2048;

impl<V: View> Reader<V> {
    /// The tables that need a step of compaction by the time `until`, the most urgent first.
    pub fn due_for_compaction(&self, until: TimestampMs) -> Result<Vec<Incarnation>, ViewError> {
        let from = keys::compaction_due(TimestampMs(0), Incarnation(0));
        let to = keys::compaction_due(TimestampMs(until.0.saturating_add(1)), Incarnation(0));
        let mut due = Vec::new();
        self.view.scan(&from, &to, &mut |key, _| {
            due.push(keys::parse_compaction_due(key));
            Continue(())
        })?;
        due.into_iter().collect::<Result<_, _>>().map_err(ViewError::damaged("a table that is due"))
    }

    /// The next step of a table, if it still exists. The step takes up to `backlog_bytes` of the
    /// table's backlog, but at least one batch. With `None` it takes no records.
    pub fn compaction_step(
        &self,
        incarnation: Incarnation,
        backlog_bytes: Option<usize>,
    ) -> Result<Option<Compact>, ViewError> {
        let Some(name) = self.name_of(incarnation)? else { return Ok(None) };
        let log = self.log(&name)?.filter(|log| log.incarnation == incarnation);
        let Some(table) = log.and_then(|log| log.table) else { return Ok(None) };
        let only_deletions = table.lacks_only_deletions();
        let offsets = Offset(0)..Offset(0);
        let moves_rows = table.compaction.as_ref().is_some_and(|state| state.move_from.is_some());
        let mut step =
            Compact { name, incarnation, offsets, only_deletions, rows: Vec::new(), moves_rows };
        let Some((due, max_bytes)) = table.due_backlog().zip(backlog_bytes) else {
            return Ok(Some(step));
        };
        let to = due.end.min(Offset(due.start.0.saturating_add(BACKLOG_RECORDS)));
        for batch in self.batches(incarnation, due.start, to, max_bytes)? {
            let rows = backlog::rows_of(&batch.plain()?, batch.first_offset, batch.timestamp);
            step.rows.extend(rows.into_iter().filter(|row| row.deleted || !only_deletions));
            step.offsets = due.start..batch.next_offset();
        }
        Ok(Some(step))
    }
}
