//! Bounds the entries that a replica stores while it waits for a repair.
//!
//! Such a replica purges nothing, so its entries keep all segments that the node writes. Past a limit
//! it is *backlogged*, and tells its peers. Then one of two things keeps its log from growing:
//! - If the other voters are a majority, it takes no more entries, and the log moves those that it has
//!   (`log_store::resting`).
//! - Otherwise the leader refuses appends, as it does while disks are full. Other commands still commit,
//!   because the repair may be waiting for one of them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use super::{compaction::LogSize, group::Group};
use crate::{
    fitness::{Fitness, group_set},
    member::NodeId,
};

/// Updates the replica's signals. `limit_bytes` counts what all groups have written to the node's log.
pub(super) fn decide(group: &Group, log: &impl LogSize, limit_bytes: u64, fitness: &Fitness) {
    let signals = &group.state().damage;
    let vitals = group.vitals();
    let kept_bytes = log.bytes_between(vitals.snapshot_index.0, vitals.last_log_index.0);
    // Moving the entries makes them look fewer.
    let is_over_limit = kept_bytes > limit_bytes || signals.is_backlogged.load(Ordering::Acquire);
    let is_backlogged = is_over_limit && signals.blocks_apply.load(Ordering::Acquire);
    signals.is_backlogged.store(is_backlogged, Ordering::Release);

    let reports = fitness.of_peers();
    let mut has_backlog = false;
    let mut others = BTreeSet::<NodeId>::new();
    for voter in vitals.voters {
        let reported = match reports.get(&voter) {
            _ if voter == group.node_id() => Some(is_backlogged),
            report => report.map(|report| group_set::contains(&report.backlogged, group.id)),
        };
        has_backlog |= reported == Some(true);
        if reported == Some(false) {
            others.insert(voter);
        }
    }
    let refuses_appends = has_backlog && !group.is_majority(&others);
    if turns_on(&signals.refuses_appends, refuses_appends) {
        tracing::warn!(group = group.id.0, "appends are refused until a replica is repaired");
    }
    if turns_on(&signals.refuses_entries, is_backlogged && !refuses_appends) {
        tracing::warn!(group = group.id.0, "the replica takes no more entries until its repair");
    }
}

/// Sets a signal, and returns whether that has turned it on.
fn turns_on(signal: &AtomicBool, is_on: bool) -> bool {
    !signal.swap(is_on, Ordering::AcqRel) && is_on
}
