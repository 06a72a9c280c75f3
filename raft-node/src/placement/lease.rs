//! Keeps a replica that was moved away from a silent node from serving reads there.
//!
//! `ALL_APPLIED` stops waiting for a replica once it is removed, and a node that is down, paused or
//! cut off can't be told. So a node trusts its map only while the map's proven age is below
//! [`LEASE`], and a silent node loses a replica only after the move has been in the map for longer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{Move, NodeDuty, PlacementMap},
    raft::v1::MoveStep,
};

use super::{Placement, Survey};
use crate::{
    clock::BootInstant,
    member::NodeId,
    read::replica_freshness::ProofWait,
    replicas::{FIRST, Replica, Replicas},
    runtime::{self, Instant},
};

/// All nodes have to use the same value.
const LEASE: Duration = Duration::from_secs(2);

/// When a lease has certainly ended, even on a clock that runs a tenth slower.
const EXPIRED_AFTER: Duration = LEASE.saturating_add(Duration::from_millis(250));

/// Often enough that reads don't wait if one renewal fails.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// Whether a replica is certain to be a member of its group, without asking anybody.
#[must_use]
pub fn is_held(replicas: &Replicas, replica: &Replica) -> bool {
    let group = replica.group();
    if group.id == FIRST || replicas.layout().heir() == 0 {
        return true;
    }
    // The age comes first, because it also holds for any map that is read later.
    let first = replicas.first();
    let applied = first.group().watch_applied().borrow().index;
    let is_recent = first.reader.freshness().age(applied).is_some_and(|age| age < LEASE);
    let Some(map) = replicas.placement() else { return is_recent };
    let me = group.node_id();
    let stays = map.group(group.id.0).is_none_or(|placed| {
        placed.generation_on(me) == Some(group.state().replica().generation)
            && !placed.is_leaving(me)
    });
    // A read replica keeps every group for as long as it is a member of the cluster.
    stays && (is_recent || map.duty(me) == NodeDuty::Read)
}

/// Finds out whether a replica without a lease may serve a read that arrived at this moment. Either
/// group 0 or its own group can confirm that. It waits for as long as neither has a quorum.
pub async fn confirm(replicas: &Replicas, replica: &Replica, arrived: BootInstant) -> bool {
    let by_map = async {
        if catch_up(replicas.first(), arrived).await {
            if is_held(replicas, replica) {
                return true;
            } else if replicas.is_read_elsewhere(replica.group().id) {
                return false;
            }
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        is_current = catch_up(replica, arrived) => is_current,
        stays = by_map => stays,
    }
}

/// Waits until a replica has everything that was acknowledged before `moment`. Returns `false` if
/// it has stopped.
async fn catch_up(replica: &Replica, moment: BootInstant) -> bool {
    match replica.reader.freshness().proof(moment, ProofWait::UntilDeadline).await {
        Ok(proof) => replica.group().wait_applied(proof.index).await,
        Err(_) => false,
    }
}

impl Placement {
    /// Keeps the proof of this node's map recent. Never ends.
    pub async fn renew_lease(self: Arc<Self>) {
        loop {
            if self.replicas.layout().heir() > 0 {
                self.replicas.first().reader.freshness().catch_up(RENEW_EVERY, LEASE).await;
            }
            runtime::next_beat(RENEW_EVERY).await;
        }
    }
}

/// When the leader of group 0 first saw each group's move in the stored map.
#[derive(Default)]
pub(super) struct Leases(BTreeMap<u32, (Move, Instant)>);

impl Leases {
    /// Drops the steps that would remove a replica from a silent node which may still serve it. A
    /// node that answers confirms the move itself (`steps`).
    pub(super) fn hold_back(
        &mut self,
        steps: &mut Vec<(NodeId, MoveStep)>,
        stored: &PlacementMap,
        survey: &Survey,
    ) {
        let move_of = |group: u32| stored.group(group)?.moving;
        self.0.retain(|group, (seen, _)| move_of(*group) == Some(*seen));
        for placed in &stored.groups {
            if let Some(moving) = placed.moving {
                self.0.entry(placed.group).or_insert_with(|| (moving, runtime::now()));
            }
        }
        steps.retain(|(_, step)| {
            let may_serve = self.0.get(&step.group).is_some_and(|(moving, since)| {
                step.remove != 0 && step.remove == moving.from && since.elapsed() < EXPIRED_AFTER
            });
            !may_serve || survey.nodes.contains_key(&step.remove)
        });
    }
}
