//! Where reads and tails get their batches: from memory if they are recent, otherwise from the state.

use std::ops::Range;

use quorate_state_machine::{
    limits::SEARCH_PAGE_BYTES,
    outcome::LogDescription,
    read::{CompactedPage, LogRange, StoredBatch},
    store::ReadView,
    types::{Incarnation, Offset, TimestampMs},
    view::ViewError,
};

use super::table::check_is_complete;
use crate::{
    api::{context::Context, errors::ApiError},
    observe::Metrics,
    raft::state_machine::GroupState,
    repair::Repair,
    replicas::Replica,
    runtime,
};

/// The batches of one log. Without a view of the state, it has only those in memory, and its methods return `None`
/// for anything else.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    incarnation: Incarnation,
    shown: Incarnation,
    group: &'a GroupState,
    repair: &'a Repair,
    state: Option<(&'a ReadView, &'a LogDescription)>,
    pub start_offset: Offset,
    pub metrics: &'a Metrics,
}

impl<'a> Source<'a> {
    pub(super) fn memory(context: &'a Context, replica: &'a Replica, log: &LogDescription) -> Self {
        let group = replica.group().state();
        Self {
            incarnation: log.incarnation,
            shown: log.shown(),
            group,
            repair: &context.repair,
            state: None,
            start_offset: log.start_offset,
            metrics: &context.metrics,
        }
    }

    /// `log` is the description in `state`.
    pub(super) fn with_state(self, state: &'a ReadView, log: &'a LogDescription) -> Self {
        assert_eq!(log.incarnation, self.incarnation, "a source serves one incarnation of a log");
        Self { state: Some((state, log)), ..self }
    }

    pub(super) fn has_state(&self) -> bool {
        self.state.is_some()
    }

    /// The offset of the first record of this time or later; the end of the log if there is none.
    pub(super) fn seek(&self, time: TimestampMs) -> Result<Option<Offset>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        let found = self.search(state, log, time)?;
        Ok(Some(found.unwrap_or(log.next_offset).max(log.start_offset)))
    }

    /// The same by the records' own timestamps.
    pub(super) fn seek_record_time(&self, time_ms: i64) -> Result<Option<Offset>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        let found = runtime::in_place(|| {
            let by_batch = self.search(state, log, TimestampMs(time_ms.try_into().unwrap_or(0)))?;
            let read = |from, to| self.stored(state, from, to, SEARCH_PAGE_BYTES);
            state.offset_for_record_time_with(log, time_ms, by_batch, &read)
        })?;
        Ok(Some(found.unwrap_or(log.next_offset)))
    }

    /// Where the compacted records of this time or later begin.
    pub(super) fn seek_compacted(&self, time: TimestampMs) -> Result<Option<Offset>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        Ok(Some(runtime::in_place(|| state.compacted_since(log, time))?))
    }

    /// Whether there is a compacted record from this offset on.
    pub(super) fn has_compacted(&self, from: Offset) -> Result<Option<bool>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        Ok(Some(state.first_compacted(log, from)?.is_some()))
    }

    /// Compacted records with these offsets. The page is empty only if it reaches their end.
    pub(super) fn compacted(
        &self,
        offsets: Range<Offset>,
        max_records: usize,
        max_bytes: usize,
    ) -> Result<Option<CompactedPage>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        assert!(offsets.start >= log.rows_from(), "deleted rows are never skipped silently");
        check_is_complete(log)?;
        let page = runtime::in_place(|| state.compacted(log, offsets, max_records, max_bytes))?;
        self.metrics.batches_read("disk", page.batches.len());
        Ok(Some(page))
    }

    /// Searches by the batches' keys. If one is damaged, it searches by whole batches, which other
    /// copies can supply.
    fn search(
        &self,
        state: &ReadView,
        log: &LogDescription,
        time: TimestampMs,
    ) -> Result<Option<Offset>, ViewError> {
        let damage = match state.offset_for_timestamp(log, time) {
            Err(error) if error.is_damage() => error,
            found => return found,
        };
        let mut low = log.start_offset;
        let mut high = log.next_offset;
        while low < high {
            let middle = Offset(low.0.midpoint(high.0));
            match self.stored(state, middle, Offset(middle.0 + 1), 0)?.first() {
                Some(batch) if batch.timestamp >= time => high = batch.first_offset,
                Some(batch) => low = batch.next_offset(),
                None => return Err(damage),
            }
        }
        Ok((low < log.next_offset).then_some(low))
    }

    /// Batches from the state, or from another copy if they are damaged there.
    fn stored(
        &self,
        state: &ReadView,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<Vec<StoredBatch>, ViewError> {
        let read = state.batches(self.incarnation, from, to, max_bytes);
        let range = LogRange { log: self.incarnation, offsets: from..to };
        read.or_else(|error| self.repair.read_around(self.group, state, &range, max_bytes, error))
    }

    /// The batches from `from` to `to` (exclusive) that fit into `max_bytes`, but at least one. The log has `from`.
    pub(super) fn batches(
        &self,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<Option<Vec<StoredBatch>>, ApiError> {
        let recent = self.group.recent();
        if let Some(batches) =
            recent.batches_shown_as(self.incarnation, self.shown, from..to, max_bytes)
        {
            self.metrics.batches_read("memory", batches.len());
            return Ok(Some(batches));
        }
        let Some((state, log)) = self.state else { return Ok(None) };
        let batches = self.stored(state, from, to, max_bytes)?;
        self.metrics.batches_read("disk", batches.len());
        if batches.is_empty() {
            return Err(ApiError::corrupt(format!(
                "log {:?} should have records from offset {from} on, but this node has none. Ask \
                 another node, and have the damage examined with `quorate verify --deep`",
                log.name.as_str(),
            )));
        }
        Ok(Some(batches))
    }
}

/// For the answers of a source with a view of the state.
pub(super) const COMPLETE: &str = "a source with a view of the state has every batch";
