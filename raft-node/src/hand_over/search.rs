//! The leader's search for a voter that can take over.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::raft::v1::{Canvass, LeadershipReply};
use quorate_state_machine::planted;

use super::{Cause, Failure, Obstacle, POLL, Successor, reach};
use crate::{
    member::NodeId,
    peer::client::PeerClient,
    raft::group::{Group, GroupVitals, Role},
    runtime,
};

/// How long a voter may take to store the leader's entries.
const CATCH_UP: Duration = Duration::from_secs(2);

/// An unfit leader waits only until a voter would report that its own disk is the reason for the delay.
const CATCH_UP_WITH_UNFIT: Duration = Duration::from_millis(1250);

/// Finds a voter that can be elected: `to`, or the first that shows it. One that is drained or has a full
/// disk is chosen only if there is no other. Safe to cancel.
///
/// # Errors
/// [`Failure::NotLeader`] or [`Failure::NoSuccessor`].
pub async fn find(
    peers: &PeerClient,
    group: &Group,
    cause: Cause,
    to: Option<NodeId>,
) -> Result<Successor, Failure> {
    let search = Search { peers, group, cause, at_start: group.vitals() };
    if search.at_start.role != Role::Leader {
        return Err(Failure::NotLeader(search.at_start.leader));
    }
    let search = &search;
    let mut trials = FuturesUnordered::new();
    for node in to.map_or_else(|| search.at_start.voters.clone(), |to| vec![to]) {
        if node != group.node_id() {
            trials.push(async move { (node, search.examine(node).await) });
        }
    }
    let mut restricted = Vec::new();
    let mut obstacles = BTreeMap::new();
    while let Some((node, trial)) = trials.next().await {
        match trial {
            // A voter that is down must not delay the hand-over.
            Ok(successor) if successor.is_preferred() => return Ok(successor),
            Ok(successor) => restricted.push(successor),
            Err(obstacle) => {
                obstacles.insert(node, obstacle);
            }
        }
    }
    if group.role() != Role::Leader {
        return Err(Failure::NotLeader(group.leader()));
    }
    let best = restricted.into_iter().min_by_key(|one| (one.is_drained, one.is_full));
    best.ok_or(Failure::NoSuccessor { obstacles })
}

struct Search<'a> {
    peers: &'a PeerClient,
    group: &'a Group,
    cause: Cause,
    /// Under load, a healthy follower may never have the very latest entry.
    at_start: GroupVitals,
}

impl Search<'_> {
    fn is_unfit(&self) -> bool {
        matches!(self.cause, Cause::Unfit { .. })
    }

    async fn examine(&self, node: NodeId) -> Result<Successor, Obstacle> {
        if !self.at_start.voters.contains(&node) {
            return Err(Obstacle::NoVote);
        }
        let term = self.at_start.term;
        let plain = Successor { node, term, is_drained: false, is_full: false, lacks_tail: false };
        if self.is_unfit() && planted::is("hand_over_to_stalled") {
            return Ok(plain);
        }
        self.wait_for_entries(node).await?;
        let now = self.group.vitals();
        let matched = now.matched.get(&node).copied().unwrap_or_default();
        let lacks_tail = matched < self.at_start.last_log_index;
        // A leader whose entries have never got through knows nothing about the others' logs.
        let others = now.voters.iter().filter(|voter| **voter != self.group.node_id());
        let best = others.filter_map(|voter| now.matched.get(voter).copied()).max();
        let needed = now.commit_index.min(best.unwrap_or_default());
        if lacks_tail && (!self.is_unfit() || matched < needed) {
            return Err(Obstacle::Behind);
        }
        let mut voters = self.electorate();
        if lacks_tail {
            // Nobody votes for a candidate with a shorter log.
            voters.remove(&self.group.node_id());
            voters.retain(|voter| now.matched.get(voter).is_none_or(|has| *has <= matched));
        }
        let reply = self.canvass(node, voters).await?;
        if !reply.declines.is_empty() {
            return Err(Obstacle::Declines(reply.declines));
        }
        if !self.group.is_majority(&reply.reached.into_iter().collect()) {
            return Err(Obstacle::NoMajority);
        }
        Ok(Successor {
            is_drained: reply.drained,
            is_full: reply.storage_full,
            lacks_tail,
            ..plain
        })
    }

    /// The voters that a successor can count on.
    fn electorate(&self) -> BTreeSet<NodeId> {
        let mut voters: BTreeSet<NodeId> = self.at_start.voters.iter().copied().collect();
        if matches!(self.cause, Cause::Stopping | Cause::Unfit { can_vote: false }) {
            voters.remove(&self.group.node_id());
        }
        voters
    }

    fn has_entries(&self, node: NodeId) -> bool {
        let matched = self.group.vitals().matched;
        let mut complete = self.electorate();
        complete.retain(|voter| matched.get(voter) >= Some(&self.at_start.last_log_index));
        // The disk of a voter that lacks entries may have just begun to hang.
        complete.contains(&node) && (!self.is_unfit() || self.group.is_majority(&complete))
    }

    /// Gives `node` the time to catch up, unless it is down.
    async fn wait_for_entries(&self, node: NodeId) -> Result<(), Obstacle> {
        let caught_up = async {
            while !self.has_entries(node) {
                runtime::sleep(POLL).await;
            }
        };
        let silent = async {
            if reach::answers(self.peers, self.group, node).await {
                pending::<()>().await;
            }
        };
        let limit = if self.is_unfit() { CATCH_UP_WITH_UNFIT } else { CATCH_UP };
        tokio::select! {
            biased;
            _ = runtime::timeout(limit, caught_up) => Ok(()),
            () = silent => Err(Obstacle::Silent),
        }
    }

    /// Asks `node` whether it would lead, and which of the `voters` it reaches.
    async fn canvass(
        &self,
        node: NodeId,
        voters: BTreeSet<NodeId>,
    ) -> Result<LeadershipReply, Obstacle> {
        let canvass = Canvass {
            group: self.group.id.0,
            nodes: voters.into_iter().collect(),
            until_majority: true,
            unfit_leader: self.is_unfit().then(|| self.group.node_id()),
        };
        // The peer client logs nodes that don't answer.
        reach::ask(self.peers, self.group, node, canvass).await.map_err(|_| Obstacle::Silent)
    }
}
