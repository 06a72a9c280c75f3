//! OffsetCommit and OffsetFetch in the versions that have the ids of topics in place of their names.
//!
//! Offsets are stored by name, so these requests are rewritten for `commit` and `committed`, and
//! their answers are rewritten back. An id never reaches another topic of the same name.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use kafka_protocol::{
    ResponseError as Error,
    messages::{
        OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
        TopicName,
        offset_commit_request::OffsetCommitRequestTopic,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
        offset_fetch_request::OffsetFetchRequestTopics,
        offset_fetch_response::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics},
    },
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{Answer, commit, committed, partitions};
use crate::{
    call::Call,
    wire::{OFFSETS_BY_ID_SINCE, id_as_name, id_in_name},
};

/// The least time for the ids of an answer. Without it, a request that has used up its own time would
/// lose the groups that it has read, and so would each retry.
const IDS_TIMEOUT: Duration = Duration::from_secs(5);

/// The topics behind the ids of one request.
#[derive(Default)]
struct Resolved {
    /// For every id of the request.
    names: BTreeMap<Uuid, Answer<TopicName>>,
    ids: BTreeMap<TopicName, Uuid>,
}

/// The id that each topic of an answer had after its offsets were read.
type CurrentIds = BTreeMap<TopicName, Answer<Uuid>>;

async fn resolve(call: &Call, ids: BTreeSet<Uuid>, deadline: Instant) -> Resolved {
    let name_of = |id: Uuid| async move {
        let topic = call.gateway.topics.resolve(call, id).await.map_err(partitions::error)?;
        Ok(topic.name)
    };
    let ids = Vec::from_iter(ids);
    let names = partitions::each(ids.clone(), deadline, name_of).await;
    let mut resolved = Resolved::default();
    for (id, mut name) in ids.into_iter().zip(names) {
        if let Ok(found) = &name
            && *resolved.ids.entry(found.clone()).or_insert(id) != id
        {
            // The topic was created again between two of these lookups.
            name = Err(Error::UnknownTopicId);
        }
        resolved.names.insert(id, name);
    }
    resolved
}

pub(crate) async fn offset_commit(
    call: &Call,
    mut request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    if call.version < OFFSETS_BY_ID_SINCE {
        return commit::offset_commit(call, request).await;
    }
    let ids = request.topics.iter().map(|topic| id_in_name(&topic.name)).collect();
    let resolved = resolve(call, ids, partitions::deadline()).await;
    let mut refused = Vec::new();
    for topic in mem::take(&mut request.topics) {
        let id = id_in_name(&topic.name);
        match &resolved.names[&id] {
            // The commit checks that each partition still belongs to this id.
            Ok(name) => request.topics.push(topic.with_name(name.clone()).with_topic_id(id)),
            Err(error) => refused.push(refused_commit(topic, *error)),
        }
    }
    let mut answer = commit::offset_commit(call, request).await;
    for topic in &mut answer.topics {
        topic.name = id_as_name(resolved.ids[&topic.name]);
    }
    answer.topics.extend(refused);
    answer
}

fn refused_commit(topic: OffsetCommitRequestTopic, error: Error) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|wanted| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(wanted.partition_index)
            .with_error_code(error.code())
    });
    OffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
}

pub(crate) async fn offset_fetch(
    call: &Call,
    mut request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if call.version < OFFSETS_BY_ID_SINCE {
        return committed::offset_fetch(call, request).await;
    }
    let deadline = partitions::deadline();
    let asked: Vec<_> = request.groups.iter().map(|group| group.topics.clone()).collect();
    let ids = asked.iter().flatten().flatten().map(|topic| id_in_name(&topic.name)).collect();
    let resolved = resolve(call, ids, deadline).await;
    for topics in request.groups.iter_mut().filter_map(|group| group.topics.as_mut()) {
        for topic in mem::take(topics) {
            // The others get their errors in `with_ids`.
            if let Ok(name) = &resolved.names[&id_in_name(&topic.name)] {
                topics.push(topic.with_name(name.clone()));
            }
        }
    }
    let mut answer = committed::offset_fetch(call, request).await;
    let deadline = deadline.max(Instant::now() + IDS_TIMEOUT);
    let current = current_ids(call, &answer, deadline).await;
    assert_eq!(answer.groups.len(), asked.len(), "each group of a request is answered");
    for (group, asked) in answer.groups.iter_mut().zip(asked) {
        let found = mem::take(&mut group.topics);
        if group.error_code != 0 {
            continue;
        }
        match with_ids(found, asked, &resolved, &current) {
            Ok(topics) => group.topics = topics,
            Err(error) => group.error_code = error.code(),
        }
    }
    answer
}

/// The cache may not know yet that a topic was created again, and then its successor's offsets were read.
async fn current_ids(call: &Call, answer: &OffsetFetchResponse, deadline: Instant) -> CurrentIds {
    let topics = answer.groups.iter().flat_map(|group| &group.topics);
    let names: BTreeSet<TopicName> = topics.map(|topic| topic.name.clone()).collect();
    let names = Vec::from_iter(names);
    let id_of = |name: TopicName| async move {
        call.gateway.topics.current_id(call, &name).await.map_err(partitions::error)
    };
    let ids = partitions::each(names.clone(), deadline, id_of).await;
    names.into_iter().zip(ids).collect()
}

/// One group's part of the answer. `asked` is `None` if the request is for all of its offsets.
fn with_ids(
    found: Vec<OffsetFetchResponseTopics>,
    asked: Option<Vec<OffsetFetchRequestTopics>>,
    resolved: &Resolved,
    current: &CurrentIds,
) -> Answer<Vec<OffsetFetchResponseTopics>> {
    let mut topics = Vec::new();
    let mut answered = BTreeSet::new();
    for topic in found {
        match current[&topic.name] {
            Ok(id) if asked.is_none() || resolved.ids[&topic.name] == id => {
                answered.insert(id);
                topics.push(topic.with_name(id_as_name(id)));
            }
            // The topic has been replaced, deleted or hidden from the caller.
            Ok(_) | Err(Error::UnknownTopicOrPartition | Error::TopicAuthorizationFailed) => {}
            Err(error) => return Err(error),
        }
    }
    for topic in asked.into_iter().flatten() {
        let id = id_in_name(&topic.name);
        let error = match &resolved.names[&id] {
            Ok(_) if answered.contains(&id) => continue,
            Ok(_) => Error::UnknownTopicId,
            Err(error @ (Error::UnknownTopicId | Error::TopicAuthorizationFailed)) => *error,
            Err(error) => return Err(*error),
        };
        topics.push(refused_fetch(topic, error));
    }
    Ok(topics)
}

fn refused_fetch(topic: OffsetFetchRequestTopics, error: Error) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(*index)
            .with_committed_offset(-1)
            .with_error_code(error.code())
    });
    OffsetFetchResponseTopics::default().with_partitions(partitions.collect()).with_name(topic.name)
}
