//! Which replicas and leaderships should move. Pure.
//!
//! A move begins only if it lowers [`Cluster::score`], in which moves in progress count as done. So no sequence of moves
//! returns to an earlier state, unless nodes or disks change.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use quorate_proto::admin::v1::{Move, MoveReason, MoveStatus, NodeDuty};

use super::steps::NO_LEADER;
use crate::member::NodeId;

/// An optional move leaves its target this many points below its limit, so that a replica which has relieved a disk
/// is not moved back.
const DISK_MARGIN_PERCENT: u32 = 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    #[default]
    Up,
    Drained,
    Down,
    /// It has been down for so long that its replicas are rebuilt elsewhere, or ever since its
    /// removal was requested.
    Lost,
}

#[derive(Clone, Debug, Default)]
pub struct Node {
    pub zone: String,
    pub duty: NodeDuty,
    pub health: Health,
    pub is_full: bool,
    pub used_bytes: u64,
    /// The part of those that is about to be freed.
    pub freeing_bytes: u64,
    /// 0: there is no limit.
    pub total_bytes: u64,
    /// It refuses a replica that would leave less than this free.
    pub reserve_bytes: u64,
    pub max_disk_percent: u32,
    /// Its voters; [`Cluster::new`] counts them.
    pub load: usize,
}

impl Node {
    /// By how much its disk would be above `percent` with `more` bytes.
    fn excess(&self, more: u64, percent: u32) -> u64 {
        match self.total_bytes {
            0 => 0,
            total => (self.used_bytes + more).saturating_sub(total / 100 * u64::from(percent)),
        }
    }

    /// The bytes that have to move away.
    fn to_relieve(&self) -> u64 {
        self.excess(0, self.max_disk_percent).saturating_sub(self.freeing_bytes)
    }

    fn keeps_voters(&self) -> bool {
        self.duty == NodeDuty::Store && self.health != Health::Lost
    }

    fn can_take(&self, bytes: u64) -> bool {
        self.keeps_voters() && !self.is_full && self.excess(bytes + self.reserve_bytes, 100) == 0
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        self.excess(bytes, self.max_disk_percent.saturating_sub(DISK_MARGIN_PERCENT)) == 0
    }

