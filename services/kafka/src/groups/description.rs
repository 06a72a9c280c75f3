//! DescribeGroups and ConsumerGroupDescribe.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use futures::future::join_all;
use kafka_protocol::{
    ResponseError as Error,
    messages::{
        ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
        DescribeGroupsResponse, GroupId, consumer_group_describe_response as modern,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
    },
};
use uuid::Uuid;

use super::{
    Answer,
    consumers::{Consumer, PartitionId, STATIC_LEAVE_EPOCH},
    group::{CONSUMER, Group, Phase},
    heartbeats::by_topic,
    listing::{COMPLETING, EMPTY, RECONCILING, state},
    names::{self, LOGS},
    tenure::{self, user},
    text, unrecorded,
};
use crate::{call::Call, refusal::Refusal};

/// Groups beyond this size of an answer get an error, and the client asks for them again.
const MAX_DESCRIBED_BYTES: usize = 32 << 20;
/// The bits of Kafka's operations.
const READ: i32 = 1 << 3;
const DELETE: i32 = 1 << 6;
const DESCRIBE: i32 = 1 << 8;
const DEAD: &str = "Dead";
/// From this version of DescribeGroups on, a missing group is an error.
const NOT_FOUND_SINCE: i16 = 6;
/// The `member_type` of a member that uses the consumer protocol.
const CONSUMER_MEMBER: i8 = 1;

struct Found<T> {
    /// `None`: there is no such group.
    description: Option<T>,
    /// What the caller may do with it.
    operations: i32,
}

async fn describe_each<T>(
    call: &Call,
    ids: &[GroupId],
    describe: impl Fn(&Group) -> T,
) -> Vec<Answer<Found<T>>> {
    let indexes: BTreeSet<usize> = ids.iter().map(|id| names::hash(id) % LOGS).collect();
    let logs = join_all(indexes.iter().map(|index| tenure::of_log(&call.gateway, *index))).await;
    let logs: BTreeMap<_, _> = indexes.into_iter().zip(logs).collect();
    let mut bytes = 0;
    let find = |id: &GroupId| {
        let coordinator = logs[&(names::hash(id) % LOGS)].clone();
        coordinator.unwrap_or(Err(Error::NotCoordinator))?.with(|registry, _| {
            let group = registry.view(id, user(call))?;
            if bytes > MAX_DESCRIBED_BYTES {
                return Err(Error::CoordinatorLoadInProgress);
            }
            bytes += group.map_or(0, Group::bytes);
            let may_use = match group {
                Some(group) => user(call).may_use(id, group),
                None => user(call).may_change(id),
            };
            let operations = if may_use { READ | DELETE | DESCRIBE } else { DESCRIBE };
            Ok(Found { description: group.map(&describe), operations })
        })
    };
    ids.iter().map(find).collect()
}

pub(crate) async fn describe_groups(
    call: &Call,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let found = describe_each(call, &request.groups, describe_as_classic).await;
    let is_any_missing = found.iter().flatten().any(|found| found.description.is_none());
    let cursors = if is_any_missing { unrecorded::search(call).await.ok() } else { None };
    let missing = |id: &GroupId| {
        let described = DescribedGroup::default();
        match &cursors {
            None => described.with_error_code(Error::CoordinatorLoadInProgress.code()),
            Some(cursors) if cursors.has(id) => {
                described.with_group_state(EMPTY.into()).with_protocol_type(CONSUMER.into())
            }
            Some(_) if call.version < NOT_FOUND_SINCE => described.with_group_state(DEAD.into()),
            Some(_) => described
                .with_group_state(DEAD.into())
                .with_error_code(Error::GroupIdNotFound.code())
                .with_error_message(Some(format!("Group {} not found.", id.as_str()).into())),
        }
    };
    let groups = request.groups.iter().zip(found).map(|(id, found)| {
        let described = match found {
            Ok(found) => {
                let mut described = found.description.unwrap_or_else(|| missing(id));
                if request.include_authorized_operations {
                    described.authorized_operations = found.operations;
                }
                described
            }
            Err(error) => DescribedGroup::default().with_error_code(error.code()),
        };
        described.with_group_id(id.clone())
    });
    DescribeGroupsResponse::default().with_groups(groups.collect())
}

/// The protocol, metadata and assignments have a meaning only in a stable group.
fn describe_as_classic(group: &Group) -> DescribedGroup {
    if !group.consumers.is_empty() {
        return describe_consumers_as_classic(group);
    }
    let stable = group.phase == Phase::Stable;
    let members = group.members.iter().map(|(id, member)| {
        let described = DescribedGroupMember::default()
            .with_member_id(text(id))
            .with_group_instance_id(member.profile.instance.as_deref().map(text))
            .with_client_id(text(&member.profile.client_id))
            .with_client_host(text(&member.profile.host));
        match member.profile.metadata(&group.protocol).filter(|_| stable) {
            Some(metadata) => described
                .with_member_metadata(metadata.clone())
                .with_member_assignment(member.assignment.clone()),
            None => described,
        }
    });
    DescribedGroup::default()
        .with_group_state(state(group).into())
        .with_protocol_type(text(&group.protocol_type))
        .with_protocol_data(text(if stable { &group.protocol } else { "" }))
        .with_members(members.collect())
}

