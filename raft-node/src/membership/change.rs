//! Decides whether a change of a group's members is safe. A pure function of what the leader knows.
//!
//! openraft carries the change out in a way that preserves a single history in any
//! case. But it does not check whether the new voters can form a majority. A voter that is dead or
//! has an empty log counts from the moment the change is appended, and a group without a majority
//! can't undo the change. So only voters that are up to date and responding count here.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_state_machine::types::LogIndex;

use super::caught_up;
use crate::member::{Goal, Joined, Listed, NodeAddress, NodeId, Placed};

/// One node of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub address: NodeAddress,
    /// How it joined, if it joined by name. Known to group 0 only.
    pub joined: Option<Joined>,
    /// Otherwise a learner.
    pub voter: bool,
    /// It was told that it can be stopped. Known to group 0 only.
    pub drained: bool,
    /// How placement has added it, if it has.
    pub placed: Option<Placed>,
    /// Known to group 0 only.
    pub goal: Option<Goal>,
    /// On a leader: the last entry up to which its log is known to match; `None`: none yet.
    pub matched: Option<LogIndex>,
    /// On a leader: the time since its last answer; `None`: it has never answered this leader.
    pub heard: Option<Duration>,
}

/// The members of a group, as this node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Of the entry with this members list.
    pub log_index: LogIndex,
    /// A change is half done (joint consensus).
    pub changing: bool,
    /// All voters and learners.
    pub nodes: BTreeMap<NodeId, Member>,
    /// Zones where leaders should be, the best first. Known to group 0 only.
    pub leaders_in: Vec<String>,
    /// The highest id that was promised to a new node. Known to group 0 only.
    pub reserved_id: Option<NodeId>,
}

/// The state of the leader that decides.
#[derive(Clone, Copy, Debug)]
pub struct Leading {
    pub me: NodeId,
    /// Its commit index a moment ago, which a replica has to have ([`caught_up`]).
    pub committed: LogIndex,
    /// Members that have not answered for this long don't count.
    pub max_silence: Duration,
}

/// The requested change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Learners that become voters.
    pub promote: BTreeSet<NodeId>,
    /// Members that are removed.
    pub remove: BTreeSet<NodeId>,
    /// Change the members only if the current ones are those of this entry.
    pub if_log_index: Option<LogIndex>,
}

/// What remains to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The members are as requested.
    Nothing,
    /// These changes; also completes a change that is half done.
    Go {
        promote: BTreeSet<NodeId>,
        remove_voters: BTreeSet<NodeId>,
        remove_learners: BTreeSet<NodeId>,
    },
}

