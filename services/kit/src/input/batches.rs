//! Groups records into batches.
//!
//! The batches depend only on the content of the input, not on time or on how the operating system
//! delivers it. A second run over the same input therefore makes the same batches with the same
//! numbers, and the server ignores those that it has (by producer and sequence). So an interrupted run
//! can be resumed without any state on the client.
//!
//! *A change of the rule, or of [`RECORD_OVERHEAD_BYTES`], breaks resuming across versions of this
//! program.* A test guards it.

use std::io::Read;

use bytes::Bytes;
use quorate_client::{Batch, BatchBuilder, MAX_BATCH_RECORDS};

use super::{
    compressed,
    encoding::{self, Encoding},
    notices::Notices,
    record::Form,
    split::{Framing, SplitError, Splitter},
};

/// Added to the size of each record, so that very short records fill a batch too.
pub const RECORD_OVERHEAD_BYTES: usize = 16;

/// When a batch ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRule {
    /// Before the record that would exceed this many bytes. A larger record is a batch of its own.
    pub max_bytes: usize,
    /// After this many records.
    pub max_records: u32,
    /// When no more input is available at the moment. The batches then depend on timing, and the run
    /// can't be resumed.
    pub eager: bool,
}

/// One batch of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputBatch {
    /// Its number, from 0, which is the producer's sequence.
    pub sequence: u64,
    /// How many records of the input are before it.
    pub first_record: u64,
    /// How many records it has.
    pub records: u32,
    /// How many records of the input have a key, up to its end.
    pub keyed: u64,
    /// How many bytes of the input are read at its end.
    pub input_end: u64,
    /// The checksum of the input's encoded records up to its end, however they are batched.
    pub crc32c: u32,
    /// The encoded records.
    pub batch: Batch,
    /// What the user should know about its records.
    pub notices: Vec<String>,
}

/// Why there is no next batch.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The input can't be read or divided into records.
    #[error(transparent)]
    Split(#[from] SplitError),
    /// It seems to be UTF-16, but does not begin with a byte order mark.
    #[error("this seems to be UTF-16 without a byte order mark")]
    Encoding(Encoding),
    /// A piece of the input is not a record, or is over a limit.
    #[error("{location}: {why}")]
    Record {
        /// Its line or its number.
        location: String,
        /// What is wrong with it.
        why: String,
    },
    /// A record is larger than any log accepts.
    #[error("{location}: {}", refusal.message())]
    TooLarge {
        /// Its line or its number.
        location: String,
        /// The SDK's error, which names the limit.
        refusal: quorate_client::Error,
    },
}

impl InputError {
    /// Whether the input itself is wrong, so that another try would fail too.
    #[must_use]
    pub fn is_about_content(&self) -> bool {
        !matches!(self, Self::Split(SplitError::Io(_)))
    }

    /// The error whose kind and limit programs get, as they would from an SDK.
    #[must_use]
    pub fn cause(&self) -> Option<&quorate_client::Error> {
        let Self::TooLarge { refusal, .. } = self else { return None };
        Some(refusal)
    }

    /// What the user can do without changing the input.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        let Self::Encoding(encoding) = self else { return None };
        let name = encoding.name();
        Some(format!("use --encoding {name}, or --encoding raw to append the bytes unchanged"))
    }
}

/// Any input. It is not a type parameter, so that the work for each record is compiled and optimized
/// in this crate.
type Reader<'a> = Box<dyn Read + Send + 'a>;

/// Reads an input batch by batch.
pub struct Batches<'a> {
    splitter: Splitter<Reader<'a>>,
    form: Form,
    rule: BatchRule,
    /// Whether to check first that this is not UTF-16 without a byte order mark.
    check_encoding: bool,
    /// See [`Batches::end_late`].
    late: bool,
    /// Added to each record.
    headers: Vec<(String, Bytes)>,
    /// See [`Batches::for_table`].
    needs_keys: bool,
    notices: Notices,
    builder: BatchBuilder,
    sequence: u64,
    records: u64,
    keyed: u64,
    crc32c: u32,
    /// The error after the batch that was returned last.
    failed: Option<InputError>,
}

