//! `GetPlacement` and `ChangePlacement`.

use std::time::Duration;

use quorate_proto::{
    admin::v1::{
        ChangePlacementRequest, ChangePlacementResponse, GetPlacementResponse, Move, MoveReason,
        MoveReplica, NodeDuty, PlacedNode, PlacementMap, SetDuty, change_placement_request::Change,
    },
    v1::{Effect, ErrorKind},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    read, splits,
};
use crate::{
    member::NodeId,
    membership::{
        caught_up,
        change::{self, Member, Members, Refusal},
    },
    placement::{begin_move, duties, next_revision},
    raft::{group::Role, members::ChangeFailure},
    replicas::FIRST,
    runtime,
};

const POLL: Duration = Duration::from_millis(10);

/// How long the controller may take to clear a goal that is reached.
const CLEARED_WITHIN: Duration = Duration::from_secs(2);

/// Read replicas can be declared before they exist, so their number needs a bound.
const MAX_NODES: usize = 1024;

fn conflict(why: impl Into<String>) -> ApiError {
    ApiError::of(ErrorKind::Conflict, why)
}

pub(super) fn check_leader(context: &Context) -> Result<(), ApiError> {
    let standing = context.replicas.first().group().standing();
    match standing.role {
        Role::Leader => Ok(()),
        _ => Err(ApiError::not_leader(standing.leader, Effect::None)),
    }
}

/// Refuses a change of members that placement makes itself.
pub(super) fn check_disabled(context: &Context) -> Result<(), ApiError> {
    match context.replicas.placement() {
        None => Ok(()),
        Some(_) => Err(conflict(
            "placement manages the members of this cluster's groups. Use `quorate member` or `quorate group move`",
        )),
    }
}

/// The result of a round that begins after this call.
pub(super) async fn get(
    context: &Context,
    deadline: Deadline,
) -> Result<GetPlacementResponse, ApiError> {
    let asked = runtime::now();
    check_leader(context)?;
    read::view(context, FIRST, None, deadline).await?;
    if context.replicas.placement().is_none() {
        return Ok(GetPlacementResponse::default());
    }
    context.placement.wake.notify_one();
    let next = async {
        loop {
            runtime::sleep(POLL).await;
            if let Some(status) =
                context.placement.status.lock().as_ref().filter(|status| status.began >= asked)
            {
                return Ok(status.response.clone());
            }
            check_leader(context)?;
        }
    };
    deadline.run(next, Effect::None).await
}

pub(super) async fn change(
    context: &Context,
    caller: Caller,
    request: ChangePlacementRequest,
    deadline: Deadline,
) -> Result<ChangePlacementResponse, ApiError> {
    let change = request
        .change
        .ok_or_else(|| ApiError::invalid("the request has no change that this release knows"))?;
    check_leader(context)?;
    read::view(context, FIRST, None, deadline).await?;
    if context.replicas.placement().is_some() {
        goals_stored(context, deadline).await?;
    }
    let stored = context.replicas.placement();
    let members = hearing_itself(context, context.replicas.first().group().members());
    let mut map = match (&stored, change) {
        (Some(stored), _) => (**stored).clone(),
        (None, Change::Replicas(_)) => {
            deadline.run(check_none_joins(context, &members), Effect::None).await?;
            deadline.run(check_no_goals(context, &members), Effect::None).await?;
            first_map(context, &members)
        }
        (None, _) => {
            return Err(conflict(
                "this cluster has no placement; `quorate placement enable` turns it on",
            ));
        }
    };
    edit(&mut map, &members, change)?;
    if stored.is_none() {
        splits::add_heir(context, &caller, deadline).await?;
        deadline.run(check_no_goals(context, &members), Effect::Unknown).await?;
    }
    if stored.as_deref() != Some(&map) {
        context.execute(FIRST, caller.asks(next_revision(&mut map)), deadline).await?;
        tracing::info!(by = caller.name(), ?change, "the placement was changed");
        context.placement.wake.notify_one();
    }
    if let Change::Duty(SetDuty { node_id, .. }) = change
        && map.duty(node_id) == NodeDuty::Leave
    {
        note_removals(context, &[node_id]);
    }
    Ok(ChangePlacementResponse { map: Some(map) })
}

/// Waits until the map has the goals that were recorded earlier. They would overwrite a later duty.
async fn goals_stored(context: &Context, deadline: Deadline) -> Result<(), ApiError> {
    let stored = async {
        while context.replicas.first().group().members().open_goals().next().is_some() {
            runtime::sleep(POLL).await;
            check_leader(context)?;
        }
        Ok(())
    };
    deadline.run(stored, Effect::None).await
}

