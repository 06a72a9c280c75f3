//! When a table needs its next step of compaction. It follows from the row of the table's log, so
//! it is derived whenever that row is stored.

use bytes::Bytes;

use super::{
    Compaction, Policy,
    state::{Departure, Oldest},
};
use crate::{
    apply::Session,
    clock::Ages,
    keys::{self, Key},
    retention::{AT_ONCE, OnFull},
    table::Table,
    types::{Offset, TimestampMs},
    values::{GroupMeta, LogMeta},
    view::View,
};

/// Departures within this fraction of `keep_deletions_ms` are merged into the later one.
const PERIODS: u64 = 8;

/// A time of `keep_deletions_ms` touches one more period, and the sweep may lag by another.
const MAX_DEPARTURES: usize = PERIODS as usize + 2;

/// The limits beyond which rows below the log's start are deleted.
#[derive(Clone, Copy, Default)]
pub(super) struct RowLimits {
    pub max_age_ms: Option<u64>,
    /// In plain bytes. A row has no sent size, so a topic's limit is scaled by its mean ratio.
    pub max_bytes: Option<u64>,
}

impl RowLimits {
    /// A mirror deletes only what its source has deleted. A restored log deletes nothing until its
    /// retention is turned on.
    pub(super) fn of(log: &LogMeta) -> Self {
        let retained = log.retained.filter(|_| log.mirroring.copy.is_none());
        let Some((retained, table)) = retained.zip(log.table.as_ref()) else {
            return Self::default();
        };
        let retention = retained.retention;
        let limits = match table.policy() {
            Policy::Compact => Self::default(),
            Policy::CompactAndDelete { max_age_ms, max_bytes } => Self { max_age_ms, max_bytes },
            Policy::Delete => Self {
                max_age_ms: retention.max_age_ms,
                max_bytes: retention.max_bytes.filter(|_| retention.on_full == OnFull::TrimOldest),
            },
        };
        Self { max_bytes: limits.max_bytes.map(|max| log.plain_equivalent(max)), ..limits }
    }

    /// When the oldest row of a partition of `bytes` bytes is deleted. As in Kafka, a limit on the
    /// size never takes a partition below it.
    pub(super) fn due(self, row: Oldest, bytes: u64, ages: Ages<'_>) -> Option<TimestampMs> {
        match self.max_bytes.is_some_and(|max| bytes.saturating_sub(row.bytes) >= max) {
            true => Some(AT_ONCE),
            false => self.max_age_ms.map(|age| ages.reaches(row.timestamp, age)),
        }
    }
}

/// The log's entry in the list of due tables.
pub(crate) fn key(log: &LogMeta) -> Option<Key> {
    let due = log.table.as_ref()?.compaction.as_ref()?.due?;
    Some(keys::compaction_due(due, log.incarnation))
}

/// Updates the schedule for a log that is about to be stored, or deleted (`None`). `listed` is the
/// [`key`] of the stored log.
pub(crate) fn update<V: View>(
    session: &mut Session<'_, V>,
    listed: Option<Key>,
    log: Option<&mut LogMeta>,
) {
    let wanted = log.and_then(|log| {
        let table = log.table.as_deref_mut().filter(|table| table.compaction.is_some())?;
        // As in Kafka, a topic keeps its last record, by which consumers notice the end.
        let kept = Offset(log.next_offset.0.saturating_sub(table.is_topic().into()));
        note_departure(table, Departure { offset: log.start_offset.min(kept), at: session.now() });
        let due = due(log, &session.group);
        log.table.as_deref_mut()?.state_mut().due = due;
        key(log)
    });
    if listed != wanted {
        listed.into_iter().for_each(|key| session.set_row(key, None));
        wanted.into_iter().for_each(|key| session.set_row(key, Some(Bytes::new())));
    }
}

fn note_departure(table: &mut Table, new: Departure) {
    let first_deletion = (table.deletions > 0).then_some(table.first_deletion.0);
    let period_ms = table.limits.keep_deletions_ms.div_ceil(PERIODS).max(1);
    let departures = &mut table.state_mut().departures;
    let is_full = departures.len() >= MAX_DEPARTURES;
    match departures.last_mut() {
        Some(last) if last.offset >= new.offset => {}
        Some(last) if is_full || last.at.0 / period_ms == new.at.0 / period_ms => *last = new,
        _ => departures.push(new),
    }
    departures.retain(|departure| first_deletion.is_some_and(|first| first < departure.offset));
}

fn due(log: &LogMeta, group: &GroupMeta) -> Option<TimestampMs> {
    let table = log.table.as_deref()?;
    let state = adopted_and_complete(log)?;
    let start = log.start_offset;
    let limits = RowLimits::of(log);
    let has_rows = state.oldest.offset.max(table.first_offset()) < start;
    if table.due_backlog().is_some()
        || state.move_from.is_some()
        || state.replaced > 0 && state.first_successor < start
        || state.cleared_to < table.first_offset()
        || has_rows && limits.max_bytes.is_some() && state.measured_to < start
    {
        return Some(AT_ONCE);
    }
    let departure = state.departures.first().filter(|_| table.compacts());
    let forgets =
        departure.map(|first| group.ages().reaches(first.at, table.limits.keep_deletions_ms));
    let bytes = log.stored_bytes() + state.measured_bytes;
    let deletes = limits.due(state.oldest, bytes, group.ages_in(&log.aging)).filter(|_| has_rows);
    forgets.into_iter().chain(deletes).min()
}

/// The state of a table that may take steps. An unfinished copy may still get older rows.
pub(super) fn adopted_and_complete(log: &LogMeta) -> Option<&Compaction> {
    let table = log.table.as_ref().filter(|table| !table.incomplete && log.copying.is_none());
    table?.compaction.as_ref()
}
