//! Decides when to flush the state, when to take a snapshot, and how much of the Raft log to keep.
//! The decision is a pure function of sizes in bytes and of the followers' progress; a task carries
//! it out.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::types::LogIndex;

use super::{
    backlog,
    catching_up::{CatchingUp, Progress},
    group::{Group, Role},
};
use crate::{fitness::Fitness, log_store::GroupLog, runtime};

/// Time between decisions. The log grows far less than any sensible `retain_bytes` in a second.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// Bytes of log kept for slow followers. One that needs older entries gets a snapshot.
    pub retain_bytes: u64,
    /// Longest time between two flushes of the state. Bounds how much a restart has to apply again.
    pub flush_interval: Duration,
}

/// The input of a decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Input {
    /// Bytes of applied entries that are not in the newest snapshot.
    bytes_since_snapshot: u64,
    /// The last entry of the newest snapshot.
    snapshot_index: u64,
    purged_index: u64,
    /// On a leader, the last entry that every replica has. `None` elsewhere, because the progress
    /// of other replicas is unknown.
    matched_by_all: Option<u64>,
    /// After a purge up to here, [`Rule::retain_bytes`] of log are left.
    beyond_retention: u64,
    /// After a purge up to here, a quarter of that is left.
    beyond_short_tail: u64,
    /// A replica that is catching up needs the entries after this one, now or soon.
    catching_up: Option<u64>,
    /// After a purge up to here, [`CATCH_UP_FACTOR`] times [`Rule::retain_bytes`] of log are left.
    beyond_catch_up: u64,
}

/// The log is kept for a replica that makes progress, up to this many times [`Rule::retain_bytes`].
/// So disk use stays bounded. A replica that needs more than that is too slow for the load.
const CATCH_UP_FACTOR: u64 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Plan {
    snapshot: bool,
    purge_upto: Option<u64>,
}

/// - Take a snapshot when half of [`Rule::retain_bytes`] was written since the last one, so that
///   there is always one that allows a purge.
/// - Never purge entries that are not in the snapshot.
/// - Always keep a quarter of [`Rule::retain_bytes`], for replicas that restart. Of older entries,
///   purge those that every replica has. Beyond [`Rule::retain_bytes`], purge entries even if a
///   slow follower needs them: it will get the snapshot. For a replica that is catching up
///   ([`super::catching_up`]), keep up to [`CATCH_UP_FACTOR`] times as much.
fn plan(rule: &Rule, input: &Input) -> Plan {
    let snapshot = input.bytes_since_snapshot >= rule.retain_bytes / 2;
    let held_by_all = match input.matched_by_all {
        Some(matched) => input.beyond_short_tail.min(matched),
        None => 0,
    };
    let beyond = match input.catching_up {
        Some(needs) => input.beyond_retention.min(needs).max(input.beyond_catch_up),
        None => input.beyond_retention,
    };
    let upto = held_by_all.max(beyond).min(input.snapshot_index);
    Plan { snapshot, purge_upto: (upto > input.purged_index).then_some(upto) }
}

/// How much of a snapshot should have arrived when the log after it has `bytes`: nothing within
/// the usual retention, and everything at half of the log that is kept for the receiver. The other
/// half is left for installing the snapshot and catching up.
fn due_percent(rule: &Rule, bytes: u64) -> u32 {
    let span = rule.retain_bytes * (CATCH_UP_FACTOR / 2 - 1);
    (bytes.saturating_sub(rule.retain_bytes).min(span) * 100 / span.max(1)) as u32
}

/// Sizes of a group's Raft log.
pub trait LogSize: Send + Sync + 'static {
    /// See [`GroupLog::bytes_between`].
    fn bytes_between(&self, after: u64, upto: u64) -> u64;
    /// See [`GroupLog::index_keeping`].
    fn index_keeping(&self, bytes: u64) -> u64;
}

impl LogSize for GroupLog {
    fn bytes_between(&self, after: u64, upto: u64) -> u64 {
        Self::bytes_between(self, after, upto)
    }

    fn index_keeping(&self, bytes: u64) -> u64 {
        Self::index_keeping(self, bytes)
    }
}