/// Tells the controller not to wait for those of the `leaving` nodes that are down.
pub(super) fn note_removals(context: &Context, leaving: &[NodeId]) {
    let members = hearing_itself(context, context.replicas.first().group().members());
    let down = leaving.iter().copied().filter(|node| members.nodes.get(node).is_some_and(is_down));
    context.placement.removed_while_down.lock().extend(down);
}

/// Marks nodes as leaving, unless too few would be left.
pub(super) fn set_leaving(
    context: &Context,
    map: &mut PlacementMap,
    members: &Members,
    leaving: &[NodeId],
) -> Result<(), ApiError> {
    let members = hearing_itself(context, members.clone());
    // Running nodes have the stricter limit, and come last so that it counts all the others.
    let mut leaving = leaving.to_vec();
    leaving.sort_by_key(|node| !members.nodes.get(node).is_some_and(is_down));
    leaving.into_iter().try_for_each(|node| set_duty(map, &members, node, NodeDuty::Leave))
}

/// A leader gets no answers from itself, and would count as down.
fn hearing_itself(context: &Context, mut members: Members) -> Members {
    members.nodes.entry(context.node_id).and_modify(|me| me.heard = Some(Duration::ZERO));
    members
}

fn is_down(member: &Member) -> bool {
    member.heard.is_none_or(|age| age > caught_up::WITHIN)
}

/// The first map is made from the `members`, and knows nothing of goals. A goal is cleared a moment
/// after it was reached, so this waits briefly.
async fn check_no_goals(context: &Context, members: &Members) -> Result<(), ApiError> {
    let votes = |members: &Members| -> Vec<(NodeId, bool)> {
        members.nodes.iter().map(|(id, member)| (*id, member.voter)).collect()
    };
    let began = runtime::now();
    while began.elapsed() < CLEARED_WITHIN {
        let now = context.replicas.first().group().members();
        if now.open_goals().next().is_none() && votes(&now) == votes(members) {
            return Ok(());
        }
        runtime::sleep(POLL).await;
    }
    Err(conflict(
        "placement was not enabled, because a node is being added or removed. Repeat this when \
         `quorate member list` shows that the change has finished",
    ))
}

/// The first map makes every learner a read replica, so none may be on its way to a vote.
async fn check_none_joins(context: &Context, members: &Members) -> Result<(), ApiError> {
    if members.nodes.values().all(|member| member.voter) {
        return Ok(());
    }
    let survey = context.placement.survey(|_| false).await;
    for (node, member) in members.nodes.iter().filter(|(_, member)| !member.voter) {
        let has_token = survey.nodes.values().any(|report| report.joining.contains(node));
        // An addition group by group leaves no record, but promotes its node once that is possible.
        let promotion = change::Change { promote: [*node].into(), ..Default::default() };
        let first = context.replicas.first().group();
        let is_lagging = matches!(
            first.plan_change(&promotion).await,
            Err(ChangeFailure::Refused(Refusal::Lagging { .. }))
        );
        let was_promoted = first.members().nodes.get(node).is_some_and(|member| member.voter);
        if member.joined.is_some() || has_token || is_lagging || was_promoted {
            return Err(conflict(format!(
                "node {node} is still joining or catching up, and would become a read replica. \
                 Nothing was changed. Check that it runs, and wait until it has its vote; a read \
                 replica only has to catch up"
            )));
        }
    }
    Ok(())
}

/// The leader of group 0 adds the groups, as their leaders report them.
fn first_map(context: &Context, members: &Members) -> PlacementMap {
    let mut map = PlacementMap::default();
    for (&node_id, member) in &members.nodes {
        let duty = if member.voter { NodeDuty::Store } else { NodeDuty::Read };
        map.nodes.push(PlacedNode { node_id, zone: context.zone_of(node_id), duty: duty.into() });
    }
    map
}

fn edit(map: &mut PlacementMap, members: &Members, change: Change) -> Result<(), ApiError> {
    let stores = count_stores(map, members);
    match change {
        Change::Replicas(replicas @ (3 | 5)) if stores < replicas as usize => {
            return Err(conflict(format!(
                "{replicas} replicas need {replicas} nodes, and the cluster has {stores}. Add nodes first"
            )));
        }
        Change::Replicas(replicas @ (3 | 5)) => map.replicas = replicas,
        Change::Replicas(other) => {
            return Err(ApiError::invalid(format!("a group has 3 or 5 replicas, not {other}")));
        }
        Change::Paused(paused) => map.paused = paused,
        Change::MoveReplica(request) => move_replica(map, members, request)?,
        Change::Duty(SetDuty { node_id, duty }) => {
            let wanted = NodeDuty::try_from(duty).map_err(|_| {
                ApiError::unsupported(format!("this node does not know duty {duty}"))
            })?;
            set_duty(map, members, node_id, wanted)?;
        }
        Change::Cancel(group) => {
            check_group(map, group)?;
            map.groups[group as usize - 1]
                .moving
                .iter_mut()
                .for_each(|moving| moving.cancelled = true);
        }
    }
    Ok(())
}

