//! Records a change of members through the operators' API, and leaves its steps to the cluster.

use std::time::Duration;

use quorate_proto::admin::v1::{
    GetMemberGoalsRequest, NewMember, SetMemberGoalsRequest,
    admin_service_server::AdminService as _,
};
use quorate_raft_node::runtime;

use crate::{cluster, node, rpc, world::HostId};

const ATTEMPT: Duration = Duration::from_millis(2500);
const PAUSE: Duration = Duration::from_millis(50);

/// Waits until the change is complete, and passes each obstacle to `note`.
pub async fn reach(add: Option<HostId>, remove: Option<HostId>, note: fn(String)) {
    let add = add.map(|node_id| NewMember {
        node_id,
        peer_address: node::address(node_id).peer,
        client_address: node::address(node_id).client,
        ..NewMember::default()
    });
    let wanted =
        SetMemberGoalsRequest { add, remove: Vec::from_iter(remove), withdraw: Vec::new() };
    loop {
        let leader = next_leader().await;
        let request = rpc::request(wanted.clone(), ATTEMPT);
        let recorded = rpc::call_admin(leader, ATTEMPT, move |admin| async move {
            admin.set_member_goals(request).await
        });
        match recorded.await {
            Ok(_) => break,
            Err(failure) => note(failure.detail.map_or(failure.kind, |detail| detail.message)),
        }
    }
    loop {
        let leader = next_leader().await;
        let request = rpc::request(GetMemberGoalsRequest {}, ATTEMPT);
        let asked = rpc::call_admin(leader, ATTEMPT, move |admin| async move {
            admin.get_member_goals(request).await
        });
        match asked.await.map(|answer| answer.into_inner().goals) {
            Ok(goals) if goals.is_empty() => return,
            Ok(goals) => note(format!("{goals:?}")),
            Err(failure) => note(failure.kind),
        }
    }
}

/// The leader of group 0, after a pause.
async fn next_leader() -> HostId {
    loop {
        runtime::sleep(PAUSE).await;
        if let Some(leader) = cluster::leader(0) {
            return leader;
        }
    }
}
