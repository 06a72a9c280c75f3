//! `ListRevocations` and `CarryRevocations`.

use quorate_proto::{copy::v1 as wire, v1::Effect};
use quorate_state_machine::{access::Logs, store::ReadView, types::GroupId};

use super::{find, key, refused_patterns, replicate};
use crate::{
    api::{
        access::{Caller, Need, Needs},
        context::{Context, Deadline},
        errors::ApiError,
    },
    raft::group::Role,
};

/// Only the leader of group 0 answers, so that the runners of all links meet at one node.
async fn leaders_view(context: &Context, deadline: Deadline) -> Result<ReadView, ApiError> {
    let group = context.replicas.first().group();
    if group.role() != Role::Leader {
        return Err(ApiError::not_leader(group.leader(), Effect::None).in_group(GroupId(0)));
    }
    context.await_writable(GroupId(0), deadline).await?;
    Ok(group.view()?)
}

pub(in crate::api) async fn list(
    context: &Context,
    _: Caller,
    request: wire::ListRevocationsRequest,
    deadline: Deadline,
) -> Result<wire::ListRevocationsResponse, ApiError> {
    let key = key(request.link.as_ref())?;
    let view = leaders_view(context, deadline).await?;
    let link = find(&view, &key)?;
    context.access.list_revocations(context, &link, &view.links()?, request.known_version)
}

pub(in crate::api) async fn carry(
    context: &Context,
    caller: Caller,
    request: wire::CarryRevocationsRequest,
    deadline: Deadline,
) -> Result<wire::CarryRevocationsResponse, ApiError> {
    let key = key(request.link.as_ref())?;
    let link = find(&leaders_view(context, deadline).await?, &key)?;
    if request.peer_cluster_id[..] != link.peer {
        return Err(ApiError::invalid(
            "the revocations are of another cluster than the link's peer",
        ));
    }
    let refused = refused_patterns(context, &caller, &key.patterns)?;
    let allowed = key.patterns.iter().filter(|pattern| refused.iter().all(|it| *it != ***pattern));
    let logs = allowed.map(|pattern| Logs::parse(pattern).expect("a key has valid patterns"));
    let logs: Vec<Logs> = logs.collect();
    let access = &context.access;
    let carried = access.carry_revocations(context, &caller, &link, &logs, request.sites, deadline);
    Ok(wire::CarryRevocationsResponse { principals: carried.await? })
}

/// A runner that may copy some of the link's logs must be able to protect those.
macro_rules! needs_any_pattern {
    ($($request:ty),+) => {
        $(impl Needs for $request {
            fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
                replicate(self.link.as_ref(), needs);
            }

            fn any_suffices(&self) -> bool {
                true
            }
        })+
    };
}
needs_any_pattern!(wire::ListRevocationsRequest, wire::CarryRevocationsRequest);
