//! `POST /v1/logs/NAME/records`.

use std::str::FromStr as _;

use axum::{
    http::{HeaderMap, header::USER_AGENT},
    response::Response,
};
use quorate_client::{AckLevel, AppendOptions, Appended, Batch, ProducerId};
use quorate_kit::input::document::KeyField;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{
    answers,
    call::{Call, number},
    content::Content,
    names::{EXPECTED_OFFSET, IDEMPOTENCY_KEY, INCARNATION, PRODUCER, SEQUENCE, WRITER_EPOCH},
    operations::{Input, Operation},
    problem::Problem,
    upload::{Upload, blocking},
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("POST", "/v1/logs/{name}/records", |i| Box::pin(append(i)))
        .per_partition(&["partition", "format", "key_field", "ack", "receipt", "at_least_once"])
        .headers(&[
            EXPECTED_OFFSET,
            WRITER_EPOCH,
            INCARNATION,
            PRODUCER,
            SEQUENCE,
            IDEMPOTENCY_KEY,
        ])];

/// A larger body is parsed on another thread; for a smaller one, the switch would cost more than it saves.
pub const INLINE_BYTES: usize = 128 << 10;

/// Whether each JSON document is a record.
fn format(text: &str) -> Result<bool, &'static str> {
    match text {
        "records" => Ok(false),
        "documents" => Ok(true),
        _ => Err("it must be records or documents"),
    }
}

/// Parses the parameter `ack`.
pub fn ack(text: &str) -> Result<AckLevel, &'static str> {
    match text {
        "quorum" => Ok(AckLevel::Quorum),
        "all" => Ok(AckLevel::All),
        "all-applied" => Ok(AckLevel::AllApplied),
        _ => Err("it must be quorum, all or all-applied"),
    }
}

/// Appends the records in the body.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn append(
    Input { client, call, headers, upload, .. }: Input<'_>,
) -> Result<Response, Problem> {
    let content = content(call, headers)?;
    let client = match call.query("ack", ack)?.unwrap_or_default() {
        // Another client would not share this one's producers.
        AckLevel::Quorum => client,
        level => &client.with_acknowledgement(level),
    };
    let wants_receipt = call.query("receipt", bool::from_str)?.unwrap_or_default();
    let at_least_once = at_least_once(call, headers)?;
    let options = AppendOptions {
        expected_offset: call.header(EXPECTED_OFFSET, number)?,
        writer_epoch: call.header(WRITER_EPOCH, number)?,
        incarnation: call.incarnation()?,
        producer: producer(call)?,
    };
    let batch = batch(content, upload).await?;
    let repeatable = options.producer.is_some();
    let mut durable_on = None;
    let appended = if wants_receipt {
        client.append_with_receipt(&call.log, batch, &options).await.map(|(appended, receipt)| {
            durable_on = Some(receipt.durable_on);
            appended
        })
    } else if repeatable {
        client.append_with(&call.log, batch, &options).await
    } else if options == AppendOptions::default() {
        // Appends of several callers travel together.
        client.append(&call.log, batch).await
    } else {
        client.append_once(&call.log, batch, &options).await
    };
    let appended =
        appended.map_err(|error| Problem::of_append(error, repeatable || at_least_once))?;
    Ok(answer(&appended, durable_on))
}

/// Whether the sender prefers duplicates to a loss, so that an unknown outcome gets a status that
/// it retries. Fluent Bit can't give a request a key, and discards its lines after a 409.
pub fn at_least_once(call: &Call, headers: &HeaderMap) -> Result<bool, Problem> {
    let is_fluent_bit =
        headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Fluent-Bit"));
    Ok(call.query("at_least_once", bool::from_str)?.unwrap_or(is_fluent_bit))
}

/// How the body is divided into records.
pub fn content(call: &Call, headers: &HeaderMap) -> Result<Content, Problem> {
    let content = Content::of(headers)?;
    let content =
        match (call.query("format", format)?, call.query("key_field", KeyField::from_str)?) {
            (None | Some(false), None) => content,
            (Some(false), Some(_)) => {
                return Err(Problem::invalid("key_field is for documents, not for format=records"));
            }
            (_, key) => content.of_documents(key)?,
        };
    Ok(content)
}

/// Reads the records in the body.
pub async fn batch(content: Content, upload: &mut Upload) -> Result<Batch, Problem> {
    let batch = match upload.read(content.limit()).await? {
        body if body.len() <= INLINE_BYTES => content.batch(body)?,
        body => blocking(move || content.batch(body)).await?,
    };
    Ok(batch)
}

/// Reports where the records are.
pub fn answer(appended: &Appended, durable_on: Option<Vec<u64>>) -> Response {
    let mut document = json!({
        "first_offset": appended.first_offset,
        "next_offset": appended.next_offset,
        "timestamp_ms": appended.timestamp_ms,
        "deduplicated": appended.deduplicated,
        "bookmark": appended.bookmark().to_string(),
    });
    if let Some(nodes) = durable_on {
        document["durable_on"] = nodes.into();
    }
    let mut answer = answers::json(&document);
    answers::position(&mut answer, &appended.position, appended.incarnation);
    answers::bookmark(&mut answer, appended.bookmark());
    answer
}

/// By what the log recognises a repetition.
///
/// # Errors
/// The headers contradict each other.
pub fn producer(call: &Call) -> Result<Option<(ProducerId, u64)>, Problem> {
    let key = call.header(IDEMPOTENCY_KEY, key)?;
    let id = call.header(PRODUCER, ProducerId::from_str)?;
    match (key, id, call.header(SEQUENCE, number)?) {
        (None, None, None) => Ok(None),
        (Some(id), None, None) => Ok(Some((id, 0))),
        (None, Some(id), Some(sequence)) => Ok(Some((id, sequence))),
        (None, _, _) => Err(Problem::invalid(format!(
            "the headers {PRODUCER} and {SEQUENCE} must be given together"
        ))),
        (Some(_), _, _) => {
            let message = format!("{IDEMPOTENCY_KEY} can't be combined with {PRODUCER}");
            Err(Problem::invalid(message))
        }
    }
}

/// The producer of an `Idempotency-Key`.
pub fn key(text: &str) -> Result<ProducerId, &'static str> {
    match text.trim_matches('"') {
        "" => Err("it is empty"),
        key => Ok(of_key(key)),
    }
}

/// Each key is a producer of its own with one append. *A change of this rule would make the log accept a
/// repetition through a gateway of another release as new records.*
fn of_key(key: &str) -> ProducerId {
    let hash = Sha256::new().chain_update("quorate idempotency key\0").chain_update(key).finalize();
    ProducerId(*hash.first_chunk().expect("a hash has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_always_means_the_same_producer() {
        let id = of_key("8e03978e-40d5-43e8-bc93-6894a57f9324").to_string();
        assert_eq!(id, "c66a9ab7b3a1f33252695deba0f0df7f");
        assert_ne!(of_key("a"), of_key("b"));
    }
}
