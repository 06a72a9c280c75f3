//! Operates a cluster with placement, as `quorate placement` and `quorate group move` do, and checks its result.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_proto::admin::v1::{
    ChangePlacementRequest, GetPlacementRequest, GetPlacementResponse, MoveReplica, NodeDuty,
    PlacementMap, SetDuty, admin_service_server::AdminService, change_placement_request::Change,
};
use quorate_raft_node::{membership::identity, runtime};
use quorate_state_machine::types::GroupId;

use crate::{
    cluster::{self, Shape},
    host,
    invariants::Violation,
    rpc, settle,
    world::{self, CLIENTS, HostId},
};

/// After the faults, a group has the wrong number of voters or shares a zone, or a node keeps a replica that has moved.
pub const MISPLACED: &str = "replica-misplaced";

/// The name of the task that [`settle`] starts.
pub const SETTLED: &str = "placement";

const ATTEMPT: Duration = Duration::from_millis(2500);
const PAUSE: Duration = Duration::from_millis(50);

/// The newest map that a node has applied.
#[must_use]
pub fn map() -> Option<Arc<PlacementMap>> {
    let nodes = cluster::in_service().into_iter().filter_map(cluster::node);
    nodes.filter_map(|node| node.logs.context.replicas.placement()).max_by_key(|map| map.revision)
}

/// The nodes that run a replica of a log's group, complete or not. Without placement, all nodes.
#[must_use]
pub fn holders(log: &str) -> Vec<HostId> {
    let holds = |id: &HostId| {
        cluster::node(*id).is_none_or(|node| {
            let replicas = &node.logs.context.replicas;
            replicas.placement().is_none()
                || replicas.running_one(GroupId(replicas.layout().group_of(log))).is_some()
        })
    };
    let found: Vec<_> = cluster::in_service().into_iter().filter(holds).collect();
    if found.is_empty() { cluster::in_service() } else { found }
}

/// Repeats a change until it is made, or refused permanently. Returns which.
pub async fn change(change: Change) -> bool {
    loop {
        if let Some(node) = cluster::leader(0) {
            let request = rpc::request(ChangePlacementRequest { change: Some(change) }, ATTEMPT);
            let made = rpc::call_admin(node, ATTEMPT, move |admin| async move {
                admin.change_placement(request).await
            });
            let Err(failure) = made.await else { return true };
            world::trace(format_args!(
                "placement: n{node}: {change:?}: {:?}",
                failure.detail.map(|detail| detail.message)
            ));
            if ["CONFLICT", "INVALID"].contains(&failure.kind.as_str()) {
                return false;
            }
        }
        runtime::sleep(PAUSE).await;
    }
}

thread_local! {
    static LAST_STATUS: std::cell::RefCell<GetPlacementResponse> = std::cell::RefCell::default();
}

/// What the leader of group 0 reported last.
#[must_use]
pub fn describe() -> String {
    LAST_STATUS.with_borrow(|now| format!("{:?} {:?}", now.moves, now.groups))
}

async fn until(mut done: impl FnMut(&GetPlacementResponse) -> bool) {
    loop {
        if let Some(node) = cluster::leader(0) {
            let request = rpc::request(GetPlacementRequest {}, ATTEMPT);
            if let Ok(now) = rpc::call_admin(node, ATTEMPT, move |admin| async move {
                admin.get_placement(request).await
            })
            .await
            {
                LAST_STATUS.set(now.into_inner());
                if LAST_STATUS.with_borrow(&mut done) {
                    return;
                }
            }
        }
        runtime::sleep(PAUSE).await;
    }
}

/// Has a node hand its replicas on, and waits until it has left.
pub async fn remove(node_id: HostId) {
    while !change(Change::Duty(SetDuty { node_id, duty: NodeDuty::Leave.into() })).await {}
    until(|now| now.nodes.iter().all(|node| node.node_id != node_id)).await;
}

/// Waits until nothing moves any more, as the task [`SETTLED`].
pub fn settle() {
    host::spawn(CLIENTS, async {
        until(|now| now.is_settled() && now.nodes.iter().all(|node| node.silent_ms.is_none()))
            .await;
        settle::done(SETTLED.to_owned());
    });
}

/// A move of this replica within its zone, chosen by a number.
#[must_use]
pub fn draw_move(shape: &Shape, group: u32, from: HostId, number: u64) -> Option<MoveReplica> {
    let placed = map()?.group(group).filter(|placed| placed.moving.is_none())?.clone();
    let mut free = cluster::in_service();
    free.retain(|id| placed.replica_on(*id).is_none() && shape.zone(*id) == shape.zone(from));
    Some(MoveReplica { group, from, to: *free.get(number as usize % free.len().max(1))? })
}

/// Moves a replica, and then back to its node. Nothing else moves meanwhile.
pub async fn there_and_back(there: MoveReplica) {
    change(Change::Paused(true)).await;
    if change(Change::MoveReplica(there)).await {
        until(|now| now.moves.iter().all(|step| step.group != there.group || !step.started)).await;
        change(Change::MoveReplica(MoveReplica { from: there.to, to: there.from, ..there })).await;
    }
    change(Change::Paused(false)).await;
}

/// The generation of the replica that runs on a node.
#[must_use]
pub fn generation(id: HostId, group: u32) -> Option<u64> {
    Some(
        cluster::node(id)?
            .logs
            .context
            .replicas
            .running_one(GroupId(group))?
            .group()
            .state()
            .replica()
            .generation,
    )
}

/// What is wrong with the placement of a cluster that has settled.
#[must_use]
pub fn violations(shape: &Shape) -> Vec<Violation> {
    let (Some(map), mut found) = (map(), Vec::new()) else { return Vec::new() };
    let zones =
        |nodes: &[HostId]| nodes.iter().map(|id| shape.zone(*id)).collect::<BTreeSet<_>>().len();
    for placed in &map.groups {
        let (group, voters): (_, Vec<_>) = (placed.group, placed.voters().collect());
        let mut running = cluster::in_service();
        let spread = zones(&running);
        running.retain(|id| generation(*id, group).is_some());
        if voters.len() != map.replicas as usize || zones(&voters) < spread || running != voters {
            found.push(format!("group {group} has the voters {voters:?}, and runs on {running:?}"));
        }
    }
    for node in cluster::in_service().into_iter().filter_map(cluster::node) {
        let (id, dir) = (node.logs.context.node_id, &node.admin.facts.data_dir);
        for replica in identity::replicas_on_disk(dir).expect("a data directory") {
            let has_files = dir
                .join(identity::replica_dir(replica))
                .read_dir()
                .is_ok_and(|files| files.count() > 0);
            if has_files && generation(id, replica.group.0) != Some(replica.generation) {
                found.push(format!("n{id} keeps the files of {replica:?}"));
            }
        }
    }
    found.into_iter().map(|what| Violation::new(MISPLACED, what)).collect()
}
