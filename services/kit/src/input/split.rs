//! Divides a stream of bytes into records.

use std::io::{self, Read};

use super::values::{self, Location, SyntaxError, Values};

/// How an input is divided into records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Framing {
    /// Each line is a record, without its line end
    #[default]
    Lines,
    /// Records end with a zero byte (`find -print0`)
    Null,
    /// Before each record, its length in four bytes, big endian
    LenPrefixed,
    /// The whole input is one record
    Whole,
    /// Records in JSON, with key, value and headers, as `quorate read --format json` writes them
    #[value(alias = "jsonl")]
    Json,
    /// Each JSON document, or each element of an array, is the value of a record
    Documents,
    /// Each row of a CSV or TSV file becomes a JSON object; the first row names the columns
    #[value(alias = "tsv")]
    Csv,
}

impl Framing {
    /// What error messages count in such an input.
    #[must_use]
    pub fn unit(self) -> &'static str {
        match self {
            Self::Lines | Self::Json | Self::Documents | Self::Csv => "line",
            Self::Null | Self::LenPrefixed | Self::Whole => "record",
        }
    }

    /// Whether the input is JSON by the time it is divided.
    #[must_use]
    pub fn is_json(self) -> bool {
        matches!(self, Self::Json | Self::Documents | Self::Csv)
    }
}

/// The longest record that is read into memory. The limit for records is lower; this one only stops a
/// file without line feeds from filling the memory.
pub const MAX_RECORD_BYTES: usize = 64 << 20;

/// Read this many bytes at a time: enough that system calls cost little per record, few enough to stay
/// in the processor's cache.
pub(super) const READ_BYTES: usize = 256 << 10;

/// Why an input can't be divided into records.
#[derive(Debug, thiserror::Error)]
pub enum SplitError {
    /// The operating system failed to read it.
    #[error("reading failed: {0}")]
    Io(io::Error),
    /// A reader that converts it has refused it.
    #[error("{0}")]
    Encoding(io::Error),
    /// It is not a sequence of JSON values.
    #[error(transparent)]
    Json(#[from] SyntaxError),
    /// A record is over [`MAX_RECORD_BYTES`].
    #[error("{unit} {number} is longer than {MAX_RECORD_BYTES} bytes")]
    TooLong {
        /// What `number` counts: lines or records.
        unit: &'static str,
        /// Its number, from 1.
        number: u64,
    },
    /// The input ends inside a length-prefixed record.
    #[error("the input ends inside record {number}: {have} bytes of {want}")]
    Cut {
        /// Its number, from 1.
        number: u64,
        /// How many bytes there are, including the length.
        have: usize,
        /// How many bytes there should be, including the length.
        want: usize,
    },
}

impl From<io::Error> for SplitError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Self::Encoding(error),
            _ => Self::Io(error),
        }
    }
}

/// Reads an input record by record. Records are slices of its buffer.
pub struct Splitter<R> {
    input: R,
    framing: Framing,
    /// Divides JSON.
    values: Values,
    /// Whether the buffer holds the next JSON value up to its end, or up to its first error.
    has_value: bool,
    /// `buffer[start..]` was read from the input and not consumed yet.
    buffer: Vec<u8>,
    start: usize,
    /// How many bytes after `start` have no delimiter, so that they are not searched again.
    searched: usize,
    /// The record at `start`, if it was found.
    peeked: Option<Found>,
    skips_blank_lines: bool,
    ended: bool,
    records: u64,
    consumed: u64,
}

impl<R: Read> Splitter<R> {
    /// Starts where `input` is.
    pub fn new(input: R, framing: Framing) -> Self {
        Self {
            input,
            framing,
            values: match framing {
                Framing::Documents => Values::of_documents(),
                _ => Values::of_records(),
            },
            has_value: false,
            buffer: Vec::new(),
            start: 0,
            searched: 0,
            peeked: None,
            skips_blank_lines: false,
            ended: false,
            records: 0,
            consumed: 0,
        }
    }