    /// Whether it is a target for a move that the group could do without.
    fn welcomes(&self, bytes: u64) -> bool {
        self.health == Health::Up && self.can_take(bytes) && self.has_space_for(bytes)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Group {
    pub id: u32,
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    pub leader: Option<NodeId>,
    pub bytes: u64,
    pub moving: Option<Move>,
    /// The replicas that answer its leader.
    pub answering: Vec<NodeId>,
    pub failed: BTreeMap<NodeId, FailedTarget>,
}

/// A node to which moves of a group were given up.
#[derive(Clone, Debug)]
pub struct FailedTarget {
    pub failures: u32,
    /// Why it is not tried again yet.
    pub obstacle: Option<String>,
}

impl Group {
    fn obstacle_at(&self, node: NodeId) -> Option<&String> {
        self.failed.get(&node)?.obstacle.as_ref()
    }

    fn failures_at(&self, node: NodeId) -> u32 {
        self.failed.get(&node).map_or(0, |target| target.failures)
    }

    /// Proposes a move, unless its target has failed too recently.
    fn propose(&self, step: Move) -> Proposal {
        match self.obstacle_at(step.to) {
            Some(why) => Err((step, why.clone())),
            None => Ok(step),
        }
    }

    fn is_on(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

/// The cluster as it will be after the moves in progress.
#[derive(Clone, Debug)]
pub struct Cluster {
    replicas: usize,
    /// The members. A group may also name nodes that were removed.
    nodes: BTreeMap<NodeId, Node>,
    /// Balancing moves earlier ones first.
    groups: Vec<Group>,
}

/// A move, or what prevents it.
type Proposal = Result<Move, (Move, String)>;

fn moving(from: NodeId, to: NodeId, reason: MoveReason) -> Move {
    Move { from, to, reason: reason.into(), ..Move::default() }
}

impl Cluster {
    /// Each group should have this many `replicas`.
    #[must_use]
    pub fn new(replicas: usize, mut nodes: BTreeMap<NodeId, Node>, groups: Vec<Group>) -> Self {
        for (id, node) in &mut nodes {
            node.load = groups.iter().filter(|group| group.voters.contains(id)).count();
        }
        let mut this = Self { replicas, nodes, groups };
        for at in 0..this.groups.len() {
            if let Some(running) = this.groups[at].moving.filter(|running| !running.cancelled) {
                this.apply(at, running);
            }
        }
        this
    }

    fn apply(&mut self, at: usize, step: Move) {
        let group = &mut self.groups[at];
        if let Some(from) = self.nodes.get_mut(&step.from) {
            from.load -= usize::from(group.voters.contains(&step.from));
            from.used_bytes = from.used_bytes.saturating_sub(group.bytes);
        }
        group.voters.retain(|node| *node != step.from);
        group.learners.retain(|node| *node != step.from);
        if let Some(to) = self.nodes.get_mut(&step.to) {
            to.load += usize::from(step.adds_voter());
            to.used_bytes += group.bytes;
            if step.adds_voter() { &mut group.voters } else { &mut group.learners }.push(step.to);
        }
    }

    fn is(&self, node: NodeId, wanted: impl Fn(&Node) -> bool) -> bool {
        self.nodes.get(&node).is_some_and(wanted)
    }

    /// Whether a node is lost, or is no member.
    fn is_gone(&self, node: NodeId) -> bool {
        !self.is(node, |node| node.health != Health::Lost)
    }

    /// Whether a move makes up for a replica that is missing or lost.
    pub(super) fn is_repair(&self, step: Move) -> bool {
        step.reason() == MoveReason::Repair || (step.from != 0 && self.is_gone(step.from))
    }

    /// The voters of a group in the zone of `node`, apart from `except`.
    fn neighbours(&self, group: &Group, node: NodeId, except: NodeId) -> usize {
        let Some(Node { zone, .. }) = self.nodes.get(&node) else { return 0 };
        group
            .voters
            .iter()
            .filter(|voter| **voter != except && self.is(**voter, |other| other.zone == *zone))
            .count()
    }

    /// Whether a move leaves the group spread over the zones at least as well.
    fn keeps_spread(&self, group: &Group, from: NodeId, to: NodeId) -> bool {
        self.neighbours(group, to, from) <= self.neighbours(group, from, from)
    }

    /// Lower is better. In order of priority: wrong and missing replicas, voters that share a zone, bytes above the
    /// disks' limits, and the imbalance of voters.
    #[must_use]
    pub fn score(&self) -> (usize, usize, u64, usize) {
        let readers = self.nodes.values().filter(|node| node.duty == NodeDuty::Read).count();
        let (mut wrong, mut crowding) = (0, 0);
        for group in &self.groups {
            let misplaced =
                group.voters.iter().filter(|voter| !self.is(**voter, Node::keeps_voters)).count();
            let read = group
                .learners
                .iter()
                .filter(|id| self.is(**id, |node| node.duty == NodeDuty::Read))
                .count();
            wrong += 2 * misplaced
                + group.voters.len().abs_diff(self.replicas)
                + readers
                + group.learners.len()
                - 2 * read;
            crowding += group
                .voters
                .iter()
                .map(|voter| self.neighbours(group, *voter, *voter))
                .sum::<usize>();
        }
        let excess = self.nodes.values().map(Node::to_relieve).sum();
        (wrong, crowding, excess, self.nodes.values().map(|node| node.load.pow(2)).sum())
    }

    /// The best of the `suitable` nodes for the voter on `from`.
    fn target(
        &self,
        group: &Group,
        from: NodeId,
        suitable: fn(&Node, u64) -> bool,
    ) -> Option<NodeId> {
        let free = self
            .nodes
            .iter()
            .filter(|(id, node)| !group.is_on(**id) && suitable(node, group.bytes));
        let best = free.min_by_key(|(id, node)| {
            (
                self.neighbours(group, **id, from),
                node.health,
                group.obstacle_at(**id).is_some(),
                group.failures_at(**id),
                !node.has_space_for(group.bytes),
                node.load,
            )
        });
        best.map(|(id, _)| *id)
    }

    /// Why no node can take a replica of this group from `from`, and what to do.
    fn no_target(&self, group: &Group, from: NodeId) -> String {
        let full = self.nodes.iter().find(|(id, node)| !group.is_on(**id) && node.keeps_voters());
        let mut why = "no other node can take the replica; add one".to_owned();
        if let Some((id, _)) = full {
            why += &format!(", or free disk space on node {id}");
        }
        if self.is(from, |node| node.health == Health::Down) {
            why += &format!(". Node {from} is down, and keeps the replica until it counts as lost");
        }
        why
    }

    /// Replaces the voter on `from`, or adds one if that is 0.
    fn replacement(&self, group: &Group, from: NodeId) -> Proposal {
        let stays = self.is(from, |node| node.duty == NodeDuty::Store);
        let leaves = from != 0 && !stays;
        let reason = if leaves { MoveReason::Removal } else { MoveReason::Repair };
        let nowhere = moving(from, 0, reason);
        let is_lost = self.is(from, |node| node.health == Health::Lost);
        match self.target(group, from, Node::can_take) {
            // The replica is of no use, and the node's successor may need its address.
            None if leaves && is_lost && !group.answering.contains(&from) => Ok(nowhere),
            None => Err((nowhere, self.no_target(group, from))),
            Some(to) if stays && !self.keeps_spread(group, from, to) => {
                let zone = &self.nodes[&from].zone;
                let why = format!(
                    "no other node in zone {zone:?} can take the replica; start node {from}, or add \
                     a node there. If it can never return, removing it accepts a worse spread"
                );
                Err((nowhere, why))
            }
            Some(to) if self.nodes[&to].health != Health::Up => {
                Err((moving(from, to, reason), format!("node {to} is down or drained")))
            }
            Some(to) => group.propose(moving(from, to, reason)),
        }
    }

    /// Gives a group the right number of voters, on nodes that stay. Dead voters go first: the
    /// group may need each of the others for its majority.
    fn repair(&self, group: &Group) -> Option<Proposal> {
        let voters = || group.voters.iter().copied();
        let removed = || voters().filter(|voter| !self.nodes.contains_key(voter));
        let dead = removed().find(|voter| !group.answering.contains(voter));
        let unwanted =
            group.learners.iter().find(|id| !self.is(**id, |node| node.duty == NodeDuty::Read));
        if let Some(from) = dead.or(unwanted.copied()) {
            return Some(Ok(moving(from, 0, MoveReason::Removal)));
        } else if group.voters.len() > self.replicas {
            let worst = voters().max_by_key(|id| {
                (
                    self.is(*id, |node| node.health == Health::Lost),
                    !self.is(*id, Node::keeps_voters),
                    self.neighbours(group, *id, *id),
                    self.nodes.get(id).map(|node| (node.health, node.load)),
                    Some(*id) != group.leader,
                )
            });
            return Some(Ok(moving(worst?, 0, MoveReason::Surplus)));
        }
        let missing = (group.voters.len() < self.replicas).then_some(0);
        let mut misplaced: Vec<_> =
            voters().filter(|id| !self.is(*id, Node::keeps_voters)).collect();
        misplaced.sort_by_key(|id| Reverse(self.nodes.get(id).map(|node| node.health)));
        let sources = missing.into_iter().chain(misplaced);
        sources.map(|from| self.replacement(group, from)).min_by_key(Result::is_err)
    }

    /// Describes the repairs and removals that have no target.
    pub(super) fn impossible_repairs(&self) -> Vec<String> {
        let impossible = |group: &Group| {
            let (_, why) = self.repair(group)?.err()?;
            Some(format!("group {}: {why}", group.id))
        };
        self.groups.iter().filter_map(impossible).collect()
    }

    /// Describes the disks above their limit that none of these `moves` relieves.
    pub(super) fn unrelieved_disks(&self, moves: &[MoveStatus]) -> Vec<String> {
        let sources: BTreeSet<_> = moves.iter().filter_map(|one| Some(one.moving?.from)).collect();
        let unrelieved = self.nodes.iter().filter(|(id, node)| {
            node.load > 0 && (node.is_full || node.to_relieve() > 0) && !sources.contains(*id)
        });
        let texts = unrelieved.map(|(id, node)| {
            let state = match node.is_full {
                true => "full".to_owned(),
                false => format!("above its limit of {} %", node.max_disk_percent),
            };
            format!(
                "the disk of node {id} is {state}, and none of its replicas can move; add nodes, \
                 or free disk space"
            )
        });
        texts.collect()
    }

    /// Whether a group can afford a move that it could do without.
    fn is_sound(&self, group: &Group) -> bool {
        let is_up = |node: &Node| node.keeps_voters() && node.health == Health::Up;
        group.leader.is_some()
            && group.voters.len() == self.replicas
            && group.voters.iter().all(|voter| self.is(*voter, is_up))
    }

    fn spread(&self, group: &Group) -> Option<Proposal> {
        let voters = self.is_sound(group).then_some(&group.voters)?.iter();
        let (crowd, _, from) =
            voters.map(|id| (self.neighbours(group, *id, *id), self.nodes[id].load, *id)).max()?;
        let to = (crowd > 0).then(|| self.target(group, from, Node::welcomes))??;
        (self.neighbours(group, to, from) < crowd)
            .then(|| group.propose(moving(from, to, MoveReason::Zones)))
    }

    fn relieve(&self, group: &Group) -> Option<Proposal> {
        let voters =
            (self.is_sound(group) && group.bytes > 0).then_some(&group.voters)?.iter().copied();
        voters.filter(|id| self.is(*id, |node| node.to_relieve() > 0)).find_map(|from| {
            let to = self.target(group, from, Node::welcomes)?;
            self.keeps_spread(group, from, to)
                .then(|| group.propose(moving(from, to, MoveReason::Disk)))
        })
    }

    fn supply_reader(&self, group: &Group) -> Option<Proposal> {
        let is_reader =
            |node: &Node| node.duty == NodeDuty::Read && node.health == Health::Up && !node.is_full;
        let lacking = self.nodes.iter().filter(|(id, node)| is_reader(node) && !group.is_on(**id));
        let proposals =
            lacking.map(|(to, _)| group.propose(moving(0, *to, MoveReason::ReadReplica)));
        proposals.min_by_key(Result::is_err)
    }

    /// The move from the busiest possible node to the idlest possible one. `taken`: groups that have a move already.
    fn balance(&self, taken: &BTreeSet<usize>) -> Option<(usize, Move)> {
        let mut targets: Vec<_> = self.nodes.iter().filter(|(_, node)| node.welcomes(0)).collect();
        targets.sort_by_key(|(_, node)| node.load);
        let sound = self.groups.iter().enumerate().filter(|(_, group)| self.is_sound(group));
        let mut sources: Vec<_> = sound
            .flat_map(|(at, group)| {
                group.voters.iter().map(move |from| {
                    (
                        Reverse(self.nodes[from].load),
                        taken.contains(&at) || group.moving.is_some(),
                        at,
                        *from,
                    )
                })
            })
            .collect();
        sources.sort_unstable();
        targets.into_iter().find_map(|(to, target)| {
            let mut busier =
                sources.iter().take_while(|(Reverse(load), ..)| *load >= target.load + 2);
            let (.., at, from) = busier.find(|(.., at, from)| {
                let group = &self.groups[*at];
                !group.is_on(*to)
                    && group.obstacle_at(*to).is_none()
                    && target.welcomes(group.bytes)
                    && self.keeps_spread(group, *from, *to)
            })?;
            Some((*at, moving(*from, *to, MoveReason::Balance)))
        })
    }

    /// All moves that are needed, the most urgent first, each with its place in `groups`.
    fn proposals(mut self) -> Vec<(usize, Proposal)> {
        let mut found = Vec::new();
        for rule in [Self::repair, Self::spread, Self::relieve, Self::supply_reader] {
            // The groups take turns, which keeps the nodes balanced.
            let mut open: Vec<usize> = (0..self.groups.len()).collect();
            // Those that lack a replica get the targets first.
            open.sort_by_key(|at| {
                let left = self.groups[*at].voters.iter().filter(|id| !self.is_gone(**id));
                left.count().min(self.replicas)
            });
            while !open.is_empty() {
                open.retain(|at| {
                    let Some(proposal) = rule(&self, &self.groups[*at]) else { return false };
                    let is_possible =
                        proposal.as_ref().inspect(|step| self.apply(*at, **step)).is_ok();
                    found.push((*at, proposal));
                    is_possible
                });
            }
        }
        let mut taken: BTreeSet<usize> = found.iter().map(|(at, _)| *at).collect();
        while let Some((at, step)) = self.balance(&taken) {
            self.apply(at, step);
            taken.insert(at);
            found.push((at, Ok(step)));
        }
        found
    }

    /// The moves that are needed. Those that are marked as started can begin now. `hold` may give a reason to wait.
    #[must_use]
    pub fn plan(&self, hold: impl Fn(MoveReason) -> Option<String>) -> Vec<MoveStatus> {
        let mut now = self.clone();
        let mut earlier = BTreeSet::new();
        // Without a leader, a cancelled move can't end, but it copies nothing either.
        let target = |group: &Group| {
            let running = group.moving?;
            (!running.cancelled || group.leader.is_some()).then_some(running.to)
        };
        let mut receiving: BTreeSet<NodeId> = self.groups.iter().filter_map(target).collect();
        let mut start = |at: usize, step: Move| {
            let group = &self.groups[at];
            if group.leader.is_none() {
                return Some(NO_LEADER.to_owned());
            } else if let Some(why) = hold(step.reason()) {
                return Some(why);
            } else if !earlier.insert(at) || group.moving.is_some() {
                return Some("another move of this group comes first".to_owned());
            } else if step.to != 0 && receiving.contains(&step.to) {
                return Some(format!("node {} receives one replica at a time", step.to));
            }
            let mut after = now.clone();
            after.apply(at, step);
            if after.score() >= now.score() {
                return Some("other moves come first".to_owned());
            }
            now = after;
            receiving.insert(step.to);
            None
        };
        let status = |(at, proposal): (usize, Proposal)| {
            let (step, obstacle) = match proposal {
                Ok(step) => (step, start(at, step)),
                Err((step, why)) => (step, Some(why)),
            };
            let (group, total_bytes) =
                (self.groups[at].id, if step.to == 0 { 0 } else { self.groups[at].bytes });
            MoveStatus {
                group,
                moving: Some(step),
                started: obstacle.is_none(),
                copied_bytes: 0,
                total_bytes,
                obstacle: obstacle.unwrap_or_default(),
            }
        };
        self.clone().proposals().into_iter().map(status).collect()
    }

    /// Groups with the voters that should lead them instead, at most one group for each leader. A leadership keeps its
    /// rank among the `preferred` zones.
    #[must_use]
    pub fn hand_overs(&self, preferred: &[String]) -> Vec<(u32, NodeId)> {
        let count = |id: &NodeId| {
            (*id, self.groups.iter().filter(|group| group.leader == Some(*id)).count())
        };
        let mut led: BTreeMap<NodeId, usize> = self.nodes.keys().map(count).collect();
        let rank = |id: &NodeId| preferred.iter().position(|zone| *zone == self.nodes[id].zone);
        let mut found = BTreeMap::new();
        for group in
            self.groups.iter().filter(|group| group.moving.is_none() && self.is_sound(group))
        {
            let Some(from) = group
                .leader
                .filter(|from| group.voters.contains(from) && !found.contains_key(from))
            else {
                continue;
            };
            let able = group
                .voters
                .iter()
                .filter(|id| rank(id) == rank(&from) && !self.nodes[*id].is_full);
            if let Some(to) = able.min_by_key(|id| led[*id]).filter(|to| led[*to] + 2 <= led[&from])
            {
                led.extend([(from, led[&from] - 1), (*to, led[to] + 1)]);
                found.insert(from, (group.id, *to));
            }
        }
        found.into_values().collect()
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
