//! What a group does for replicas that placement adds.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use super::Group;
use crate::{member::Placed, runtime};

/// How long a move waits for a fresh snapshot, before it makes do with the last one and the Raft log.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(10);

impl Group {
    /// Whether the members that this replica knows may list an earlier replica on this node in its place. It must not
    /// stand for election with that one's vote.
    pub(super) fn may_be_mistaken(&self) -> bool {
        let generation = self.state.replica().generation;
        generation > 0 && {
            let metrics = self.changes.borrow();
            let listed = metrics.membership_config.membership().get_node(&metrics.id);
            listed.is_none_or(|listed| Placed::generation(listed.placed) != generation)
        }
    }

    /// Whether this replica has applied the entry that gave it its role. It then has everything that was acknowledged
    /// without waiting for it.
    #[must_use]
    pub fn has_arrived(&self) -> bool {
        let generation = self.state.replica().generation;
        if generation == 0 {
            return true;
        }
        let (stored, me) = (
            self.raft.metrics().borrow_watched().committed_membership_config.clone(),
            self.node_id(),
        );
        let (members, applied) = (stored.membership(), self.watch_applied().borrow().index.0);
        let has_role = |placed: Placed| {
            placed.generation == generation
                && (!placed.as_voter || members.voter_ids().any(|voter| voter == me))
        };
        members.get_node(&me).and_then(|listed| listed.placed).is_some_and(has_role)
            && stored.log_id().is_some_and(|entry| entry.index <= applied)
    }

    /// On a leader: makes sure that a new replica begins with a snapshot of the current state. Older snapshots and the
    /// Raft log may hold what a split has moved away, and only snapshots are sent at a limited rate.
    ///
    /// # Errors
    /// The core has stopped.
    pub async fn compact(&self) -> Result<(), String> {
        let applied = self.vitals().applied_index;
        self.trigger_snapshot().await?;
        let began = runtime::now();
        while self.state.snapshot_index() < applied.0 && began.elapsed() < SNAPSHOT_WITHIN {
            runtime::sleep(POLL).await;
        }
        let needed = self.members().nodes.into_values().filter_map(|member| member.matched);
        self.purge(needed.fold(applied, Ord::min)).await
    }
}
