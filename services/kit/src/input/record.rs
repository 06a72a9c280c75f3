//! From a piece of the input to a record.

use bytes::Bytes;
use memchr::memmem::Finder;
use quorate_client::{BatchBuilder, Record, RecordDetails};

use super::{
    document::{self, KeyField},
    json::{self, JsonError},
    split::Framing,
    values::Location,
};
use crate::output::records::escaped;

/// How pieces become records.
pub enum Form {
    /// The piece is the value.
    Value,
    /// The key is before the first separator, the value after it.
    Keyed(Box<Finder<'static>>),
    /// The piece is a record in JSON.
    Json,
    /// The piece is a JSON document, which is the value. This field of it is the key.
    Document(Option<KeyField>),
}

/// A record of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputRecord {
    /// Its key, value and headers.
    pub record: Record,
    /// Whether it deletes its key, its own timestamp, and which values are null.
    pub details: RecordDetails,
}

impl From<Record> for InputRecord {
    fn from(record: Record) -> Self {
        Self { record, details: RecordDetails::default() }
    }
}

impl InputRecord {
    /// Adds it to a batch.
    ///
    /// # Errors
    /// It is over a limit.
    pub fn push_to(self, batch: &mut BatchBuilder) -> Result<(), quorate_client::Error> {
        batch.push_detailed(self.record, &self.details)
    }
}

impl Form {
    /// The form for an input that is divided like this.
    #[must_use]
    pub fn new(
        framing: Framing,
        key_separator: Option<&[u8]>,
        key_field: Option<KeyField>,
    ) -> Self {
        match (framing, key_separator) {
            (Framing::Json | Framing::Csv, _) => Self::Json,
            (Framing::Documents, _) => Self::Document(key_field),
            (_, None) => Self::Value,
            (_, Some(separator)) => Self::Keyed(Box::new(Finder::new(separator).into_owned())),
        }
    }

    /// The text between key and value, if pieces have one.
    #[must_use]
    pub fn separator(&self) -> Option<&[u8]> {
        let Self::Keyed(separator) = self else { return None };
        Some(separator.needle())
    }

    /// The record for a piece. Errors in JSON have a position, counted from `location`.
    ///
    /// # Errors
    /// Why the piece is not a record.
    pub fn record(&self, piece: &[u8], location: Location) -> Result<InputRecord, String> {
        let (key, value) = match self {
            Self::Value => (None, piece),
            Self::Keyed(finder) => {
                let separator = finder.needle();
                let at = finder.find(piece).ok_or_else(|| {
                    format!("it lacks the key separator \"{}\"", escaped(separator))
                })?;
                (Some(&piece[..at]), &piece[at + separator.len()..])
            }
            Self::Json => return json::record(piece, location).map_err(|error| explained(&error)),
            Self::Document(key) => {
                let record = document::record(piece, location, key.as_ref());
                return record.map(on_one_line).map_err(|error| explained(&error));
            }
        };
        let key = key.map(Bytes::copy_from_slice);
        let record = Record { key, ..Record::new(Bytes::copy_from_slice(value)) };
        Ok(record.into())
    }
}

/// Compacts a pretty-printed document, so that `quorate read` prints a line for each record.
fn on_one_line(mut record: Record) -> InputRecord {
    if record.value.contains(&b'\n') {
        record.value = json::compact(&record.value).into();
    }
    record.into()
}

/// The error, with the option that the user probably wants.
fn explained(error: &JsonError) -> String {
    match error {
        JsonError::Foreign(_) => format!(
            "{error}; to append any JSON as it is, use --format documents, or --format lines for text"
        ),
        JsonError::Syntax(_) | JsonError::Field(_) => error.to_string(),
    }
}

/// The text between key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Separator(Vec<u8>);

