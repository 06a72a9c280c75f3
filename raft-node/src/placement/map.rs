//! What a round of the controller reads from the map, and writes to it.

use std::collections::BTreeMap;

use quorate_proto::admin::v1::{
    MoveReason, MoveStatus, NodeDuty, PlacedGroup, PlacedNode, PlacementMap,
};

use super::{Survey, begin_move, plan, progress::Progress, setbacks::Setbacks, steps};
use crate::{member::NodeId, membership::change::Members, runtime::Instant};

/// Adds new members and the children of splits to the map, and drops nodes that have left.
pub(super) fn adopt(map: &mut PlacementMap, members: &Members, survey: &Survey) {
    let mut nodes: BTreeMap<NodeId, PlacedNode> =
        map.nodes.drain(..).map(|node| (node.node_id, node)).collect();
    nodes.retain(|id, node| members.nodes.contains_key(id) || node.duty() == NodeDuty::Read);
    for node_id in members.nodes.keys().copied() {
        let node =
            nodes.entry(node_id).or_insert_with(|| PlacedNode { node_id, ..PlacedNode::default() });
        survey.nodes.get(&node_id).inspect(|report| node.zone.clone_from(&report.zone));
    }
    map.nodes = nodes.into_values().collect();
    while let Some((_, report)) =
        survey.groups.get(&map.group_count()).filter(|(_, report)| !report.changing)
    {
        map.groups.push(steps::settled(report));
    }
}

/// The groups for the planner. Those that were moved last are at the end, so balancing leaves them alone if it can.
pub(super) fn groups(
    map: &PlacementMap,
    survey: &Survey,
    setbacks: &Setbacks,
    now: Instant,
) -> Vec<plan::Group> {
    let mut placed: Vec<&PlacedGroup> = map.groups.iter().collect();
    placed.sort_by_key(|group| group.replicas.iter().map(|replica| replica.generation).max());
    let group = |placed: &PlacedGroup| {
        let report = survey.groups.get(&placed.group);
        let replicas = report.into_iter().flat_map(|(_, report)| &report.replicas);
        plan::Group {
            id: placed.group,
            voters: placed.voters().collect(),
            learners: placed
                .replicas
                .iter()
                .filter(|replica| !replica.voter)
                .map(|replica| replica.node_id)
                .collect(),
            leader: report.map(|(leader, _)| *leader),
            bytes: report.map_or(0, |(_, report)| report.bytes),
            moving: placed.moving,
            answering: replicas.filter(|one| one.answers).map(|one| one.node_id).collect(),
            failed: setbacks.of_group(placed.group, now),
        }
    };
    placed.into_iter().map(group).collect()
}

/// Records the moves that can begin.
pub(super) fn begin(map: &mut PlacementMap, planned: &[MoveStatus]) {
    for status in planned.iter().filter(|status| status.started) {
        begin_move(map, status.group, status.moving.expect("invariant: a plan consists of moves"));
    }
}

/// Cancels the moves that a repair waits for, if they are stuck or only balance the nodes.
pub(super) fn make_way(
    map: &mut PlacementMap,
    planned: &[MoveStatus],
    cluster: &plan::Cluster,
    progress: &Progress,
    setbacks: &mut Setbacks,
    now: Instant,
) {
    if map.paused {
        return;
    }
    let waiting = planned.iter().filter(|one| !one.started && one.obstacle != steps::NO_LEADER);
    let waiting = waiting.filter_map(|status| Some((status.group, status.moving?)));
    let repairs: Vec<_> = waiting.filter(|(_, step)| cluster.is_repair(*step)).collect();
    for PlacedGroup { group, moving, .. } in &mut map.groups {
        let Some(running) = moving.as_mut().filter(|step| !step.cancelled) else { continue };
        let stuck = progress.stuck(*group, *running);
        let is_stuck = stuck.is_some();
        let is_balancing = running.reason() == MoveReason::Balance;
        let gives_way = repairs.iter().any(|(repaired, repair)| {
            let has_target = repair.to != 0;
            let is_in_the_way = repaired == group || (has_target && repair.to == running.to);
            is_in_the_way && (is_stuck || (is_balancing && has_target))
        });
        // The planner counts a running move as done, so it plans no repair of a source that is lost.
        let hides_repair = running.reason() != MoveReason::Repair && cluster.is_repair(*running);
        running.cancelled = gives_way || (is_stuck && hides_repair);
        // Otherwise the repair might choose the same target.
        if let Some(why) = stuck.filter(|_| running.cancelled && running.to != 0) {
            setbacks.note(*group, running.to, why, None, now);
        }
    }
}

/// The nodes whose replica has moved away between two maps, with its size.
pub(super) fn departures(
    before: &PlacementMap,
    after: &PlacementMap,
    survey: &Survey,
) -> Vec<(NodeId, u64)> {
    let departure = |(before, after): (&PlacedGroup, &PlacedGroup)| {
        let (from, (_, report)) = (before.moving?.from, survey.groups.get(&after.group)?);
        (after.moving.is_none() && after.replica_on(from).is_none()).then_some((from, report.bytes))
    };
    before.groups.iter().zip(&after.groups).filter_map(departure).collect()
}

pub(super) fn log_changes(before: &PlacementMap, after: &PlacementMap) {
    for (before, after) in
        before.groups.iter().zip(&after.groups).filter(|(a, b)| a.moving != b.moving)
    {
        let events = match after.moving {
            Some(step) if step.cancelled => [None, Some((step, "is cancelled"))],
            next => {
                [before.moving.map(|step| (step, "has ended")), next.map(|step| (step, "begins"))]
            }
        };
        for (step, what) in events.into_iter().flatten() {
            tracing::info!(
                group = after.group,
                from = step.from,
                to = step.to,
                reason = step.reason().label(),
                "a move {what}"
            );
        }
    }
}

/// The moves in the map, and how far their copies are.
pub(super) fn in_progress(map: &PlacementMap, survey: &Survey) -> Vec<MoveStatus> {
    let status = |&PlacedGroup { group, moving, .. }: &PlacedGroup| {
        let step = moving?;
        let mut snapshots = survey.nodes.get(&step.to).into_iter().flat_map(|node| &node.snapshots);
        let (copied_bytes, total_bytes) =
            match snapshots.find(|one| (one.group, one.generation) == (group, step.generation)) {
                Some(snapshot) => {
                    (snapshot.received_bytes.min(snapshot.total_bytes), snapshot.total_bytes)
                }
                None => (
                    0,
                    survey
                        .groups
                        .get(&group)
                        .filter(|_| step.to != 0)
                        .map_or(0, |(_, report)| report.bytes),
                ),
            };
        Some(MoveStatus {
            group,
            moving,
            started: true,
            copied_bytes,
            total_bytes,
            obstacle: String::new(),
        })
    };
    map.groups.iter().filter_map(status).collect()
}
