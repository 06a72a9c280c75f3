//! Finds the values in a stream of JSON: one on each line, pretty-printed, concatenated, or the elements
//! of arrays.
//!
//! `serde_json`'s stream finds the end of each value. It would take an array as one value, so the
//! brackets and commas of an outer array are passed here, and the array can be larger than the memory.

use std::{
    fmt,
    io::{self, BufReader, Read},
};

use serde::de::IgnoredAny;
use serde_json::Deserializer;

use super::json;

/// Where a value begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    /// Its line, from 1.
    pub line: u64,
    /// How many bytes of the line are before it.
    pub indent: u64,
    /// Its number, from 1, if it is an element of an array: a whole array can be on one line.
    pub element: Option<u64>,
}

impl Location {
    /// The beginning of a line.
    #[must_use]
    pub fn of_line(line: u64) -> Self {
        Self { line, indent: 0, element: None }
    }

    /// Moves past `bytes`.
    fn pass(&mut self, bytes: &[u8]) {
        match memchr::memrchr(b'\n', bytes) {
            Some(last) => {
                self.line += memchr::memchr_iter(b'\n', bytes).count() as u64;
                self.indent = (bytes.len() - last - 1) as u64;
            }
            None => self.indent += bytes.len() as u64,
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.element {
            Some(number) => write!(f, "line {}, record {number}", self.line),
            None => write!(f, "line {}", self.line),
        }
    }
}

/// Why an input is not a sequence of JSON values.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{location}: {why}")]
pub struct SyntaxError {
    location: Location,
    why: String,
    /// Whether the input doesn't even begin like JSON.
    pub is_other_format: bool,
}

/// What may come next, other than white space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expect {
    /// A value or an array of values.
    Top,
    /// The first element, or `]`.
    First,
    /// An element, after a comma.
    Element,
    /// A comma, or `]`.
    Comma,
    End,
}

/// Call [`Values::skip`], then [`Values::find`], then [`Values::pass`] if it found a value.
#[derive(Clone, Copy, Debug)]
pub struct Values {
    /// Whether any JSON is a valid value, so that an array could be one too.
    documents: bool,
    /// Whether an array at the top level is divided into its elements.
    divides: bool,
    /// Whether an array had documents that are not objects. If more follows it, the array may have been
    /// meant as one document.
    ambiguous: bool,
    expect: Expect,
    location: Location,
    values: u64,
}

impl Values {
    /// For records, which are never arrays.
    #[must_use]
    pub fn of_records() -> Self {
        Self {
            documents: false,
            divides: true,
            ambiguous: false,
            expect: Expect::Top,
            location: Location::of_line(1),
            values: 0,
        }
    }

    /// For documents. An array that follows a document is a document too.
    #[must_use]
    pub fn of_documents() -> Self {
        Self { documents: true, ..Self::of_records() }
    }

    /// Where the next value begins.
    #[must_use]
    pub fn location(&self) -> Location {
        Location {
            element: (self.expect != Expect::Top).then_some(self.values + 1),
            ..self.location
        }
    }

    /// Moves past what is before the next value, and returns its length.
    pub fn skip(&mut self, bytes: &[u8]) -> usize {
        use Expect::{Comma, Element, End, First, Top};
        let mut rest = bytes;
        loop {
            (self.expect, rest) = match (self.expect, rest) {
                (any, [b' ' | b'\t' | b'\r' | b'\n', rest @ ..]) => (any, rest),
                // RFC 7464 puts this separator before each value.
                (Top, [0x1e, rest @ ..]) => (Top, rest),
                (Top, [b'[', rest @ ..]) if self.divides => (First, rest),
                (First | Comma, [b']', rest @ ..]) => {
                    (if self.ambiguous { End } else { Top }, rest)
                }
                (Comma, [b',', rest @ ..]) => (Element, rest),
                _ => break,
            };
        }
        let skipped = bytes.len() - rest.len();
        self.location.pass(&bytes[..skipped]);
        skipped
    }

    /// The length of the value that `bytes` begin with. `None` if there is none, or if more bytes could
    /// change the result. They can't if `is_final`: the input has ended, or [`read_one`] has returned.
    ///
    /// # Errors
    /// No valid value begins here, or the input ends inside an array.
    pub fn find(&self, bytes: &[u8], is_final: bool) -> Result<Option<usize>, SyntaxError> {
        use Expect::{Comma, Element, End, First, Top};
        let between =
            |why: String| Err(SyntaxError { location: self.location, why, is_other_format: false });
        let column = self.location.indent + 1;
        let invalid = |why: &str| between(format!("invalid JSON: {why} at column {column}"));
        let cut = || between("invalid JSON: the input ends before the array is closed".to_owned());
        match (self.expect, bytes) {
            (First | Element | Comma, []) if is_final => return cut(),
            (_, []) => return Ok(None),
            (Top, [b',', ..]) => return invalid("a comma outside an array"),
            (Element, [b']', ..]) => return invalid("trailing comma"),
            (Comma, _) => return invalid("expected `,` or `]`"),
            (End, _) => {
                let why = "more follows an array whose elements are the documents; if each array is a \
                           document, enclose them all in one array";
                return between(why.to_owned());
            }
            _ => {}
        }
        let mut stream = Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
        let parsed = stream.next();
        let length = stream.byte_offset();
        // Only the next byte shows where a number or a word ends.
        let may_continue = length == bytes.len() && bytes[length - 1].is_ascii_alphanumeric();
        match parsed {
            Some(Ok(_)) if !may_continue => Ok(Some(length)),
            _ if !is_final => Ok(None),
            Some(Err(error)) => Err(SyntaxError {
                location: self.location(),
                why: json::syntax(bytes, &error, self.location).to_string(),
                is_other_format: self.values == 0
                    && self.expect == Top
                    && !b"{\"\0".contains(&bytes[0]),
            }),
            _ if self.expect == Top => Ok(Some(length)),
            _ => cut(),
        }
    }

    /// Moves past the value that was found.
    pub fn pass(&mut self, value: &[u8]) {
        if self.expect == Expect::Top {
            self.divides &= !self.documents;
        } else {
            self.ambiguous |= self.documents && !value.starts_with(b"{");
            self.expect = Expect::Comma;
        }
        self.location.pass(value);
        self.values += 1;
    }
}

/// Reads `input` until its first value has ended or is invalid, and waits for no byte after that.
///
/// # Errors
/// `input` fails. Invalid JSON is left to [`Values::find`].
pub fn read_one(input: &mut dyn Read) -> io::Result<()> {
    match Deserializer::from_reader(BufReader::new(input)).into_iter::<IgnoredAny>().next() {
        Some(Err(error)) if error.is_io() => Err(error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[path = "values_tests.rs"]
pub(crate) mod tests;
