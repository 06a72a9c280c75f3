//! Finds the values in a stream of JSON: one on each line, pretty-printed, concatenated, or the elements
//! of arrays.
//!
//! It looks at each byte once and keeps none, so an array can be larger than the memory. It checks the
//! syntax between the values; the values themselves are checked when they are parsed ([`super::json`]).

use std::fmt;

use super::encoding::MARK;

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

/// What is wrong between two values.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct ScanError {
    line: u64,
    why: String,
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

/// Call [`Scanner::skip`], then [`Scanner::find`], then [`Scanner::pass`] if it found a value.
#[derive(Clone, Copy, Debug)]
pub struct Scanner {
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
    /// The value whose end is being searched for.
    value: Option<Search>,
}

impl Scanner {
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
            value: None,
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
                // A form feed, the separator of RFC 7464, and the byte order mark of a concatenated file.
                (Top, [0x0c | 0x1e, rest @ ..] | [0xef, 0xbb, 0xbf, rest @ ..]) => (Top, rest),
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

    /// The length of the value that `bytes` begin with. `None` if more bytes are needed, which are then
    /// passed together with these, or if the input has `ended` without another value.
    ///
    /// # Errors
    /// No value can begin here, or the input ends inside an array.
    pub fn find(&mut self, bytes: &[u8], ended: bool) -> Result<Option<usize>, ScanError> {
        use Expect::{Comma, Element, End, First, Top};
        let (line, column) = (self.location.line, self.location.indent + 1);
        let invalid = |why: &str| {
            Err(ScanError { line, why: format!("invalid JSON: {why} at column {column}") })
        };
        let cut = || {
            let why = "invalid JSON: the input ends before the array is closed".to_owned();
            Err(ScanError { line, why })
        };
        match (self.expect, bytes) {
            (First | Element | Comma, []) if ended => return cut(),
            (_, []) => return Ok(None),
            (Top, _) if !ended && MARK.starts_with(bytes) => return Ok(None),
            (Top, [b',', ..]) => return invalid("a comma outside an array"),
            (Element, [b']', ..]) => return invalid("trailing comma"),
            (Comma, _) => return invalid("expected `,` or `]`"),
            (End, _) => {
                let why = "more follows an array whose elements are the documents; if each array is a \
                           document, enclose them all in one array";
                return Err(ScanError { line, why: why.to_owned() });
            }
            _ => {}
        }
        match self.value.get_or_insert_default().end(bytes) {
            None if !ended => Ok(None),
            // The last digits of a number may be missing.
            None if self.expect != Top && bytes.last().is_some_and(u8::is_ascii_digit) => cut(),
            length => Ok(length.or(Some(bytes.len()))),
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
        self.value = None;
    }
}

/// The search for the end of a value.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    /// How many bytes were searched.
    at: usize,
    depth: usize,
    in_string: bool,
    escaped: bool,
    /// The last byte outside a string that was not white space.
    last: u8,
}

impl Search {
    /// The length of the value. Some errors end it early: a line that was cut off must not take all later
    /// lines with it, or keep a pipe waiting.
    fn end(&mut self, bytes: &[u8]) -> Option<usize> {
        let is_word = !matches!(bytes[0], b'{' | b'[' | b'"');
        while let Some(&byte) = bytes.get(self.at) {
            self.at += 1;
            if is_word {
                if self.at > 1 && (byte.is_ascii_whitespace() || b",[]{}\"".contains(&byte)) {
                    return Some(self.at - 1);
                }
            } else if self.in_string {
                let closes = byte == b'"' && !self.escaped;
                self.escaped = byte == b'\\' && !self.escaped;
                self.in_string = !closes;
                if byte == b'\n' || (closes && self.depth == 0) {
                    return Some(self.at);
                }
            } else {
                match byte {
                    b' ' | b'\t' | b'\r' | b'\n' => continue,
                    b'"' => self.in_string = true,
                    b'{' | b'[' if self.depth == 0 || b":,[".contains(&self.last) => {
                        self.depth += 1
                    }
                    b'{' | b'[' => return Some(self.at),
                    b'}' | b']' if self.depth == 1 => return Some(self.at),
                    b'}' | b']' => self.depth -= 1,
                    _ => {}
                }
                self.last = byte;
            }
        }
        None
    }
}

#[cfg(test)]
#[path = "scanner_tests.rs"]
pub(crate) mod tests;
