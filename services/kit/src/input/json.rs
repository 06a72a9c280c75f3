//! A record in JSON, as the command line and the gateway accept it. That includes what either of them
//! writes.

use std::{collections::BTreeSet, fmt};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use quorate_client::{Record, RecordDetails};
use serde::{
    Deserialize, Deserializer,
    de::{
        self, IgnoredAny, MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};
use serde_json::value::RawValue;

use super::{record::InputRecord, values::Location};
use crate::output::units;

/// Why a value of the input can't be appended.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// It is not JSON.
    #[error("invalid JSON: {0}")]
    Syntax(String),
    /// It is JSON, but not shaped like a record. It may be meant as a document.
    #[error("not a record: {0}")]
    Foreign(String),
    /// It is a record or a document, but a field is wrong.
    #[error("{0}")]
    Field(String),
}

/// Parses the record that begins at `location`.
///
/// # Errors
/// What is wrong with it.
pub fn record(piece: &[u8], location: Location) -> Result<InputRecord, JsonError> {
    match serde_json::from_str::<Written>(utf8(piece)?) {
        Ok(written) => written.record().map_err(JsonError::Field),
        Err(error) => {
            // Wrong syntax is the more basic cause, even if it comes later in the text.
            checked(piece, location)?;
            Err(JsonError::Foreign(located(&error, location)))
        }
    }
}

/// The text of the value that begins at `location`.
///
/// # Errors
/// It is not JSON.
pub fn checked(piece: &[u8], location: Location) -> Result<&str, JsonError> {
    let text = utf8(piece)?;
    match serde_json::from_str::<IgnoredAny>(text) {
        Ok(_) => Ok(text),
        Err(error) => Err(syntax(piece, &error, location)),
    }
}

/// Explains the parser's error for `text`, which begins at `location`.
pub(super) fn syntax(text: &[u8], error: &serde_json::Error, location: Location) -> JsonError {
    if error.is_eof() {
        return JsonError::Syntax("it ends in the middle of a value".to_owned());
    }
    let message = located(error, location);
    JsonError::Syntax(match cause(text, error) {
        Some(cause) => format!("{cause} ({message})"),
        None => message,
    })
}

/// Names a common mistake, where the parser only says what it expected.
fn cause(text: &[u8], error: &serde_json::Error) -> Option<&'static str> {
    let lines = text.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let at = (lines.map(<[u8]>::len).sum::<usize>() + error.column()).checked_sub(1)?;
    let (before, rest) = text.split_at_checked(at)?;
    let begins = |words: &[&str]| words.iter().any(|word| rest.starts_with(word.as_bytes()));
    // In a string, the parser's position is the byte before the wrong one.
    if error.to_string().starts_with("control character") {
        return match rest.get(1)? {
            b'\r' | b'\n' => Some("a string is not closed at the end of its line"),
            0 => Some(quorate_text::ZERO_BYTE),
            _ => None,
        };
    }
    [
        (begins(&["}", "]"]) && before.trim_ascii_end().ends_with(b","), "trailing comma"),
        (begins(&["\0"]), quorate_text::ZERO_BYTE),
        (begins(&["\u{feff}"]), "a byte order mark is allowed only at the start of the input"),
        (begins(&["NaN", "Infinity"]), "NaN and Infinity are not allowed"),
        (begins(&["//", "/*", "#"]), "comments are not allowed"),
        (begins(&["'", "“", "„"]), "strings need straight double quotes"),
        (begins(&["True", "False", "None"]), "the constants are true, false and null"),
        (begins(&["```"]), "a Markdown code fence is not allowed"),
    ]
    .into_iter()
    .find_map(|(applies, cause)| applies.then_some(cause))
}

fn utf8(piece: &[u8]) -> Result<&str, JsonError> {
    std::str::from_utf8(piece).map_err(|error| {
        let byte = piece[error.valid_up_to()];
        JsonError::Syntax(format!("the byte 0x{byte:02x} is not UTF-8; save the text as UTF-8"))
    })
}