/// For monitors that don't know ConsumerGroupDescribe.
fn describe_consumers_as_classic(group: &Group) -> DescribedGroup {
    let consumers = &group.consumers;
    let names = topic_names(group);
    let members = consumers.members.iter().map(|(id, member)| {
        let assigned = named(member.assigned.keys(), &names);
        // A subscription of many topics would be repeated for each member, so this has only the assigned ones.
        let subscribed = assigned.iter().map(|topic| (topic.topic_name.as_str(), None));
        let assignment =
            assigned.iter().map(|topic| (topic.topic_name.as_str(), Some(&topic.partitions[..])));
        DescribedGroupMember::default()
            .with_member_id(text(id))
            .with_group_instance_id(member.details.instance.as_deref().map(text))
            .with_client_id(text(&member.details.client_id))
            .with_client_host(text(&member.details.host))
            .with_member_metadata(encode_classic(subscribed))
            .with_member_assignment(encode_classic(assignment))
    });
    let state = if state(group) == RECONCILING { COMPLETING } else { state(group) };
    DescribedGroup::default()
        .with_group_state(state.into())
        .with_protocol_type(CONSUMER.into())
        .with_protocol_data(consumers.assignor().name().into())
        .with_members(members.collect())
}

/// Version 0 of a classic consumer's subscription or, with partitions, of its assignment.
fn encode_classic<'a>(
    topics: impl ExactSizeIterator<Item = (&'a str, Option<&'a [i32]>)>,
) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_i16(0);
    bytes.put_u32(topics.len() as u32);
    for (name, partitions) in topics {
        bytes.put_u16(name.len() as u16);
        bytes.put_slice(name.as_bytes());
        if let Some(partitions) = partitions {
            bytes.put_u32(partitions.len() as u32);
            partitions.iter().for_each(|index| bytes.put_i32(*index));
        }
    }
    // No user data.
    bytes.put_i32(-1);
    bytes.into()
}

fn topic_names(group: &Group) -> BTreeMap<Uuid, &str> {
    group.consumers.topics().map(|topic| (topic.id, topic.name.as_str())).collect()
}

/// Leaves out topics that were deleted, or that nobody subscribes to any more.
fn named<'a>(
    partitions: impl IntoIterator<Item = &'a PartitionId>,
    names: &BTreeMap<Uuid, &str>,
) -> Vec<modern::TopicPartitions> {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, indexes)| {
        let topic = modern::TopicPartitions::default().with_topic_id(id).with_partitions(indexes);
        Some(topic.with_topic_name(text(names.get(&id)?).into()))
    });
    topics.collect()
}

pub(crate) async fn consumer_group_describe(
    call: &Call,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let describe = |group: &Group| group.uses_consumer_protocol.then(|| describe_consumers(group));
    let found = describe_each(call, &request.group_ids, describe).await;
    let groups = request.group_ids.iter().zip(found).map(|(id, found)| {
        // After this code, clients try DescribeGroups.
        let not_found = |message: &str| Refusal::new(Error::GroupIdNotFound, message);
        let described = found.map_err(Refusal::from).and_then(|found| {
            let group = found.description.ok_or_else(|| not_found("there is no such group"))?;
            let mut group =
                group.ok_or_else(|| not_found("the group uses the classic protocol"))?;
            if request.include_authorized_operations {
                group.authorized_operations = found.operations;
            }
            Ok(group)
        });
        let described = described.unwrap_or_else(|refusal| {
            modern::DescribedGroup::default()
                .with_error_code(refusal.code())
                .with_error_message(refusal.text())
        });
        described.with_group_id(id.clone())
    });
    ConsumerGroupDescribeResponse::default().with_groups(groups.collect())
}

fn describe_consumers(group: &Group) -> modern::DescribedGroup {
    let names = topic_names(group);
    let describe = |(id, member): (&String, &Consumer)| {
        let subscribed = member.subscription.names.iter().map(|name| text(name).into());
        let assignment = modern::Assignment::default;
        modern::Member::default()
            .with_member_id(text(id))
            .with_instance_id(member.details.instance.as_deref().map(text))
            .with_rack_id(member.details.rack.as_deref().map(text))
            .with_member_epoch(if member.is_away { STATIC_LEAVE_EPOCH } else { member.epoch })
            .with_client_id(text(&member.details.client_id))
            .with_client_host(text(&member.details.host))
            .with_subscribed_topic_names(subscribed.collect())
            .with_subscribed_topic_regex(member.subscription.pattern.as_deref().map(text))
            .with_assignment(
                assignment().with_topic_partitions(named(member.assigned.keys(), &names)),
            )
            .with_target_assignment(
                assignment().with_topic_partitions(named(&member.target, &names)),
            )
            .with_member_type(CONSUMER_MEMBER)
    };
    modern::DescribedGroup::default()
        .with_group_state(state(group).into())
        .with_group_epoch(group.generation)
        .with_assignment_epoch(group.generation)
        .with_assignor_name(group.consumers.assignor().name().into())
        .with_members(group.consumers.members.iter().map(describe).collect())
}
