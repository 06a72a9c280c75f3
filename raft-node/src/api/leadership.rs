//! Requests for a hand-over, from operators and from peers.
//!
//! A leader that clients can't reach is the one that most needs replacing. So any node authorizes an
//! operator's request, and passes it on through the peer port.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use prost::Message;
use quorate_proto::{
    admin::v1::{TransferLeaderRequest, TransferLeaderResponse},
    raft::v1::{Canvass, LeadershipCall, LeadershipReply, leadership_call::Request},
    v1::{Effect, ErrorDetail, ErrorKind},
};
use quorate_state_machine::types::GroupId;

use super::{
    admin::{Admin, until},
    context::{Context, Deadline},
    drain,
    errors::{self, ApiError},
    tick,
};
use crate::{
    disk::health::Health,
    hand_over::{self, Cause, Failure, Obstacle, reach},
    member::NodeId,
    raft::group::Group,
};

/// Why this node should not take over `group`. The text follows the node's name.
fn declines(context: &Context, group: &Group) -> Option<String> {
    if context.stop.is_cancelled() || group.vitals().stopped.is_some() {
        return Some("is shutting down".to_owned());
    }
    let builds = &context.disk.builds;
    if !builds.disks.own().accepts_hand_over() {
        return Some(reach::STALLED_LATELY.to_owned());
    }
    let unfit = builds.fitness.own_verdict(context.node_id, group.id, &group.vitals().voters)?;
    Some(format!("is unfit to lead, because {}", unfit.fault))
}

async fn canvass(context: &Context, request: &Canvass) -> LeadershipReply {
    let Ok(replica) = context.replicas.get(GroupId(request.group)) else {
        let declines = format!("does not run group {}", request.group);
        return LeadershipReply { declines, ..LeadershipReply::default() };
    };
    let reached = reach::reached(context.peer_facts.client(), replica.group(), request).await;
    let may_share_fault =
        request.unfit_leader.is_some() && context.disk.builds.disks.own() == Health::Suspect;
    let doubt = may_share_fault.then(|| "has a disk that may be about to stall".to_owned());
    LeadershipReply {
        reached,
        declines: declines(context, replica.group()).or(doubt).unwrap_or_default(),
        drained: context.drained.until_ms().is_some(),
        storage_full: context.disk.reserve.is_full(),
        ..LeadershipReply::default()
    }
}

/// Answers a peer's call. `None`: this node has stopped.
pub async fn answer(context: Weak<Context>, call: LeadershipCall) -> Option<LeadershipReply> {
    let context: Arc<Context> = context.upgrade()?;
    let deadline = Deadline::within(Duration::from_millis(call.timeout_ms));
    Some(match call.request? {
        Request::Canvass(request) => canvass(&context, &request).await,
        Request::Transfer(request) => encode(transfer(&context, request, deadline).await),
        Request::Tick(request) => {
            encode(tick::commit(&context, GroupId(request.group), deadline).await)
        }
        Request::Drain(request) => encode(drain::drain(&context, request, deadline).await),
        Request::RecordDrain(request) => {
            encode(deadline.run(drain::record(&context, request), Effect::Unknown).await)
        }
    })
}

fn encode(result: Result<impl Message, ApiError>) -> LeadershipReply {
    let mut reply = LeadershipReply::default();
    match result {
        Ok(response) => reply.response = response.encode_to_vec().into(),
        Err(error) => reply.error = Some(error.0.encode_to_vec().into()),
    }
    reply
}

/// Has `node` carry out a request that this node has authorized.
pub(super) async fn pass_on<T: Message + Default>(
    context: &Context,
    node: NodeId,
    request: Request,
    deadline: Deadline,
) -> Result<T, ApiError> {
    let lost = |why: String| {
        let message = format!(
            "node {node} did not answer node {} ({why}). The request may have taken effect. Check \
             that node {node} runs, and try again",
            context.node_id
        );
        ApiError::of_write(ErrorKind::Unavailable, Effect::Unknown, message)
    };
    let first = context.replicas.first().group();
    let answer =
        context.peer_facts.client().leadership(first, node, request, deadline.left()).await;
    let reply = answer.map_err(|why| lost(why.to_string()))?;
    if let Some(error) = reply.error {
        let detail = ErrorDetail::decode(error).map_err(|why| lost(why.to_string()))?;
        return Err(ApiError(Box::new(detail)));
    }
    T::decode(reply.response).map_err(|why| lost(why.to_string()))
}

