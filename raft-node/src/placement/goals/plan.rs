//! The steps that bring the groups in line with the members' goals. Pure.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::raft::v1::{GoalStep, GroupReport, ReplicaReport};

use super::{Obstacle, Obstacles};
use crate::{
    member::{Goal, NodeId},
    membership::change::Members,
    placement::{Survey, steps::NO_LEADER},
};

/// A step that a group's leader may take.
#[derive(Debug)]
pub(super) struct Candidate {
    pub leader: NodeId,
    pub step: GoalStep,
    /// The members whose goals wait for it.
    pub serves: Vec<NodeId>,
}

/// What a round has to do.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// By group, the most urgent first. A group takes at most one of them.
    pub candidates: BTreeMap<u32, Vec<Candidate>>,
    pub obstacles: Obstacles,
    /// The members whose goals are reached, or have lost their purpose.
    pub ended: Vec<NodeId>,
}

struct Planner<'a> {
    first: &'a Members,
    survey: &'a Survey,
    /// The number of groups, including those that only their parents know of.
    groups: u32,
    plan: Plan,
}

/// `first` are the members of group 0. This node knows of `known` groups.
pub(super) fn round(first: &Members, known: u32, survey: &Survey) -> Plan {
    let groups = survey.group_count(known);
    let mut planner = Planner { first, survey, groups, plan: Plan::default() };
    for group in 0..groups {
        planner.plan_group(group);
    }
    for (node, goal) in first.open_goals() {
        if !first.changing && planner.has_ended(node, goal) {
            planner.plan.ended.push(node);
        }
    }
    planner.plan
}

fn replica(report: &GroupReport, node: NodeId) -> Option<&ReplicaReport> {
    report.replicas.iter().find(|replica| replica.node_id == node)
}

/// Those of the `nodes` that are members of the group.
fn listed(report: &GroupReport, nodes: &BTreeSet<NodeId>) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| replica(report, *node).is_some()).collect()
}

impl Planner<'_> {
    fn plan_group(&mut self, group: u32) {
        let first = self.first;
        let all = first.open_goals().map(|(node, _)| node);
        let Some((_, report)) = self.survey.groups.get(&group) else {
            for node in all {
                self.plan.obstacles.note(node, Obstacle::blocking(group, NO_LEADER));
            }
            return;
        };
        if report.changing {
            return self.propose(group, GoalStep::default(), all.collect());
        }
        for (node, goal) in first.open_goals() {
            let joined = first.nodes[&node].joined.as_ref();
            let remove = joined.map(|joined| listed(report, &joined.replaces)).unwrap_or_default();
            if !remove.is_empty() {
                // Their data is gone, and the new node may have their addresses.
                self.propose(group, GoalStep { remove, ..GoalStep::default() }, vec![node]);
            } else if goal.is_arrival() {
                self.plan_arrival(report, node, goal);
            }
        }
        let mut remove = listed(report, &first.with_goal(Goal::Leave));
        remove.retain(|node| self.may_leave(group, *node));
        if !remove.is_empty() {
            let serves = remove.clone();
            self.propose(group, GoalStep { remove, ..GoalStep::default() }, serves);
        }
    }

    fn plan_arrival(&mut self, report: &GroupReport, node: NodeId, goal: Goal) {
        let group = report.group;
        let Some(new) = replica(report, node) else {
            // Some appends wait for every member, so a node that doesn't run is not added.
            let in_first = self.survey.groups.get(&0).and_then(|(_, first)| replica(first, node));
            if in_first.is_some_and(|replica| replica.answers) {
                return self.propose(
                    group,
                    GoalStep { add: node, ..GoalStep::default() },
                    vec![node],
                );
            }
            return self.wait(group, node, "does not answer");
        };
        let remove = listed(report, &self.first.with_goal(Goal::YieldTo(node)));
        if new.voter && remove.is_empty() {
            return;
        }
        let entries = format!("{} of {} entries", new.matched_index, report.commit_index);
        if !new.answers {
            self.wait(group, node, &format!("does not answer, and has {entries}"));
        } else if new.matched_index < report.members_index {
            self.wait(group, node, &format!("has only {entries}"));
        } else if goal == Goal::Vote && remove.iter().all(|old| self.may_leave(group, *old)) {
            // A leader can't remove itself, so the only voter needs a second one to hand over to.
            let stays = |one: &ReplicaReport| one.voter && !remove.contains(&one.node_id);
            let remove = if report.replicas.iter().any(stays) { remove } else { Vec::new() };
            let step = GoalStep { promote: node, remove, ..GoalStep::default() };
            self.propose(group, step, vec![node]);
        }
    }

    /// A node leaves the highest group first. If it has missed a split, it gets its replica of the
    /// child only as a member of the parent. Group 0 has its goal, and so has to be the last.
    fn may_leave(&self, group: u32, node: NodeId) -> bool {
        (group + 1..self.groups).all(|higher| {
            let led = self.survey.groups.get(&higher);
            led.is_some_and(|(_, report)| !report.changing && replica(report, node).is_none())
        })
    }

    fn has_ended(&self, node: NodeId, goal: Goal) -> bool {
        match goal {
            Goal::Vote | Goal::Read => {
                let mut candidates = self.plan.candidates.values().flatten();
                !candidates.any(|candidate| candidate.serves.contains(&node))
                    && !self.plan.obstacles.0.contains_key(&node)
                    && self.first.with_goal(Goal::YieldTo(node)).is_empty()
            }
            // A replacement must not turn into a removal.
            Goal::YieldTo(successor) => self.first.goal(successor) != Some(Goal::Vote),
            Goal::Leave | Goal::Withdrawn => false,
        }
    }

    fn wait(&mut self, group: u32, node: NodeId, why: &str) {
        self.plan.obstacles.note(node, Obstacle::waiting(group, &format!("node {node} {why}")));
    }

    fn propose(&mut self, group: u32, step: GoalStep, serves: Vec<NodeId>) {
        let (leader, report) = &self.survey.groups[&group];
        let step = GoalStep {
            group,
            members_index: report.members_index,
            latest_child: report.latest_child,
            goals_index: self.first.log_index.0,
            ..step
        };
        let candidate = Candidate { leader: *leader, step, serves };
        self.plan.candidates.entry(group).or_default().push(candidate);
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
