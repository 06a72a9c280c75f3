//! Resuming the rows of a table.
//!
//! Rows from an earlier attempt are older than the rest, and some may have been replaced or deleted
//! since. They are of use as long as the log still has the records that did so, because the round
//! stores those, and records take precedence over rows.

use std::collections::BTreeMap;

use quorate_proto::{copy::v1::HistoryPoint, v1::LogInfo};

use crate::format::{Block, UploadedRows};

/// The first rows of a table, without a hole.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) incarnation: u64,
    /// At least one.
    pub(super) blocks: Vec<Block>,
    /// The lowest [`UploadedRows::changed_from`] of the blocks.
    pub(super) changed_from: u64,
    /// The views that the blocks were read from, by group. A table may have moved in a split.
    pub(super) history: BTreeMap<u32, HistoryPoint>,
}

impl Run {
    pub(super) fn next_offset(&self) -> u64 {
        self.blocks.last().expect("a run has a block").next_offset
    }

    /// Whether a round can use these rows if its export has the batches from `batches_from` on. A
    /// node leaves the rows out under the same conditions: see `KnownLog.rows_changed_from`.
    pub(super) fn fits(&self, log: &LogInfo, batches_from: u64) -> bool {
        self.incarnation == log.incarnation
            && log.start_offset <= self.changed_from
            && self.next_offset() <= batches_from
    }
}

/// Adds the next note to the runs of the tables. As with batches, a run is given up only for one
/// that begins the table anew.
pub(super) fn add(runs: &mut BTreeMap<String, Run>, noted: UploadedRows) {
    let UploadedRows { log, incarnation, block, from_offset, changed_from, history } = noted;
    let Some(block) = block else { return };
    let history = history.map(|point| (point.group, point));
    if from_offset == 0 {
        let history = history.into_iter().collect();
        runs.insert(log, Run { incarnation, blocks: vec![block], changed_from, history });
    } else if let Some(run) = runs.get_mut(&log)
        && run.incarnation == incarnation
        && run.next_offset() == from_offset
    {
        run.blocks.push(block);
        run.changed_from = run.changed_from.min(changed_from);
        run.history.extend(history);
    }
}

/// The offset of the first record that can change the rows which a cut has of this table.
pub(crate) fn changed_from(table: &LogInfo) -> u64 {
    let cleanup = table.table.and_then(|table| table.limits?.cleanup);
    // A topic's rows may be behind the records that are still in its log.
    if cleanup.is_some() { table.start_offset } else { table.next_offset }
}