fn observe(
    group: &Group,
    log: &impl LogSize,
    rule: &Rule,
    transfers: &CatchingUp,
    progress: &mut Progress,
) -> Input {
    let v = group.vitals();
    transfers.set_due(|index| due_percent(rule, log.bytes_between(index, v.applied_index.0)));
    let me = group.node_id();
    let others_matched = v.matched.iter().filter(|(id, _)| **id != me);
    let moving = progress.lowest_moving(others_matched.map(|(id, index)| (*id, index.0)));
    let others = v.voters.iter().chain(&v.learners).filter(|id| v.matched.contains_key(id));
    let matched_by_all = match v.role {
        Role::Leader => {
            let known: Vec<u64> = others.map(|id| v.matched[id].0).collect();
            // openraft lists every replica of the membership, including the leader.
            (known.len() == v.voters.len() + v.learners.len())
                .then(|| known.into_iter().min().unwrap_or(0))
        }
        _ => None,
    };
    Input {
        bytes_since_snapshot: log.bytes_between(v.snapshot_index.0, v.applied_index.0),
        snapshot_index: v.snapshot_index.0,
        purged_index: v.purged_index.0,
        matched_by_all,
        beyond_retention: log.index_keeping(rule.retain_bytes),
        beyond_short_tail: log.index_keeping(rule.retain_bytes / 4),
        catching_up: transfers.lowest_transfer().into_iter().chain(moving).min(),
        beyond_catch_up: log.index_keeping(rule.retain_bytes * CATCH_UP_FACTOR),
    }
}

/// Decides and acts for one group until its core stops.
pub async fn run(
    group: Group,
    log: impl LogSize,
    rule: Rule,
    transfers: CatchingUp,
    fitness: Arc<Fitness>,
) {
    let mut progress = Progress::default();
    let mut last_flush = runtime::now();
    loop {
        runtime::next_beat(INTERVAL).await;
        if group.vitals().stopped.is_some() {
            return;
        }
        backlog::decide(&group, &log, rule.retain_bytes * CATCH_UP_FACTOR, &fitness);
        if last_flush.elapsed() >= rule.flush_interval {
            let store = group.store();
            if let Err(error) = runtime::blocking(move || store.flush()).await {
                // RocksDB refuses all writes after this, and apply will report that.
                tracing::error!(group = group.id.0, %error, "flushing the state machine failed");
            }
            last_flush = runtime::now();
        }
        let plan = plan(&rule, &observe(&group, &log, &rule, &transfers, &mut progress));
        let result = async {
            if plan.snapshot {
                group.trigger_snapshot().await?;
            }
            if let Some(upto) = plan.purge_upto {
                assert!(upto <= group.state().snapshot_index(), "a snapshot covers what is purged");
                tracing::debug!(group = group.id.0, upto, "purging the Raft log");
                group.purge(LogIndex(upto)).await?;
            }
            Ok::<_, String>(())
        };
        if let Err(why) = result.await {
            tracing::info!(group = group.id.0, why, "compaction ends with its group");
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULE: Rule = Rule { retain_bytes: 1000, flush_interval: Duration::from_secs(10) };

    #[test]
    fn a_snapshot_after_half_the_retention() {
        let input = Input { bytes_since_snapshot: 499, ..Input::default() };
        assert!(!plan(&RULE, &input).snapshot);
        let input = Input { bytes_since_snapshot: 500, ..Input::default() };
        assert!(plan(&RULE, &input).snapshot);
    }

    #[test]
    fn never_beyond_the_snapshot() {
        let input = Input {
            snapshot_index: 10,
            beyond_retention: 50,
            beyond_short_tail: 80,
            matched_by_all: Some(90),
            ..Input::default()
        };
        assert_eq!(plan(&RULE, &input).purge_upto, Some(10));
    }

    #[test]
    fn the_log_is_kept_for_a_replica_that_catches_up_within_bounds() {
        let mut input = Input {
            snapshot_index: 100,
            beyond_retention: 80,
            beyond_short_tail: 90,
            matched_by_all: Some(3),
            catching_up: Some(30),
            ..Input::default()
        };
        assert_eq!(plan(&RULE, &input).purge_upto, Some(30), "its snapshot ends there");
        input.beyond_catch_up = 50;
        assert_eq!(plan(&RULE, &input).purge_upto, Some(50), "but not without a limit");
        input.catching_up = None;
        assert_eq!(plan(&RULE, &input).purge_upto, Some(80));
    }

    #[test]
    fn the_floor_for_slow_followers_yields_only_to_the_retention() {
        let mut input = Input {
            snapshot_index: 100,
            beyond_retention: 20,
            beyond_short_tail: 80,
            matched_by_all: Some(90),
            ..Input::default()
        };
        assert_eq!(plan(&RULE, &input).purge_upto, Some(80), "a short tail stays for restarts");
        input.matched_by_all = Some(40);
        assert_eq!(plan(&RULE, &input).purge_upto, Some(40), "a slow follower still gets entries");
        input.matched_by_all = Some(3);
        assert_eq!(plan(&RULE, &input).purge_upto, Some(20), "a very slow one gets the snapshot");
        input.matched_by_all = None;
        assert_eq!(plan(&RULE, &input).purge_upto, Some(20), "a follower knows only its own log");
        input.purged_index = 20;
        assert_eq!(plan(&RULE, &input).purge_upto, None);
    }
}