    /// From here on, a line of only white space is no record.
    pub fn skip_blank_lines(&mut self) {
        self.skips_blank_lines = self.framing == Framing::Lines;
    }

    /// The next record, which remains the next one until [`Splitter::advance`]. `None` at the end of
    /// the input.
    ///
    /// # Errors
    /// [`SplitError`]; nothing more can be read then.
    pub fn peek(&mut self) -> Result<Option<&[u8]>, SplitError> {
        let found = loop {
            if let Some(found) = self.find()? {
                break found;
            }
            if self.ended {
                match self.rest()? {
                    Some(found) => break found,
                    None => return Ok(None),
                }
            }
            if self.framing.is_json() && self.start < self.buffer.len() {
                self.fill_value()?;
            } else {
                self.fill()?;
            }
        };
        self.peeked = Some(found);
        let at = self.start + found.skip;
        Ok(Some(&self.buffer[at..at + found.len]))
    }

    /// Moves past the record that [`Splitter::peek`] returned.
    pub fn advance(&mut self) {
        let found = self.peeked.take().expect("advance follows a peek that found a record");
        if self.framing.is_json() {
            self.values.pass(&self.buffer[self.start..][..found.total]);
        }
        self.start += found.total;
        self.searched = 0;
        self.has_value = false;
        self.records += 1;
        self.consumed += found.total as u64;
    }

    /// The byte after the record that [`Splitter::peek`] returned and its delimiter. `None` at the end
    /// of the input. May have to wait for input.
    ///
    /// # Errors
    /// As [`Splitter::peek`].
    pub fn following(&mut self) -> Result<Option<u8>, SplitError> {
        let found = self.peeked.expect("a record was peeked at");
        let mut values = self.values;
        let mut after = found.total;
        if self.framing.is_json() {
            values.pass(&self.buffer[self.start..][..after]);
        }
        loop {
            if self.framing.is_json() {
                after += values.skip(&self.buffer[self.start + after..]);
            }
            match self.buffer.get(self.start + after) {
                None if !self.ended => self.fill()?,
                Some(byte) if self.skips_blank_lines && byte.is_ascii_whitespace() => after += 1,
                byte => return Ok(byte.copied()),
            }
        }
    }

    /// Where the next record begins. Its `line` counts [`Framing::unit`].
    pub fn location(&self) -> Location {
        if self.framing.is_json() {
            self.values.location()
        } else {
            Location::of_line(self.records + 1)
        }
    }

    /// How the input is divided.
    pub fn framing(&self) -> Framing {
        self.framing
    }

    /// Whether the next record is available without reading, which may block.
    pub fn has_buffered(&mut self) -> bool {
        // The next `peek` meets the same error, and reports it.
        self.peeked = self.find().unwrap_or(None);
        self.peeked.is_some()
    }

    /// How many bytes of the input were passed, including delimiters.
    pub fn consumed_bytes(&self) -> u64 {
        self.consumed
    }

    /// The record at the start of the buffer, if it is complete.
    fn find(&mut self) -> Result<Option<Found>, SplitError> {
        let waiting = &self.buffer[self.start..];
        Ok(match self.framing {
            _ if self.peeked.is_some() => self.peeked,
            Framing::Lines => self.find_line(),
            Framing::Null => self.find_delimiter(0),
            Framing::Whole => None,
            Framing::LenPrefixed => prefix(waiting)
                .filter(|len| waiting.len() - 4 >= *len)
                .map(|len| Found { skip: 4, len, total: 4 + len }),
            Framing::Json | Framing::Documents | Framing::Csv => {
                let skipped = self.values.skip(waiting);
                self.start += skipped;
                self.consumed += skipped as u64;
                let len = self.values.find(&waiting[skipped..], self.ended || self.has_value)?;
                len.map(|len| Found { skip: 0, len, total: len })
            }
        })
    }