impl<'a> Batches<'a> {
    /// Starts where `splitter` is.
    pub fn new(splitter: Splitter<Reader<'a>>, form: Form, rule: BatchRule) -> Self {
        assert!(rule.max_bytes > 0 && rule.max_records > 0, "a batch holds at least one record");
        Self {
            splitter,
            form,
            rule,
            check_encoding: false,
            late: false,
            headers: Vec::new(),
            needs_keys: false,
            notices: Notices::default(),
            builder: BatchBuilder::default(),
            sequence: 0,
            records: 0,
            keyed: 0,
            crc32c: 0,
            failed: None,
        }
    }

    /// Refuses lines that seem to be UTF-16 without a byte order mark, unless an encoding is given.
    #[must_use]
    pub fn checking_encoding(mut self, encoding: Encoding) -> Self {
        let lines = self.splitter.framing() == Framing::Lines;
        self.check_encoding = lines && encoding == Encoding::Auto;
        self
    }

    /// Adds these notices to the batches.
    #[must_use]
    pub fn with_notices(self, notices: Notices) -> Self {
        Self { notices, ..self }
    }

    /// Adds these headers to each record, after its own.
    #[must_use]
    pub fn with_headers(self, headers: Vec<(String, Bytes)>) -> Self {
        Self { headers, ..self }
    }

    /// For lines with a key separator that go into a table, which would refuse a whole batch for one
    /// record without a key. Skips blank lines, and names any other line without a key.
    #[must_use]
    pub fn for_table(mut self) -> Self {
        self.splitter.skip_blank_lines();
        Self { needs_keys: true, ..self }
    }

    /// How many records were returned so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// How many of them have a key.
    pub fn keyed(&self) -> u64 {
        self.keyed
    }

    /// Their checksum; see [`InputBatch::crc32c`].
    pub fn crc32c(&self) -> u32 {
        self.crc32c
    }

    /// How many bytes of the input were returned so far.
    pub fn consumed_bytes(&self) -> u64 {
        self.splitter.consumed_bytes()
    }

    /// From here on, each batch ends one record later than the rule says, and the last record is in a
    /// batch of its own if it would have fitted into the one before.
    ///
    /// For an input whose beginning is in the log in other batches than the rule makes. Their numbers
    /// don't match the rule's, and a later run has to notice that. It does: wherever the rule starts, it
    /// never makes two such batches in a row.
    pub fn end_late(&mut self) {
        self.late = true;
    }

    /// The next `records` records as one batch, regardless of the rule. Fewer at the end of the input
    /// or before an invalid record.
    ///
    /// # Errors
    /// As [`Batches::next_batch`].
    pub fn next_of(&mut self, records: u32) -> Result<Option<InputBatch>, InputError> {
        self.next_by(BatchRule { max_bytes: usize::MAX, max_records: records, eager: false })
    }

    /// The next batch, with at most this many records.
    ///
    /// # Errors
    /// As [`Batches::next_batch`].
    pub fn next_up_to(&mut self, records: u64) -> Result<Option<InputBatch>, InputError> {
        let max_records = records.min(self.rule.max_records.into()) as u32;
        self.next_by(BatchRule { max_records, ..self.rule })
    }

    fn next_by(&mut self, rule: BatchRule) -> Result<Option<InputBatch>, InputError> {
        let rule = std::mem::replace(&mut self.rule, rule);
        let batch = self.next_batch();
        self.rule = rule;
        batch
    }

