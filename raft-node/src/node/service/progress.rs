//! Observes the entries of this node's groups for [`crate::fitness::commits`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::raft::v1::{PathState, ServiceReport};

use crate::{
    disk::health::Health,
    fitness::{
        commits::{Delay, Position, Seen},
        group_set,
    },
    member::NodeId,
    peer::client::PeerClient,
    raft::group::{Group, GroupVitals, Role},
};

/// What is known at one tick.
pub(super) struct Observer<'a> {
    pub client: &'a PeerClient,
    pub own: &'a ServiceReport,
    pub peers: &'a BTreeMap<NodeId, ServiceReport>,
}

impl Observer<'_> {
    pub(super) fn observe(&self, group: &Group) -> Seen {
        if group.role() != Role::Leader {
            let stalls = |peer: &ServiceReport| group_set::contains(&peer.stalled, group.id);
            return Seen::Following { leader_stalls: self.peers.values().any(stalls) };
        }
        let vitals = group.vitals();
        let committed = vitals.commit_index;
        if vitals.last_log_index <= committed {
            return Seen::Idle;
        }
        let matched = vitals.voters.iter().filter_map(|voter| vitals.matched.get(voter));
        let lag = matched.map(|matched| committed.0.saturating_sub(matched.0)).sum();
        Seen::Waiting { at: Position { committed, lag }, delay: self.delay(group, &vitals) }
    }

    fn delay(&self, group: &Group, vitals: &GroupVitals) -> Delay {
        if self.client.is_replicating_slowly(group) {
            Delay::SlowLines
        } else if self.explains_delay(group, vitals) {
            Delay::Explained
        } else {
            Delay::Unexplained
        }
    }

    /// Whether a known fault is to blame, or something that would delay the next leader too.
    fn explains_delay(&self, group: &Group, vitals: &GroupVitals) -> bool {
        let me = group.node_id();
        let mut others = vitals.voters.iter().copied().filter(|voter| *voter != me);
        let ready: BTreeSet<NodeId> =
            others.clone().filter(|voter| self.could_store(*voter)).collect();
        let is_awaited = |voter| vitals.matched.get(&voter) <= Some(&vitals.commit_index);
        !self.own.answers_checks
            || self.own.disk_stalled
            || !group.is_majority(&ready)
            || others.any(|voter| is_awaited(voter) && self.client.is_sending_slowly(voter))
            || self.client.builds().fitness.own_verdict(me, group.id, &vitals.voters).is_some()
    }

    /// Whether `voter` answers, is not overloaded, and has a working disk with space.
    fn could_store(&self, voter: NodeId) -> bool {
        let builds = self.client.builds();
        let paths = self.own.paths.iter().find(|paths| paths.node_id == voter);
        paths.is_some_and(|paths| paths.calls() == PathState::Works)
            && self.peers.get(&voter).is_none_or(|peer| peer.answers_checks && !peer.disk_stalled)
            && builds.disks.of(voter).health != Health::Stalled
            && !builds.is_full(voter)
    }
}
