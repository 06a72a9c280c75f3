//! Removes the rows that a table doesn't keep any more, a bounded number in each step.

use std::ops::Range;

use super::{
    page::{Page, Size, after},
    replaced,
    schedule::RowLimits,
    state::Oldest,
};
use crate::{
    apply::Session,
    clock::Aging,
    limits::{COMPACTION_STEP_BYTES, COMPACTION_STEP_ROWS},
    table::{Row, Table, pending::Pending, store},
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

const STEP: Size = Size { rows: COMPACTION_STEP_ROWS, bytes: COMPACTION_STEP_BYTES };

/// Takes a step in an adopted table. Returns whether all due work is done. The caller stores the log.
pub(super) fn step<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
) -> Result<bool, ViewError> {
    let limits = RowLimits::of(log);
    let log_bytes = log.stored_bytes();
    let of = log.incarnation;
    let start = log.start_offset;
    let table = log.table.as_deref_mut().expect("only a table is compacted");
    if !replaced::remove_before(session, of, table.state_mut(), start)? {
        return Ok(false);
    }
    let mut sweep = Sweep { session, of, table, start, aging: &log.aging };
    // Each part relies on those before it, to count no row that readers don't see.
    Ok(sweep.clear()?
        && sweep.forget_deletions()?
        && (limits.max_bytes.is_none() || sweep.measure()?)
        && sweep.enforce(limits, log_bytes)?)
}

/// The parts of a step. Each returns whether it has finished.
struct Sweep<'a, 'v, V> {
    session: &'a mut Session<'v, V>,
    of: Incarnation,
    table: &'a mut Table,
    /// The start of the table's log.
    start: Offset,
    aging: &'a Aging,
}

impl<V: View> Sweep<'_, '_, V> {
    fn page(&self, offsets: Range<Offset>) -> Result<Page, ViewError> {
        Page::current(&Pending::new(self.session, self.of), self.of, offsets, STEP)
    }

    fn remove(&mut self, row: &Row) -> Result<(), ViewError> {
        store::remove(self.session, (self.of, self.table), &row.key, row.offset)
    }

    /// Removes the rows below the table's first offset.
    fn clear(&mut self) -> Result<bool, ViewError> {
        let from = self.table.state_mut().cleared_to;
        let to = self.table.first_offset();
        let page = self.page(from..to)?;
        page.rows.iter().try_for_each(|row| self.remove(row))?;
        self.table.state_mut().cleared_to = page.next;
        Ok(page.next == to)
    }

    /// Forgets the deletions that left the log at least `keep_deletions_ms` ago.
    fn forget_deletions(&mut self) -> Result<bool, ViewError> {
        let keep_ms = self.table.limits.keep_deletions_ms;
        let is_over = |at| self.session.group.ages().reaches(at, keep_ms) <= self.session.now();
        let departures = self.table.state_mut().departures.iter();
        let to = departures.rev().find(|departure| is_over(departure.at)).map(|last| last.offset);
        let from = self.table.first_deletion.0;
        let Some(to) = to.filter(|to| from < *to && self.table.compacts()) else { return Ok(true) };
        let page = self.page(from..to)?;
        page.rows.iter().filter(|row| row.deleted).try_for_each(|row| self.remove(row))?;
        self.table.first_deletion.0 = page.next;
        Ok(page.next == to)
    }

    /// Adds up the sizes of the rows below the log's start.
    fn measure(&mut self) -> Result<bool, ViewError> {
        let from = self.table.state_mut().measured_to;
        let page = self.page(from..self.start)?;
        let state = self.table.state_mut();
        state.measured_bytes += page.rows.iter().map(|row| row.record.len() as u64).sum::<u64>();
        state.measured_to = page.next;
        Ok(page.next == self.start)
    }

    /// Deletes the oldest rows while they exceed a limit. The first offset passes only deleted
    /// rows, because a consumer below it is told that it has missed records.
    fn enforce(&mut self, limits: RowLimits, log_bytes: u64) -> Result<bool, ViewError> {
        if limits.max_age_ms.or(limits.max_bytes).is_none() {
            return Ok(true);
        }
        let from = self.table.first_offset().max(self.table.state_mut().oldest.offset);
        let view = Pending::new(self.session, self.of);
        let page = self.page(from..self.start)?;
        let page = page.with_replaced(&view, self.of, from..self.start, STEP)?;
        for row in &page.rows {
            let head = store::head(self.session, (self.of, self.table), &row.key)?;
            let current = head.is_some_and(|head| head.offset == row.offset).then_some(row);
            let state = self.table.state_mut();
            let bytes = current.map_or(0, |row| row.record.len() as u64);
            state.oldest = Oldest { offset: row.offset, timestamp: row.timestamp, bytes };
            let size = log_bytes + state.measured_bytes;
            let due = limits.due(state.oldest, size, self.session.group.ages_in(self.aging));
            if due.is_none_or(|due| due > self.session.now()) {
                return Ok(true);
            }
            state.cleared_to = after(row);
            self.table.delete_before(after(row));
            current.map_or(Ok(()), |row| self.remove(row))?;
        }
        self.table.state_mut().oldest = Oldest { offset: page.next, ..Oldest::default() };
        Ok(page.next == self.start)
    }
}
