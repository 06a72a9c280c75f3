//! The groups of a cluster, from what its nodes report and from the placement map.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    admin::v1::{GroupStatus, Move, PlacementMap, StatusResponse},
    v1::Role,
};

/// One group, whether any of its replicas has answered or not.
#[derive(Clone, Debug, Default)]
pub struct Group<'a> {
    /// Its number.
    pub number: u32,
    /// The node that reports that it leads.
    pub leader: Option<u64>,
    /// While votes are exchanged, both the old and the new voters.
    pub voters: Vec<u64>,
    /// The members without a vote.
    pub learners: Vec<u64>,
    /// The members whose nodes have not answered, or don't run their replicas.
    pub down: Vec<u64>,
    /// The number of voters that it should have.
    pub wanted_voters: usize,
    /// Its move in progress.
    pub moving: Option<Move>,
    /// What its members have reported, by node.
    pub reports: BTreeMap<u64, &'a GroupStatus>,
}

/// A node's part in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// It leads.
    Leader,
    /// It votes.
    Voter,
    /// It has no vote.
    Learner,
    /// The replica is being moved to this node.
    Arriving,
    /// The replica is being moved away.
    Leaving,
    /// See [`Group::down`].
    Down,
}

impl Group<'_> {
    /// The voters, then the learners.
    pub fn members(&self) -> impl Iterator<Item = u64> + '_ {
        self.voters.iter().chain(&self.learners).copied()
    }

    /// The number of voters that are up.
    #[must_use]
    pub fn live_voters(&self) -> usize {
        self.voters.iter().filter(|node| !self.down.contains(node)).count()
    }

    /// Whether too few of its voters are up to elect a leader.
    #[must_use]
    pub fn lacks_majority(&self) -> bool {
        !self.voters.is_empty() && 2 * self.live_voters() <= self.voters.len()
    }

    /// The node whose new replica is still incomplete.
    #[must_use]
    pub fn arriving(&self) -> Option<u64> {
        self.moving.map(|moving| moving.to).filter(|to| *to != 0 && !self.reports.contains_key(to))
    }

    /// `None` if the node has no part in this group.
    #[must_use]
    pub fn state_of(&self, node: u64) -> Option<ReplicaState> {
        Some(match () {
            () if self.down.contains(&node) => ReplicaState::Down,
            () if self.leader == Some(node) => ReplicaState::Leader,
            () if self.arriving() == Some(node) => ReplicaState::Arriving,
            () if self.moving.is_some_and(|moving| moving.from == node) => ReplicaState::Leaving,
            () if self.voters.contains(&node) => ReplicaState::Voter,
            () if self.learners.contains(&node) => ReplicaState::Learner,
            () => return None,
        })
    }
}

/// Names groups in a message: "group 3", or "groups 1-4, 7".
#[must_use]
pub fn name_groups(numbers: impl AsRef<[u32]>) -> String {
    let mut numbers = numbers.as_ref().to_vec();
    numbers.sort_unstable();
    let runs = numbers.chunk_by(|a, b| a + 1 == *b).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    let noun = if numbers.len() == 1 { "group" } else { "groups" };
    format!("{noun} {}", runs.collect::<Vec<_>>().join(", "))
}

/// The newest map that these nodes have; `None` without placement.
pub fn newest_map<'a>(
    statuses: impl Iterator<Item = &'a StatusResponse>,
) -> Option<&'a PlacementMap> {
    statuses.filter_map(|status| status.placement.as_ref()).max_by_key(|map| map.revision)
}

/// Every group that these nodes run, wait to repair, or have in their maps, in order.
#[must_use]
pub fn joined<'a>(statuses: impl Iterator<Item = &'a StatusResponse> + Clone) -> Vec<Group<'a>> {
    let map = newest_map(statuses.clone());
    let answered: BTreeSet<u64> = statuses.clone().map(|status| status.node_id).collect();
    let mut reports: BTreeMap<_, _> = (0..map.map_or(0, PlacementMap::group_count))
        .map(|number| (number, BTreeMap::new()))
        .collect();
    for status in statuses {
        for report in &status.groups {
            reports.entry(report.group).or_default().insert(status.node_id, report);
        }
        let damage = status.scrub.iter().flat_map(|scrub| &scrub.damage);
        let unrepaired = damage.filter(|found| found.repaired_ms.is_none());
        for number in unrepaired.filter_map(|found| found.group) {
            reports.entry(number).or_default();
        }
    }
    reports.into_iter().map(|(number, reports)| join(number, reports, map, &answered)).collect()
}

fn join<'a>(
    number: u32,
    mut reports: BTreeMap<u64, &'a GroupStatus>,
    map: Option<&PlacementMap>,
    answered: &BTreeSet<u64>,
) -> Group<'a> {
    let placed = map.and_then(|map| map.group(number));
    let moving = placed.and_then(|placed| placed.moving);
    let leaders = reports.iter().filter(|(_, report)| report.role() == Role::Leader);
    let leader = leaders.max_by_key(|(_, report)| report.term).map(|(node, _)| *node);
    let list_index =
        |report: &&&GroupStatus| report.members.as_ref().map_or(0, |list| list.log_index);
    // Without a leader, the remaining replicas may have missed a move. The map lags only during a move.
    let newest =
        reports.values().max_by_key(list_index).filter(|_| placed.is_none() || moving.is_some());
    let (voters, learners): (Vec<u64>, Vec<u64>) =
        match leader.map(|node| &reports[&node]).or(newest) {
            Some(report) => (report.voters.clone(), report.learners.clone()),
            None => {
                let replicas = || placed.iter().flat_map(|placed| &placed.replicas);
                let with =
                    |voter| replicas().filter(|r| r.voter == voter).map(|r| r.node_id).collect();
                (with(true), with(false))
            }
        };
    reports.retain(|node, _| voters.contains(node) || learners.contains(node));
    // A node doesn't report a replica that is arriving, or that it has deleted since the leader answered.
    let is_in_transit = |node: u64| {
        answered.contains(&node) && placed.is_some_and(|placed| placed.replica_on(node).is_none())
    };
    let members = voters.iter().chain(&learners).copied();
    let down =
        members.filter(|node| !reports.contains_key(node) && !is_in_transit(*node)).collect();
    let wanted_voters = map.map_or(voters.len(), |map| map.replicas as usize);
    Group { number, leader, voters, learners, down, wanted_voters, moving, reports }
}
