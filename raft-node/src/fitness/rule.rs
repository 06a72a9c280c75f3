//! The rule: a node is unfit to lead a group if it has a fault, and another voter is shown to be
//! free of that fault, and has no worse one of its own.
//!
//! That orders the voters strictly, so leaderships can't go round in a circle, and a fault that all
//! voters share moves nothing. Slowness is no fault, because it would follow the load to the next
//! leader.
//!
//! Only leading shows whether a voter is free of [`Fault::Commits`]. So another voter is tried, as
//! long as those that have failed are a minority.

use std::{collections::BTreeMap, fmt};

use quorate_proto::raft::v1::{PathState, PeerPaths, ServiceReport};
use quorate_state_machine::types::GroupId;

use super::group_set;
use crate::member::NodeId;

/// What keeps a node from serving as a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Disk,
    OutgoingCalls,
    LargeMessages,
    /// Its entries make no progress, and no check explains that.
    Commits,
    Certificate,
    ClientPort,
    PeerPort,
}

impl Fault {
    /// With the first four a leader completes no append, with the next two clients can't use it,
    /// and with the last its followers can't prove their age.
    const WORST_FIRST: [Self; 7] = [
        Self::Disk,
        Self::OutgoingCalls,
        Self::LargeMessages,
        Self::Commits,
        Self::Certificate,
        Self::ClientPort,
        Self::PeerPort,
    ];
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disk => "its disk is stalled",
            Self::OutgoingCalls => "it can't call the other nodes",
            Self::LargeMessages => {
                "its links to the other nodes lose large packets (check the MTU)"
            }
            Self::Commits => "its entries did not reach the other nodes when it led",
            Self::Certificate => "its certificate has expired",
            Self::ClientPort => "its address for clients can't be reached",
            Self::PeerPort => "its address for peers can't be reached",
        })
    }
}

/// The verdict that a node should not lead a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfit {
    pub fault: Fault,
    /// The voters that are free of the fault. Never empty.
    pub better: Vec<NodeId>,
}

/// The current reports, by their authors. A node that is down has none.
#[derive(Clone, Debug, Default)]
pub struct Reports(pub(super) BTreeMap<NodeId, ServiceReport>);

/// Selects one of the paths to a peer.
type Which = fn(&PeerPaths) -> PathState;

impl Reports {
    /// Whether nothing is wrong at all, so that no group has to be judged.
    #[must_use]
    pub fn are_faultless(&self) -> bool {
        let is_broken = |to: &PeerPaths| {
            [to.calls(), to.large_messages(), to.client_port()].contains(&PathState::Broken)
        };
        !self.0.values().any(|report| {
            report.disk_stalled
                || report.certificate_expired
                || !report.stalled_lately.is_empty()
                || report.paths.iter().any(is_broken)
        })
    }

    /// Judges `node` as the leader of a group with these voters. `None`: no voter would do better.
    #[must_use]
    pub fn verdict(&self, node: NodeId, group: GroupId, voters: &[NodeId]) -> Option<Unfit> {
        let group = Evidence { reports: self, id: group, voters };
        let mut rivals: Vec<NodeId> = group.others(node).collect();
        for fault in Fault::WORST_FIRST {
            if !group.has(node, fault) {
                rivals.retain(|rival| !group.has(*rival, fault));
                continue;
            }
            let mut better = rivals.clone();
            better.retain(|rival| group.is_free(*rival, fault, node));
            if !better.is_empty() {
                return Some(Unfit { fault, better });
            }
            // A rival with the same fault may still be better in another respect.
            rivals.retain(|rival| group.has(*rival, fault));
        }
        None
    }
}

/// What the reports show about the voters of one group.
struct Evidence<'a> {
    reports: &'a Reports,
    id: GroupId,
    voters: &'a [NodeId],
}

impl Evidence<'_> {
    fn has(&self, node: NodeId, fault: Fault) -> bool {
        let Some(report) = self.reports.0.get(&node) else { return false };
        match fault {
            Fault::Disk => report.disk_stalled,
            Fault::Commits => group_set::contains(&report.stalled_lately, self.id),
            Fault::Certificate => report.certificate_expired,
            Fault::OutgoingCalls => self.lacks_majority(node, PeerPaths::calls),
            Fault::LargeMessages => self.lacks_majority(node, PeerPaths::large_messages),
            Fault::ClientPort => self.is_unreachable(node, PeerPaths::client_port),
            Fault::PeerPort => self.is_unreachable(node, PeerPaths::calls),
        }
    }

    /// Whether `rival` is shown to be free of the fault that the node `unfit` has.
    fn is_free(&self, rival: NodeId, fault: Fault, unfit: NodeId) -> bool {
        let is_shown = match fault {
            // A stalled node may be unable to check paths. The hand-over asks for the rival's disk.
            Fault::Disk => true,
            Fault::Certificate => self.path(unfit, rival, PeerPaths::calls) == PathState::Works,
            Fault::OutgoingCalls => self.has_majority(rival, PeerPaths::calls, unfit),
            Fault::LargeMessages => self.has_majority(rival, PeerPaths::large_messages, unfit),
            Fault::Commits => self.may_commit(rival),
            Fault::ClientPort => self.is_reached(rival, PeerPaths::client_port),
            Fault::PeerPort => self.is_reached(rival, PeerPaths::calls),
        };
        is_shown && !self.has(rival, fault)
    }

    /// Whether broken paths leave `node` without a majority.
    fn lacks_majority(&self, node: NodeId, which: Which) -> bool {
        let is_broken = |to| self.path(node, to, which) == PathState::Broken;
        let answers = |to| self.path(node, to, PeerPaths::calls) == PathState::Works;
        let usable = self.others(node).filter(|to| answers(*to) && !is_broken(*to));
        self.others(node).any(is_broken) && !self.is_majority(1 + usable.count())
    }

    fn has_majority(&self, node: NodeId, which: Which, without: NodeId) -> bool {
        let others = self.others(node).filter(|to| *to != without);
        let usable = others.filter(|to| self.path(node, *to, which) == PathState::Works);
        self.is_majority(1 + usable.count())
    }

    /// Whether the large messages of `node` reach a majority of voters that have not failed as
    /// leaders.
    fn may_commit(&self, node: NodeId) -> bool {
        let works = |to| self.path(node, to, PeerPaths::large_messages) == PathState::Works;
        let usable = self.others(node).filter(|to| works(*to) && !self.has(*to, Fault::Commits));
        self.is_majority(1 + usable.count())
    }

    /// Whether most of the other voters that run find their path to `node` broken. One
    /// witness among several may have a bad network itself.
    fn is_unreachable(&self, node: NodeId, which: Which) -> bool {
        let witnesses = self.others(node).filter(|from| self.reports.0.contains_key(from));
        let agreeing =
            self.others(node).filter(|from| self.path(*from, node, which) == PathState::Broken);
        2 * agreeing.count() > witnesses.count()
    }

    fn is_reached(&self, node: NodeId, which: Which) -> bool {
        self.others(node).any(|from| self.path(from, node, which) == PathState::Works)
    }

    fn path(&self, from: NodeId, to: NodeId, which: Which) -> PathState {
        let report = self.reports.0.get(&from);
        let paths = report.and_then(|report| report.paths.iter().find(|paths| paths.node_id == to));
        paths.map_or(PathState::Unspecified, which)
    }

    fn others(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.voters.iter().copied().filter(move |voter| *voter != node)
    }

    fn is_majority(&self, count: usize) -> bool {
        2 * count > self.voters.len()
    }
}

#[cfg(test)]
#[path = "rule_tests.rs"]
mod tests;
