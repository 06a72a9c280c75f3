//! Where reads and tails get their batches: from memory if they are recent, otherwise from the state.

use quorate_state_machine::{
    outcome::LogDescription,
    read::{LogRange, StoredBatch},
    store::ReadView,
    types::{Incarnation, Offset, TimestampMs},
};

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
    group: &'a GroupState,
    repair: &'a Repair,
    state: Option<(&'a ReadView, &'a LogDescription)>,
    metrics: &'a Metrics,
}

impl<'a> Source<'a> {
    pub(super) fn memory(
        context: &'a Context,
        replica: &'a Replica,
        incarnation: Incarnation,
    ) -> Self {
        let group = replica.group().state();
        Self { incarnation, group, repair: &context.repair, state: None, metrics: &context.metrics }
    }

    /// `log` is the description in `state`.
    pub(super) fn with_state(self, state: &'a ReadView, log: &'a LogDescription) -> Self {
        assert_eq!(log.incarnation, self.incarnation, "a source serves one incarnation of a log");
        Self { state: Some((state, log)), ..self }
    }

    /// The offset of the first record of this time or later; the end of the log if there is none.
    pub(super) fn seek(&self, time: TimestampMs) -> Result<Option<Offset>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        let found = state.offset_for_timestamp(log, time)?;
        Ok(Some(found.unwrap_or(log.next_offset).max(log.start_offset)))
    }

    /// The same by the records' own timestamps.
    pub(super) fn seek_record_time(&self, time_ms: i64) -> Result<Option<Offset>, ApiError> {
        let Some((state, log)) = self.state else { return Ok(None) };
        let found = runtime::in_place(|| state.offset_for_record_time(log, time_ms))?;
        Ok(Some(found.unwrap_or(log.next_offset)))
    }

    /// The batches from `from` to `to` (exclusive) that fit into `max_bytes`, but at least one. The log has `from`.
    pub(super) fn batches(
        &self,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<Option<Vec<StoredBatch>>, ApiError> {
        if let Some(batches) = self.group.recent().batches(self.incarnation, from, to, max_bytes) {
            self.metrics.batches_read("memory", batches.len());
            return Ok(Some(batches));
        }
        let Some((state, log)) = self.state else { return Ok(None) };
        let read = state.find_batches(self.incarnation, from, to, max_bytes).and_then(|found| {
            if found.on_disk() { runtime::in_place(|| found.read()) } else { found.read() }
        });
        let range = LogRange { log: self.incarnation, offsets: from..to };
        let batches = read.or_else(|error| {
            self.repair.read_around(self.group, state, &range, max_bytes, error)
        })?;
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
