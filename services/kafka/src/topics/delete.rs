//! DeleteTopics and DeleteRecords.

use futures::{StreamExt, stream};
use kafka_protocol::{
    ResponseError,
    messages::{
        DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
        TopicName,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
        delete_topics_request::DeleteTopicState,
        delete_topics_response::DeletableTopicResult,
    },
};
use quorate_client::topic::{Topic, check_index, check_name};
use uuid::Uuid;

use super::{
    changed,
    each::{each, each_once, error_of, malformed},
    find,
    ids::{topic_id, unknown_id},
    topics_of, topics_to_change,
};
use crate::{call::Call, refusal::Refusal};

/// As the offset of DeleteRecords: the end of the log.
const HIGH_WATERMARK: i64 = -1;
/// Trims in flight for one topic. They share the cluster's syncs.
const CONCURRENCY: usize = 32;

pub(crate) async fn delete_topics(
    call: &Call,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    // Each version has only one of the two lists.
    let named = |name| DeleteTopicState::default().with_name(Some(name));
    let topics: Vec<_> = request.topic_names.into_iter().map(named).chain(request.topics).collect();
    let results =
        each_once(&topics, |asked| (&asked.name, asked.topic_id), |asked| delete(call, asked))
            .await;
    let responses = topics.iter().zip(results).map(|(asked, result)| {
        let (code, message) = error_of(&result);
        let name = result.ok().or_else(|| asked.name.clone());
        let answer = DeletableTopicResult::default().with_name(name).with_topic_id(asked.topic_id);
        answer.with_error_code(code).with_error_message(message)
    });
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

/// Returns the name of the deleted topic.
async fn delete(call: &Call, asked: &DeleteTopicState) -> Result<TopicName, Refusal> {
    let id = asked.topic_id;
    match (&asked.name, id.is_nil()) {
        (Some(name), true) => {
            check_name(name)?;
            let topics = topics_to_change(call, name).await?;
            changed(call, name, topics.delete(name).await)?;
            Ok(name.clone())
        }
        (Some(name), false) if !name.is_empty() => {
            Err(malformed("a topic is named by its name or by its id, not by both"))
        }
        (_, false) => delete_by_id(call, id).await,
        (None, true) => Err(malformed("a topic needs a name or an id")),
    }
}

/// Never deletes another topic that has taken the name.
async fn delete_by_id(call: &Call, id: Uuid) -> Result<TopicName, Refusal> {
    // A topic whose deletion was interrupted is unknown, and this request has to finish that.
    let name = match call.gateway.topics.current_by_id(call, id).await {
        Err(refusal) if refusal.error != ResponseError::UnknownTopicId => return Err(refusal),
        _ => call.gateway.topics.name_behind(id).ok_or_else(|| unknown_id(id))?,
    };
    let topics = topics_to_change(call, &name).await?;
    let topic = topics.lookup(&name).await?.filter(|topic| topic_id(&topic.log) == id);
    let topic = topic.ok_or_else(|| unknown_id(id))?;
    changed(call, &name, topics.remove(&topic).await)?;
    Ok(name)
}

pub(crate) async fn delete_records(
    call: &Call,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let results = each(&request.topics, |asked| trim_topic(call, asked)).await;
    let topics = request.topics.iter().zip(results).map(|(asked, result)| {
        let partitions = asked.partitions.iter().enumerate().map(|(position, partition)| {
            let (code, start) = match result.as_ref().and_then(|starts| starts[position].as_ref()) {
                Ok(start) => (0, *start),
                Err(refusal) => (refusal.code(), -1),
            };
            DeleteRecordsPartitionResult::default()
                .with_partition_index(partition.partition_index)
                .with_low_watermark(start)
                .with_error_code(code)
        });
        DeleteRecordsTopicResult::default()
            .with_name(asked.name.clone())
            .with_partitions(partitions.collect())
    });
    DeleteRecordsResponse::default().with_topics(topics.collect())
}

/// The new first offset of each partition.
async fn trim_topic(
    call: &Call,
    asked: &DeleteRecordsTopic,
) -> Result<Vec<Result<i64, Refusal>>, Refusal> {
    let topic = find(call, &asked.name).await?;
    // A trim would only compact a table that doesn't delete yet.
    let settings = topic.settings_in_effect();
    if settings.compacts() && !settings.deletes() || topic.is_table() && topic.awaits_policy() {
        let message = "records of a compacted topic can't be deleted by offset";
        return Err(Refusal::new(ResponseError::PolicyViolation, message));
    }
    let trim = |position: usize| trim(call, &topic, &asked.partitions[position]);
    Ok(stream::iter(0..asked.partitions.len()).map(trim).buffered(CONCURRENCY).collect().await)
}

async fn trim(call: &Call, topic: &Topic, asked: &DeleteRecordsPartition) -> Result<i64, Refusal> {
    let client = &call.caller.client;
    let index = check_index(topic.name(), topic.partitions, asked.partition_index.into())?;
    let log = topics_of(call).partition(topic, index).await?;
    let before = match asked.offset {
        HIGH_WATERMARK => log.next_offset,
        offset => u64::try_from(offset)
            .map_err(|_| Refusal::new(ResponseError::OffsetOutOfRange, "the offset is negative"))?,
    };
    let trimmed = client.trim_log(&log.name, before, Some(log.incarnation)).await?;
    call.gateway.fetcher.note_trim(&log.name, log.incarnation, trimmed.start_offset);
    let cleanup = log.table.and_then(|table| table.limits?.cleanup);
    let earliest = cleanup.map_or(trimmed.start_offset, |cleanup| cleanup.first_offset.max(before));
    Ok(i64::try_from(earliest).unwrap_or(i64::MAX))
}
