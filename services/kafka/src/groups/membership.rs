//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup: the classic protocol.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kafka_protocol::{
    ResponseError as Error,
    messages::{
        HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
        LeaveGroupRequest, LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
        join_group_response::JoinGroupResponseMember, leave_group_response::MemberResponse,
    },
};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::{
    Answer, code,
    coordinator::Coordinator,
    group::{CONSUMER, Group, Identity, Joined, Synced},
    holds, owners,
    rebalance::Join,
    refusals,
    registry::MAX_GROUP_BYTES,
    stored::{Profile, Protocol, take_topic_count},
    tenure::{coordinator, should_retry_leave, user},
    unrecorded,
};
use crate::{call::Call, wire::MAX_ELEMENTS};

/// The maximum is Kafka's default.
pub(crate) const SESSION_TIMEOUT_MS: RangeInclusive<i32> = 1000..=1_800_000;
/// A join compares the protocols of all members.
const MAX_PROTOCOLS: usize = 16;
/// For the names of protocols and instances. Kafka's clients allow instance ids of 249 characters.
pub const MAX_LABEL_BYTES: usize = 255;

/// Waits for the group's answer, and until a successor would continue from it.
async fn durably<T>(coordinator: &Coordinator, answer: oneshot::Receiver<Answer<T>>) -> Answer<T> {
    let answer = answer.await.map_err(|_| Error::NotCoordinator)??;
    coordinator.stored().await.map(|()| answer)
}

pub(crate) async fn join_group(call: &Call, request: JoinGroupRequest) -> JoinGroupResponse {
    let prefix = request.group_instance_id.as_deref().unwrap_or(&call.client_id);
    let fresh_id = format!("{}-{}", shortened(prefix), Uuid::new_v4());
    let answer = JoinGroupResponse::default();
    let joined = match join(call, &request, fresh_id.clone()).await {
        Ok(joined) => joined,
        Err(error) => {
            let id =
                if error == Error::MemberIdRequired { fresh_id.into() } else { request.member_id };
            return answer.with_error_code(error.code()).with_member_id(id);
        }
    };
    let members = joined.members.into_iter().map(|(id, instance, metadata)| {
        JoinGroupResponseMember::default()
            .with_member_id(id.into())
            .with_group_instance_id(instance.map(Into::into))
            .with_metadata(metadata)
    });
    answer
        .with_generation_id(joined.generation)
        .with_protocol_type(Some(request.protocol_type))
        .with_protocol_name(Some(joined.protocol.into()))
        .with_leader(joined.leader.into())
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(joined.member.into())
        .with_members(members.collect())
}

pub fn shortened(label: &str) -> &str {
    let end = (0..=MAX_LABEL_BYTES).rev().find(|end| label.is_char_boundary(*end));
    &label[..end.unwrap_or(0)]
}

/// A consumer's metadata has an array of its own, which the check of the request's layout doesn't see.
fn has_too_much_metadata(request: &JoinGroupRequest) -> bool {
    let all = || request.protocols.iter().map(|protocol| &protocol.metadata[..]);
    let bytes: usize = all().map(<[u8]>::len).sum();
    let topics: usize = all().filter_map(|mut metadata| take_topic_count(&mut metadata)).sum();
    bytes > MAX_GROUP_BYTES || (request.protocol_type.as_str() == CONSUMER && topics > MAX_ELEMENTS)
}

async fn join(call: &Call, request: &JoinGroupRequest, fresh_id: String) -> Answer<Joined> {
    let labels = request.protocols.iter().map(|protocol| &protocol.name);
    let mut labels = labels.chain([&request.protocol_type]).chain(&request.group_instance_id);
    if request.group_id.is_empty() {
        return Err(Error::InvalidGroupId);
    } else if !SESSION_TIMEOUT_MS.contains(&request.session_timeout_ms) {
        return Err(Error::InvalidSessionTimeout);
    } else if request.protocols.len() > MAX_PROTOCOLS || labels.any(|l| l.len() > MAX_LABEL_BYTES) {
        return Err(Error::InvalidRequest);
    } else if has_too_much_metadata(request) {
        return Err(Error::GroupMaxSizeReached);
    }
    let coordinator = coordinator(call, &request.group_id).await?;
    let protocols = request.protocols.iter().map(|protocol| Protocol {
        name: protocol.name.to_string(),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    });
    let session_timeout_ms = request.session_timeout_ms.unsigned_abs();
    let join = Join {
        member: request.member_id.to_string(),
        fresh_id,
        id_first: call.version >= 4,
        can_skip_assignment: call.version >= 9,
        protocol_type: request.protocol_type.to_string(),
        profile: Profile {
            instance: request.group_instance_id.as_deref().map(str::to_owned),
            client_id: shortened(&call.client_id).to_owned(),
            host: format!("/{}", call.peer.ip()),
            session_timeout_ms,
            // Version 0 has none.
            rebalance_timeout_ms: request
                .rebalance_timeout_ms
                .try_into()
                .unwrap_or(session_timeout_ms),
            protocols: protocols.collect(),
            principal: call.caller.principal.clone(),
        },
    };
    let name = request.group_id.as_str();
    let profile = &join.profile;
    let subscriptions = profile.names().map(|of| profile.subscription(&join.protocol_type, of));
    let subscribed = subscriptions.flatten().reduce(|all, more| &all | &more);
    if let Some(topics) = &subscribed {
        unrecorded::check_can_commit(call, name, topics).await?;
    }
    let owner = owners::before_join(call, &coordinator, name, subscribed.as_ref()).await?;
    let mut has_consumers = false;
    let answer = coordinator.with(|registry, time| {
        registry.change(name, user(call), time, |group, capacity| {
            user(call).inherit(name, group, owner.as_ref())?;
            let join = |group: &mut Group| {
                has_consumers = !group.consumers.is_empty();
                group.join(join, capacity, time.running)
            };
            user(call).join(name, group, subscribed.as_ref(), time.running, join)
        })
    });
    // The answer has no field for a message.
    if has_consumers {
        call.gateway.report(&format!(
            "refused a classic member of the group {name:?}: it has members that use \
             group.protocol=consumer, and only an empty group changes its protocol"
        ));
    } else if matches!(answer, Err(Error::GroupAuthorizationFailed)) {
        call.gateway.report(&format!(
            "refused {} as a member of the group {name:?}: {}",
            call.caller.principal,
            refusals::why_not_admitted(call, &coordinator, name)
        ));
    } else if let Err(error) = answer {
        refusals::report_limit(call, &coordinator, name, error);
    }
    durably(&coordinator, answer?).await
}

