//! Knows which replicas are catching up, so that the log entries that they need next are not
//! purged.
//!
//! Otherwise a replica might never catch up under a steady load: while it gets a snapshot, the
//! entries after that snapshot would be purged, and it would need the next snapshot.
//!
//! Placement also learns here why a transfer fails, and how fast it has to be.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_proto::raft::v1::CopyReport;

use crate::{
    member::NodeId,
    runtime::{self, Instant},
};

/// After a transfer, the time until the replica's progress must show.
const GRACE: Duration = Duration::from_secs(10);

/// A replica whose log has not grown for this long is not catching up, but unreachable.
const STILL: Duration = Duration::from_secs(5);

/// How long the failure of a transfer is reported.
const REPORT_FAILURE_FOR: Duration = Duration::from_secs(5);

/// The kind of a transfer's failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFailure {
    /// Repeating the transfer is likely to help.
    Transient,
    Refused,
    SenderDamaged,
}

#[derive(Debug, Default)]
struct Transfer {
    index: u64,
    /// `None` while it is in progress.
    ended: Option<Instant>,
    /// When and why the last attempt failed.
    failure: Option<(Instant, String)>,
    refusals: u32,
    /// The cause of the last refusal.
    sender_damaged: bool,
    due_percent: u32,
}

impl Transfer {
    fn is_recent(&self) -> bool {
        self.ended.is_none_or(|ended| ended.elapsed() < GRACE)
    }
}

/// The snapshot transfers of a group, by replica. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct CatchingUp {
    transfers: Arc<Mutex<BTreeMap<NodeId, Transfer>>>,
}

/// A transfer in progress. It ends when this is dropped.
#[derive(Debug)]
pub struct TransferGuard {
    of: CatchingUp,
    to: NodeId,
}

impl CatchingUp {
    /// Notes that a snapshot up to `index` is being sent to `to`, until the guard is dropped.
    #[must_use]
    pub fn begin(&self, to: NodeId, index: u64) -> TransferGuard {
        let mut transfers = self.transfers.lock();
        let transfer = transfers.entry(to).or_default();
        transfer.index = index;
        transfer.ended = None;
        TransferGuard { of: self.clone(), to }
    }

    /// Notes why the transfer to `to` has failed.
    pub fn failed(&self, to: NodeId, why: String, kind: CopyFailure) {
        if let Some(transfer) = self.transfers.lock().get_mut(&to) {
            transfer.failure = Some((runtime::now(), why));
            if kind != CopyFailure::Transient {
                transfer.refusals += 1;
                transfer.sender_damaged = kind == CopyFailure::SenderDamaged;
            }
        }
    }

    /// Sets how much of each snapshot should have arrived, as a function of its index.
    pub(super) fn set_due(&self, percent: impl Fn(u64) -> u32) {
        for transfer in self.transfers.lock().values_mut() {
            transfer.due_percent = percent(transfer.index);
        }
    }

    /// The transfers that are in progress, or have just ended.
    #[must_use]
    pub fn reports(&self, group: u32) -> Vec<CopyReport> {
        let mut transfers = self.transfers.lock();
        transfers.retain(|_, transfer| transfer.is_recent());
        let reports = transfers.iter().map(|(to, transfer)| {
            let failure = transfer.failure.clone();
            let failure = failure.filter(|(at, _)| at.elapsed() < REPORT_FAILURE_FOR);
            CopyReport {
                group,
                to: *to,
                failure: failure.map(|(_, why)| why).unwrap_or_default(),
                refusals: transfer.refusals,
                sender_damaged: Some(transfer.sender_damaged),
                due_percent: transfer.due_percent,
            }
        });
        reports.collect()
    }

    /// The lowest index of a snapshot that is being sent, or has just arrived.
    #[must_use]
    pub fn lowest_transfer(&self) -> Option<u64> {
        let mut transfers = self.transfers.lock();
        transfers.retain(|_, transfer| transfer.is_recent());
        transfers.values().map(|t| t.index).min()
    }
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let mut transfers = self.of.transfers.lock();
        if let Some(transfer) = transfers.get_mut(&self.to) {
            transfer.ended = Some(runtime::now());
        }
    }
}

/// Distinguishes replicas that make progress from those that are unreachable.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The last known index of each replica, and when it changed.
    known: BTreeMap<NodeId, (u64, Instant)>,
}

impl Progress {
    /// Compares the replicas' matched indexes with the last ones. Returns the lowest index of a
    /// replica whose log has grown recently.
    pub fn lowest_moving(
        &mut self,
        matched: impl IntoIterator<Item = (NodeId, u64)>,
    ) -> Option<u64> {
        let now = runtime::now();
        let mut known = BTreeMap::new();
        for (id, index) in matched {
            let moved = match self.known.get(&id) {
                Some((before, moved)) if *before == index => *moved,
                // The first index says nothing about progress.
                None => now.checked_sub(STILL).unwrap_or(now),
                Some(_) => now,
            };
            known.insert(id, (index, moved));
        }
        self.known = known;
        let moving = self.known.values().filter(|(_, moved)| now.duration_since(*moved) < STILL);
        moving.map(|(index, _)| *index).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_holds_for_a_while_after_its_end() {
        let all = CatchingUp::default();
        assert_eq!(all.lowest_transfer(), None);
        let (first, second) = (all.begin(2, 50), all.begin(3, 70));
        assert_eq!(all.lowest_transfer(), Some(50));
        drop(first);
        runtime::sleep(GRACE / 2).await;
        assert_eq!(all.lowest_transfer(), Some(50));
        runtime::sleep(GRACE).await;
        assert_eq!(all.lowest_transfer(), Some(70));
        drop(second);
        runtime::sleep(GRACE).await;
        assert_eq!(all.lowest_transfer(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_replicas_that_make_progress_count() {
        let mut progress = Progress::default();
        assert_eq!(progress.lowest_moving([(1, 100), (2, 10)]), None);
        runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!(progress.lowest_moving([(1, 110), (2, 10)]), Some(110), "2 is unreachable");
        runtime::sleep(Duration::from_secs(1)).await;
        assert_eq!(progress.lowest_moving([(1, 120), (2, 20)]), Some(20), "2 is back");
        runtime::sleep(STILL).await;
        assert_eq!(progress.lowest_moving([(1, 130), (2, 20)]), Some(130), "and unreachable again");
    }
}
