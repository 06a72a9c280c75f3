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
    ambiguous::{Ambiguous, Reading},
    encoding::without_carriage_return,
    record::Form,
    split::{SplitError, Splitter},
    values::SyntaxError,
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
}

/// Why there is no next batch.
#[derive(Debug, thiserror::Error)]
pub enum InputError {
    /// The input can't be read or divided into records.
    #[error(transparent)]
    Split(#[from] SplitError),
    /// It doesn't even begin like JSON.
    #[error("{error}")]
    NotJson {
        /// What the parser has found.
        error: SyntaxError,
        /// Whether a field was named as the key.
        has_key_field: bool,
    },
    /// A line may mean something else than its record.
    #[error("line {line}: {why}")]
    Ambiguous {
        /// Its number, from 1.
        line: u64,
        /// What makes it ambiguous.
        why: Ambiguous,
    },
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
        match self {
            Self::Ambiguous { why, .. } => Some(why.advice()),
            Self::Split(SplitError::Encoding(error)) => {
                Some(error.get_ref()?.downcast_ref::<Ambiguous>()?.advice())
            }
            Self::NotJson { has_key_field, .. } => {
                let for_text = match has_key_field {
                    true => "replace --key-field with --key-separator",
                    false => "use --format lines, with --key-separator if it has keys",
                };
                Some(format!("for CSV, use --format csv; for text, {for_text}"))
            }
            _ => None,
        }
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
    reading: Reading,
    /// See [`Batches::end_late`].
    late: bool,
    /// Added to each record.
    headers: Vec<(String, Bytes)>,
    builder: BatchBuilder,
    sequence: u64,
    records: u64,
    keyed: u64,
    crc32c: u32,
    /// The error after the batch that was returned last.
    failed: Option<InputError>,
}

impl<'a> Batches<'a> {
    /// Starts where `splitter` is. If lines have a key separator, blank ones are skipped.
    pub fn new(mut splitter: Splitter<Reader<'a>>, form: Form, rule: BatchRule) -> Self {
        assert!(rule.max_bytes > 0 && rule.max_records > 0, "a batch holds at least one record");
        if form.separator().is_some() {
            splitter.skip_blank_lines();
        }
        Self {
            splitter,
            form,
            rule,
            reading: Reading::Exact,
            late: false,
            headers: Vec::new(),
            builder: BatchBuilder::default(),
            sequence: 0,
            records: 0,
            keyed: 0,
            crc32c: 0,
            failed: None,
        }
    }

    /// Reads the pieces like this, instead of exactly.
    #[must_use]
    pub fn with_reading(self, reading: Reading) -> Self {
        Self { reading, ..self }
    }

    /// Adds these headers to each record, after its own.
    #[must_use]
    pub fn with_headers(self, headers: Vec<(String, Bytes)>) -> Self {
        Self { headers, ..self }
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
        }))
    }

    /// Puts records into the builder until the batch is full or the input has no more.
    fn fill(&mut self) -> Result<(), InputError> {
        let headers = self.headers.iter();
        let header_bytes: usize =
            headers.map(|(name, value)| name.len() + value.len() + RECORD_OVERHEAD_BYTES).sum();
        let mut counted = 0;
        let mut late = self.late;
        let has_key_field = matches!(self.form, Form::Document(Some(_)));
        let explain = |error| match error {
            SplitError::Json(error) if error.is_other_format => {
                InputError::NotJson { error, has_key_field }
            }
            other => other.into(),
        };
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
            let Some(piece) = self.splitter.peek().map_err(explain)? else { return Ok(()) };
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
        let piece = match self.reading {
            Reading::Exact => piece,
            Reading::Lines | Reading::PresumedLines => without_carriage_return(piece),
        };
        let mut record = self.form.record(piece, location).map_err(invalid)?;
        let ambiguous = |why| InputError::Ambiguous { line: location.line, why };
        if self.records == 0 {
            self.reading.check_first(&record.record).map_err(ambiguous)?;
        }
        if let Some(separator) = self.form.separator() {
            self.reading.check_keyed(&record.record, separator).map_err(ambiguous)?;
        }
        record.record.headers.extend_from_slice(&self.headers);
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
}

#[cfg(test)]
#[path = "batches_tests.rs"]
mod tests;
