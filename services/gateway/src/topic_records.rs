//! `POST /v1/topics/NAME/records`: appends each record to its key's partition.

use axum::response::Response;
use quorate_client::{AckLevel, topic::TopicError};
use serde_json::{Value, json};

use super::{
    answers, append,
    call::number,
    names::{IDEMPOTENCY_KEY, WRITER_EPOCH},
    operations::{Input, Operation},
    problem::Problem,
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("POST", "/v1/topics/{name}/records", |i| Box::pin(produce(i)))
        .query(&["format", "key_field", "ack", "at_least_once"])
        .headers(&[IDEMPOTENCY_KEY, WRITER_EPOCH])];

/// # Errors
/// The request is malformed, or a partition refuses its records.
async fn produce(
    Input { client, call, headers, upload, .. }: Input<'_>,
) -> Result<Response, Problem> {
    let content = append::content(call, headers)?;
    let id = call.header(IDEMPOTENCY_KEY, append::key)?;
    let repeatable = append::at_least_once(call, headers)? || id.is_some();
    let topics = match call.query("ack", append::ack)?.unwrap_or_default() {
        // Another client would not share this one's producers.
        AckLevel::Quorum => client.topics(),
        level => client.with_acknowledgement(level).topics(),
    };
    let topics = topics.writer_epoch(call.header(WRITER_EPOCH, number)?);
    let batch = append::batch(content, upload).await?;
    let topic = topics.find_available(&call.log).await.map_err(TopicError::into_error)?;
    let appended = topics.append(&topic, &batch, id).await;
    let appended = appended.map_err(|error| Problem::of_append(error.into(), repeatable))?;
    let partitions = appended.iter().map(|(partition, appended)| {
        json!({
            "partition": partition,
            "log": topic.log_name(*partition),
            "records": appended.next_offset - appended.first_offset,
            "first_offset": appended.first_offset,
            "next_offset": appended.next_offset,
            "deduplicated": appended.deduplicated,
        })
    });
    Ok(answers::json(&json!({ "partitions": partitions.collect::<Value>() })))
}
