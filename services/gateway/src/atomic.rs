//! `POST /v1/appends`: appends to several logs and acknowledges, all or nothing.

use std::str::FromStr as _;

use axum::{
    body::Bytes,
    http::{HeaderMap, HeaderValue, header},
    response::Response,
};
use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Appended, Client, Error, ProducerId, Receipt,
    table::{Expect, RowVersion, Write},
};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use super::{
    answers,
    append::{ack, key},
    body::{self, Incarnation},
    content::Content,
    cursors::Ack,
    json,
    names::{IDEMPOTENCY_KEY, POSITION},
    operations::{Input, Operation},
    problem::Problem,
    shape,
    table::partitions,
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
    records: Option<&'a RawValue>,
    expected_offset: Option<u64>,
    writer_epoch: Option<u64>,
    incarnation: Option<Incarnation>,
    producer: Option<String>,
    sequence: Option<u64>,
    /// The log must be a table.
    #[serde(default)]
    table: bool,
    /// `true`: the log's name means all partitions of a table. `false`: it means only partition 0.
    topic: Option<bool>,
    #[serde(default)]
    keys: Vec<KeyCondition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyCondition {
    key: Option<String>,
    key_base64: Option<String>,
    /// Required, so that a forgotten offset does not mean `null`: the key must have no row.
    #[serde(deserialize_with = "Option::deserialize")]
    offset: Option<Version>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected an offset, null for no row, or \"any\", or a row's version"
)]
enum Version {
    Offset(u64),
    Named(Name),
    #[serde(deserialize_with = "row_version")]
    Row(RowVersion),
}

fn row_version<'de, D: serde::Deserializer<'de>>(text: D) -> Result<RowVersion, D::Error> {
    String::deserialize(text)?.parse().map_err(serde::de::Error::custom)
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Name {
    Any,
}

impl<'a> Part<'a> {
    fn means_topic(&self) -> bool {
        self.topic == Some(true)
    }

    /// The JSON of its records. `None`: it has only key conditions.
    fn records(&self) -> Option<&'a str> {
        let text = self.records.map_or("[]", RawValue::get);
        let is_empty = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).eq(*b"[]");
        (!is_empty || self.keys.is_empty()).then_some(text)
    }
}

/// The parts of a request, and what is needed of them after they are sent.
struct Parsed {
    writes: Vec<Write>,
    logs: Vec<String>,
    repeatable: bool,
    acks: Vec<Acknowledgement>,
    /// It has nothing but one part, which means a whole topic.
    is_single_topic: bool,
}

/// What a request has written.
struct Committed {
    /// For each part.
    appended: Vec<Appended>,
    receipt: Option<Receipt>,
    /// The partitions that could not be searched.
    unanswered: Vec<u32>,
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
    let parser = client.clone();
    let Parsed { mut writes, logs, repeatable, acks, is_single_topic } =
        upload::blocking(move || parse(&parser, &body, &content, key)).await?;
    let committed = if is_single_topic {
        commit_in_topic(writes.remove(0), wants_receipt).await
    } else {
        commit(&client, writes, &acks, wants_receipt).await
    };
    let Committed { appended, receipt, unanswered } =
        committed.map_err(|error| Problem::of_append(error, repeatable))?;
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
    partitions::unanswered(&mut answer, &unanswered);
    Ok(answer)
}

async fn commit(
    client: &Client,
    writes: Vec<Write>,
    acks: &[Acknowledgement],
    wants_receipt: bool,
) -> Result<Committed, Error> {
    if wants_receipt {
        let (appended, receipt) = client.write_and_acknowledge_with_receipt(writes, acks).await?;
        return Ok(Committed { appended, receipt: Some(receipt), unanswered: Vec::new() });
    }
    let appended = client.write_and_acknowledge(writes, acks).await?;
    Ok(Committed { appended, receipt: None, unanswered: Vec::new() })
}

async fn commit_in_topic(write: Write, wants_receipt: bool) -> Result<Committed, Error> {
    let done = match wants_receipt {
        true => write.commit_with_receipt().await?,
        false => write.commit_reported().await?,
    };
    Ok(Committed {
        appended: vec![done.appended],
        receipt: done.receipt,
        unanswered: done.unanswered,
    })
}

fn parse(
    client: &Client,
    body: &Bytes,
    content: &Content,
    key: Option<ProducerId>,
) -> Result<Parsed, Problem> {
    let body = body::text(body)?;
    let Request { parts, acknowledgements } = body::parse(&body, shape::PARTS, "an atomic append")?;
    let logs = parts.iter().map(|part| part.log.clone()).collect();
    let is_single_topic =
        matches!(&parts[..], [part] if part.means_topic()) && acknowledgements.is_empty();
    let repeatable = key.is_some()
        || parts.iter().all(|part| part.producer.is_some() || part.records().is_none());
    let write = |part: Part<'_>| -> Result<Write, Problem> {
        let producer = producer(&part, key).map_err(Problem::invalid)?;
        // Unlike a producer's sequence, a key is valid in every partition.
        let topic_key = key.filter(|_| part.means_topic());
        let options = AppendOptions {
            expected_offset: part.expected_offset,
            writer_epoch: part.writer_epoch,
            incarnation: part.incarnation.map(|incarnation| incarnation.0),
            producer: producer.filter(|_| topic_key.is_none()),
        };
        if part.records.is_none() && part.keys.is_empty() {
            return Err(Problem::invalid("it needs records, or conditions in keys"));
        }
        let table = client.table(&part.log);
        let mut write = match topic_key {
            Some(_) => table.look_up_partitions().write(),
            None if part.means_topic() => table.write(),
            None => table.partition(0).write(),
        };
        if let Some(records) = part.records() {
            let batch = content.batch(body.slice_ref(records.as_bytes()))?;
            if !part.table && !part.means_topic() && part.keys.is_empty() {
                let plain = AppendPart { log: part.log, batch, options };
                return Ok(if part.topic.is_some() { plain.in_single_log() } else { plain.into() });
            }
            write = write.batch(batch);
        }
        let write = topic_key.into_iter().fold(write.options(options), Write::idempotency_key);
        part.keys.into_iter().try_fold(write, |write, KeyCondition { key, key_base64, offset }| {
            let expect = match offset {
                Some(Version::Offset(offset)) => Expect::Offset(offset),
                Some(Version::Named(Name::Any)) => Expect::PRESENT,
                Some(Version::Row(version)) => {
                    return Ok(write.if_version(json::key(key, key_base64)?, version));
                }
                None => Expect::Absent,
            };
            Ok(write.expect(json::key(key, key_base64)?, expect))
        })
    };
    let writes = (1..)
        .zip(parts)
        .map(|(number, part)| write(part).map_err(|problem| problem.at(&format!("part {number}"))));
    let writes = writes.collect::<Result<_, _>>()?;
    let acks = acknowledgements.into_iter().map(Ack::with_append).collect::<Result<_, _>>()?;
    Ok(Parsed { writes, logs, repeatable, acks, is_single_topic })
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