pub(crate) async fn sync_group(call: &Call, request: SyncGroupRequest) -> SyncGroupResponse {
    match sync(call, &request).await {
        Ok(synced) => SyncGroupResponse::default()
            .with_protocol_type(Some(synced.protocol_type.into()))
            .with_protocol_name(Some(synced.protocol.into()))
            .with_assignment(synced.assignment),
        Err(error) => SyncGroupResponse::default().with_error_code(error.code()),
    }
}

async fn sync(call: &Call, request: &SyncGroupRequest) -> Answer<Synced> {
    let coordinator = coordinator(call, &request.group_id).await?;
    let who = Identity {
        member: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id,
    };
    let protocol = (request.protocol_type.as_deref(), request.protocol_name.as_deref());
    let assignments = request.assignments.iter().map(|a| (a.member_id.as_str(), &a.assignment[..]));
    let assignments = assignments.collect();
    let answer = coordinator.with(|registry, time| {
        registry.change(&request.group_id, user(call), time, |group, capacity| {
            group.sync(who, protocol, &assignments, capacity, time.running)
        })
    });
    let answer = answer.inspect_err(|error| {
        refusals::report_limit(call, &coordinator, &request.group_id, *error);
    })?;
    let synced = durably(&coordinator, answer).await?;
    holds::before_sync(call, &coordinator, &request.group_id, who, &synced).await?;
    Ok(synced)
}

pub(crate) async fn heartbeat(call: &Call, request: HeartbeatRequest) -> HeartbeatResponse {
    let who = Identity {
        member: &request.member_id,
        instance: request.group_instance_id.as_deref(),
        generation: request.generation_id,
    };
    let answer = async {
        let coordinator = coordinator(call, &request.group_id).await?;
        let answer = coordinator.with(|registry, time| {
            let group = registry.find(&request.group_id, user(call))?;
            group.ok_or(Error::UnknownMemberId)?.heartbeat(who, time.running)
        });
        if answer.is_err_and(|error| error != Error::RebalanceInProgress) {
            // A coordinator that was replaced, and doesn't know yet, must not dismiss its successor's members.
            coordinator.confirm().await?;
        }
        answer
    };
    HeartbeatResponse::default().with_error_code(code(&answer.await))
}

pub(crate) async fn leave_group(call: &Call, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let answer = LeaveGroupResponse::default();
    if call.version < 3 {
        let left = leave(call, &request.group_id, &[(&request.member_id, None)]).await;
        return answer
            .with_error_code(code(&left.and_then(|all| all.into_iter().collect::<Answer<()>>())));
    }
    let leaving = request.members.iter();
    let leaving: Vec<_> =
        leaving.map(|m| (m.member_id.as_str(), m.group_instance_id.as_deref())).collect();
    let left = match leave(call, &request.group_id, &leaving).await {
        Ok(left) => left,
        Err(error) => return answer.with_error_code(error.code()),
    };
    let members = request.members.into_iter().zip(left).map(|(member, left)| {
        MemberResponse::default()
            .with_member_id(member.member_id)
            .with_group_instance_id(member.group_instance_id)
            .with_error_code(code(&left))
    });
    answer.with_members(members.collect())
}

async fn leave(
    call: &Call,
    name: &str,
    leaving: &[(&str, Option<&str>)],
) -> Answer<Vec<Answer<()>>> {
    let mut left = try_to_leave(call, name, leaving).await;
    while left == Err(Error::NotCoordinator) && should_retry_leave(call, name).await {
        left = try_to_leave(call, name, leaving).await;
    }
    left
}

async fn try_to_leave(
    call: &Call,
    name: &str,
    leaving: &[(&str, Option<&str>)],
) -> Answer<Vec<Answer<()>>> {
    let coordinator = coordinator(call, name).await?;
    let left = coordinator.with(|registry, time| {
        registry.change(name, user(call), time, |group, _| Ok(group.leave(leaving, time.running)))
    })?;
    coordinator.stored().await.map(|()| left)
}
