//! `/v1/logs/NAME/row?key=KEY`. The body is the row's value, in both directions.

use std::str::FromStr as _;

use axum::{
    body::{Body, Bytes},
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use quorate_client::{
    AppendOptions, BatchBuilder, Client, Record, RecordDetails,
    table::{Committed, RowVersion, Write},
};
use quorate_kit::ttl::Ttl;
use quorate_proto::{refusals::Refusal, v1 as wire};

use super::{
    etag::{self, Conditions, ETag},
    partitions,
};
use crate::{
    append,
    call::{Call, number},
    content::{ONE_RECORD, refused},
    names::{
        EXPECTED_OFFSET, IDEMPOTENCY_KEY, IF_MATCH, IF_NONE_MATCH, INCARNATION, POSITION, PRODUCER,
        SEQUENCE, WRITER_EPOCH,
    },
    operations::{Input, Operation},
    problem::Problem,
};

const ROW: &str = "/v1/logs/{name}/row";
const WRITE_QUERY: &[&str] = &["key", "partition", "ack", "receipt"];
const PUT_QUERY: &[&str] = &["key", "partition", "ttl", "ack", "receipt"];
const WRITE_HEADERS: &[&str] = &[
    IF_MATCH,
    IF_NONE_MATCH,
    EXPECTED_OFFSET,
    WRITER_EPOCH,
    INCARNATION,
    PRODUCER,
    SEQUENCE,
    IDEMPOTENCY_KEY,
];

pub const OPERATIONS: &[Operation] = &[
    Operation::new("GET", ROW, |i| Box::pin(get(i)))
        .query(&["key", "partition", "max_staleness", "bookmark"])
        .headers(&[IF_MATCH, IF_NONE_MATCH, POSITION, INCARNATION]),
    Operation::new("PUT", ROW, |i| Box::pin(put(i))).query(PUT_QUERY).headers(WRITE_HEADERS),
    Operation::new("DELETE", ROW, |i| Box::pin(delete(i)))
        .query(WRITE_QUERY)
        .headers(WRITE_HEADERS),
];

fn key(call: &Call) -> Result<Bytes, Problem> {
    call.bytes("key")?.ok_or_else(|| {
        Problem::invalid("the parameter key is missing")
            .advise("add ?key=KEY, percent-encoded; ?key= is the empty key")
    })
}

/// As in a record.
fn ttl_ms(text: &str) -> Result<u64, String> {
    match Ttl::parse(text)? {
        Ttl::After(ttl) => Ok(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1)),
        Ttl::Never => Ok(0),
    }
}

/// Sends the value of a key.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn get(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let keys = [key(call)?];
    let conditions = Conditions::of(call)?;
    let mut found = partitions::rows(client, call, &keys).await?;
    let mut answer = match found.rows.pop() {
        None => Problem::no_row(&call.log).answer(),
        Some(row) => {
            let tag = ETag(found.version_of(&row));
            if conditions.refuse(tag) {
                return Err(mismatch(row.key, tag));
            }
            value(row.value, tag, conditions.know(tag))
        }
    };
    // That a key has no row is an answer too, with an age and a position.
    partitions::describe(&mut answer, &found);
    Ok(answer)
}

fn value(value: Bytes, tag: ETag, known: bool) -> Response {
    let mut answer = Response::new(if known { Body::empty() } else { Body::from(value) });
    answer.headers_mut().insert(header::ETAG, tag.into());
    if known {
        *answer.status_mut() = StatusCode::NOT_MODIFIED;
    } else {
        // Any other type could make a browser show a user's value as a page of the gateway.
        let bytes = HeaderValue::from_static("application/octet-stream");
        answer.headers_mut().insert(header::CONTENT_TYPE, bytes);
    }
    answer
}

fn mismatch(key: Bytes, tag: ETag) -> Problem {
    let message = format!("the row's ETag is {tag}, which If-Match does not name");
    let detail = Refusal::of(wire::ErrorKind::KeyMismatch).detail(message);
    let detail = wire::ErrorDetail { key: Some(key), key_offset: Some(tag.0.offset), ..detail };
    quorate_client::Error::from_detail(detail).into()
}

/// Sets the value of a key.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn put(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let key = key(call)?;
    write(client, call, key, Some(upload.read(ONE_RECORD).await?)).await
}

/// Deletes a key, whether or not it has a row.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn delete(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    write(client, call, key(call)?, None).await
}

async fn write(
    client: &Client,
    call: &Call,
    key: Bytes,
    value: Option<Bytes>,
) -> Result<Response, Problem> {
    let client = client.with_acknowledgement(call.query("ack", append::ack)?.unwrap_or_default());
    let wants_receipt = call.query("receipt", bool::from_str)?.unwrap_or_default();
    let expected = etag::expected(call)?;
    // An empty key would be ignored.
    let idempotency_key = call.filled_header(IDEMPOTENCY_KEY, append::key)?;
    let producer = append::producer(call)?;
    let options = AppendOptions {
        expected_offset: call.header(EXPECTED_OFFSET, number)?,
        writer_epoch: call.header(WRITER_EPOCH, number)?,
        incarnation: expected.incarnation,
        // Unlike a producer's sequence, a key is valid in every partition.
        producer: producer.filter(|_| idempotency_key.is_none()),
    };
    let repeatable = producer.is_some();
    let has_row = value.is_some();
    let mut batch = BatchBuilder::new();
    let pushed = match value {
        Some(value) => {
            let mut details = RecordDetails::default();
            details.ttl_ms = call.query("ttl", ttl_ms)?;
            batch.push_detailed(Record::new(value).with_key(key.clone()), &details)
        }
        None => batch.push_deletion(key.clone()),
    };
    let batch = pushed.and_then(|()| batch.build()).map_err(|error| refused(&error))?;
    let (table, confined) =
        partitions::table_to_write(&client, call, &key, expected.partition).await?;
    let write = table.write().batch(batch).options(options);
    let write = idempotency_key.into_iter().fold(write, Write::idempotency_key);
    let write = match expected.row {
        Some(expected) => write.expect(key, expected),
        None => write,
    };
    let committed = match wants_receipt {
        true => write.commit_with_receipt().await,
        false => write.commit_reported().await,
    };
    let Committed { appended, unanswered, receipt, logs, .. } =
        committed.map_err(|error| Problem::of_append(error, repeatable))?;
    let mut answer = append::answer(&appended, receipt.map(|receipt| receipt.durable_on));
    partitions::unanswered(&mut answer, &unanswered);
    if has_row {
        let partition = logs.last().and_then(|log| partitions::later_partition(call, log));
        let tag = ETag(RowVersion {
            incarnation: appended.incarnation,
            offset: appended.first_offset,
            partition: confined.or(partition),
        });
        answer.headers_mut().insert(header::ETAG, tag.into());
    }
    Ok(answer)
}
