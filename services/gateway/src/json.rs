//! Records as JSON in answers, which can be sent back as they are. [`quorate_kit::input::json`] parses them.
//!
//! Bytes that are UTF-8 are strings, others are in base64, in a field of another name. That is decided for
//! each value. `quorate read --format json` writes hexadecimal digits instead, which are accepted too.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_client::ReadBatch;
use quorate_kit::output::json_text;
use serde::Serialize;

pub use quorate_kit::input::json::bytes;

/// A record of an answer.
#[derive(Serialize)]
struct View<'a> {
    offset: u64,
    timestamp_ms: u64,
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
    // Found by decoding the batch once more, so only when it is needed.
    let mut deletions = None;
    for read in batch.records().take(limit) {
        let read = read?;
        let record = &read.record;
        let deleted = record.key.is_some() && record.value.is_empty() && {
            if deletions.is_none() {
                deletions = Some(batch.deletions()?);
            }
            deletions.iter().flatten().any(|offset| *offset == read.offset)
        };
        let (key, key_base64) = record.key.as_deref().map(shown).unwrap_or_default();
        let (value, value_base64) = if deleted { (None, None) } else { shown(&record.value) };
        let headers = record.headers.iter().map(|(name, value)| {
            let (value, value_base64) = shown(value);
            HeaderView { name, value, value_base64 }
        });
        let view = View {
            offset: read.offset,
            timestamp_ms: read.timestamp_ms,
            key,
            key_base64,
            value,
            value_base64,
            deleted,
            headers: headers.collect(),
        };
        write(read.offset, &json_text(&view, false));
    }
    Ok(())
}
