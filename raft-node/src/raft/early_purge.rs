//! Purges the Raft log sooner than `compaction` would, where that frees a full disk.
//!
//! That rule counts written bytes, and nothing is written to a full disk. There are two cases:
//! - This node is full. The log's segments may hold deleted records.
//! - A follower has no space for the entries before a deletion, but enough for the state after it.
//!   Without those entries, the leader sends it a snapshot.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::types::LogIndex;

use super::{
    catching_up::CatchingUp,
    group::{Group, GroupVitals},
};
use crate::{
    disk::{
        health::{Disks, Health},
        reserve::Reserve,
    },
    log_store::GroupLog,
    runtime,
};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The log is kept for a follower that has answered within this time, which covers a restart.
const MAX_SILENCE: Duration = Duration::from_secs(10);

/// The task of one group.
pub struct EarlyPurge {
    pub group: Group,
    /// `None` if the log is not in files.
    pub log: Option<GroupLog>,
    pub reserve: Arc<Reserve>,
    pub disks: Arc<Disks>,
    pub transfers: CatchingUp,
}

impl EarlyPurge {
    /// Runs until the group's core stops.
    pub async fn run(self) {
        let Some(log) = &self.log else { return };
        let mut applied_before = LogIndex(0);
        loop {
            runtime::next_beat(CHECK_EVERY).await;
            let vitals = self.group.vitals();
            let wanted = self.wanted(log, &vitals, applied_before);
            applied_before = vitals.applied_index;
            let wanted = wanted.unwrap_or_default();
            // While entries arrive, the snapshot is always a little older than what is wanted.
            let possible = wanted.min(vitals.snapshot_index);
            if possible > vitals.purged_index && self.group.purge(possible).await.is_err() {
                return;
            }
            let needs_snapshot = wanted > possible.max(vitals.purged_index);
            if needs_snapshot && self.group.trigger_snapshot().await.is_err() {
                return;
            }
            if vitals.stopped.is_some() {
                return;
            }
        }
    }

    /// The last entry to purge. `applied_before` is the applied index at the previous check.
    fn wanted(
        &self,
        log: &GroupLog,
        vitals: &GroupVitals,
        applied_before: LogIndex,
    ) -> Option<LogIndex> {
        if !self.reserve.is_full() && vitals.matched.values().all(|at| *at >= applied_before) {
            return None;
        }
        let sealed = self.reserve.is_full().then(|| log.last_sealed_index());
        let mut wanted = sealed.flatten().map(LogIndex);
        let transfer = self.transfers.lowest_transfer().map(LogIndex);
        let mut limit = transfer.unwrap_or(vitals.applied_index).min(vitals.applied_index);
        let state_fits = |free: u64| self.group.store().approximate_disk_bytes() <= free / 2;
        for (node, member) in self.group.members().nodes {
            // A follower that lacks purged entries needs a snapshot anyway.
            let Some(matched) = member.matched.filter(|at| *at >= vitals.purged_index) else {
                continue;
            };
            let disk = self.disks.of(node);
            if matched < applied_before && disk.last_free_bytes.is_some_and(state_fits) {
                wanted = wanted.max(Some(LogIndex(matched.0 + 1)));
            } else if disk.health != Health::Stalled
                && member.heard.is_some_and(|age| age <= MAX_SILENCE)
            {
                limit = limit.min(matched);
            }
        }
        wanted.map(|wanted| wanted.min(limit))
    }
}