/// The message, with a position in the input instead of one in the value.
fn located(error: &serde_json::Error, location: Location) -> String {
    let (line, column) = (error.line() as u64, error.column() as u64);
    let message = error.to_string();
    match message.strip_suffix(&format!(" at line {line} column {column}")) {
        Some(why) if line == 1 => format!("{why} at column {}", location.indent + column),
        Some(why) => format!("{why} at line {} column {column}", location.line + line - 1),
        None => message,
    }
}

/// Valid JSON without the white space between its tokens. Numbers, escapes and the order of fields are
/// unchanged.
#[must_use]
pub fn compact(json: &[u8]) -> Vec<u8> {
    let (mut in_string, mut escaped) = (false, false);
    let mut bytes = json.to_vec();
    bytes.retain(|&byte| {
        in_string ^= byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        in_string || !byte.is_ascii_whitespace()
    });
    bytes
}

/// What is stored for a field: the text of a string, or else compact JSON.
///
/// # Errors
/// The string has an escape that is no character.
pub fn stored(name: &str, json: &RawValue) -> Result<Bytes, String> {
    if !json.get().starts_with('"') {
        return Ok(compact(json.get().as_bytes()).into());
    }
    // The syntax was checked, which leaves one way to fail.
    let text = serde_json::from_str::<String>(json.get());
    text.map(Bytes::from)
        .map_err(|_| format!("{name} has half of a surrogate pair (\\uD800 to \\uDFFF)"))
}

/// The bytes of a field, which has at most one of its forms.
///
/// # Errors
/// It has several, or its encoding is invalid.
pub fn bytes(
    name: &str,
    text: Option<String>,
    base64: Option<String>,
    hex: Option<String>,
) -> Result<Option<Bytes>, String> {
    match (text, base64, hex) {
        (None, None, None) => Ok(None),
        (Some(text), None, None) => Ok(Some(text.into())),
        (None, Some(text), None) => match STANDARD.decode(text) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(why) => Err(format!("{name}_base64 is not base64: {why}")),
        },
        (None, None, Some(text)) => match units::unhex(&text) {
            Some(bytes) => Ok(Some(bytes.into())),
            None => Err(format!("{name}_hex is not hexadecimal")),
        },
        _ => Err(several_forms(name)),
    }
}

/// The same for a field that can be any JSON.
fn content(
    name: &str,
    json: Option<&RawValue>,
    base64: Option<String>,
    hex: Option<String>,
) -> Result<Option<Bytes>, String> {
    match (json, bytes(name, None, base64, hex)?) {
        (None, encoded) => Ok(encoded),
        (Some(json), None) => stored(name, json).map(Some),
        (Some(_), Some(_)) => Err(several_forms(name)),
    }
}

fn several_forms(name: &str) -> String {
    format!("only one of {name}, {name}_base64 and {name}_hex is allowed")
}

/// A record as it was written.
enum Written<'a> {
    Value(String),
    Fields(Fields<'a>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(borrow)]
    headers: Option<Headers<'a>>,
    #[serde(default)]
    deleted: bool,
    #[serde(default)]
    null_value: bool,
    record_timestamp_ms: Option<i64>,
    ttl_ms: Option<u64>,
    key_base64: Option<String>,
    key_hex: Option<String>,
    value_base64: Option<String>,
    value_hex: Option<String>,
    // Records that were read have these. The log assigns new ones.
    #[serde(rename = "partition")]
    _partition: Option<IgnoredAny>,
    #[serde(rename = "version", default, deserialize_with = "row_version")]
    _version: (),
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "timestamp_ms")]
    _timestamp_ms: Option<IgnoredAny>,
    #[serde(rename = "deliveries")]
    _deliveries: Option<IgnoredAny>,
}

/// Accepts only what `get` prints. Any other version is the user's own data, which would be lost.
fn row_version<'de, D: serde::Deserializer<'de>>(field: D) -> Result<(), D::Error> {
    let value = serde_json::Value::deserialize(field)?;
    match value.as_str().map(str::parse::<quorate_client::table::RowVersion>) {
        Some(Ok(_)) => Ok(()),
        _ => Err(serde::de::Error::custom("unknown field `version`")),
    }
}