    fn find_line(&mut self) -> Option<Found> {
        loop {
            let found = self.find_delimiter(b'\n')?;
            if !self.is_skipped(found.len) {
                return Some(found);
            }
            self.peeked = Some(found);
            self.advance();
        }
    }

    fn is_skipped(&self, len: usize) -> bool {
        self.skips_blank_lines && self.buffer[self.start..][..len].trim_ascii().is_empty()
    }

    fn find_delimiter(&mut self, delimiter: u8) -> Option<Found> {
        let waiting = &self.buffer[self.start..];
        let found = memchr::memchr(delimiter, &waiting[self.searched..]);
        let Some(at) = found else {
            self.searched = waiting.len();
            return None;
        };
        let len = self.searched + at;
        Some(Found { skip: 0, len, total: len + 1 })
    }

    /// The last record, if the input ended without a delimiter.
    fn rest(&self) -> Result<Option<Found>, SplitError> {
        let have = self.buffer.len() - self.start;
        if have == 0 || self.is_skipped(have) {
            return Ok(None);
        }
        if self.framing == Framing::LenPrefixed {
            let want = 4 + prefix(&self.buffer[self.start..]).unwrap_or(0);
            return Err(SplitError::Cut { number: self.records + 1, have, want });
        }
        Ok(Some(Found { skip: 0, len: have, total: have }))
    }

    /// Reads the rest of the JSON value at `start`. One parser follows all reads, because parsing from
    /// the start after each of them would take quadratic time.
    fn fill_value(&mut self) -> Result<(), SplitError> {
        let read = values::read_one(&mut Unconsumed { splitter: self, given: 0 });
        read.map_err(|error| error.downcast::<SplitError>().unwrap_or_else(SplitError::Io))?;
        self.has_value = true;
        Ok(())
    }

    fn fill(&mut self) -> Result<(), SplitError> {
        let waiting = self.buffer.len() - self.start;
        let promised = match self.framing {
            Framing::LenPrefixed => prefix(&self.buffer[self.start..]).unwrap_or(0),
            _ => 0,
        };
        if waiting.max(promised) > MAX_RECORD_BYTES {
            return Err(SplitError::TooLong {
                unit: self.framing.unit(),
                number: self.location().line,
            });
        }
        self.buffer.copy_within(self.start.., 0);
        self.start = 0;
        self.buffer.resize(waiting + READ_BYTES, 0);
        let read = loop {
            match self.input.read(&mut self.buffer[waiting..]) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                other => break other,
            }
        };
        // Also after an error, the buffer may hold only what was read.
        self.buffer.truncate(waiting + read.as_ref().copied().unwrap_or(0));
        self.ended = read? == 0;
        Ok(())
    }
}

/// Reads ahead in a splitter's input. The bytes stay in its buffer.
struct Unconsumed<'a, R> {
    splitter: &'a mut Splitter<R>,
    /// How many bytes after the splitter's `start` were returned.
    given: usize,
}

impl<R: Read> Read for Unconsumed<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let splitter = &mut *self.splitter;
        if splitter.start + self.given == splitter.buffer.len() && !splitter.ended {
            splitter.fill().map_err(io::Error::other)?;
        }
        let length = (&splitter.buffer[splitter.start + self.given..]).read(out)?;
        self.given += length;
        Ok(length)
    }
}

#[derive(Clone, Copy)]
struct Found {
    /// How many bytes before the record belong to it.
    skip: usize,
    /// Its length.
    len: usize,
    /// Its length with length prefix or delimiter.
    total: usize,
}

fn prefix(bytes: &[u8]) -> Option<usize> {
    let prefix: [u8; 4] = bytes.get(..4)?.try_into().ok()?;
    Some(u32::from_be_bytes(prefix) as usize)
}

#[cfg(test)]
#[path = "split_tests.rs"]
pub(crate) mod tests;
