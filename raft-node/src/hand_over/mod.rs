//! Moves the leadership of a group to another voter: for shutdowns, drains, zones, unfit leaders,
//! placement and the operator.
//!
//! A leader that has asked for an election proposes nothing more, and can't take that back. So the
//! successor first shows that it can win, while the leader still serves.
//!
//! - `search`: the leader looks for a successor. This has no effect.
//! - `reach`: a candidate calls the voters that would elect it.
//! - [`Successor::take_over`]: the election.
//!
//! `api::leadership` answers on the candidate's side.

pub mod reach;
mod search;

use std::{collections::BTreeMap, time::Duration};

use quorate_state_machine::types::Term;

pub use self::search::find;
use crate::{
    member::NodeId,
    peer::client::PeerClient,
    raft::group::{Group, Leader, Role},
    runtime,
};

const POLL: Duration = Duration::from_millis(5);

/// The request for the election may be lost, or arrive long before the last entries.
const REQUEST_EVERY: Duration = Duration::from_millis(200);

/// If the successor fails, the timers of the other voters run out within this many leases.
const ELECTION_LEASES: u32 = 2;

/// Why a leader hands over. That decides whose votes its successor can count on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The leader stays up, and votes.
    Planned,
    /// The leader is about to stop, so the successor needs a majority without it.
    Stopping,
    /// The leader serves badly. The others may share its fault, so only those with working disks
    /// count. Entries that it can't commit are left behind.
    Unfit {
        /// Its Raft log still completes writes.
        can_vote: bool,
    },
}

/// Why a voter can't take over. The text follows the node's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("is not a voter, and only voters can lead")]
    NoVote,
    #[error("does not answer")]
    Silent,
    #[error("has not caught up")]
    Behind,
    #[error("{0}")]
    Declines(String),
    #[error("can't reach a majority of working voters")]
    NoMajority,
}

/// Why no other node leads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// No effect.
    #[error("this node does not lead the group")]
    NotLeader(Option<Leader>),
    /// No effect: the leader has not stopped proposing.
    #[error("{}", describe(.obstacles))]
    NoSuccessor { obstacles: BTreeMap<NodeId, Obstacle> },
    /// The leader has given up its term. It leads again, or an election is still to come.
    #[error("node {to} did not win its election")]
    NotElected { to: NodeId },
    #[error("the group has stopped: {0}")]
    Stopped(String),
}

fn describe(obstacles: &BTreeMap<NodeId, Obstacle>) -> String {
    if obstacles.is_empty() {
        return "there is no other voter".to_owned();
    }
    let each = obstacles.iter().map(|(node, obstacle)| format!("node {node} {obstacle}"));
    each.collect::<Vec<_>>().join(" and ")
}

/// A voter that has just shown that it can be elected.
#[derive(Clone, Copy, Debug)]
pub struct Successor {
    pub node: NodeId,
    pub is_drained: bool,
    pub is_full: bool,
    /// The leader's term.
    term: Term,
    /// The leader's uncommitted entries don't reach it.
    lacks_tail: bool,
}

/// Makes one attempt to hand `group` over to the voter `to`, or to the best one. Returns the new leader.
///
/// # Errors
/// See [`Failure`].
pub async fn run(
    peers: &PeerClient,
    group: &Group,
    cause: Cause,
    to: Option<NodeId>,
) -> Result<Leader, Failure> {
    find(peers, group, cause, to).await?.take_over(peers, group).await
}

/// Hands `group` over if this node leads it. Its replica stops whatever the result is.
pub async fn before_stop(peers: &PeerClient, group: &Group) {
    match run(peers, group, Cause::Stopping, None).await {
        Ok(_) | Err(Failure::NotLeader(_)) => {}
        Err(Failure::NoSuccessor { obstacles }) if obstacles.is_empty() => {}
        Err(why) => tracing::info!(group = group.id.0, "no voter takes over: {why}"),
    }
}

impl Successor {
    /// Whether it would serve without restrictions.
    #[must_use]
    pub fn is_preferred(&self) -> bool {
        !self.is_drained && !self.is_full
    }

    /// Stops proposing, and has the successor stand for election. Returns the new leader, which is
    /// another voter if the successor has failed meanwhile.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn take_over(self, peers: &PeerClient, group: &Group) -> Result<Leader, Failure> {
        if !self.is_current(group) {
            return Err(Failure::NotLeader(group.leader()));
        }
        let handing_over = group.handing_over();
        let requests = async {
            // Two successors would split the votes.
            while handing_over.is_first && self.is_current(group) {
                self.request_election(peers, group).await?;
                runtime::sleep(REQUEST_EVERY).await;
            }
            std::future::pending::<Result<Leader, Failure>>().await
        };
        let elected = async {
            loop {
                if let Some(leader) = group.leader().filter(|leader| leader.term > self.term) {
                    return leader;
                }
                runtime::sleep(POLL).await;
            }
        };
        tokio::select! {
            biased;
            leader = runtime::timeout(group.leader_lease() * ELECTION_LEASES, elected) => {
                let other = leader.ok().filter(|leader| leader.id != group.node_id());
                other.ok_or(Failure::NotElected { to: self.node })
            }
            stopped = requests => stopped,
        }
    }

    fn is_current(&self, group: &Group) -> bool {
        group.role() == Role::Leader && group.term() == self.term
    }

    async fn request_election(&self, peers: &PeerClient, group: &Group) -> Result<(), Failure> {
        group.transfer_leadership(self.node).await.map_err(Failure::Stopped)?;
        if self.lacks_tail
            && let Err(error) = peers.elect_without_tail(group, self.node, self.term).await
        {
            tracing::debug!(group = group.id.0, %error, "the request for an election has failed");
        }
        Ok(())
    }
}