/// Hands over a group that this node leads.
async fn transfer(
    context: &Context,
    request: TransferLeaderRequest,
    deadline: Deadline,
) -> Result<TransferLeaderResponse, ApiError> {
    let group = &context.replicas.get(GroupId(request.group))?.group().clone();
    let peers = context.peer_facts.client();
    let term = group.term();
    let to = Some(request.to).filter(|to| *to != 0);
    // The node that has passed the request on may not have known this.
    if let Some(leader) =
        group.leader().filter(|leader| leader.id == context.node_id && to == Some(leader.id))
    {
        return Ok(TransferLeaderResponse { leader: Some(errors::hint(leader)) });
    }
    let search = async { Ok(hand_over::find(peers, group, Cause::Planned, to).await) };
    let successor = deadline.run(search, Effect::None).await?.map_err(|why| refusal(group, why))?;
    if to.is_some() && successor.is_drained {
        return Err(ApiError::invalid(format!(
            "node {} is drained and may be stopped at any time, so it does not get group {}. End \
             its drain first, or choose another node",
            successor.node, group.id
        )));
    }
    let election = async { Ok(successor.take_over(peers, group).await) };
    let leader = match deadline.run(election, Effect::Unknown).await? {
        Ok(leader) => leader,
        // The caller is told who leads in the end.
        Err(Failure::NotElected { .. }) => {
            until(deadline, || group.leader().filter(|leader| leader.term > term)).await?
        }
        Err(failure) => return Err(refusal(group, failure)),
    };
    if leader.id == context.node_id {
        return Err(refusal(group, Failure::NotElected { to: successor.node }));
    }
    Ok(TransferLeaderResponse { leader: Some(errors::hint(leader)) })
}

fn refusal(group: &Group, failure: Failure) -> ApiError {
    let me = group.node_id();
    let id = group.id;
    let why = failure.to_string();
    match failure {
        Failure::NotLeader(leader) => ApiError::not_leader(leader, Effect::None),
        Failure::Stopped(why) => ApiError::write_lost(&why),
        Failure::NoSuccessor { obstacles } if obstacles.is_empty() => ApiError::invalid(format!(
            "group {id} has no other voter that could lead it; add one first"
        )),
        Failure::NoSuccessor { obstacles } => {
            let lasts =
                |obstacle: &Obstacle| matches!(obstacle, Obstacle::NoVote | Obstacle::Declines(_));
            let kind = if obstacles.values().all(lasts) {
                ErrorKind::Invalid
            } else {
                ErrorKind::Unavailable
            };
            let message = format!(
                "{why}, so node {me} still leads group {id}. Choose another voter, or try again \
                 when that has changed"
            );
            ApiError::of(kind, message)
        }
        // This is not retried, because each attempt leaves the group without a leader for a while.
        Failure::NotElected { to } => ApiError::invalid(format!(
            "{why}, so node {me} leads group {id} again. Check that node {to} is up and has caught \
             up, then repeat the request"
        )),
    }
}

impl Admin {
    pub(super) async fn transfer(
        &self,
        request: TransferLeaderRequest,
        deadline: Deadline,
    ) -> Result<TransferLeaderResponse, ApiError> {
        let context = &self.context;
        let leader = match self.group(request.group) {
            Ok(group) => group.leader(),
            Err(error) if request.group >= context.replicas.group_count() => return Err(error),
            Err(_) => context.replicas.holders(GroupId(request.group)).into_iter().next(),
        };
        if request.to == context.node_id
            && leader.as_ref().is_some_and(|leader| leader.id == request.to)
        {
            return Err(ApiError::invalid(format!(
                "node {} already leads group {}",
                request.to, request.group
            )));
        }
        // Without a target, a repeated request would depose the next leader too.
        if let Some(leader) =
            leader.filter(|leader| leader.id != context.node_id && request.to != 0)
        {
            return pass_on(context, leader.id, Request::Transfer(request), deadline).await;
        }
        transfer(context, request, deadline).await
    }
}
