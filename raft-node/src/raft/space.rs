//! Returns the space of trimmed and deleted records to the file system.
//!
//! Two things hold it: the state's files until a compaction or a sweep replaces them, and then the snapshot, whose files are hard
//! links to those. So a compaction is followed by a new snapshot.
//! The Raft log may have the same segments. Its newest one is sealed here, and `early_purge` frees
//! the others on a full disk.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::store::Load;

use super::{compaction::LogSize, group::Group, log_storage::RaftLog};
use crate::{disk::reserve::Reserve, layout::KnownLayout, runtime};

/// Pause between rounds while there is more to do, or the disk is full.
const SOON: Duration = Duration::from_secs(1);

/// Pause between rounds otherwise.
const LATER: Duration = Duration::from_secs(5);

/// Trimmed batches are deleted in bulk, but at least this often.
const TRIMMED_AT_MOST: Duration = Duration::from_secs(3600);

/// They are also deleted once they amount to this part of the group's share of the free space. A compaction
/// needs some of that space.
const TRIMMED_PART_OF_FREE: u64 = 4;

/// Below this many bytes a second, a group has time to free everything.
const IDLE_BYTES_PER_S: u64 = 64 << 10;

/// The snapshot is replaced if it alone keeps this many bytes: in an idle group, and under load.
const KEPT_IDLE: u64 = 1 << 20;
const KEPT_BUSY: u64 = 256 << 20;

/// Decides when trimmed batches are deleted although the store would wait for more.
struct Urgency {
    /// When that was last decided, or the replica has started.
    since: runtime::Instant,
}

impl Urgency {
    /// `free_bytes` is the group's share of the free space.
    fn check(&mut self, trimmed_bytes: u64, free_bytes: u64) -> bool {
        let is_urgent = self.since.elapsed() >= TRIMMED_AT_MOST
            || trimmed_bytes > free_bytes / TRIMMED_PART_OF_FREE;
        if is_urgent {
            self.since = runtime::now();
        }
        is_urgent
    }
}

/// Works for one of the groups in `layout` until its core stops. Under load, it frees space once per `busy_interval`.
pub async fn run(
    group: Group,
    layout: Arc<KnownLayout>,
    log: impl RaftLog + LogSize,
    reserve: Arc<Reserve>,
    busy_interval: Duration,
) {
    let (mut applied, mut looked) = (group.vitals().applied_index, runtime::now());
    let (mut reclaimed, mut more) = (runtime::now(), false);
    let mut urgency = Urgency { since: runtime::now() };
    loop {
        runtime::next_beat(SOON).await;
        let is_full = reserve.is_full();
        if !more && !is_full && looked.elapsed() < LATER.min(busy_interval) {
            continue;
        }
        let vitals = group.vitals();
        if vitals.stopped.is_some() {
            return;
        }
        let written = log.bytes_between(applied.0, vitals.applied_index.0);
        let is_idle = is_full || written <= IDLE_BYTES_PER_S * looked.elapsed().as_secs().max(1);
        (applied, looked, more) = (vitals.applied_index, runtime::now(), false);
        if !is_idle && reclaimed.elapsed() < busy_interval {
            continue;
        }
        reclaimed = runtime::now();
        let load = match (is_full, is_idle) {
            (true, _) => Load::DiskFull,
            (_, true) => Load::Idle,
            _ => Load::Busy,
        };
        let _turn = if is_full { Some(reserve.turn.lock().await) } else { None };
        let (state, free_bytes) = (group.state().clone(), reserve.free_bytes());
        let groups = u64::from(layout.get().groups());
        let is_urgent = urgency.check(state.store().trimmed_bytes(), free_bytes / groups);
        if is_urgent {
            state.store().expedite_reclaim();
        }
        let worth = if is_idle || is_urgent { KEPT_IDLE } else { KEPT_BUSY };
        // The groups share segments, so they all have to copy before one is free.
        let mut budget = free_bytes / 2 / groups;
        let needed = state.store().obstacles(load).copy_bytes;
        if is_full && needed > free_bytes / 4 * 3 {
            reserve.release();
        } else if is_full {
            budget = budget.max(needed);
        }
        let (freed, kept) = runtime::blocking(move || {
            // The previous step's files are removed first, or both would have to fit on the disk.
            if is_full && state.kept_by_snapshot() >= worth {
                return (Ok(true), worth);
            }
            let swept = state.store().sweep(load, budget);
            let freed = match is_idle {
                true => state.store().reclaim_all(free_bytes, is_full),
                false => state.store().reclaim().map(|()| false),
            };
            (swept.and_then(|more| Ok(more | freed?)), state.kept_by_snapshot())
        })
        .await;
        match freed {
            Ok(again) => more = again,
            Err(error) => {
                tracing::error!(group = group.id.0, %error, "can't free deleted space yet")
            }
        }
        if let Some((segment, log)) = group.store().obstacles(load).unsealed.zip(log.in_segments())
        {
            log.seal(segment);
            more = true;
        }
        if is_full && (needed > 0 || kept >= worth) {
            // The next group has to know what is left.
            reserve.next_check().await;
        }
        if kept >= worth && group.trigger_snapshot().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn trimmed_batches_wait_for_at_most_an_hour_and_only_while_there_is_space() {
        let mut urgency = Urgency { since: runtime::now() };
        assert!(!urgency.check(25, 100));
        assert!(urgency.check(26, 100));
        runtime::sleep(Duration::from_secs(3599)).await;
        assert!(!urgency.check(1, 100));
        runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!([urgency.check(1, 100), urgency.check(1, 100)], [true, false]);
    }
}
