//! From the body of a request to a batch of records. The content type says how to divide it.

use std::borrow::Cow;

use axum::{
    body::Bytes,
    http::{HeaderMap, StatusCode, header},
};
use quorate_client::{Batch, BatchBuilder, MAX_BATCH_BYTES, MAX_RECORD_BYTES, Record};
use quorate_kit::input::{
    ambiguous::Reading,
    document::{self, KeyField},
    encoding::without_carriage_return,
    json::{self, JsonError},
    record::InputRecord,
    values::{Location, Values},
};

use super::{problem::Problem, shape, upload::Limit};

/// The largest body in JSON, in which records take more space than in a batch. The largest record fits as Base64, as
/// hexadecimal, and as text whose escapes triple its size, as `\u00e9` does.
pub const MAX_BODY_BYTES: usize = 32 << 20;
const _: () = assert!(MAX_BODY_BYTES > 3 * MAX_RECORD_BYTES);

/// The largest record as a line in UTF-16, which takes up to twice the space of UTF-8, with a byte order mark and `\r\n`.
const MAX_TEXT_BYTES: usize = 2 * (MAX_RECORD_BYTES + 3);

/// The limit for records or keys in JSON.
pub const JSON_BODY: Limit =
    Limit { max_bytes: MAX_BODY_BYTES, exceeded: ("MAX_BODY_BYTES", MAX_BODY_BYTES) };

/// The limit for a body that is the value of one record.
pub const ONE_RECORD: Limit =
    Limit { max_bytes: MAX_RECORD_BYTES, exceeded: ("MAX_RECORD_BYTES", MAX_RECORD_BYTES) };

const NO_RECORD: &str = "there is no record in the body";

const FORMS: &str = "text/plain (each line is a record), application/json or application/x-ndjson \
                     (records in JSON), or application/octet-stream (the body is one record)";

/// How to read a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    kind: Kind,
    /// The parameter of the `Content-Type`, in lower case; empty if there is none.
    charset: String,
}

/// How a body is divided into records. `lines`: it is declared as JSON lines.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// Records in JSON.
    Json { lines: bool },
    /// Each JSON document is the value of a record.
    Documents { lines: bool, key: Option<KeyField> },
    /// Each line is a record.
    Text,
    /// The body is one record.
    Raw,
}

