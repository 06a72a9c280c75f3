//! From a piece of the input to a record.

use std::fmt;

use bytes::Bytes;
use memchr::memmem::Finder;
use quorate_client::{BatchBuilder, Record, RecordDetails};

use super::{
    compressed,
    document::{self, KeyField},
    json::{self, JsonError},
    scanner::Location,
    split::Framing,
};
use crate::output::records::escaped;

/// How pieces become records.
pub enum Form {
    /// The piece is the value.
    Value,
    /// The key is before the first separator, the value after it.
    Keyed {
        /// Finds the separator.
        separator: Box<Finder<'static>>,
        /// Whether pieces are lines, so that a carriage return at their end belongs to the line end. An
        /// input with keys and values is text, and often comes from Windows.
        lines: bool,
    },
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
            (framing, Some(separator)) => Self::Keyed {
                separator: Box::new(Finder::new(separator).into_owned()),
                lines: framing == Framing::Lines,
            },
        }
    }

    /// Whether the input must be text, so that a byte order mark is never part of a record.
    #[must_use]
    pub fn is_text(&self) -> bool {
        !matches!(self, Self::Value)
    }

    /// The record for a piece. Errors in JSON have a position, counted from `location`.
    ///
    /// # Errors
    /// Why the piece is not a record.
    pub fn record(&self, piece: &[u8], location: Location) -> Result<InputRecord, String> {
        let (key, value) = match self {
            Self::Value => (None, piece),
            Self::Keyed { separator, lines } => {
                let text = match piece.strip_suffix(b"\r") {
                    Some(text) if *lines => text,
                    _ => piece,
                };
                split_key(text, separator)
            }
            Self::Json => {
                return json::record(piece, location).map_err(|e| explained(&e, piece, false));
            }
            Self::Document(key) => {
                let record = document::record(piece, location, key.as_ref());
                return record.map(on_one_line).map_err(|e| explained(&e, piece, key.is_some()));
            }
        };
        let key = key.map(Bytes::copy_from_slice);
        let record = Record { key, ..Record::new(Bytes::copy_from_slice(value)) };
        Ok(record.into())
    }
}

/// Key and value. Without a separator, there is no key.
fn split_key<'a>(text: &'a [u8], separator: &Finder<'_>) -> (Option<&'a [u8]>, &'a [u8]) {
    match separator.find(text) {
        Some(at) => (Some(&text[..at]), &text[at + separator.needle().len()..]),
        None => (None, text),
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
fn explained(error: &JsonError, piece: &[u8], has_key_field: bool) -> String {
    match (error, compressed::format_of(piece)) {
        (_, Some(format)) => {
            format!("the input is compressed with {format}; {}", compressed::advice(format))
        }
        (JsonError::Foreign(_), _) => format!(
            "{error}; to append any JSON as it is, use --format documents, or --format lines for text"
        ),
        (JsonError::Syntax(_), _) if has_key_field && !matches!(piece, [b'{' | b'[', ..]) => {
            format!(
                "{error}; for CSV, use --format csv; for lines of text, replace --key-field with \
                 --key-separator"
            )
        }
        (JsonError::Syntax(_), _) if !matches!(piece, [b'{' | b'[' | b'"', ..]) => {
            format!(
                "{error}; for CSV, use --format csv; to append lines of text, use --format lines"
            )
        }
        _ => error.to_string(),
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

/// With escapes for invisible characters.
impl fmt::Display for Separator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escaped(&self.0))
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

    fn keyed(framing: Framing, separator: &str, piece: &[u8]) -> (Option<Vec<u8>>, Vec<u8>) {
        let separator = parse_separator(separator).unwrap();
        let record = parsed(framing, Some(separator.as_bytes()), piece).unwrap();
        (record.key.map(|key| key.to_vec()), record.value.to_vec())
    }

    #[test]
    fn keys() {
        type Row<'a> = (&'a str, &'a [u8], Option<&'a [u8]>, &'a [u8]);
        let table: [Row; 9] = [
            ("=", b"k=v=w", Some(b"k"), b"v=w"),
            ("=", b"=v", Some(b""), b"v"),
            ("=", b"k=", Some(b"k"), b""),
            ("=", b"none", None, b"none"),
            ("::", b"a::b", Some(b"a"), b"b"),
            ("\\t", b"k\tv", Some(b"k"), b"v"),
            (",", b"k,v\r", Some(b"k"), b"v"),
            (",", b"none\r", None, b"none"),
            (",", b"k,v\r\r", Some(b"k"), b"v\r"),
        ];
        for (separator, piece, key, value) in table {
            let want = (key.map(<[u8]>::to_vec), value.to_vec());
            assert_eq!(keyed(Framing::Lines, separator, piece), want, "{separator} {piece:?}");
        }
        let whole = keyed(Framing::Whole, ",", b"k,v\r");
        assert_eq!(
            whole,
            (Some(b"k".to_vec()), b"v\r".to_vec()),
            "there are no lines, so no line ends"
        );
        assert_eq!(parsed(Framing::Lines, None, b"a=b\r"), Ok(Record::new("a=b\r")));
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
        assert_eq!(parse_separator("\\t\\xff").unwrap().to_string(), "\\t\\xff");
    }

    #[test]
    fn the_advice_fits_the_cause() {
        let table: [(&[u8], &str); 4] = [
            (b"hello", "use --format lines"),
            (b"{\"id\":1}", "use --format documents, or --format lines for text"),
            (b"{\"id\":", "it ends in the middle of a value"),
            (b"\x1f\x8b\x08", "pipe it through gzip -dc"),
        ];
        for (piece, end) in table {
            let error = parsed(Framing::Json, None, piece).unwrap_err();
            assert!(error.ends_with(end), "{error}");
        }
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
            let record = parsed(Framing::Whole, Some(&separator), &piece).unwrap();
            let joined = match &record.key {
                Some(key) => [key, &separator[..], &record.value].concat(),
                None => record.value.to_vec(),
            };
            prop_assert_eq!(joined, piece);
        }
    }
}
