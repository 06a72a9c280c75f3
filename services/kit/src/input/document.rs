//! A JSON document as the value of a record, optionally with one of its fields as the key.

use std::{fmt, str::FromStr};

use bytes::Bytes;
use quorate_client::Record;
use serde::{
    Deserializer as _,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::{
    json::{self, JsonError},
    values::Location,
};

/// Each level of nesting is another pass over the document.
const MAX_DEPTH: usize = 32;

/// How many of a document's fields an error message lists.
const LISTED_FIELDS: usize = 10;

/// The record for the document that begins at `location`. Its value is the document as it was written.
///
/// # Errors
/// It is not JSON, or has no usable key.
pub fn record(
    piece: &[u8],
    location: Location,
    key: Option<&KeyField>,
) -> Result<Record, JsonError> {
    let text = json::checked(piece, location)?;
    let key = key.map(|field| field.of(text)).transpose().map_err(JsonError::Field)?;
    Ok(Record { key, ..Record::new(Bytes::copy_from_slice(piece)) })
}

/// The field that has a document's key. Dots separate the names of nested fields, unless the document
/// has a field with these dots in its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyField(String);

impl FromStr for KeyField {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split('.').count() {
            _ if text.is_empty() => Err("the name of the field is empty".to_owned()),
            1..=MAX_DEPTH => Ok(Self(text.to_owned())),
            _ => Err(format!("the field is nested more than {MAX_DEPTH} levels deep")),
        }
    }
}

impl KeyField {
    /// The name as the user wrote it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The text of a string, or a number as it was written.
    fn of(&self, document: &str) -> Result<Bytes, String> {
        let name = format!("the key field {:?}", self.0);
        let (mut object, mut path) = (document.trim_ascii(), self.0.as_str());
        loop {
            let parent =
                self.0[..self.0.len() - path.len()].strip_suffix('.').unwrap_or("the document");
            if !object.starts_with('{') {
                return Err(format!(
                    "{name} is missing: {parent} is {}, not an object",
                    kind(object)
                ));
            }
            let fields = serde_json::Deserializer::from_str(object).deserialize_map(FieldsVisitor);
            let fields =
                fields.map_err(|why| format!("{parent} has an invalid field name: {why}"))?;
            let only = |wanted: &str| {
                let mut found = fields.iter().filter(|(name, _)| name == wanted);
                match (found.next(), found.next()) {
                    (first, None) => Ok(first.map(|(_, value)| *value)),
                    _ => Err(format!("{name} is ambiguous: {parent} has {wanted:?} twice")),
                }
            };
            if let Some(value) = only(path)? {
                return match kind(value.get()) {
                    "a string" | "a number" => json::stored(&name, value),
                    other => Err(format!("{name} is {other}, not a string or a number")),
                };
            }
            let (first, rest) = path.split_once('.').unwrap_or((path, ""));
            match only(first)? {
                Some(value) => (object, path) = (value.get(), rest),
                None => return Err(format!("{name} is missing: {parent} has {}", listed(&fields))),
            }
        }
    }
}

fn kind(json: &str) -> &'static str {
    match json.as_bytes().first() {
        Some(b'{') => "an object",
        Some(b'[') => "an array",
        Some(b'"') => "a string",
        Some(b't' | b'f') => "a boolean",
        Some(b'n') => "null",
        _ => "a number",
    }
}

fn listed(fields: &[(String, &RawValue)]) -> String {
    let names = fields.iter().take(LISTED_FIELDS).map(|(name, _)| format!("{name:?}"));
    let names = names.collect::<Vec<_>>().join(", ");
    match fields.len() {
        0 => "no fields".to_owned(),
        1..=LISTED_FIELDS => format!("only {names}"),
        all => format!("{names} and {} more", all - LISTED_FIELDS),
    }
}

/// Collects the fields of an object, including duplicates.
struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::input::values::tests::any_json;

    fn key(field: &str, document: &str) -> Result<Bytes, String> {
        let parsed = record(document.as_bytes(), Location::of_line(1), Some(&field.parse()?));
        let record = parsed.map_err(|error| error.to_string())?;
        assert_eq!(record.value, document);
        Ok(record.key.expect("a key"))
    }

    #[test]
    fn the_key_is_a_string_or_a_number() {
        for (field, document, want) in [
            ("c", r#"{"a": {"c": 1}, "c": "k\u00e9"}"#, "ké"),
            ("c", r#"{"\u0063": ""}"#, ""),
            ("c", r#"{"c": 12345678901234567890123}"#, "12345678901234567890123"),
            ("c", r#"{"c": -1.50 }"#, "-1.50"),
            ("a.b.c", r#"{"a": {"b": {"c": 7}}}"#, "7"),
            ("a.b.c", r#"{"a": {"b.c": 7}}"#, "7"),
            ("a.b", r#"{"a": {"b": 1}, "a.b": 2}"#, "2"),
        ] {
            assert_eq!(key(field, document), Ok(want.into()), "{document}");
        }
    }

    #[test]
    fn an_unusable_key_is_explained() {
        for (field, document, why) in [
            ("c", r#"{"C": 1, "d": 2}"#, r#""c" is missing: the document has only "C", "d""#),
            ("a.c", r#"{"a": {}}"#, "is missing: a has no fields"),
            ("a.c", r#"{"a": [1]}"#, "a is an array, not an object"),
            ("c", "7", "the document is a number, not an object"),
            ("c", r#"{"c": null}"#, "is null, not a string or a number"),
            ("c", r#"{"c": true}"#, "is a boolean"),
            ("c", r#"{"c": {"id": 1}}"#, "is an object"),
            ("c", r#"{"c": 1, "c": 2}"#, r#"has "c" twice"#),
            ("c", r#"{"c": "\ud800"}"#, "surrogate"),
            ("c", r#"{"c": 1,}"#, "invalid JSON"),
            ("", "{}", "is empty"),
        ] {
            let error = key(field, document).unwrap_err();
            assert!(error.contains(why), "{document}: {error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn other_fields_do_not_matter(want: String, other in any_json()) {
            let document = json!({"a": other, "b": {"a": other, "id": want}, "id": other});
            prop_assert_eq!(key("b.id", &format!("{document:#}")), Ok(want.into()));
        }
    }
}
