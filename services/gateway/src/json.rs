//! Records as JSON in answers, which can be sent back as they are. [`quorate_kit::input::json`] parses them.
//!
//! Bytes that are UTF-8 are strings, others are in base64, in a field of another name. That is decided for
//! each value. `quorate read --format json` writes hexadecimal digits instead, which are accepted too.

use axum::body::Bytes;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_client::{ReadBatch, ReadRecord, Record, RecordDetails, table::Row};
use quorate_kit::output::json_text;
use serde::Serialize;

pub use quorate_kit::input::json::bytes;

use super::problem::Problem;

/// A record of an answer.
#[derive(Serialize)]
struct View<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    record_timestamp_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    null_value: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<HeaderView<'a>>,
}

#[derive(Serialize)]
struct HeaderView<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    null_value: bool,
}

/// The text, or else the bytes in base64.
pub fn shown(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

/// Calls `write` with the offset and the JSON of each record of a batch, at most `limit` of them.
///
/// # Errors
/// The batch is damaged.
pub fn each(
    batch: &ReadBatch,
    limit: u64,
    mut write: impl FnMut(u64, &str),
) -> Result<(), quorate_client::Error> {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    for read in batch.detailed_records().take(limit) {
        let (ReadRecord { offset, timestamp_ms, record }, details) = read?;
        let Record { key, value, headers } = &record;
        write(
            offset,
            &text((offset, timestamp_ms), key.as_deref(), Some(value), headers, &details),
        );
    }
    Ok(())
}

/// A row looks like the record that set it.
pub fn row(row: &Row) -> String {
    text(
        (row.offset, row.timestamp_ms),
        Some(&row.key),
        Some(&row.value),
        &row.headers,
        &row.details(),
    )
}

/// The same without its value.
pub fn row_key(row: &Row) -> String {
    text((row.offset, row.timestamp_ms), Some(&row.key), None, &[], &row.details())
}

/// Adds the field `partition` to the JSON of a record or a row.
pub fn in_partition(partition: u32, record: &str) -> String {
    let fields = record.strip_prefix('{').expect("a record is an object");
    format!("{{\"partition\":{partition},{fields}")
}

/// A record that has no offset yet.
pub fn contents(record: &Record, details: &RecordDetails) -> serde_json::Value {
    let view = view(record.key.as_deref(), Some(&record.value), &record.headers, details);
    serde_json::to_value(view).expect("its fields are text and numbers")
}

fn text(
    (offset, timestamp_ms): (u64, u64),
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[(String, Bytes)],
    details: &RecordDetails,
) -> String {
    let view = view(key, value, headers, details);
    json_text(&View { offset: Some(offset), timestamp_ms: Some(timestamp_ms), ..view }, false)
}

fn view<'a>(
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers: &'a [(String, Bytes)],
    details: &RecordDetails,
) -> View<'a> {
    let (key, key_base64) = key.map(shown).unwrap_or_default();
    let (value, value_base64) = value.filter(|_| !details.deleted).map(shown).unwrap_or_default();
    let headers = headers.iter().enumerate().map(|(at, (name, value))| {
        let (value, value_base64) = shown(value);
        HeaderView {
            name,
            value,
            value_base64,
            null_value: details.null_headers.binary_search(&at).is_ok(),
        }
    });
    View {
        offset: None,
        timestamp_ms: None,
        record_timestamp_ms: details.timestamp_ms,
        ttl_ms: details.ttl_ms,
        key,
        key_base64,
        value,
        value_base64,
        deleted: details.deleted,
        null_value: details.null_value,
        headers: headers.collect(),
    }
}

/// The key that a request names in one of these fields.
///
/// # Errors
/// It has both or neither, or the encoding is invalid.
pub fn key(key: Option<String>, key_base64: Option<String>) -> Result<Bytes, Problem> {
    let key = bytes("key", key, key_base64, None).map_err(Problem::invalid)?;
    key.ok_or_else(|| Problem::invalid("key or key_base64 is missing"))
}
