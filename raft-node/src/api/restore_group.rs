//! `RestoreGroup`: finds what is left of a group, and records its fork in the map (docs/adr/0041).

use std::{collections::BTreeSet, time::Duration};

use quorate_proto::{
    admin::v1::{
        GetPlacementResponse, GroupRestore, NodeDuty, PlacedGroup, PlacedReplica, PlacementMap,
        RestoreDecision, RestoreGroupRequest, RestoreGroupResponse, Survivor,
    },
    raft::v1::RehearsalCall,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{copy::LEAP, types::GroupId};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    placement,
};
use crate::{
    clock::Clock as _, member::NodeId, peer::restores::VALID_FOR, placement::next_revision,
    replicas::FIRST,
};

const NEW_CLUSTER: &str = "Copy the data into a new cluster, with `quorate-node salvage`";

fn refused(why: impl std::fmt::Display) -> ApiError {
    ApiError::of(ErrorKind::Conflict, format!("nothing was restored: {why}"))
}

pub(super) async fn run(
    context: &Context,
    caller: Caller,
    RestoreGroupRequest { group, decision }: RestoreGroupRequest,
    deadline: Deadline,
) -> Result<RestoreGroupResponse, ApiError> {
    let status = placement::get(context, deadline).await?;
    let Some(map) = status.map.as_ref().filter(|_| group != FIRST.0) else {
        return Err(refused(format!(
            "that needs placement, and is impossible for group 0. {NEW_CLUSTER}"
        )));
    };
    let placed = map.group(group).ok_or_else(|| {
        let last = map.groups.len();
        ApiError::invalid(format!("placement has no group {group}; its last one is {last}"))
    })?;
    let restore = map.restore_of(group).copied();
    let generation = restore.map_or(0, |restore| restore.generation);
    if decision.is_some_and(|decision| decision.previous_generation != generation) {
        return Ok(RestoreGroupResponse { restore, ..RestoreGroupResponse::default() });
    }
    let subject = Subject { context, status: &status, map, placed };
    let examined = deadline.run(subject.examine(), Effect::None).await?;
    let mut report = RestoreGroupResponse { restore, ..examined };
    let Some(decision) = decision else { return Ok(report) };
    if report.has_majority {
        return Err(refused(format!("group {group} has a majority")));
    }
    let mut map = subject.current_map()?;
    let restore = subject.decide(decision, report.survivor.as_ref(), map.last_generation + 1)?;
    record(&mut map, restore);
    context.execute(FIRST, caller.asks(next_revision(&mut map)), deadline).await?;
    report.restore = Some(restore);
    tracing::warn!(by = caller.name(), group, ?report, "the group is restored as a fork");
    context.placement.wake.notify_one();
    Ok(report)
}

/// Makes the fork's first replica the group's only one. The controller then adds the others.
fn record(map: &mut PlacementMap, restore: GroupRestore) {
    let GroupRestore { group, node_id, generation, .. } = restore;
    let replicas = vec![PlacedReplica { node_id, generation, voter: true }];
    map.groups[group as usize - 1] = PlacedGroup { group, replicas, moving: None };
    map.last_generation = generation;
    map.restores.retain(|earlier| earlier.group != group);
    map.restores.push(restore);
}

/// A group, as a round of the controller has just found it.
struct Subject<'a> {
    context: &'a Context,
    status: &'a GetPlacementResponse,
    map: &'a PlacementMap,
    placed: &'a PlacedGroup,
}