    /// The next batch; `None` at the end of the input.
    ///
    /// # Errors
    /// [`InputError`], after all records before it were returned.
    pub fn next_batch(&mut self) -> Result<Option<InputBatch>, InputError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        let first_record = self.records;
        match self.fill() {
            Err(error) if self.builder.is_empty() => return Err(error),
            Err(error) => self.failed = Some(error),
            Ok(()) if self.builder.is_empty() => return Ok(None),
            Ok(()) => {}
        }
        let batch = std::mem::take(&mut self.builder).build();
        let batch = batch.expect("a builder that holds a record builds");
        let sequence = self.sequence;
        self.sequence += 1;
        self.crc32c = crc32c::crc32c_append(self.crc32c, batch.bytes());
        Ok(Some(InputBatch {
            sequence,
            first_record,
            records: batch.record_count(),
            keyed: self.keyed,
            input_end: self.splitter.consumed_bytes(),
            crc32c: self.crc32c,
            batch,
            notices: self.notices.take(),
        }))
    }

    /// Puts records into the builder until the batch is full or the input has no more.
    fn fill(&mut self) -> Result<(), InputError> {
        let headers = self.headers.iter();
        let header_bytes: usize =
            headers.map(|(name, value)| name.len() + value.len() + RECORD_OVERHEAD_BYTES).sum();
        let mut counted = 0;
        let mut late = self.late;
        loop {
            let records = self.builder.record_count();
            if self.rule.eager && records > 0 && !self.splitter.has_buffered() {
                return Ok(());
            }
            late &= (records as usize) < MAX_BATCH_RECORDS;
            // Before looking at the next record, which may have to be waited for.
            if records >= self.rule.max_records && !late {
                return Ok(());
            }
            if std::mem::take(&mut self.check_encoding) {
                self.refuse_unmarked_utf16()?;
            }
            let Some(piece) = self.splitter.peek()? else { return Ok(()) };
            counted += piece.len() + header_bytes + RECORD_OVERHEAD_BYTES;
            let full =
                records >= self.rule.max_records || (records > 0 && counted > self.rule.max_bytes);
            if full && !std::mem::take(&mut late) {
                return Ok(());
            }
            if self.late && !full && records > 0 && self.splitter.following()?.is_none() {
                return Ok(());
            }
            if !self.push()? {
                return Ok(());
            }
        }
    }

    /// Moves the piece that was peeked at into the builder. Returns `false` if the log's limit on a
    /// batch leaves it to the next one, which happens only next to a record of several MiB.
    fn push(&mut self) -> Result<bool, InputError> {
        let (location, framing) = (self.splitter.location(), self.splitter.framing());
        let place = || match framing.is_json() {
            true => location.to_string(),
            false => format!("{} {}", framing.unit(), location.line),
        };
        let invalid = |why| InputError::Record { location: place(), why };
        let piece = self.splitter.peek()?.expect("it was just peeked at");
        let mut record = self.form.record(piece, location).map_err(invalid)?;
        if self.needs_keys && record.record.key.is_none() {
            return Err(invalid("it lacks the separator, but a table needs a key".to_owned()));
        }
        record.record.headers.extend_from_slice(&self.headers);
        self.notices.check(location.line, piece, &record);
        let keyed = record.record.key.is_some();
        if let Err(refusal) = record.push_to(&mut self.builder) {
            return match refusal.limit() {
                Some(("MAX_BATCH_BYTES", _)) => Ok(false),
                Some(("MAX_RECORD_BYTES", _)) => {
                    Err(InputError::TooLarge { location: place(), refusal })
                }
                _ => Err(invalid(refusal.message().to_owned())),
            };
        }
        self.records += 1;
        self.keyed += u64::from(keyed);
        self.splitter.advance();
        Ok(true)
    }

    fn refuse_unmarked_utf16(&mut self) -> Result<(), InputError> {
        // Waits for one more byte only if the line looks like UTF-16 so far.
        let suspect = |line: Option<&[u8]>, next| {
            encoding::unmarked_utf16(
                line.filter(|line| compressed::format_of(line).is_none())?,
                next,
            )
        };
        if suspect(self.splitter.peek()?, Some(0)).is_none() {
            return Ok(());
        }
        let following = self.splitter.following()?;
        match suspect(self.splitter.peek()?, following) {
            Some(encoding) => Err(InputError::Encoding(encoding)),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
#[path = "batches_tests.rs"]
mod tests;
