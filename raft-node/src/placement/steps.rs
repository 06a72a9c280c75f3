//! The next step that brings a group's members in line with the map. Pure.
//!
//! A node deletes its replica when the map stops listing it. So the map drops a replica only after a confirmed leader has
//! reported committed members without it, and never lists it again.

use quorate_proto::{
    admin::v1::{Move, PlacedGroup, PlacedReplica},
    raft::v1::{GroupReport, MoveStep, ReplicaReport},
};

use super::Survey;
use crate::member::NodeId;

/// What to do about one group.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    /// These are its replicas, and it has no move in progress.
    Settled(PlacedGroup),
    /// This node has to take a step.
    Step(NodeId, MoveStep),
    /// The new replica is receiving its data.
    Copying,
    Blocked(String),
}

pub(super) const NO_LEADER: &str = "the group has no leader; a majority of its voters has to be up";

/// A group with the members in a report.
pub(super) fn settled(report: &GroupReport) -> PlacedGroup {
    let placed = |&ReplicaReport { node_id, generation, voter, .. }| PlacedReplica {
        node_id,
        generation,
        voter,
    };
    PlacedGroup {
        group: report.group,
        replicas: report.replicas.iter().map(placed).collect(),
        moving: None,
    }
}

/// `survey` must have begun after `placed` was read from the map, which has this many `groups`.
pub(super) fn next(placed: &PlacedGroup, groups: u32, survey: &Survey) -> Next {
    let Some((leader, report)) = survey.groups.get(&placed.group) else {
        return Next::Blocked(NO_LEADER.to_owned());
    };
    let empty = MoveStep {
        group: report.group,
        members_index: report.members_index,
        ..MoveStep::default()
    };
    if report.changing {
        return Next::Step(*leader, empty);
    } else if report.latest_child >= groups {
        // Until the map has the child, nodes run it only next to its parent.
        return Next::Blocked("the group is being split".to_owned());
    }
    let member = |node: NodeId| report.replicas.iter().find(|replica| replica.node_id == node);
    let problem = |node: NodeId| match survey.nodes.get(&node) {
        None => Some("is down"),
        Some(report) if report.drained => Some("is drained"),
        Some(report) => report.storage_full.then_some("is out of disk space"),
    };
    let is_usable = |node: NodeId| problem(node).is_none();
    let exchange = |promote: NodeId, remove: NodeId| {
        if remove != *leader {
            return Next::Step(*leader, MoveStep { promote, remove, ..empty });
        }
        let others = report
            .replicas
            .iter()
            .filter(|other| other.voter && other.answers && other.node_id != remove);
        match others.max_by_key(|other| (is_usable(other.node_id), other.matched_index)) {
            Some(other) => {
                Next::Step(*leader, MoveStep { hand_over_to: other.node_id, promote, ..empty })
            }
            None if promote != 0 => Next::Step(*leader, MoveStep { promote, ..empty }),
            None => Next::Blocked("no other voter can lead the group".to_owned()),
        }
    };
    // A late step of a cancelled move has added it.
    let is_unlisted = |replica: &&ReplicaReport| {
        placed.generation_on(replica.node_id) != Some(replica.generation)
    };
    if let Some(unlisted) = report.replicas.iter().find(is_unlisted) {
        return exchange(0, unlisted.node_id);
    }
    let Some(moving) = placed.moving else { return Next::Settled(settled(report)) };
    let Move { from, to, .. } = moving;
    let failed_copy = survey.copy(placed.group, to).filter(|copy| !copy.failure.is_empty());
    let promote = match member(to) {
        Some(new) if new.voter => 0,
        Some(_) if moving.cancelled => return exchange(0, to),
        None if moving.cancelled => return Next::Settled(settled(report)),
        None if to == 0 => 0,
        _ if !is_usable(to) => {
            return Next::Blocked(format!("node {to} {}", problem(to).unwrap_or_default()));
        }
        None => {
            let new = ReplicaReport {
                node_id: to,
                generation: moving.generation,
                voter: moving.adds_voter(),
                ..ReplicaReport::default()
            };
            return Next::Step(*leader, MoveStep { add: Some(new), ..empty });
        }
        Some(new) if new.matched_index < report.members_index => {
            return match failed_copy {
                Some(copy) => Next::Blocked(format!("the copy failed: {}", copy.failure)),
                None if new.answers => Next::Copying,
                None => Next::Blocked(format!(
                    "node {to} has not answered the group's leader, node {leader}"
                )),
            };
        }
        Some(_) if moving.adds_voter() => to,
        Some(_) => 0,
    };
    match member(from) {
        Some(_)
            if survey
                .nodes
                .get(&from)
                .is_some_and(|node| !node.leaving.contains(&placed.group)) =>
        {
            Next::Blocked(format!("node {from} has not confirmed the move yet"))
        }
        Some(_) => exchange(promote, from),
        None if promote != 0 => exchange(promote, 0),
        None => Next::Settled(settled(report)),
    }
}
