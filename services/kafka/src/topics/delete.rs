//! DeleteTopics and DeleteRecords.

use futures::{StreamExt, stream};
use kafka_protocol::{
    ResponseError,
    messages::{
        DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
        TopicName,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
        delete_topics_response::DeletableTopicResult,
    },
};

use super::{
    each::{each, each_once, error_of},
    log_name, logs,
    permission::{self, Action},
    topic::{Topic, unknown},
};
use crate::{call::Call, refusal::Refusal};

/// As the offset of DeleteRecords: the end of the log.
const HIGH_WATERMARK: i64 = -1;

pub(crate) async fn delete_topics(
    call: &Call,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let results = each_once(&request.topic_names, |name| name, |name| delete(call, name)).await;
    let responses = request.topic_names.iter().zip(results).map(|(name, result)| {
        let (code, message) = error_of(&result);
        let answer = DeletableTopicResult::default().with_name(Some(name.clone()));
        answer.with_error_code(code).with_error_message(message)
    });
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

async fn delete(call: &Call, name: &TopicName) -> Result<(), Refusal> {
    let client = &call.caller.client;
    let marked = mark(call, name).await?;
    if let Some(topic) = &marked {
        let removed = logs::remove(client, topic).await;
        call.gateway.topics.forget(name);
        removed?;
    }
    let had_leftovers = logs::remove_leftovers(client, name).await?;
    if marked.is_some() || had_leftovers { Ok(()) } else { Err(unknown(name)) }
}

/// Makes the topic unknown to clients before it loses a partition. One log alone is deleted in a single step.
async fn mark(call: &Call, name: &str) -> Result<Option<Topic>, Refusal> {
    let client = &call.caller.client;
    while let Some(topic) = logs::find_any(client, name).await? {
        if topic.deleting || topic.partitions == 1 {
            return Ok(Some(topic));
        }
        for index in [0, topic.partitions - 1] {
            permission::check(&call.caller, Action::Delete, name, index).await?;
        }
        // Each log is described before it is deleted.
        logs::describe(client, &log_name(name, topic.partitions - 1)).await?;
        if let Some(marked) = logs::store(client, &Topic { deleting: true, ..topic }).await? {
            return Ok(Some(marked));
        }
    }
    Ok(None)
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
    let topic = logs::find(&call.caller.client, &asked.name).await?;
    if topic.settings.compacts() && !topic.settings.deletes() {
        let message = "records of a compacted topic can't be deleted by offset";
        return Err(Refusal::new(ResponseError::PolicyViolation, message));
    }
    let trim = |position: usize| trim(call, &topic, &asked.partitions[position]);
    Ok(stream::iter(0..asked.partitions.len())
        .map(trim)
        .buffered(logs::CONCURRENCY)
        .collect()
        .await)
}

async fn trim(call: &Call, topic: &Topic, asked: &DeleteRecordsPartition) -> Result<i64, Refusal> {
    let client = &call.caller.client;
    let log = logs::partition(client, topic, asked.partition_index).await?;
    let before = match asked.offset {
        HIGH_WATERMARK => log.next_offset,
        offset => u64::try_from(offset)
            .map_err(|_| Refusal::new(ResponseError::OffsetOutOfRange, "the offset is negative"))?,
    };
    let trimmed = client.trim_log(&log.name, before, Some(log.incarnation)).await?;
    Ok(i64::try_from(trimmed.start_offset).unwrap_or(i64::MAX))
}