struct Headers<'a>(Vec<Header<'a>>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header: an object with name and value")]
struct Header<'a> {
    name: String,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    value_hex: Option<String>,
    #[serde(default)]
    null_value: bool,
}

/// The value next to `null_value`. Output shows a null value as an empty one.
fn nullable(value: Option<Bytes>, is_null: bool) -> Result<Option<Bytes>, String> {
    match value {
        Some(value) if is_null && !value.is_empty() => Err("null_value excludes a value".into()),
        None if is_null => Ok(Some(Bytes::new())),
        value => Ok(value),
    }
}

impl Written<'_> {
    fn record(self) -> Result<InputRecord, String> {
        let fields = match self {
            Self::Value(text) => return Ok(Record::new(text).into()),
            Self::Fields(fields) => fields,
        };
        let key = content("key", fields.key, fields.key_base64, fields.key_hex)?;
        let value = content("value", fields.value, fields.value_base64, fields.value_hex)?;
        if fields.null_value && key.is_some() {
            return Err(
                "null_value excludes a key; to delete the key, use \"deleted\": true".into()
            );
        }
        let value = match (nullable(value, fields.null_value)?, fields.deleted) {
            (Some(value), false) => value,
            (None, false) if key.is_none() => return Err("the record has no value".into()),
            (None, false) => {
                return Err(
                    "the record has no value; to delete its key, add \"deleted\": true".into()
                );
            }
            (_, true) if key.is_none() => {
                return Err("the record is a deletion without a key".into());
            }
            (Some(value), true) if !value.is_empty() => {
                return Err("the record deletes its key and has a value".into());
            }
            (_, true) if fields.ttl_ms.is_some() => {
                return Err("the record deletes its key and has ttl_ms".into());
            }
            (_, true) => Bytes::new(),
        };
        let mut record = Record { key, ..Record::new(value) };
        let mut details = RecordDetails::default();
        (details.deleted, details.null_value) = (fields.deleted, fields.null_value);
        details.timestamp_ms = fields.record_timestamp_ms;
        details.ttl_ms = fields.ttl_ms;
        for header in fields.headers.into_iter().flat_map(|headers| headers.0) {
            let Header { name, value, value_base64, value_hex, null_value } = header;
            details.null_headers.extend(null_value.then_some(record.headers.len()));
            let value = content("value", value, value_base64, value_hex);
            match value.and_then(|value| nullable(value, null_value)) {
                Ok(Some(value)) => record.headers.push((name, value)),
                Ok(None) => return Err(format!("the header {name:?} has no value")),
                Err(why) => return Err(format!("the header {name:?}: {why}")),
            }
        }
        Ok(InputRecord { record, details })
    }
}

impl<'de> Deserialize<'de> for Written<'de> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(RecordVisitor)
    }
}

struct RecordVisitor;

impl<'de> Visitor<'de> for RecordVisitor {
    type Value = Written<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record: a string or an object")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Written::Value(text.to_owned()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Fields::deserialize(MapAccessDeserializer::new(map)).map(Written::Fields)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Headers<'a> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_any(HeadersVisitor).map(Headers)
    }
}

struct HeadersVisitor;

impl<'de> Visitor<'de> for HeadersVisitor {
    type Value = Vec<Header<'de>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("headers: an object or an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, array: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (mut headers, mut names) = (Vec::new(), BTreeSet::new());
        while let Some((name, value)) = map.next_entry::<String, Option<&RawValue>>()? {
            if !names.insert(name.clone()) {
                return Err(de::Error::custom(format!("duplicate header {name:?}")));
            }
            headers.push(Header {
                name,
                value,
                value_base64: None,
                value_hex: None,
                null_value: false,
            });
        }
        Ok(headers)
    }
}

#[cfg(test)]
#[path = "json_tests.rs"]
mod tests;
