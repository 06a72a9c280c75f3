//! The records of one Kafka batch, read in place.

use super::{
    Form,
    decompress::decompress,
    header::{HEADER_BYTES, Header, ZSTD},
};
use crate::{
    MAX_RECORD_HEADERS, Record, UnpackError,
    error::require,
    input::{Input, from_zigzag},
    zstd,
};

/// Reads the records of a batch. The batch is valid only if [`Self::read`] reaches its end.
#[derive(Debug)]
pub struct Records<'a> {
    batch: &'a [u8],
    header: Header,
    form: Form,
    decompressed_bytes: usize,
    rest: Input<'a>,
    /// The number of the next record.
    number: i32,
    max_timestamp_ms: i64,
    /// The headers of the latest record.
    headers: Vec<(&'a str, Option<&'a [u8]>)>,
}

/// A record without its headers.
struct Fields<'a> {
    attributes: u8,
    timestamp_delta: i64,
    offset_delta: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    padded: bool,
}

impl<'a> Records<'a> {
    /// Checks the header of exactly one batch, and decompresses its records into `scratch`.
    ///
    /// # Errors
    /// [`UnpackError::TooLarge`] if the records don't fit, and others if the batch is invalid.
    pub fn of(batch: &'a [u8], form: Form, scratch: &'a mut [u8]) -> Result<Self, UnpackError> {
        let header = Header::of(batch)?;
        header.check(batch)?;
        let records = decompress(header.codec(), form, &batch[HEADER_BYTES..], scratch)?;
        Ok(Self {
            batch,
            header,
            form,
            decompressed_bytes: records.len(),
            rest: Input(records),
            number: 0,
            max_timestamp_ms: i64::MIN,
            headers: Vec::new(),
        })
    }

    /// Returns the size of all records, in Kafka's format.
    #[must_use]
    pub fn decompressed_bytes(&self) -> usize {
        self.decompressed_bytes
    }

    /// Returns the next record, or `None` at the end.
    ///
    /// # Errors
    /// [`UnpackError::Malformed`] or [`UnpackError::Irregular`].
    pub fn read(&mut self) -> Result<Option<Record<'_>>, UnpackError> {
        let number = self.number;
        if number == self.header.records {
            if self.rest.is_empty() {
                return Ok(None);
            }
            let message = format!("the batch has more than the {number} records that it claims");
            return Err(UnpackError::Malformed(message));
        }
        let Some(fields) = self.fields() else {
            return Err(UnpackError::Malformed(match self.headers.len() > MAX_RECORD_HEADERS {
                true => format!(
                    "record {number} has more headers than the limit MAX_RECORD_HEADERS = \
                     {MAX_RECORD_HEADERS}"
                ),
                false => format!("record {number} of the batch is malformed"),
            }));
        };
        let (timestamp_ms, wrapped) =
            self.header.base_timestamp_ms.overflowing_add(fields.timestamp_delta);
        let in_order = fields.offset_delta == i64::from(number);
        self.form.require(in_order, "offset deltas are 0, 1, 2 and so on")?;
        self.form.require(fields.attributes == 0, "a record has no attributes")?;
        self.form.require(!fields.padded, "numbers have their shortest encoding")?;
        self.form.require(!wrapped, "a timestamp has 64 bits")?;
        self.number += 1;
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        Ok(Some(Record {
            key: fields.key,
            value: fields.value,
            headers: &self.headers,
            timestamp_ms: Some(timestamp_ms),
        }))
    }

    fn fields(&mut self) -> Option<Fields<'a>> {
        let mut padded = false;
        let mut record = Input(nullable(&mut self.rest, &mut padded)??);
        let [attributes] = record.array()?;
        let timestamp_delta = signed(&mut record, &mut padded)?;
        let offset_delta = signed(&mut record, &mut padded)?;
        let key = nullable(&mut record, &mut padded)?;
        let value = nullable(&mut record, &mut padded)?;
        let headers = usize::try_from(signed(&mut record, &mut padded)?).ok()?;
        self.headers.clear();
        for _ in 0..headers.min(MAX_RECORD_HEADERS + 1) {
            let name = std::str::from_utf8(nullable(&mut record, &mut padded)??).ok()?;
            self.headers.push((name, nullable(&mut record, &mut padded)?));
        }
        let fields = Fields { attributes, timestamp_delta, offset_delta, key, value, padded };
        (record.is_empty() && headers <= MAX_RECORD_HEADERS).then_some(fields)
    }

    /// Returns the batch as nodes store it: without a producer, flags, an offset and a leader's epoch, with the true
    /// highest timestamp, and with a zstd window that covers the records.
    ///
    /// # Panics
    /// Unless all records were read, in the [`Form::Regular`].
    #[must_use]
    pub fn normalized(&self) -> Vec<u8> {
        let complete = self.form == Form::Regular && self.number == self.header.records;
        assert!(complete, "only a batch that was found to be regular is normalized");
        let mut batch = self.batch.to_vec();
        if self.header.codec() == ZSTD {
            zstd::widen_window(&mut batch[HEADER_BYTES..], self.decompressed_bytes);
        }
        self.normalized_header().seal(&mut batch);
        batch
    }

    pub(super) fn check_normalized(&self) -> Result<(), UnpackError> {
        if self.header.codec() == ZSTD {
            zstd::check_window(&self.batch[HEADER_BYTES..], self.decompressed_bytes)?;
        }
        require(
            self.header == self.normalized_header(),
            "a header has the true highest timestamp, and no producer, flag, offset or epoch",
        )
    }

    fn normalized_header(&self) -> Header {
        Header {
            length: self.header.length,
            checksum: self.header.checksum,
            attributes: self.header.codec(),
            last_offset_delta: self.header.last_offset_delta,
            base_timestamp_ms: self.header.base_timestamp_ms,
            max_timestamp_ms: self.max_timestamp_ms,
            records: self.header.records,
            ..Header::EMPTY
        }
    }
}

/// Reads a number, and notes whether it has more bytes than it needs. Clients differ in how many they accept.
#[inline(always)]
fn signed(input: &mut Input<'_>, padded: &mut bool) -> Option<i64> {
    let before = input.0;
    if let Some((&byte, rest)) = before.split_first()
        && byte < 0x80
    {
        input.0 = rest;
        return Some(from_zigzag(u64::from(byte)));
    }
    let value = input.signed()?;
    *padded |= matches!(before[..before.len() - input.0.len()], [_, .., 0]);
    Some(value)
}

/// Reads bytes after their length, which is -1 for null.
#[inline(always)]
fn nullable<'a>(input: &mut Input<'a>, padded: &mut bool) -> Option<Option<&'a [u8]>> {
    match signed(input, padded)? {
        -1 => Some(None),
        length => input.take(usize::try_from(length).ok()?).map(Some),
    }
}
