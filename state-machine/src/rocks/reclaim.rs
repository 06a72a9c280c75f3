//! Deletes trimmed batches in bulk, and finds the ranges of keys that are worth a compaction (docs/adr/0043).
//!
//! A trim only moves the start in its log's row. Deleting the batches below that start is safe for three reasons:
//! - The start is read from RocksDB itself, which flushes writes in their order. So a crash can't leave the deletion
//!   with an earlier start.
//! - A view is a snapshot of RocksDB, and doesn't see the deletion.
//! - Apply deletes a range of a log's batches before it stores any below the start. The deletion is written between two
//!   applies, and skips the logs for which that has happened since their starts were read.

use std::ops::ControlFlow::{Break, Continue};

use rocksdb::{Range, WriteBatch};

use super::{
    Store, StoreError, error,
    garbage::{LITTLE, Round},
    view::Live,
};
use crate::{
    keys::{self, BATCH, Key, OF_PRODUCERS, OF_TABLE},
    read::Reader,
    store::Load,
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

/// What a log's row says about the keys that it uses.
struct Log {
    incarnation: Incarnation,
    start: Offset,
    is_table: bool,
}

impl Log {
    fn of(meta: &LogMeta) -> Self {
        Self {
            incarnation: meta.incarnation,
            start: meta.start_offset,
            is_table: meta.table.is_some(),
        }
    }

    /// A batch has its last offset in its key, so the one that holds the start is not in this range.
    fn trimmed(&self) -> (Key, Key) {
        let from = keys::of_incarnation(BATCH, self.incarnation);
        (from, keys::batches_from(self.incarnation, self.start))
    }
}

/// The deletions and compactions of a round.
pub(super) struct Plan {
    /// The logs that have batches below their starts.
    trimmed: Vec<Log>,
    ranges: Vec<(Key, Key)>,
}

impl Plan {
    fn new(view: &impl View, round: Round) -> Result<Self, ViewError> {
        let mut logs =
            if round.has_all_logs { all_logs(view)? } else { logs(view, &round.trimmed)? };
        let mut ranges = if round.has_all_logs {
            unused(&logs)
        } else {
            logs.iter().map(Log::trimmed).collect()
        };
        let whole = |prefix: Key| (prefix.clone(), keys::after_incarnation_of(&prefix));
        ranges.extend(round.rewritten.into_iter().map(whole));
        logs.retain(|log| {
            let (from, to) = log.trimmed();
            // Keys that can't be read have to be deleted too.
            log.start > Offset(0) && view.first_key(&from, &to) != Ok(None)
        });
        Ok(Self { trimmed: logs, ranges })
    }
}

/// The logs among these that still exist.
fn logs(view: &impl View, incarnations: &[Incarnation]) -> Result<Vec<Log>, ViewError> {
    let reader = Reader::new(view)?;
    let mut logs = Vec::new();
    for incarnation in incarnations {
        logs.extend(reader.stored_log(*incarnation)?.as_ref().map(Log::of));
    }
    Ok(logs)
}

/// Sorted by incarnation.
fn all_logs(view: &impl View) -> Result<Vec<Log>, ViewError> {
    let mut logs = Vec::new();
    let mut decoded = Ok(());
    view.scan(&[keys::LOG], &[keys::LOG + 1], &mut |_, row| {
        decoded = LogMeta::decode(row).map(|meta| logs.push(Log::of(&meta)));
        if decoded.is_ok() { Continue(()) } else { Break(()) }
    })?;
    decoded.map_err(ViewError::damaged("the row of a log"))?;
    logs.sort_unstable_by_key(|log| log.incarnation);
    Ok(logs)
}

/// All ranges of batches, producers and tables' rows that hold nothing live, and may have held something. They are only
/// compacted, never deleted: a new log may have its keys in one by then.
fn unused(all_logs: &[Log]) -> Vec<(Key, Key)> {
    let mut ranges = Vec::new();
    let mut from = Key::from_slice(&[BATCH]);
    for log in all_logs {
        let (first, start) = log.trimmed();
        if log.start > Offset(0) || from != first {
            ranges.push((from, start));
        }
        from = keys::after_incarnation(BATCH, log.incarnation);
    }
    ranges.push((from, Key::from_slice(&[BATCH + 1])));
    for table in OF_PRODUCERS.into_iter().chain(OF_TABLE) {
        let mut from = Key::from_slice(&[table]);
        for log in all_logs.iter().filter(|log| log.is_table || OF_PRODUCERS.contains(&table)) {
            ranges.push((from, keys::of_incarnation(table, log.incarnation)));
            from = keys::after_incarnation(table, log.incarnation);
        }
        ranges.push((from, Key::from_slice(&[table + 1])));
    }
    ranges
}

impl Store {
    /// The plain bytes of the batches that were trimmed since the last bulk deletion. Reads nothing.
    #[must_use]
    pub fn trimmed_bytes(&self) -> u64 {
        self.garbage.lock().trimmed_bytes()
    }

    /// Makes the next [`Self::reclaim`] or [`Self::reclaim_all`] delete all trimmed batches, however few they are.
    pub fn expedite_reclaim(&self) {
        self.garbage.lock().expedite();
    }

    /// Deletes the trimmed batches if that is due, and returns the ranges to compact. The caller holds `collecting`.
    pub(super) fn delete_garbage(&self, load: Load) -> Result<Vec<(Key, Key)>, StoreError> {
        let deleted = self.plan_round(load).and_then(|plan| self.delete_trimmed(plan));
        deleted.inspect_err(|_| self.garbage.lock().lost())
    }

    /// Reads without the writer's lock, because apply must not wait for the disk.
    pub(super) fn plan_round(&self, load: Load) -> Result<Plan, StoreError> {
        let file_bytes = self.approximate_disk_bytes();
        let round = self.garbage.lock().take(load, file_bytes);
        let mut plan = Plan::new(&Live(&self.db), round).map_err(error::view(&self.dir))?;
        // Most logs have a few producers, which are not worth a compaction.
        let is_large = |from: &Key, to: &Key| {
            self.db.get_approximate_sizes(&[Range::new(from, to)]).iter().sum::<u64>() >= LITTLE
        };
        plan.ranges.retain(|(from, to)| !OF_PRODUCERS.contains(&from[0]) || is_large(from, to));
        Ok(plan)
    }

    pub(super) fn delete_trimmed(&self, plan: Plan) -> Result<Vec<(Key, Key)>, StoreError> {
        if plan.trimmed.is_empty() {
            return Ok(plan.ranges);
        }
        // Apply must not wait for a write that stalls. On a full disk this fails instead.
        if self.may_stall() {
            self.flush()?;
        }
        let _writer = self.writer.lock();
        let mut batch = WriteBatch::default();
        let mut garbage = self.garbage.lock();
        for log in &plan.trimmed {
            if garbage.was_rewritten(log.incarnation) {
                garbage.postpone(log.incarnation);
            } else {
                let (from, to) = log.trimmed();
                batch.delete_range(from, to);
            }
        }
        drop(garbage);
        self.db.write_opt(batch, &self.unlogged).map_err(error::rocks(&self.dir))?;
        Ok(plan.ranges)
    }
}
