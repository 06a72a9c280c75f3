//! The JSON bodies of requests that carry no records, and the types that several of them have.

use std::{borrow::Cow, ops::Range};

use axum::body::Bytes;
use quorate_client::{CursorMode, CursorPlace};
use serde::{Deserialize, Deserializer, de::DeserializeOwned};

use super::{
    call::number,
    problem::Problem,
    shape::{self, Shape},
    upload::{Limit, Upload},
};

/// Such bodies are short.
const LIMIT: Limit = Limit { max_bytes: 64 << 10, exceeded: ("MAX_SETTINGS_BYTES", 64 << 10) };

/// Reads the body. An empty one is an object without fields.
///
/// # Errors
/// It is not `what`.
pub async fn read<T: DeserializeOwned>(upload: &mut Upload, what: &str) -> Result<T, Problem> {
    parse(&text(&upload.read(LIMIT).await?)?, shape::PLAIN, what)
}

/// The body in UTF-8, without a byte order mark.
///
/// # Errors
/// It is not text.
pub fn text(body: &Bytes) -> Result<Bytes, Problem> {
    match quorate_text::decode(body, None) {
        Ok(Cow::Borrowed(text)) => Ok(body.slice_ref(text.as_bytes())),
        Ok(Cow::Owned(text)) => Ok(text.into()),
        Err(why) => Err(Problem::invalid(format!("the body can't be read as text: {why}"))),
    }
}

/// Parses a body's [`text`].
///
/// # Errors
/// It is not `what`.
pub fn parse<'a, T: Deserialize<'a>>(
    body: &'a [u8],
    shape: Shape,
    what: &str,
) -> Result<T, Problem> {
    shape.check(body)?;
    let parsed = match body.trim_ascii() {
        [] => serde_json::from_slice(b"{}").map_err(|why| why.to_string()),
        text @ [b'{', ..] => serde_json::from_slice(text).map_err(|why| why.to_string()),
        _ => Err("it must be a JSON object".to_owned()),
    };
    parsed.map_err(|why| {
        Problem::invalid(format!("the body is not {what}: {why}"))
            .advise("/openapi.json lists its fields")
    })
}

/// Tells `null` from a field that is missing.
pub fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    json: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(json).map(Some)
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a whole number or a string")]
enum Scalar {
    Number(u64),
    Text(String),
}

/// A log's incarnation. Answers have it as a string, because JavaScript has no such large numbers.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Scalar")]
pub struct Incarnation(pub u64);

impl TryFrom<Scalar> for Incarnation {
    type Error = String;

    fn try_from(scalar: Scalar) -> Result<Self, String> {
        match scalar {
            Scalar::Number(incarnation) => Ok(Self(incarnation)),
            Scalar::Text(text) => {
                number(&text).map(Self).map_err(|why| format!("incarnation: {why}"))
            }
        }
    }
}

/// `"oldest"`, `"end"`, or an offset.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "Scalar")]
pub struct CursorTarget(pub CursorPlace);

impl TryFrom<Scalar> for CursorTarget {
    type Error = String;

    fn try_from(scalar: Scalar) -> Result<Self, String> {
        match scalar {
            Scalar::Number(offset) => Ok(Self(CursorPlace::Offset(offset))),
            Scalar::Text(text) if text == "oldest" => Ok(Self(CursorPlace::Oldest)),
            Scalar::Text(text) if text == "end" => Ok(Self(CursorPlace::End)),
            Scalar::Text(text) => Err(format!("{text:?} is not \"oldest\", \"end\" or an offset")),
        }
    }
}

/// [`CursorMode`].
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    #[default]
    Ordered,
    Shared,
}

impl From<Mode> for CursorMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Ordered => Self::Ordered,
            Mode::Shared => Self::Shared,
        }
    }
}

/// Records, by their offsets.
#[derive(Clone, Copy, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "expected an offset, or from_offset and to_offset"
)]
pub enum Span {
    One(u64),
    Many { from_offset: u64, to_offset: u64 },
}

/// Joins neighbours, because an acknowledgement has a limited number of spans.
pub fn joined(spans: &[Span]) -> Vec<Range<u64>> {
    let range = |span: &Span| match *span {
        Span::One(offset) => offset..offset.saturating_add(1),
        Span::Many { from_offset, to_offset } => from_offset..to_offset,
    };
    let mut ranges: Vec<_> = spans.iter().map(range).collect();
    ranges.sort_by_key(|range| range.start);
    // Empty ones stay, so that the cluster refuses them.
    ranges.dedup_by(|next, range| {
        let joins = next.start <= range.end && next.start < next.end && range.start < range.end;
        if joins {
            range.end = range.end.max(next.end);
        }
        joins
    });
    ranges
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn joined_spans_have_the_same_offsets_and_do_not_touch(spans in vec((0_u64..40, 1_u64..5), 0..12)) {
            let all: BTreeSet<u64> = spans.iter().flat_map(|(from, count)| *from..from + count).collect();
            let span = |&(from_offset, count)| match count {
                1 => Span::One(from_offset),
                _ => Span::Many { from_offset, to_offset: from_offset + count },
            };
            let joined = joined(&spans.iter().map(span).collect::<Vec<_>>());
            prop_assert!(joined.is_sorted_by(|a, b| a.end < b.start));
            prop_assert_eq!(joined.into_iter().flatten().collect::<BTreeSet<_>>(), all);
        }
    }
}
