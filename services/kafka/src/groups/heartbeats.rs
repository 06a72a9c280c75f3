//! ConsumerGroupHeartbeat, the one request with which members of KIP-848 join, stay and leave.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kafka_protocol::{
    ResponseError as Error,
    messages::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
        consumer_group_heartbeat_response::{Assignment, TopicPartitions},
    },
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    consumers::{
        self, Beat, Cleared, Consumers, Heartbeat, JOIN_EPOCH, LEAVE_EPOCH, Lookup, PartitionId,
        STATIC_LEAVE_EPOCH, Subscription, Topic, assignors::Assignor,
    },
    coordinator::Coordinator,
    group::Group,
    holds,
    membership::{MAX_LABEL_BYTES, shortened},
    owners, partitions, refusals,
    tenure::{coordinator, should_retry_leave, user},
    unrecorded,
};
use crate::{
    call::Call,
    refusal::Refusal,
    scans::Age,
    topics::{self, Identified},
};

/// Members learn of a rebalance only from their heartbeats.
const INTERVAL: Duration = Duration::from_secs(3);
/// While partitions change hands, each step waits for a heartbeat.
const REBALANCING_INTERVAL: Duration = Duration::from_millis(500);
/// A session survives the loss of all but one of this many heartbeats.
const HEARTBEATS_PER_SESSION: u32 = 4;
/// The heartbeat waits for the lookup of its topics.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);
/// From this version on, members choose their ids.
const OWN_IDS_SINCE: i16 = 1;

