//! Whether a node is fit to lead, judged by the service that it can give.
//!
//! Nodes check their paths to each other, and exchange reports of the results (`node::service`).
//! So every node can judge every voter of its groups, including itself. Only nodes report, never
//! clients. No guarantee depends on a verdict: a wrong one costs a hand-over.
//!
//! - `path`: when a path works, and when it is broken.
//! - `commits`: when a leader's entries make no progress, and how long that counts against it.
//! - `rule`: which node gives way, and to which others.
//! - `group_set`: the compact form of a set of groups in a report.

pub mod commits;
pub mod group_set;
pub mod path;
mod rule;

use std::{collections::BTreeMap, time::Duration};

use parking_lot::RwLock;
use quorate_proto::raft::v1::ServiceReport;
use quorate_state_machine::types::GroupId;

pub use self::rule::{Fault, Reports, Unfit};
use crate::{
    member::NodeId,
    runtime::{self, Instant},
};

/// A peer's report counts for this long, which allows for one lost exchange.
const CURRENT_FOR: Duration = Duration::from_millis(2_500);

struct Received {
    at: Instant,
    report: ServiceReport,
}

/// The latest reports of this node and its peers. One per node.
#[derive(Default)]
pub struct Fitness {
    own: RwLock<ServiceReport>,
    peers: RwLock<BTreeMap<NodeId, Received>>,
}

impl Fitness {
    /// What this node reports.
    #[must_use]
    pub fn own(&self) -> ServiceReport {
        self.own.read().clone()
    }

    pub fn update_own(&self, update: impl FnOnce(&mut ServiceReport)) {
        update(&mut self.own.write());
    }

    /// Records a peer's report.
    pub fn note(&self, peer: NodeId, report: ServiceReport) {
        self.peers.write().insert(peer, Received { at: runtime::now(), report });
    }

    /// The current reports of the peers.
    #[must_use]
    pub fn of_peers(&self) -> BTreeMap<NodeId, ServiceReport> {
        let mut peers = self.peers.write();
        peers.retain(|_, received| received.at.elapsed() <= CURRENT_FOR);
        peers.iter().map(|(peer, received)| (*peer, received.report.clone())).collect()
    }

    /// All current reports. `me` is this node.
    #[must_use]
    pub fn reports(&self, me: NodeId) -> Reports {
        let mut reports = self.of_peers();
        reports.insert(me, self.own());
        Reports(reports)
    }

    /// Judges this node, `me`, as the leader of a group with these voters.
    #[must_use]
    pub fn own_verdict(&self, me: NodeId, group: GroupId, voters: &[NodeId]) -> Option<Unfit> {
        self.reports(me).verdict(me, group, voters)
    }

    /// Whether a peer leads this group, or is in touch with a node that does.
    #[must_use]
    pub fn is_led_elsewhere(&self, group: GroupId) -> bool {
        self.of_peers().values().any(|report| {
            group_set::contains(&report.leads, group)
                || group_set::contains(&report.peers_lead, group)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_peer_vouches_for_a_leader_only_while_it_reports() {
        let fitness = Fitness::default();
        let report = ServiceReport {
            leads: group_set::of([GroupId(0)]),
            peers_lead: group_set::union([
                group_set::of([GroupId(9)]),
                group_set::of([GroupId(2)]),
            ]),
            ..ServiceReport::default()
        };
        fitness.note(2, report);
        let led = || Vec::from_iter((0..99).filter(|id| fitness.is_led_elsewhere(GroupId(*id))));
        assert_eq!(led(), [0, 2, 9]);
        runtime::sleep(CURRENT_FOR * 2).await;
        assert!(led().is_empty());
    }
}
