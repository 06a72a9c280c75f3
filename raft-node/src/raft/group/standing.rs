//! A node's role in a group, and the group's vital signs, from the core's metrics.

use std::{collections::BTreeMap, time::Duration};

use openraft::{Instant as _, ServerState, async_runtime::WatchReceiver};
use quorate_state_machine::types::{LogIndex, Term};

use super::Group;
use crate::{
    member::NodeId,
    raft::{
        stall::Caller,
        types::{TypeConfig, alias::RaftLogId},
    },
};

type Metrics = openraft::RaftMetrics<TypeConfig>;

/// The leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// Its node id.
    pub id: NodeId,
    /// Its client address; empty if only the id is known.
    pub client_address: String,
    /// The term that it leads.
    pub term: Term,
}

/// A node's role in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It leads, and a quorum has acknowledged that within the last leader lease.
    Leader,
    /// It follows, or it claims to lead without a recent acknowledgement by a quorum.
    Follower,
    /// It stands for election.
    Candidate,
    /// It replicates without a vote.
    Learner,
}

/// What a replica reports with each read.
#[derive(Clone, Debug)]
pub struct Standing {
    pub role: Role,
    /// The leader, as far as this node knows.
    pub leader: Option<Leader>,
    /// Commit index known here.
    pub commit_index: LogIndex,
}

/// A consistent sample of a group's vital signs.
#[derive(Clone, Debug)]
pub struct GroupVitals {
    /// This node's role.
    pub role: Role,
    pub term: Term,
    /// The leader, as far as this node knows.
    pub leader: Option<Leader>,
    /// Last index in the local Raft log.
    pub last_log_index: LogIndex,
    /// Commit index known here.
    pub commit_index: LogIndex,
    /// The last entry applied here.
    pub applied_index: LogIndex,
    /// The last entry purged from the local Raft log.
    pub purged_index: LogIndex,
    /// Index of the newest local snapshot.
    pub snapshot_index: LogIndex,
    /// On a leader, the time since a quorum last acknowledged it.
    pub quorum_ack_age: Option<Duration>,
    /// On a leader, up to where each replica's log is known to match.
    pub matched: BTreeMap<NodeId, LogIndex>,
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    /// Why the group's core has stopped; `None` while it runs.
    pub stopped: Option<String>,
}

impl Group {
    /// Current term, as far as this node knows.
    #[must_use]
    pub fn term(&self) -> Term {
        Term(self.raft.metrics().borrow_watched().current_term)
    }

    /// The leader, as far as this node knows. Names this node only if [`Role::Leader`] applies.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        self.standing().leader
    }

    /// This node's role in the group.
    #[must_use]
    pub fn role(&self) -> Role {
        self.role_in(&self.raft.metrics().borrow_watched())
    }

    /// On a leader, the time since a quorum last acknowledged it.
    pub(super) fn quorum_ack_age(&self) -> Option<Duration> {
        quorum_ack_age(&self.raft.metrics().borrow_watched())
    }

    /// A few of the vital signs. Each read needs them, so this is cheaper than [`Self::vitals`].
    #[must_use]
    pub fn standing(&self) -> Standing {
        let metrics = self.raft.metrics();
        // The borrow blocks the core, but a clone of all metrics would take longer than this.
        let metrics = metrics.borrow_watched();
        let role = self.role_in(&metrics);
        let commit_index = metrics.local_committed.as_ref().map_or(0, RaftLogId::index);
        Standing {
            role,
            leader: self.leader_in(&metrics, role),
            commit_index: LogIndex(commit_index),
        }
    }

    fn role_in(&self, metrics: &Metrics) -> Role {
        let fresh = quorum_ack_age(metrics).is_some_and(|age| age <= self.leader_lease)
            && self.state.stall.leader_since(Term(metrics.current_term)).is_none();
        match metrics.state {
            ServerState::Leader if fresh => Role::Leader,
            // An isolated leader reports itself as the leader for as long as it is isolated.
            ServerState::Leader | ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        }
    }

    /// Names this node only if `role` is [`Role::Leader`].
    fn leader_in(&self, metrics: &Metrics, role: Role) -> Option<Leader> {
        let term = Term(metrics.current_term);
        let known = metrics.current_leader.filter(|id| *id != metrics.id || role == Role::Leader);
        let known = known.map(|node| Caller { term, node });
        let Caller { term, node: id } = self.state.stall.leader_since(term).or(known)?;
        let node = metrics.membership_config.membership().get_node(&id);
        let client_address = node.map(|node| node.address.client.clone()).unwrap_or_default();
        Some(Leader { id, client_address, term })
    }

    /// The node that claims to lead, and its address for peers. This may be this node, even without
    /// a recent acknowledgement.
    #[must_use]
    pub fn leader_address(&self) -> Option<(NodeId, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let node = metrics.membership_config.membership().get_node(&id)?;
        Some((id, node.address.peer.clone()))
    }

    /// A consistent sample of the group's vital signs.
    #[must_use]
    pub fn vitals(&self) -> GroupVitals {
        // Cloned, because a borrow blocks the core.
        let metrics = self.raft.metrics().borrow_watched().clone();
        let quorum_ack_age = quorum_ack_age(&metrics);
        let role = self.role_in(&metrics);
        let leader = self.leader_in(&metrics, role);
        let membership = metrics.membership_config.membership();
        let index = |id: &Option<RaftLogId>| LogIndex(id.as_ref().map_or(0, RaftLogId::index));
        GroupVitals {
            role,
            term: Term(metrics.current_term),
            leader,
            last_log_index: LogIndex(metrics.last_log_index.unwrap_or(0)),
            commit_index: index(&metrics.local_committed),
            applied_index: index(&metrics.last_applied),
            purged_index: index(&metrics.purged),
            snapshot_index: LogIndex(self.state.snapshot_index()),
            quorum_ack_age,
            matched: metrics
                .replication
                .iter()
                .flatten()
                .map(|(id, matched)| (*id, index(matched)))
                .collect(),
            voters: membership.voter_ids().collect(),
            learners: membership.non_write_voter_ids().collect(),
            stopped: metrics.running_state.err().map(|fatal| fatal.to_string()),
        }
    }
}

/// On a leader, the time since a quorum last acknowledged it. For a leader that is the only voter
/// this is zero: it is a quorum by itself, and openraft records no acknowledgements.
fn quorum_ack_age(metrics: &Metrics) -> Option<Duration> {
    let voters = metrics.membership_config.membership().get_joint_config();
    let alone = voters.iter().all(|voters| voters.len() == 1 && voters.contains(&metrics.id));
    if metrics.state == ServerState::Leader && alone {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|at| (*at).elapsed())
}
