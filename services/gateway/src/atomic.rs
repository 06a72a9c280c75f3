//! `POST /v1/appends`: appends to several logs and acknowledges, all or nothing.

use std::str::FromStr as _;

use axum::{
    body::Bytes,
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use quorate_client::{Acknowledgement, AppendOptions, AppendPart, ProducerId};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{
    answers,
    append::{ack, key},
    body::{self, Incarnation},
    content::Content,
    cursors::Ack,
    names::{IDEMPOTENCY_KEY, POSITION},
    operations::{Input, Operation},
    problem::Problem,
    upload,
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("POST", "/v1/appends", |i| Box::pin(append(i)))
        .query(&["ack", "receipt"])
        .headers(&[IDEMPOTENCY_KEY])];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    #[serde(borrow)]
    parts: Vec<Part<'a>>,
    #[serde(default)]
    acknowledgements: Vec<Ack>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part<'a> {
    log: String,
    #[serde(borrow)]
    records: &'a RawValue,
    expected_offset: Option<u64>,
    writer_epoch: Option<u64>,
    incarnation: Option<Incarnation>,
    producer: Option<String>,
    sequence: Option<u64>,
}

/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn append(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let client = client.with_acknowledgement(call.query("ack", ack)?.unwrap_or_default());
    let wants_receipt = call.query("receipt", bool::from_str)?.unwrap_or_default();
    let key = call.header(IDEMPOTENCY_KEY, key)?;
    let json = HeaderValue::from_static("application/json");
    let content = Content::of(&HeaderMap::from_iter([(header::CONTENT_TYPE, json)]))?;
    let body = upload.read(content.limit()).await?;
    let (parts, acks) = upload::blocking(move || parse(&body, &content, key)).await?;
    let logs: Vec<String> = parts.iter().map(|part| part.log.clone()).collect();
    let repeatable = parts.iter().all(|part| part.options.producer.is_some());
    let appended = match wants_receipt {
        true => client
            .append_and_acknowledge_with_receipt(parts, &acks)
            .await
            .map(|(a, r)| (a, Some(r))),
        false => client.append_and_acknowledge(parts, &acks).await.map(|appended| (appended, None)),
    };
    let (appended, receipt) = appended.map_err(|error| match repeatable {
        true => Problem::from(error),
        false => Problem::from(error).of_unrepeatable(),
    })?;
    let parts = logs.iter().zip(&appended).map(|(log, part)| {
        json!({
            "log": log,
            "first_offset": part.first_offset,
            "next_offset": part.next_offset,
            "timestamp_ms": part.timestamp_ms,
            "deduplicated": part.deduplicated,
            "incarnation": part.incarnation.to_string(),
            "bookmark": part.bookmark().to_string(),
        })
    });
    let mut document = json!({ "parts": parts.collect::<Value>() });
    if let Some(receipt) = receipt {
        document["durable_on"] = receipt.durable_on.into();
    }
    let mut answer = answers::json(&document);
    let position = HeaderValue::from_str(&appended[0].position.to_string());
    answer.headers_mut().insert(POSITION, position.expect("it is hexadecimal"));
    Ok(answer)
}

fn parse(
    body: &Bytes,
    content: &Content,
    key: Option<ProducerId>,
) -> Result<(Vec<AppendPart>, Vec<Acknowledgement>), Problem> {
    let request: Request<'_> = body::parse(body, "an atomic append")?;
    let parts = (1..).zip(request.parts).map(|(number, part)| {
        let batch = content.batch(body.slice_ref(part.records.get().as_bytes()));
        let at = |problem: Problem| problem.at(&format!("part {number}"));
        let options = AppendOptions {
            expected_offset: part.expected_offset,
            writer_epoch: part.writer_epoch,
            incarnation: part.incarnation.map(|incarnation| incarnation.0),
            producer: producer(&part, key).map_err(|why| at(Problem::invalid(why)))?,
        };
        Ok(AppendPart { log: part.log, batch: batch.map_err(at)?, options })
    });
    let acks = request.acknowledgements.into_iter().map(Ack::with_append);
    Ok((parts.collect::<Result<_, Problem>>()?, acks.collect::<Result<_, _>>()?))
}

fn producer(part: &Part<'_>, key: Option<ProducerId>) -> Result<Option<(ProducerId, u64)>, String> {
    match (key, &part.producer, part.sequence) {
        (key, None, None) => Ok(key.map(|id| (id, 0))),
        (None, Some(id), Some(sequence)) => {
            Ok(Some((id.parse().map_err(|why| format!("producer: {why}"))?, sequence)))
        }
        (None, ..) => Err("producer and sequence must be given together".to_owned()),
        (Some(_), ..) => Err(format!("{IDEMPOTENCY_KEY} can't be combined with a producer")),
    }
}
