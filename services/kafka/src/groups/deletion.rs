//! DeleteGroups and OffsetDelete.

use std::collections::BTreeMap;

use kafka_protocol::{
    ResponseError as Error,
    messages::{
        DeleteGroupsRequest, DeleteGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse,
        delete_groups_response::DeletableGroupResult,
        offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
    },
};
use quorate_client::{Client, ErrorKind};
use tokio::time::Instant;

use super::{
    Answer, code,
    coordinator::Coordinator,
    group::Group,
    names, partitions,
    tenure::{coordinator, user},
    unrecorded::{self, Cursors},
};
use crate::{call::Call, topics};

pub(crate) async fn delete_groups(
    call: &Call,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let (deadline, mut results) = (partitions::deadline(), Vec::new());
    let cursors = unrecorded::search(call).await;
    for name in request.groups_names {
        let deleted = match &cursors {
            Ok(cursors) => delete_group(call, &name, cursors, deadline).await,
            Err(error) => Err(*error),
        };
        results.push(
            DeletableGroupResult::default().with_group_id(name).with_error_code(code(&deleted)),
        );
    }
    DeleteGroupsResponse::default().with_results(results)
}

async fn delete_group(call: &Call, name: &str, cursors: &Cursors, deadline: Instant) -> Answer<()> {
    if Instant::now() >= deadline {
        return Err(Error::NotCoordinator);
    }
    let coordinator = coordinator(call, name).await?;
    let _gate = coordinator.gate(name).write().await;
    coordinator.confirm().await?;
    let topics = coordinator.with(|registry, _| {
        let Some(group) = registry.find(name, user(call))? else {
            return cursors.has(name).then(BTreeMap::new).ok_or(Error::GroupIdNotFound);
        };
        // A group without an owner admits a reader of any topic, who must not delete the others' offsets.
        if !user(call).may_use(name, group) {
            return Err(Error::GroupAuthorizationFailed);
        }
        group.is_empty().then(|| group.topics.clone()).ok_or(Error::NonEmptyGroup)
    })?;
    let topics = cursors.topics_of(name, topics);
    match delete_cursors(&call.caller.client, name, &topics, deadline).await {
        Ok(()) => forget(&coordinator, name).await,
        Err(Error::TopicAuthorizationFailed) => Err(Error::GroupAuthorizationFailed),
        Err(error) => Err(error),
    }
}

/// The last step of a deletion, so that repeating an interrupted one finds the remaining cursors. The caller holds the
/// group's gate, so a member that has joined in the meantime has neither read nor committed an offset, and can stay.
pub async fn forget(coordinator: &Coordinator, name: &str) -> Answer<()> {
    coordinator.with(|registry, _| {
        if registry.get(name).is_some_and(Group::is_empty) {
            registry.delete(name);
        }
        Ok(())
    })?;
    coordinator.stored().await
}

pub async fn delete_cursors(
    client: &Client,
    group: &str,
    topics: &BTreeMap<String, i32>,
    deadline: Instant,
) -> Answer<()> {
    let (cursor, all) = (names::cursor_name(group), partitions::all_of(topics));
    let delete = |index: usize| delete_cursor(client, all[index], &cursor);
    partitions::each(0..all.len(), deadline, delete).await.into_iter().collect()
}

async fn delete_cursor(client: &Client, (topic, index): (&str, i32), cursor: &str) -> Answer<()> {
    match client.delete_cursor(&topics::log_name(topic, index), cursor).await {
        Err(error) if error.kind() != ErrorKind::LogNotFound => Err(partitions::error(error)),
        _ => Ok(()),
    }
}

pub(crate) async fn offset_delete(
    call: &Call,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let mut answers = match delete_offsets(call, &request).await {
        Ok(answers) => answers.into_iter(),
        Err(error) => return OffsetDeleteResponse::default().with_error_code(error.code()),
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut answers).map(|(partition, answer)| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code(&answer))
        });
        let partitions = partitions.collect();
        OffsetDeleteResponseTopic::default().with_name(topic.name).with_partitions(partitions)
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

async fn delete_offsets(call: &Call, request: &OffsetDeleteRequest) -> Answer<Vec<Answer<()>>> {
    let (deadline, name) = (partitions::deadline(), request.group_id.as_str());
    let coordinator = coordinator(call, name).await?;
    let _gate = coordinator.gate(name).write().await;
    coordinator.confirm().await?;
    let subscribed = coordinator.with(|registry, _| {
        let group = registry.find(name, user(call))?;
        group.map(|group| group.subscribed_topics().ok_or(Error::NonEmptyGroup)).transpose()
    })?;
    if subscribed.is_none() && !unrecorded::search(call).await?.has(name) {
        return Err(Error::GroupIdNotFound);
    }
    let subscribed = subscribed.unwrap_or_default();
    let mut all = Vec::new();
    for topic in &request.topics {
        all.extend(topic.partitions.iter().map(|p| (topic.name.as_str(), p.partition_index)));
    }
    let (all, subscribed, cursor) = (&all, &subscribed, &names::cursor_name(name));
    let delete = |index: usize| async move {
        let (topic, partition) = all[index];
        call.gateway.topics.partition(call, topic, partition).await.map_err(partitions::error)?;
        if subscribed.contains(topic) {
            return Err(Error::GroupSubscribedToTopic);
        }
        delete_cursor(&call.caller.client, (topic, partition), cursor).await
    };
    Ok(partitions::each(0..all.len(), deadline, delete).await)
}
