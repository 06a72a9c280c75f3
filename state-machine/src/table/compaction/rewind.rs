//! The rows of a mirror's copy that is cut or refilled. Callers store the log.

use std::{collections::BTreeSet, ops::Range};

use super::{Compaction, backlog, replaced, state::Oldest};
use crate::{
    apply::Session,
    keys,
    limits::{COMPACTION_STEP_BYTES, COMPACTION_STEP_ROWS},
    mirror::KeptRows,
    table::{Limits, Rows, Table, store},
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

impl Compaction {
    /// Rows may return below the offsets that the sweeps have passed.
    fn restart_sweeps(&mut self, start: Offset) {
        self.departures.retain(|departure| departure.offset <= start);
        self.measured_to = Offset(0);
        self.measured_bytes = 0;
        self.oldest = Oldest::default();
    }

    fn add_to_backlog(&mut self, records: Range<Offset>) {
        self.backlog = match self.backlog.is_empty() {
            true => records,
            false => self.backlog.start.min(records.start)..self.backlog.end.max(records.end),
        };
        self.lacks_only_deletions = false;
    }
}

/// Removes the rows past the end of a log that was cut. A topic gets back the rows that they had
/// replaced. The table is incomplete until its source has sent the others.
pub(crate) fn cut<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
) -> Result<(), ViewError> {
    let of = log.incarnation;
    let end = log.next_offset;
    // Deleting all rows at once needs no reads.
    Rows::default().write(session, log, end == Offset(0))?;
    let Some(table) = log.table.as_deref_mut() else { return Ok(()) };
    table.incomplete = true;
    log.following.rows_copied = Offset(0);
    remove_others(
        session,
        of,
        table,
        &KeptRows { range: end..Offset(u64::MAX), offsets: Vec::new() },
    )?;
    lower_first_offset(table, end);
    let kept = table.first_offset()..end;
    let Some(state) = &mut table.compaction else { return Ok(()) };
    state.restart_sweeps(log.start_offset);
    state.backlog = state.backlog.start.clamp(log.start_offset, end)..state.backlog.end.min(end);
    for row in replaced::take_from(session, of, state, kept)? {
        backlog::insert(session, of, table, &row)?;
    }
    Ok(())
}

fn lower_first_offset(table: &mut Table, offset: Offset) {
    if let Some(cleanup) = &mut table.limits.cleanup {
        cleanup.first_offset = cleanup.first_offset.min(offset);
        let state = table.state_mut();
        state.cleared_to = state.cleared_to.min(offset);
    }
}

/// Prepares a table for the rows of its source from the offset `from` on.
pub(crate) fn begin_refill(log: &mut LogMeta, from: Offset, source: Option<Limits>) {
    let Some(table) = log.table.as_deref_mut() else { return };
    table.incomplete = true;
    log.following.rows_copied = from;
    // A former source may have deleted rows that its successor still has.
    let first_offset = source.and_then(|limits| limits.cleanup).unwrap_or_default().first_offset;
    lower_first_offset(table, first_offset);
    let Some(state) = &mut table.compaction else { return };
    state.restart_sweeps(log.start_offset);
    // A skip may have passed the backlog.
    state.backlog.start = state.backlog.start.max(log.start_offset);
    // The source sends no replaced rows for these records, and may have a backlog of its own.
    if state.is_topic && from == Offset(0) {
        state.add_to_backlog(log.start_offset.max(first_offset)..log.next_offset);
    }
}

/// Follows a log that has got back the records before `old_start`.
pub(crate) fn lower_start(log: &mut LogMeta, old_start: Offset) {
    let Some(table) = log.table.as_deref_mut() else { return };
    let from = log.start_offset.max(table.first_offset());
    let Some(state) = &mut table.compaction else { return };
    state.restart_sweeps(log.start_offset);
    if state.is_topic && from < old_start {
        state.add_to_backlog(from..old_start);
    }
}

/// Removes the rows in a range that are not kept.
pub(crate) fn remove_others<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    table: &mut Table,
    KeptRows { range, offsets }: &KeptRows,
) -> Result<(), ViewError> {
    let kept: BTreeSet<Offset> = offsets.iter().copied().collect();
    let mut from = range.start;
    loop {
        let rest = keys::row_by_offset(of, from)..keys::row_by_offset(of, range.end);
        let page =
            store::first_stored(session, of, rest, COMPACTION_STEP_ROWS, COMPACTION_STEP_BYTES)?;
        if page.is_empty() {
            return Ok(());
        }
        for (key, _) in page {
            let offset = keys::parse_row_by_offset(&key);
            let offset = offset.map_err(ViewError::damaged("a table's list of rows"))?;
            if !kept.contains(&offset) {
                let old = store::head_at(session, (of, table), offset)?;
                store::replace(session, (of, table), old.as_ref(), None)?;
            }
            from = Offset(offset.0 + 1);
        }
    }
}