impl Separator {
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// clap parser. The escapes are `\t`, `\n`, `\r`, `\0`, `\\` and `\xNN`, as in `printf`. Before anything
/// else, a backslash is an ordinary character.
///
/// # Errors
/// It is empty.
pub fn parse_separator(text: &str) -> Result<Separator, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        let (byte, length) = match (first, after) {
            (b'\\', [b't', ..]) => (b'\t', 2),
            (b'\\', [b'n', ..]) => (b'\n', 2),
            (b'\\', [b'r', ..]) => (b'\r', 2),
            (b'\\', [b'0', ..]) => (0, 2),
            (b'\\', [b'\\', ..]) => (b'\\', 2),
            (b'\\', [b'x', high, low, ..]) => match (hex_digit(*high), hex_digit(*low)) {
                (Some(high), Some(low)) => (high << 4 | low, 4),
                _ => (b'\\', 1),
            },
            (byte, _) => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
    if bytes.is_empty() {
        return Err("the separator is empty".into());
    }
    Ok(Separator(bytes))
}

fn hex_digit(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn parsed(framing: Framing, separator: Option<&[u8]>, piece: &[u8]) -> Result<Record, String> {
        Ok(Form::new(framing, separator, None).record(piece, Location::of_line(1))?.record)
    }

    #[test]
    fn keys() {
        let table = [
            ("=", "k=v=w", "k", "v=w"),
            ("=", "=v", "", "v"),
            ("=", "k=", "k", ""),
            ("::", "a::b", "a", "b"),
        ];
        for (separator, piece, key, value) in table {
            let record = parsed(Framing::Lines, Some(separator.as_bytes()), piece.as_bytes());
            assert_eq!(record, Ok(Record::new(value).with_key(key)), "{piece}");
        }
    }

    #[test]
    fn a_piece_without_the_separator_is_refused() {
        for framing in [Framing::Lines, Framing::Null, Framing::LenPrefixed, Framing::Whole] {
            let error = parsed(framing, Some(b"\t"), b"k v").unwrap_err();
            assert_eq!(error, "it lacks the key separator \"\\t\"");
        }
    }

    #[test]
    fn separators() {
        let table: [(&str, &[u8]); 13] = [
            (",", b","),
            ("\\t", b"\t"),
            ("\\n\\r\\0", b"\n\r\0"),
            ("\\\\", b"\\"),
            ("\\\\t", b"\\t"),
            ("\\x1F\\x1f", b"\x1f\x1f"),
            ("\\xff", b"\xff"),
            ("\\", b"\\"),
            ("\\|", b"\\|"),
            ("\\x1", b"\\x1"),
            ("\\xgg", b"\\xgg"),
            ("\t", b"\t"),
            ("→", "→".as_bytes()),
        ];
        for (text, want) in table {
            assert_eq!(parse_separator(text).unwrap().as_bytes(), want, "{text:?}");
        }
        assert!(parse_separator("").is_err());
    }

    #[test]
    fn json_that_is_no_record_gets_advice() {
        let error = parsed(Framing::Json, None, b"{\"id\":1}").unwrap_err();
        assert!(error.ends_with("use --format documents, or --format lines for text"), "{error}");
    }

    #[test]
    fn only_a_document_of_several_lines_is_compacted() {
        for (piece, want) in [("{\"a\": 1}", "{\"a\": 1}"), ("{\r\n \"a\": 1\r\n}", "{\"a\":1}")] {
            assert_eq!(parsed(Framing::Documents, None, piece.as_bytes()), Ok(Record::new(want)));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]

        /// Any bytes can be given as a separator.
        #[test]
        fn every_separator_can_be_typed(want in vec(any::<u8>(), 1..6)) {
            let typed: String = want.iter().map(|b| format!("\\x{b:02x}")).collect();
            prop_assert_eq!(parse_separator(&typed), Ok(Separator(want)));
        }

        /// Joined again, key, separator and value are the piece.
        #[test]
        fn nothing_is_lost_between_key_and_value(
            piece in vec(prop_oneof![Just(b'a'), Just(b'b'), Just(b'\r')], 0..12),
            separator in vec(prop_oneof![Just(b'a'), Just(b'b')], 1..3),
        ) {
            match parsed(Framing::Whole, Some(&separator), &piece) {
                Ok(record) => {
                    let key = record.key.expect("a key");
                    prop_assert_eq!([&key[..], &separator[..], &record.value[..]].concat(), piece);
                }
                Err(_) => prop_assert!(!piece.windows(separator.len()).any(|part| part == separator)),
            }
        }
    }
}