/// Why a change is refused. It has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The members were changed in the meantime.
    #[error(
        "the members were changed in the meantime: the list has log index {now}, not {asked}. \
         Check them (`quorate member list`), then decide again"
    )]
    Outdated {
        /// In the request.
        asked: LogIndex,
        /// The current one.
        now: LogIndex,
    },
    /// To be promoted and removed.
    #[error("node {0} can't both become a voter and be removed")]
    Both(NodeId),
    /// Not a member.
    #[error(
        "node {0} is not a member of the group: add it as a learner first (`quorate member add`)"
    )]
    Unknown(NodeId),
    /// The leader can't remove itself.
    #[error(
        "node {0} leads the group: let another node lead first (`quorate member lead`), then remove \
         it"
    )]
    Leader(NodeId),
    /// The learner lacks committed entries.
    #[error(
        "node {node} is not up to date yet ({how}): wait until it has caught up, then ask again"
    )]
    Lagging {
        node: NodeId,
        /// What it lacks.
        how: String,
    },
    /// The group could lose its majority permanently.
    #[error(
        "of the {voters} voters that the group would have, only {ready} are up to date and answer, \
         and {needed} are needed. Not up to date or silent: {lacking}. Start these nodes, or \
         first remove those whose disks are lost permanently"
    )]
    NoQuorum {
        /// Voters after the change.
        voters: usize,
        /// Voters that are up to date and responding.
        ready: usize,
        needed: usize,
        lacking: String,
    },
    /// No voter would be left.
    #[error("that would leave the group without a voter")]
    Empty,
    /// The id has other addresses.
    #[error(
        "node {node} is a member already, at {known}. If this is another node, give it an id that \
         was never used: an id belongs to one disk. If node {node} has moved, start it with its \
         new addresses: the members list is updated when the old ones no longer answer"
    )]
    OtherAddress { node: NodeId, known: NodeAddress },
    /// It was a member once.
    #[error(
        "node {0} was a member and was removed: its id and its disk can't be used again. Nothing \
         was changed. Give the new node an id that was never used, and an empty data directory"
    )]
    Gone(NodeId),
    /// The new node does not answer at its addresses.
    #[error(
        "node {node} can't be added ({at}): {why}. Nothing was changed. Start that node first, \
         then repeat this with its listen.peer and listen.client"
    )]
    Absent {
        /// The new node.
        node: NodeId,
        /// The requested addresses.
        at: Box<NodeAddress>,
        /// The result of the call.
        why: String,
    },
    /// Another member has this address.
    #[error("node {other} is a member at {address} already: each node needs its own addresses")]
    SameAddress { other: NodeId, address: String },
}

impl Member {
    /// Whether its replica is known to have data. Of a learner, only the leader knows that.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.voter || self.matched.is_some()
    }
}

impl Members {
    /// A member as the members list has it. Every entry carries the group-wide fields, so that they
    /// survive the removal of any member.
    #[must_use]
    pub fn listed(&self, member: Member) -> Listed {
        let Member { address, joined, drained, placed, goal, .. } = member;
        Listed {
            goal,
            placed,
            address,
            joined,
            drained,
            leaders_in: self.leaders_in.clone(),
            reserved_id: self.reserved_id,
        }
    }

    /// A member's goal, if it has one.
    #[must_use]
    pub fn goal(&self, node: NodeId) -> Option<Goal> {
        self.nodes.get(&node)?.goal
    }

