//! Which nodes have each group, and the moves.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::{
    admin::v1::PlacementMap,
    groups::{Group, ReplicaState},
};
use serde::Serialize;

use crate::{member::NodeId, membership::caught_up};

#[derive(Clone, Debug, Serialize)]
pub(super) struct Placement {
    /// The voters that each group should have.
    replicas: u32,
    paused: bool,
    groups: Vec<PlacedGroup>,
    moves: Vec<Move>,
}

#[derive(Clone, Debug, Serialize)]
struct PlacedGroup {
    group: u32,
    live_voters: usize,
    replicas: BTreeMap<NodeId, &'static str>,
}

#[derive(Clone, Debug, Serialize)]
struct Move {
    group: u32,
    from: Option<NodeId>,
    to: Option<NodeId>,
    reason: &'static str,
    cancelled: bool,
}

/// Whether this node reports a replica that has not caught up.
pub(super) fn is_behind(group: &Group<'_>, node: NodeId) -> bool {
    let age = group.reports.get(&node).map(|report| report.age_ms.map(Duration::from_millis));
    age.is_some_and(|age| caught_up::by_age(age).is_err())
}

fn placed(group: &Group<'_>) -> PlacedGroup {
    let state = |node| {
        let state = match group.state_of(node)? {
            ReplicaState::Leader => "leader",
            ReplicaState::Arriving => "arriving",
            ReplicaState::Leaving => "leaving",
            ReplicaState::Down => "down",
            _ if is_behind(group, node) => "behind",
            ReplicaState::Voter => "voter",
            ReplicaState::Learner => "learner",
        };
        Some((node, state))
    };
    let replicas = group.members().chain(group.arriving()).filter_map(state).collect();
    PlacedGroup { group: group.number, live_voters: group.live_voters(), replicas }
}

impl Placement {
    pub(super) fn of(map: &PlacementMap, groups: &[Group<'_>]) -> Self {
        let moves = groups.iter().filter_map(|group| {
            let moving = group.moving?;
            let [from, to] = [moving.from, moving.to].map(|id| (id != 0).then_some(id));
            Some(Move {
                group: group.number,
                from,
                to,
                reason: moving.reason().label(),
                cancelled: moving.cancelled,
            })
        });
        Self {
            replicas: map.replicas,
            paused: map.paused,
            groups: groups.iter().map(placed).collect(),
            moves: moves.collect(),
        }
    }
}