impl Content {
    /// What the headers announce.
    ///
    /// # Errors
    /// The gateway can't read it.
    pub fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        let whole = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let whole = whole.unwrap_or_default().to_ascii_lowercase();
        let mut parts = whole.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let charset = parts.find_map(|part| part.strip_prefix("charset=")).unwrap_or_default();
        let kind = match kind {
            "application/json" | "text/json" | "application/json-seq" => {
                Ok(Kind::Json { lines: false })
            }
            kind if kind.ends_with("+json") => Ok(Kind::Json { lines: false }),
            "application/x-ndjson"
            | "application/ndjson"
            | "application/jsonl"
            | "application/x-jsonlines"
            | "application/jsonlines" => Ok(Kind::Json { lines: true }),
            "text/plain" => Ok(Kind::Text),
            "application/octet-stream" => Ok(Kind::Raw),
            "" => Err(unsupported("the request has no Content-Type".into())
                .advise(format!("add the right one: {FORMS}"))),
            // What curl -d sends unless told otherwise. It also removes line ends from files.
            "application/x-www-form-urlencoded" => {
                let message = "a form can't be appended".to_owned();
                Err(unsupported(message).advise(format!(
                    "with curl, use --data-binary and -H 'Content-Type: …': {FORMS}"
                )))
            }
            other => Err(unsupported(format!("the Content-Type {other} is not supported"))
                .advise(format!("use {FORMS}"))),
        }?;
        Ok(Self { kind, charset: charset.trim_matches('"').to_owned() })
    }

    /// The same, but each JSON document is the value of a record, and this field of it is the key.
    ///
    /// # Errors
    /// It is not JSON.
    pub fn of_documents(self, key: Option<KeyField>) -> Result<Self, Problem> {
        let Kind::Json { lines } = self.kind else {
            let parameter = if key.is_some() { "key_field" } else { "format=documents" };
            let message = format!("{parameter} is for application/json and application/x-ndjson");
            return Err(Problem::invalid(message));
        };
        Ok(Self { kind: Kind::Documents { lines, key }, ..self })
    }

    /// The limit for a body of this kind.
    pub fn limit(&self) -> Limit {
        match self.kind {
            Kind::Raw => ONE_RECORD,
            // A line end takes less than what a batch adds to each record.
            Kind::Text => {
                Limit { max_bytes: MAX_TEXT_BYTES, exceeded: ("MAX_BATCH_BYTES", MAX_BATCH_BYTES) }
            }
            Kind::Json { .. } | Kind::Documents { .. } => JSON_BODY,
        }
    }

    /// The records. The same body always gives the same bytes: the log compares them when an append is
    /// repeated.
    ///
    /// # Errors
    /// What is wrong with the body, and where.
    pub fn batch(&self, body: Bytes) -> Result<Batch, Problem> {
        let mut batch = BatchBuilder::new();
        self.each(body, |record| record.push_to(&mut batch).map_err(|error| refused(&error)))?;
        if batch.is_empty() {
            return Err(Problem::invalid(NO_RECORD));
        }
        batch.build().map_err(|error| refused(&error))
    }

    /// The record of a body that must have exactly one.
    ///
    /// # Errors
    /// What is wrong with the body, and where.
    pub fn record(&self, body: Bytes) -> Result<InputRecord, Problem> {
        let mut only = None;
        self.each(body, |record| match only.replace(record) {
            Some(_) => Err(Problem::invalid("this request takes only one record")),
            None => Ok(()),
        })?;
        let only = only.ok_or_else(|| Problem::invalid(NO_RECORD))?;
        // A batch checks the limits of a record.
        only.clone().push_to(&mut BatchBuilder::new()).map_err(|error| refused(&error))?;
        Ok(only)
    }

    fn each(
        &self,
        body: Bytes,
        mut take: impl FnMut(InputRecord) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let mut push = |location: Location, record: Result<InputRecord, JsonError>| {
            let record = record.map_err(|error| malformed(&error, location))?;
            take(record).map_err(|problem| problem.at(&location.to_string()))
        };
        match &self.kind {
            Kind::Raw if body.is_empty() => {}
            Kind::Raw => take(Record::new(body).into())?,
            Kind::Text => {
                for (location, line) in lines(&self.text(&body)?) {
                    let record = Record::new(Bytes::copy_from_slice(line));
                    if location.line == 1 {
                        Reading::Lines.check_first(&record).map_err(|why| {
                            Problem::invalid(format!("{location}: {why}"))
                                .advise("end lines with \\n or \\r\\n, or send the records in JSON")
                        })?;
                    }
                    push(location, Ok(record.into()))?;
                }
            }
            Kind::Json { .. } => {
                let each = |location: Location, value: &[u8]| {
                    shape::RECORD
                        .check(value)
                        .map_err(|problem| problem.at(&location.to_string()))?;
                    push(location, json::record(value, location))
                };
                values(Values::of_records(), &self.text(&body)?, each)?;
            }
            Kind::Documents { lines: declared, key } => {
                let text = self.text(&body)?;
                let mut each = |location, value: &[u8]| {
                    // The batch refuses a longer document, so its fields are not decoded.
                    let key = key.as_ref().filter(|_| value.len() <= MAX_RECORD_BYTES);
                    push(location, document::record(value, location, key).map(Into::into))
                };
                // In JSON lines, the whole line is stored, and an array is one document.
                let filled = || lines(&text).filter(|(_, line)| !line.trim_ascii().is_empty());
                let is_json = |(location, line)| json::checked(line, location).is_ok();
                if *declared && key.is_none() && filled().next().is_some_and(is_json) {
                    filled().try_for_each(|(location, line)| each(location, line))?;
                } else {
                    values(Values::of_documents(), &text, each)?;
                }
            }
        }
        Ok(())
    }

    /// The body as text, without a byte order mark.
    fn text<'a>(&self, body: &'a [u8]) -> Result<Cow<'a, str>, Problem> {
        let encoding = match self.charset.as_str() {
            "" | "utf-8" | "utf8" | "us-ascii" | "utf-16" => None,
            "utf-16le" => Some(quorate_text::UTF_16LE),
            "utf-16be" => Some(quorate_text::UTF_16BE),
            // Some HTTP libraries declare one of these by default, whatever they send.
            name if extends_ascii(name) && body.is_ascii() => None,
            name => {
                let only = if extends_ascii(name) { " unless it is all ASCII" } else { "" };
                return Err(unsupported(format!("text in {name} is not supported{only}"))
                    .advise("send it in UTF-8, with charset=utf-8"));
            }
        };
        quorate_text::decode(body, encoding).map_err(|why| {
            Problem::invalid(format!("the body can't be read as text: {why}")).advise(
                "for UTF-16 without a byte order mark, add ; charset=utf-16le or utf-16be to the \
                 Content-Type; other bytes can be sent as value_base64 in JSON, or as one record with \
                 Content-Type: application/octet-stream",
            )
        })
    }
}

fn extends_ascii(charset: &str) -> bool {
    let families = ["iso-8859-", "iso8859", "iso_8859-", "latin", "windows-125", "cp125", "ascii"];
    families.iter().any(|family| charset.starts_with(family))
}

/// Calls `each` with every JSON value of `text`.
fn values(
    mut values: Values,
    text: &str,
    mut each: impl FnMut(Location, &[u8]) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let mut rest = text.as_bytes();
    loop {
        rest = &rest[values.skip(rest)..];
        let found = values.find(rest, true).map_err(|error| Problem::invalid(error.to_string()))?;
        let Some(length) = found else { return Ok(()) };
        let (value, after) = rest.split_at(length);
        each(values.location(), value)?;
        values.pass(value);
        rest = after;
    }
}

/// A record or a batch that is over a limit.
pub fn refused(error: &quorate_client::Error) -> Problem {
    let message = error.message();
    match error.limit() {
        Some((name, value)) => Problem::too_large(message, name, value as usize),
        None => Problem::invalid(message),
    }
}

fn unsupported(message: String) -> Problem {
    Problem::invalid(message).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
}

fn malformed(error: &JsonError, location: Location) -> Problem {
    let problem = Problem::invalid(format!("{location}: {error}"));
    match error {
        JsonError::Foreign(_) => problem.advise(
            "a record is a string, or an object with a value and optionally a key and headers; to append \
             any JSON as it is, add ?format=documents, or ?key_field=NAME to take the key from a field",
        ),
        JsonError::Syntax(_) | JsonError::Field(_) => problem,
    }
}

/// The lines, without their ends, which are `\n` or `\r\n`.
fn lines(text: &str) -> impl Iterator<Item = (Location, &[u8])> {
    let lines = text.split_inclusive('\n').map(|line| line.strip_suffix('\n').unwrap_or(line));
    let lines = lines.map(|line| without_carriage_return(line.as_bytes()));
    (1..).map(Location::of_line).zip(lines)
}

#[cfg(test)]
#[path = "content_tests.rs"]
mod tests;