    /// The goals that the cluster is working on.
    pub fn open_goals(&self) -> impl Iterator<Item = (NodeId, Goal)> + '_ {
        let goals = self.nodes.iter().filter_map(|(id, member)| Some((*id, member.goal?)));
        goals.filter(|(_, goal)| *goal != Goal::Withdrawn)
    }

    /// The members that have this goal.
    #[must_use]
    pub fn with_goal(&self, wanted: Goal) -> BTreeSet<NodeId> {
        self.open_goals().filter(|(_, goal)| *goal == wanted).map(|(id, _)| id).collect()
    }

    /// Sets or clears a goal. Does nothing unless the node is a member.
    pub fn set_goal(&mut self, node: NodeId, goal: Option<Goal>) {
        if let Some(member) = self.nodes.get_mut(&node) {
            member.goal = goal;
        }
    }

    /// Whether a change removes a replica that has no successor. The data of a node that another
    /// has replaced by name is gone already; `first`, the members of group 0, lists such nodes.
    #[must_use]
    pub fn drops_a_copy(&self, change: &Change, first: &Self) -> bool {
        let joined = || first.nodes.values().filter_map(|member| member.joined.as_ref());
        let has_a_copy = |id: &NodeId| {
            self.nodes.get(id).is_some_and(Member::has_data)
                && joined().all(|joined| !joined.replaces.contains(id))
        };
        change.promote.is_empty() && change.remove.iter().any(has_a_copy)
    }

    /// Whether `node` has to be added as a learner at `address`; `false` if it is a member there.
    pub fn learner(&self, node: NodeId, address: &NodeAddress) -> Result<bool, Refusal> {
        if let Some(member) = self.nodes.get(&node) {
            return if member.address == *address {
                Ok(false)
            } else {
                Err(Refusal::OtherAddress { node, known: member.address.clone() })
            };
        }
        for (other, member) in &self.nodes {
            for taken in [&member.address.peer, &member.address.client] {
                if [&address.peer, &address.client].contains(&taken) {
                    return Err(Refusal::SameAddress { other: *other, address: taken.clone() });
                }
            }
        }
        Ok(true)
    }

    /// Decides about `change`.
    pub fn check(&self, change: &Change, leading: Leading) -> Result<Step, Refusal> {
        if let Some(asked) = change.if_log_index.filter(|asked| *asked != self.log_index) {
            return Err(Refusal::Outdated { asked, now: self.log_index });
        }
        if let Some(both) = change.promote.intersection(&change.remove).next() {
            return Err(Refusal::Both(*both));
        }
        let mut promote = BTreeSet::new();
        for node in &change.promote {
            let member = self.nodes.get(node).ok_or(Refusal::Unknown(*node))?;
            if !member.voter {
                if let Some(how) = member.lacks(leading) {
                    return Err(Refusal::Lagging { node: *node, how });
                }
                promote.insert(*node);
            }
        }
        // Nodes that were removed before are ignored, so that a request can be repeated.
        let known = self.nodes.iter().filter(|(id, _)| change.remove.contains(id));
        let (voters, learners): (Vec<_>, Vec<_>) = known.partition(|(_, member)| member.voter);
        let ids = |nodes: Vec<(&NodeId, &Member)>| nodes.into_iter().map(|(id, _)| *id).collect();
        let (remove_voters, remove_learners): (BTreeSet<NodeId>, BTreeSet<NodeId>) =
            (ids(voters), ids(learners));
        if remove_voters.contains(&leading.me) {
            return Err(Refusal::Leader(leading.me));
        }
        if promote.is_empty() && remove_voters.is_empty() && remove_learners.is_empty() {
            if !self.changing {
                return Ok(Step::Nothing);
            }
        } else {
            self.quorum_goes_on(&promote, &remove_voters, leading)?;
        }
        Ok(Step::Go { promote, remove_voters, remove_learners })
    }

    fn quorum_goes_on(
        &self,
        promote: &BTreeSet<NodeId>,
        remove: &BTreeSet<NodeId>,
        leading: Leading,
    ) -> Result<(), Refusal> {
        let voters = self
            .nodes
            .iter()
            .filter(|(id, member)| (member.voter && !remove.contains(id)) || promote.contains(id));
        let (ready, lacking): (Vec<_>, Vec<_>) = voters.partition(|(id, member)| {
            !member.drained && (**id == leading.me || member.lacks(leading).is_none())
        });
        let voters = ready.len() + lacking.len();
        if voters == 0 {
            return Err(Refusal::Empty);
        }
        let needed = voters / 2 + 1;
        if ready.len() >= needed {
            return Ok(());
        }
        let name = |(id, member): &(&NodeId, &Member)| {
            format!("{id}{}", if member.drained { " (drained)" } else { "" })
        };
        let lacking: Vec<String> = lacking.iter().map(name).collect();
        Err(Refusal::NoQuorum { voters, ready: ready.len(), needed, lacking: lacking.join(", ") })
    }
}

impl Member {
    /// Why this replica does not count, in words.
    pub fn lacks(&self, leading: Leading) -> Option<String> {
        let Some(matched) = self.matched else { return Some("it has nothing yet".to_owned()) };
        if let Some(entries) = caught_up::lacks(matched, leading.committed) {
            return Some(format!("it lacks {entries} committed entries"));
        }
        match self.heard {
            None => Some("it has not answered this leader yet".to_owned()),
            Some(heard) if heard > leading.max_silence => {
                Some(format!("it has not answered for {} ms", heard.as_millis()))
            }
            Some(_) => None,
        }
    }
}

#[cfg(test)]
#[path = "change_tests.rs"]
mod tests;
