//! The members of group 0 in a cluster with placement: every node is one, and three or five of them vote.

use std::collections::{BTreeMap, BTreeSet};

use quorate_proto::admin::v1::{MoveReason, MoveStatus, NodeDuty, PlacementMap};
use quorate_state_machine::split::Phase;

use super::{
    agent::change,
    plan::{self, Cluster, Health, Node},
};
use crate::{
    hand_over::{self, Cause},
    member::NodeId,
    membership::change::Members,
    peer::client::PeerClient,
    raft::group::Group,
};

/// Five, unless that would put a majority into one zone where three voters need not.
fn voters_wanted(map: &PlacementMap, nodes: &BTreeMap<NodeId, Node>) -> usize {
    let mut zones: BTreeMap<&str, usize> = BTreeMap::new();
    for node in nodes.values().filter(|node| node.duty == NodeDuty::Store) {
        *zones.entry(&node.zone).or_default() += 1;
    }
    let most = if zones.len() >= 3 { 2 } else { 5 };
    if zones.values().map(|count| most.min(*count)).sum::<usize>() >= 5 {
        5
    } else {
        map.replicas as usize
    }
}

/// Whether enough nodes and zones are left to choose the voters as if the lost nodes had left.
fn can_omit_lost(map: &PlacementMap, nodes: &BTreeMap<NodeId, Node>) -> bool {
    let all = || nodes.values().filter(|node| node.duty == NodeDuty::Store);
    let left = || all().filter(|node| node.health != Health::Lost);
    let all_zones: BTreeSet<&String> = all().map(|node| &node.zone).collect();
    let zones_left: BTreeSet<&String> = left().map(|node| &node.zone).collect();
    left().count() >= map.replicas as usize && zones_left.len() >= all_zones.len().min(3)
}

/// The changes of votes that group 0 needs. They copy nothing.
pub(super) fn plan(
    map: &PlacementMap,
    members: &Members,
    me: NodeId,
    mut nodes: BTreeMap<NodeId, Node>,
    hold: impl Fn(MoveReason) -> Option<String>,
) -> Vec<MoveStatus> {
    nodes.retain(|_, node| node.duty != NodeDuty::Read);
    nodes.values_mut().for_each(|node| node.total_bytes = 0);
    if can_omit_lost(map, &nodes) {
        let lost = nodes.values_mut().filter(|node| node.health == Health::Lost);
        lost.for_each(|node| node.duty = NodeDuty::Leave);
    }
    let voters =
        members.nodes.iter().filter(|(_, member)| member.voter).map(|(id, _)| *id).collect();
    let group = plan::Group { voters, leader: Some(me), ..plan::Group::default() };
    let mut planned = Cluster::new(voters_wanted(map, &nodes), nodes, vec![group]).plan(hold);
    for step in planned.iter_mut().filter_map(|status| status.moving.as_mut()) {
        // A lost node only loses its vote, and remains a member.
        if step.reason() == MoveReason::Removal && map.duty(step.from) == NodeDuty::Store {
            step.set_reason(MoveReason::Repair);
        }
    }
    planned
}

/// Takes the next step, if there is one. `removable` is a node that leaves, and has no other replica.
pub(super) async fn step(
    peers: &PeerClient,
    group: Group,
    members: Members,
    votes: Option<(NodeId, NodeId)>,
    removable: Option<NodeId>,
) -> anyhow::Result<bool> {
    let plan = async |promote, remove| {
        group.plan_change(&change(promote, remove, members.log_index)).await
    };
    let plan = match (votes, removable) {
        _ if members.changing => plan(0, 0).await?.demoting(),
        (_, Some(node)) => plan(0, node).await?,
        (Some((from, _)), _) if from == group.node_id() => {
            hand_over::run(peers, &group, Cause::Planned, None).await?;
            return Ok(true);
        }
        (Some((from, to)), _) => plan(to, from).await?.demoting(),
        (None, None) => return Ok(false),
    };
    group.change_members(plan).await?;
    Ok(true)
}

/// Whether a new node would get the logs that group 0 has given to its heir, from the Raft log.
pub(super) fn needs_compaction(group: &Group) -> bool {
    let share = group.state().share();
    share.is_some_and(|share| {
        share.phase == Phase::Whole && group.vitals().purged_index < share.divided_at
    })
}