fn check_group(map: &PlacementMap, group: u32) -> Result<(), ApiError> {
    match map.group(group) {
        Some(_) => Ok(()),
        None if group == 0 => Err(ApiError::invalid("group 0 is on every node, and is not moved")),
        None => Err(ApiError::invalid(format!(
            "there is no group {group}; the last one is {}",
            map.groups.len()
        ))),
    }
}

fn move_replica(
    map: &mut PlacementMap,
    members: &Members,
    MoveReplica { group, from, to }: MoveReplica,
) -> Result<(), ApiError> {
    check_group(map, group)?;
    let placed = &map.groups[group as usize - 1];
    let votes = |node: NodeId| placed.voters().any(|voter| voter == node);
    let zone = |node: NodeId| {
        map.nodes.iter().find(|listed| listed.node_id == node).map(|listed| &listed.zone)
    };
    let neighbours = |node: NodeId| {
        placed.voters().filter(|voter| *voter != from && zone(*voter) == zone(node)).count()
    };
    let unknown = [from, to].into_iter().find(|node| !members.nodes.contains_key(node));
    let why = match (placed.moving, unknown) {
        (_, Some(node)) => format!("the cluster has no node {node}"),
        (Some(moving), _) if (moving.from, moving.to, moving.cancelled) == (from, to, false) => {
            return Ok(());
        }
        (Some(_), _) => format!("group {group} is being moved already. Wait, or cancel that move"),
        _ if votes(to) && !votes(from) => return Ok(()),
        _ if !votes(from) => format!("node {from} is not a voter of group {group}"),
        _ if placed.replica_on(to).is_some() => {
            format!("node {to} has a replica of group {group} already")
        }
        _ if map.duty(to) != NodeDuty::Store => {
            format!("node {to} is a read replica, or is being removed")
        }
        _ if neighbours(to) > neighbours(from) => {
            format!(
                "the zone of node {to} has a voter of group {group} already, so the group would be spread worse"
            )
        }
        _ if map.groups.iter().any(|other| other.moving.is_some_and(|moving| moving.to == to)) => {
            format!("node {to} is receiving another replica, and takes one at a time")
        }
        _ => {
            begin_move(
                map,
                group,
                Move { from, to, reason: MoveReason::Requested.into(), ..Move::default() },
            );
            return Ok(());
        }
    };
    Err(conflict(format!(
        "{why}. Nothing was changed; `quorate placement` shows the replicas and moves"
    )))
}

/// The number of members that can have voters.
fn count_stores(map: &PlacementMap, members: &Members) -> usize {
    members.nodes.keys().filter(|node| map.duty(**node) == NodeDuty::Store).count()
}

/// Gives a node a duty, if it may have it.
pub(super) fn set_duty(
    map: &mut PlacementMap,
    members: &Members,
    node_id: NodeId,
    wanted: NodeDuty,
) -> Result<(), ApiError> {
    let member = members.nodes.get(&node_id);
    let now = map.duty(node_id);
    let replicas = map.replicas as usize;
    let stores = count_stores(map, members);
    if wanted == now || (member.is_none() && wanted == NodeDuty::Leave) {
        return Ok(());
    } else if let Some(member) = member.filter(|_| now == NodeDuty::Store) {
        // A node that is down may have to go first, so that its successor can have its address.
        let is_down = is_down(member);
        if wanted == NodeDuty::Read {
            return Err(conflict(format!(
                "node {node_id} is a member already, and can't become a read replica"
            )));
        } else if stores + usize::from(is_down) <= replicas {
            return Err(conflict(format!(
                "each group has {replicas} replicas, and at most {} nodes would be left for them; \
                 nothing was changed. Add a node first",
                stores - 1
            )));
        }
    }
    if map.nodes.len() >= MAX_NODES && map.nodes.iter().all(|node| node.node_id != node_id) {
        return Err(ApiError::invalid(format!("at most {MAX_NODES} nodes can be declared")));
    }
    duties::assign(map, node_id, wanted);
    Ok(())
}