pub(crate) async fn consumer_group_heartbeat(
    call: &Call,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let name = request.group_id.clone();
    let answered = async {
        let mut heartbeat = parse(call, request)?;
        let mut served = serve(call, &name, &mut heartbeat).await;
        while heartbeat.epoch < JOIN_EPOCH
            && served.as_ref().is_err_and(|refusal| refusal.error == Error::NotCoordinator)
            && should_retry_leave(call, &name).await
        {
            served = serve(call, &name, &mut heartbeat).await;
        }
        let (beat, is_stable) = served?;
        Ok::<_, Refusal>((heartbeat.member, beat, is_stable))
    };
    let answer = ConsumerGroupHeartbeatResponse::default();
    let (member, beat, is_stable) = match answered.await {
        Ok(answered) => answered,
        Err(refusal) => {
            return answer.with_error_code(refusal.code()).with_error_message(refusal.text());
        }
    };
    let interval = if is_stable { INTERVAL } else { REBALANCING_INTERVAL };
    let interval = interval.min(session_timeout(call, &name) / HEARTBEATS_PER_SESSION);
    let assignment = beat.assignment.map(|partitions| {
        let topics = by_topic(&partitions).into_iter().map(|(id, indexes)| {
            TopicPartitions::default().with_topic_id(id).with_partitions(indexes)
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    answer
        .with_member_id(Some(member.into()))
        .with_member_epoch(beat.epoch)
        .with_heartbeat_interval_ms(interval.as_millis() as i32)
        .with_assignment(assignment)
}

fn session_timeout(call: &Call, group: &str) -> Duration {
    let gateway = &call.gateway;
    gateway.defaults.session_timeout_of(group).unwrap_or(gateway.groups.session_timeout)
}

pub(super) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a PartitionId>,
) -> BTreeMap<Uuid, Vec<i32>> {
    let mut topics = BTreeMap::<Uuid, Vec<i32>>::new();
    for (topic, index) in partitions {
        topics.entry(*topic).or_default().push(*index);
    }
    topics
}

/// What is wrong with the request's form, if anything.
fn flaw(call: &Call, request: &ConsumerGroupHeartbeatRequest) -> Option<String> {
    let is_join = request.member_epoch == JOIN_EPOCH;
    let mut labels = request.instance_id.iter().chain(&request.rack_id).chain([&request.member_id]);
    let has_subscription =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let flaw = if request.group_id.is_empty() {
        "the group's name is empty"
    } else if request.member_id.is_empty() && (!is_join || call.version >= OWN_IDS_SINCE) {
        "the member id is empty"
    } else if request.instance_id.as_ref().is_some_and(|id| id.is_empty()) {
        "the instance id is empty"
    } else if labels.any(|label| label.len() > MAX_LABEL_BYTES) {
        return Some(format!("a member, instance or rack id has over {MAX_LABEL_BYTES} bytes"));
    } else if request.member_epoch < STATIC_LEAVE_EPOCH {
        "the member epoch is below -2"
    } else if is_join && request.rebalance_timeout_ms < 0 {
        "a member that joins must give its rebalance timeout"
    } else if is_join && !has_subscription {
        "a member that joins must give its topics or a regular expression"
    } else if is_join && request.topic_partitions.iter().flatten().any(|t| !t.partitions.is_empty())
    {
        "a member that joins must have given up its partitions"
    } else {
        return None;
    };
    Some(flaw.to_owned())
}

fn parse(call: &Call, request: ConsumerGroupHeartbeatRequest) -> Result<Heartbeat, Refusal> {
    if let Some(flaw) = flaw(call, &request) {
        return Err(Refusal::new(Error::InvalidRequest, flaw));
    }
    let assignor = request.server_assignor.map(|name| {
        Assignor::named(&name).ok_or_else(|| {
            let message = format!(
                "set group.remote.assignor to uniform or range; there is no assignor {:?}",
                name.as_str()
            );
            Refusal::new(Error::UnsupportedAssignor, message)
        })
    });
    let names = request
        .subscribed_topic_names
        .map(|names| names.iter().map(|name| name.as_str().to_owned()).collect());
    let owned = request.topic_partitions.map(|topics| {
        let partitions = topics.into_iter().flat_map(|topic| {
            topic.partitions.into_iter().map(move |index| (topic.topic_id, index))
        });
        partitions.collect()
    });
    let member = match request.member_id.as_str() {
        "" => Uuid::new_v4().to_string(),
        given => given.to_owned(),
    };
    Ok(Heartbeat {
        member,
        epoch: request.member_epoch,
        principal: call.caller.principal.clone(),
        client_id: shortened(&call.client_id).to_owned(),
        host: format!("/{}", call.peer.ip()),
        session_timeout: session_timeout(call, &request.group_id),
        instance: request.instance_id.as_deref().map(str::to_owned),
        rack: request.rack_id.as_deref().map(str::to_owned),
        rebalance_timeout: request.rebalance_timeout_ms.try_into().ok().map(Duration::from_millis),
        names,
        pattern: request.subscribed_topic_regex.as_deref().map(str::to_owned),
        assignor: assignor.transpose()?,
        owned,
        cleared: Cleared::default(),
    })
}

/// Also returns whether all members have their targets.
async fn serve(
    call: &Call,
    name: &str,
    heartbeat: &mut Heartbeat,
) -> Result<(Beat, bool), Refusal> {
    let coordinator = coordinator(call, name).await?;
    let mut served = serve_at(call, &coordinator, name, heartbeat).await;
    if let Err(refusal) = &mut served {
        // librdkafka shows only the code, so the operator gets these reasons too.
        if refusal.error == Error::GroupAuthorizationFailed {
            *refusal =
                Refusal::new(refusal.error, refusals::why_not_admitted(call, &coordinator, name));
        }
        if let Some(reason) = refusals::report_limit(call, &coordinator, name, refusal.error) {
            *refusal = Refusal::new(refusal.error, reason);
        } else if matches!(
            refusal.error,
            Error::InconsistentGroupProtocol | Error::GroupAuthorizationFailed
        ) {
            let reason = &refusal.message;
            call.gateway.report(&format!("refused a member of the group {name:?}: {reason}"));
        }
    }
    served
}

async fn serve_at(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    heartbeat: &mut Heartbeat,
) -> Result<(Beat, bool), Refusal> {
    let mut owner = None;
    if heartbeat.epoch == JOIN_EPOCH {
        owner = owners::before_join(call, coordinator, name, heartbeat.names.as_ref()).await?;
    }
    let mut lookup = None;
    if !matches!(heartbeat.epoch, LEAVE_EPOCH | STATIC_LEAVE_EPOCH) {
        lookup = check_topics(call, coordinator, name, heartbeat).await?;
        heartbeat.cleared = holds::clear(call, coordinator, name, &heartbeat.member).await?;
    }
    let answer = coordinator.with(|registry, time| {
        registry.change(name, user(call), time, |group, capacity| {
            user(call).inherit(name, group, owner.as_ref())?;
            let now = time.running;
            let beat =
                |group: &mut Group| group.consumer_heartbeat(heartbeat, lookup, capacity, now);
            let beat = if heartbeat.epoch == JOIN_EPOCH {
                let topics = heartbeat.names.clone().unwrap_or_default();
                user(call).join(name, group, Some(&topics), now, beat)
            } else {
                beat(group)
            };
            Ok(beat.map(|beat| (beat, group.consumers.is_stable())))
        })
    })?;
    if !answer.as_ref().is_ok_and(|(beat, _)| beat.assignment.is_none()) {
        // A coordinator that was replaced, and doesn't know yet, must neither assign nor dismiss.
        coordinator.confirm().await?;
    }
    let answer = answer?;
    // A successor must know every partition that a member may have been given.
    let (beat, _) = &answer;
    if beat.assignment.is_some() || beat.epoch < JOIN_EPOCH {
        coordinator.stored().await?;
    }
    Ok(answer)
}

/// Checks that the member may read its topics, and looks them up if that is due.
async fn check_topics(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    heartbeat: &Heartbeat,
) -> Result<Option<Lookup>, Refusal> {
    let (subscription, is_due): (Arc<Subscription>, bool) =
        coordinator.with(|registry, time| {
            let mut nobody = Consumers::default();
            let group = registry.find(name, user(call))?;
            let consumers = group.map_or(&mut nobody, |group| &mut group.consumers);
            let subscription = consumers.subscription_after(heartbeat);
            let is_due = consumers.begin_lookup(&subscription, time.running);
            Ok((subscription, is_due))
        })?;
    if let Some(topic) = subscription.names.iter().find(|topic| !user(call).may_read(topic)) {
        let message = format!("{} may not read the topic {topic:?}", call.caller.principal);
        return Err(Refusal::new(Error::TopicAuthorizationFailed, message));
    }
    // A new member expects the topics that were created just before it started.
    let age = if heartbeat.epoch == JOIN_EPOCH { Age::Current } else { Age::Recent };
    let lookup = if is_due { Some(look_up(call, &subscription, age).await?) } else { None };
    if heartbeat.epoch == JOIN_EPOCH {
        let found = lookup.iter().flat_map(|lookup| &lookup.found).map(|topic| &topic.name);
        let topics = subscription.names.iter().chain(found).cloned().collect();
        unrecorded::check_can_commit(call, name, &topics).await?;
    }
    Ok(lookup)
}

/// `age` applies to the list of all topics, which only a regular expression needs.
async fn look_up(call: &Call, subscription: &Subscription, age: Age) -> Result<Lookup, Refusal> {
    let topic = |found: &Identified| Topic {
        name: found.name.as_str().to_owned(),
        id: found.id,
        partitions: found.partitions,
    };
    let mut lookup = Lookup::default();
    if let Some(pattern) = &subscription.pattern {
        let regex = consumers::compile(pattern)?;
        let is_wanted = |found: &&Identified| {
            regex.is_match(found.name.as_bytes()) && user(call).may_read(&found.name)
        };
        match topics::list(call, age).await {
            Ok(all) => lookup.found.extend(all.iter().filter(is_wanted).map(topic)),
            Err(refusal) => {
                let reason = refusal.message;
                call.gateway.report(&format!("can't list the topics for a group: {reason}"));
                lookup.is_partial = true;
            }
        }
    }
    let names: Vec<&String> = subscription.names.iter().collect();
    let names = &names;
    let identify = |position: usize| async move {
        call.gateway.topics.identify(call, names[position]).await.map_err(|refusal| refusal.error)
    };
    let deadline = Instant::now() + LOOKUP_TIMEOUT;
    for (name, answer) in
        names.iter().zip(partitions::each(0..names.len(), deadline, identify).await)
    {
        match answer {
            Ok(found) => lookup.found.push(topic(&found)),
            Err(Error::UnknownTopicOrPartition | Error::InvalidTopicException) => {}
            Err(Error::TopicAuthorizationFailed) => {
                let message = format!("the client may not read the topic {name:?}");
                return Err(Refusal::new(Error::TopicAuthorizationFailed, message));
            }
            Err(error) => {
                let text = format!("can't look up a topic for a group; retrying: {error}");
                call.gateway.service.remind(&text);
                lookup.is_partial = true;
            }
        }
    }
    Ok(lookup)
}