impl Subject<'_> {
    /// How long a node has been silent; `None` if it answers.
    fn silence(&self, node: NodeId) -> Option<Duration> {
        match self.status.nodes.iter().find(|load| load.node_id == node) {
            Some(load) => load.silent_ms.map(Duration::from_millis),
            None => Some(Duration::MAX),
        }
    }

    /// Whether it has a leader, or a node is still making the fork of an earlier restore.
    fn is_alive(&self) -> bool {
        let group = self.placed.group;
        let is_forking = self.map.restore_of(group).is_some_and(|restore| {
            self.placed.voters().eq([restore.node_id])
                && self.placed.moving.is_none()
                && self.silence(restore.node_id).is_none()
        });
        is_forking || self.status.groups.iter().any(|load| load.group == group && load.leader != 0)
    }

    async fn examine(&self) -> Result<RestoreGroupResponse, ApiError> {
        let healthy = RestoreGroupResponse { has_majority: true, ..Default::default() };
        if self.is_alive() {
            return Ok(healthy);
        }
        self.check_no_split()?;
        let group = self.placed.group;
        let mut report = RestoreGroupResponse::default();
        let mut running = BTreeSet::new();
        // During a move, the best replica knows the voters better than the map does.
        let mut voters: Vec<Vec<NodeId>> = vec![self.placed.voters().collect()];
        for (node, generation) in self.replicas()? {
            let call = RehearsalCall { group, generation };
            let rehearsal = match self.silence(node) {
                None => self.context.placement.rehearse_at(node, call).await.map_err(refused)?,
                Some(_) => None,
            };
            let Some(rehearsal) = rehearsal else {
                report.lost_nodes.push(node);
                continue;
            };
            running.insert(node);
            if rehearsal.survivor.is_none() {
                report.obstacles.push(format!("node {node}: {}", rehearsal.obstacle));
            } else if rehearsal.survivor.as_ref().map(end) > report.survivor.as_ref().map(end) {
                report.survivor = rehearsal.survivor;
                voters = rehearsal.voters.into_iter().map(|set| set.nodes).collect();
            }
        }
        let has_majority = |set: &Vec<NodeId>| {
            2 * set.iter().filter(|node| running.contains(*node)).count() > set.len()
        };
        Ok(if voters.iter().all(has_majority) { healthy } else { report })
    }

    /// The node and the generation of each replica, complete or not.
    ///
    /// # Errors
    /// A silent node could still return without checking for restores.
    fn replicas(&self) -> Result<Vec<(NodeId, u64)>, ApiError> {
        let mut all: Vec<_> =
            self.placed.replicas.iter().map(|one| (one.node_id, one.generation)).collect();
        let arriving = self.placed.moving.filter(|moving| moving.to != 0);
        all.extend(arriving.map(|moving| (moving.to, moving.generation)));
        for (node, _) in &all {
            if self.silence(*node).is_some_and(|silence| silence < VALID_FOR) {
                return Err(refused(format!(
                    "node {node} has been down for less than {} s. If it is lost, try again",
                    VALID_FOR.as_secs()
                )));
            }
        }
        Ok(all)
    }

    /// A child that is not in the map has lost its majority too, and can't be restored.
    fn check_no_split(&self) -> Result<(), ApiError> {
        let replicas = &self.context.replicas;
        let mut unplaced = (self.map.group_count()..replicas.group_count()).map(GroupId);
        let parent = |child| replicas.known.parent_of(child).map(|(parent, _)| parent.0);
        if unplaced.any(|child| parent(child) == Some(self.placed.group)) {
            return Err(refused(format!("the group was lost during a split. {NEW_CLUSTER}")));
        }
        Ok(())
    }

    /// Moves of other groups may have changed the map during the rehearsals.
    fn current_map(&self) -> Result<PlacementMap, ApiError> {
        let map = self.context.replicas.placement();
        let map = map.filter(|map| map.group(self.placed.group) == Some(self.placed));
        map.as_deref().cloned().ok_or_else(|| refused("the group has just changed. Try again"))
    }

    fn decide(
        &self,
        decision: RestoreDecision,
        survivor: Option<&Survivor>,
        generation: u64,
    ) -> Result<GroupRestore, ApiError> {
        let group = self.placed.group;
        let node_id = match decision.survivor {
            0 => self.emptiest_node()?,
            node if survivor.is_some_and(|survivor| survivor.node_id == node) => node,
            node => {
                return Err(refused(format!("node {node} is not the best survivor. Try again")));
            }
        };
        let of_first_group = self.context.replicas.first().group().vitals().applied_index.0;
        let of_survivor = survivor.map_or(0, |survivor| survivor.log_index);
        // The group may descend from another one that was restored.
        let forks = self.map.restores.iter().map(|earlier| earlier.first_index);
        let of_earlier_fork = forks.max().unwrap_or(0);
        Ok(GroupRestore {
            group,
            node_id,
            generation,
            survivor_generation: self
                .placed
                .generation_on(node_id)
                .filter(|_| decision.survivor != 0),
            first_index: of_first_group.max(of_survivor).max(of_earlier_fork) + LEAP,
            time_ms: self.context.clock.wall_ms(),
        })
    }

    fn emptiest_node(&self) -> Result<NodeId, ApiError> {
        let able = self.status.nodes.iter().filter(|node| {
            node.silent_ms.is_none()
                && !node.drained
                && self.map.duty(node.node_id) == NodeDuty::Store
        });
        let best =
            able.max_by_key(|node| node.disk_total_bytes.saturating_sub(node.disk_used_bytes));
        best.map(|node| node.node_id).ok_or_else(|| refused("no node can take the group. Add one"))
    }
}

/// Orders replicas as an election does.
fn end(survivor: &Survivor) -> (u64, u64) {
    (survivor.term, survivor.log_index)
}
