//! Records that were appended while their log was not compacted, and so have no rows.
//!
//! Apply never reads a stored batch, so that a damaged one can't stop the group. The leader reads
//! the backlog and proposes its records again. New appends get their rows meanwhile, and compaction
//! never passes the start of the backlog.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;

use super::{Cleanup, replaced, set_cleanup};
use crate::{
    apply::Session,
    batch,
    table::{Limits, Row, Table, store},
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// The last record of each key in a validated batch, sorted by offset. As in Kafka, records without
/// a key don't survive compaction.
pub(crate) fn rows_of(batch: &Bytes, first: Offset, timestamp: TimestampMs) -> Vec<Row> {
    let records = batch::records(batch).map_while(Result::ok).zip(first.0..=u64::MAX);
    let rows = records.filter_map(|(record, offset)| {
        Row::new(Offset(offset), timestamp, batch.slice_ref(record.bytes())).ok()
    });
    let mut by_key = BTreeMap::new();
    for row in rows {
        by_key.insert(row.key.clone(), row);
    }
    let mut rows: Vec<Row> = by_key.into_values().collect();
    rows.sort_by_key(|row| row.offset);
    rows
}

impl Table {
    /// The part of the backlog that has to get its rows.
    pub(crate) fn due_backlog(&self) -> Option<Range<Offset>> {
        let state = self.compaction.as_ref()?;
        let Range { start, end } = state.backlog;
        let end = if self.compacts() { end } else { end.min(state.source_start) };
        (start < end).then_some(start..end)
    }

    /// Whether the backlog has all its rows except forgotten deletions.
    pub(crate) fn lacks_only_deletions(&self) -> bool {
        self.compaction.as_ref().is_some_and(|state| state.lacks_only_deletions)
    }

    /// Whether a trim to `start` would lose values that have no rows yet.
    pub(crate) fn lacks_rows_before(&self, start: Offset) -> bool {
        let state = self.compaction.as_ref().filter(|state| state.lacks_rows());
        state.is_some_and(|state| state.backlog.start < start)
    }

    /// Whether any of these records may have changed a row.
    #[must_use]
    pub fn may_have_rows_in(&self, offsets: &Range<Offset>) -> bool {
        let state = self.compaction.as_ref().filter(|state| state.lacks_rows());
        let is_in_backlog = state.is_some_and(|state| {
            state.backlog.start <= offsets.start && offsets.end <= state.backlog.end
        });
        self.limits.cleanup.is_none() || !is_in_backlog
    }

    /// Adds the records before `next` to the backlog of a table that doesn't compact.
    pub(crate) fn extend_backlog(&mut self, next: Offset) {
        self.state_mut().backlog.end = next;
    }
}

/// How far a log that should begin at `start` can be trimmed at the moment.
pub(crate) fn allowed_start(log: &LogMeta, start: Offset) -> Offset {
    let backlog = log.table.as_ref().and_then(|table| table.due_backlog());
    backlog.map_or(start, |backlog| start.min(backlog.start))
}

/// Gives an adopted mirror the limits of its source, whose log begins at `source_start`. The caller
/// stores the log.
pub(crate) fn follow_source<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    limits: Option<Limits>,
    source_start: Offset,
) {
    // A former source may have had a change of its policy that a forced promotion has lost.
    let Some(limits) = limits else {
        if log.table.take().is_some() {
            store::clear(session, log.incarnation);
        }
        return;
    };
    let own = log.table.as_ref().and_then(|table| table.limits.cleanup);
    if let Some(cleanup) = limits.cleanup.or(own.map(|_| Cleanup::default())) {
        set_cleanup(session, log, cleanup);
    }
    let table = log.table.as_deref_mut().expect("the copy of a table is a table");
    table.set_limits(limits);
    if let Some(state) = &mut table.compaction {
        state.source_start = source_start;
    }
}

/// Stores the rows of the records up to `to`, which continue the backlog. The caller stores the log.
pub(super) fn take<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    rows: &[Row],
    to: Offset,
) -> Result<(), ViewError> {
    let of = log.incarnation;
    let table = log.table.as_deref_mut().expect("only a table has a backlog");
    let Some(due) = table.due_backlog() else { return Ok(()) };
    let offsets = due.start..to.clamp(due.start, due.end);
    for row in rows.iter().filter(|row| offsets.contains(&row.offset)) {
        insert(session, of, table, row)?;
    }
    table.state_mut().backlog.start = offsets.end;
    Ok(())
}

/// Stores a row that may be older than the current one of its key.
pub(super) fn insert<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    table: &mut Table,
    row: &Row,
) -> Result<(), ViewError> {
    if store::head_at(session, (of, table), row.offset)?.is_some() {
        return Ok(());
    }
    match store::head(session, (of, table), &row.key)? {
        Some(later) if later.offset >= row.offset => {
            if table.is_topic() {
                replaced::keep_whole(session, (of, table), row, later.offset)?;
            }
            Ok(())
        }
        earlier => store::reinstate(session, (of, table), earlier.as_ref(), row),
    }
}
