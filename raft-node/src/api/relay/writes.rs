//! Forwards a write to the leader of its log's group, unless its caller has asked for redirects.

use futures::future::BoxFuture;
use quorate_proto::{
    FORWARDED_TO,
    rpc::{self, AnyAnswer, AnyRequest, Unary},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{level::FormatLevel, types::GroupId};
use tonic::{Response, Status};

use super::Errand;
use crate::{
    api::{
        access::{Caller, Needs},
        context::Context,
        errors::ApiError,
    },
    raft::group::Leader,
    replicas::NoReplica,
    write::admission::Permit,
};

/// Where a write is forwarded to.
#[derive(Clone)]
pub(in crate::api) struct Destination {
    pub group: GroupId,
    pub leader: Leader,
}

impl Destination {
    /// Adds where the write went to an error that concerns the way there, or the group.
    pub(super) fn explain(&self, mut error: ApiError) -> ApiError {
        if matches!(error.0.kind(), ErrorKind::Unavailable | ErrorKind::Deadline) {
            let Leader { id, client_address, .. } = &self.leader;
            error.0.message += &format!(" (node {id} leads, at {client_address})");
        }
        error.in_group(self.group)
    }
}

fn may_forward(context: &Context, caller: &Caller) -> bool {
    // The nodes of the previous release accept no write on behalf of a principal.
    let is_accepted = context.levels.of_cluster() >= FormatLevel::V0_11;
    !caller.wants_redirects && caller.relayed.is_none() && context.relay.is_enabled() && is_accepted
}

/// `None`: this node answers the write, if only with a redirect.
pub(in crate::api) fn destination(
    context: &Context,
    caller: &Caller,
    request: &dyn Needs,
) -> Option<Destination> {
    if !may_forward(context, caller) {
        return None;
    }
    // A write needs a permission on each of its logs, and they are all in one group.
    let mut needs = Vec::new();
    request.needs(&mut needs);
    let group = GroupId(context.replicas.layout().group_of(needs.first()?.1?));
    leader_elsewhere(context, group)
}

fn leader_elsewhere(context: &Context, group: GroupId) -> Option<Destination> {
    let leader = match context.replicas.get(group) {
        Ok(replica) => replica.group().leader()?,
        Err(NoReplica(_, holder)) => holder?,
    };
    let is_elsewhere = leader.id != context.node_id && !leader.client_address.is_empty();
    is_elsewhere.then_some(Destination { group, leader })
}

/// Counts a forwarded request in the bytes that its tenant may forward at a time.
pub(super) fn admit(context: &Context, caller: &Caller, bytes: usize) -> Result<Permit, ApiError> {
    if context.stop.is_cancelled() {
        return Err(ApiError::shutting_down());
    }
    let tenant = context.access.tenant_of_caller(context, caller);
    let admitted = context.relay.writes.admit_for(tenant, bytes);
    Ok(admitted.inspect_err(|_| context.metrics.admission_refused())?)
}

pub(super) fn unexpected_answer(to: &Leader) -> ApiError {
    let why = format!("node {} did not answer the write. It may have taken effect", to.id);
    ApiError::of_write(ErrorKind::Unavailable, Effect::Unknown, why)
}

/// Forwards a call with one answer, which names the leader in a header.
pub(in crate::api) async fn forward<Q: Unary>(
    errand: Errand<'_>,
    to: Destination,
    request: Q,
) -> Result<Response<Q::Answer>, Status> {
    let answer = send(errand, &to, request.into()).await?;
    let mut response =
        Response::new(Q::answer(answer).ok_or_else(|| unexpected_answer(&to.leader))?);
    if let Ok(address) = to.leader.client_address.parse() {
        response.metadata_mut().insert(FORWARDED_TO, address);
    }
    Ok(response)
}

/// Forwards an operator's call that this node has refused because another one leads.
pub(in crate::api) async fn forward_refused<Q: Unary>(
    errand: Errand<'_>,
    refusal: ApiError,
    request: Q,
) -> Result<Response<Q::Answer>, Status> {
    let context = errand.context;
    let is_redirect =
        refusal.0.kind() == ErrorKind::NotLeader && refusal.0.effect() == Effect::None;
    let hint =
        refusal.0.leader.as_ref().filter(|_| is_redirect && may_forward(context, errand.caller));
    let groups = context.replicas.ids();
    let mut leaders = groups.filter_map(|group| leader_elsewhere(context, group));
    match hint.and_then(|hint| leaders.find(|to| to.leader.id == hint.node_id)) {
        Some(to) => forward(errand, to, request).await,
        None => Err(refusal.into()),
    }
}

/// Boxed, so that it is compiled once, and the futures of local writes don't grow.
fn send<'a>(
    errand: Errand<'a>,
    to: &'a Destination,
    request: AnyRequest,
) -> BoxFuture<'a, Result<AnyAnswer, ApiError>> {
    Box::pin(async move {
        let _permit = admit(errand.context, errand.caller, request.encoded_len())?;
        let effect = if request.method().is_write() { Effect::Unknown } else { Effect::None };
        let request = errand.request(request, &[to.group])?;
        let answer = errand.call(&to.leader, effect, |channel| rpc::call(channel, request)).await;
        Ok(answer.map_err(|error| to.explain(error))?.0)
    })
}
