//! Reads a batch in place.

use super::{
    BatchError,
    encode::{put_field, put_unless_empty},
};
use crate::limits::{LimitExceeded, MAX_SMALL_RECORD_BYTES, check_record};

/// Tag bytes: field number and wire type LEN. All fields with bytes have these.
pub(super) const FIELD_1: u8 = 0x0a;
pub(super) const FIELD_2: u8 = 0x12;
pub(super) const FIELD_3: u8 = 0x1a;

/// Field 4 of a record, a bool. Only `true` is ever written.
pub(super) const DELETED: [u8; 2] = [0x20, 1];

/// The tag of field 5 of a record, a sint64.
const TIMESTAMP: u8 = 0x28;

/// The tag of field 7 of a record, a uint64.
const TTL: u8 = 0x38;

/// Field 6 of a record and field 3 of a header, bools like [`DELETED`].
const NULL_VALUE: [u8; 2] = [0x30, 1];
const NULL_HEADER_VALUE: [u8; 2] = [0x18, 1];

/// Longest length prefix, bytes. No length in a batch needs more than 32 bits.
const MAX_LENGTH_BYTES: usize = 5;

/// The part of a batch that is still to be read.
#[derive(Clone, Copy, Debug)]
struct Cursor<'a> {
    rest: &'a [u8],
    /// Where `rest` begins, bytes from the start of the batch.
    at: usize,
}

impl<'a> Cursor<'a> {
    fn malformed<T>(&self, what: &'static str) -> Result<T, BatchError> {
        Err(BatchError::Malformed { what, at: self.at })
    }

    fn take(&mut self, n: usize) -> Option<Cursor<'a>> {
        let (head, rest) = self.rest.split_at_checked(n)?;
        let taken = Cursor { rest: head, at: self.at };
        *self = Cursor { rest, at: self.at + n };
        Some(taken)
    }

    fn length(&mut self) -> Result<usize, BatchError> {
        let mut value = 0_u64;
        for (i, byte) in self.rest.iter().take(MAX_LENGTH_BYTES).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * i);
            if byte & 0x80 == 0 {
                let skip = i + 1;
                self.rest = &self.rest[skip..];
                self.at += skip;
                return match usize::try_from(value) {
                    Ok(length) => Ok(length),
                    Err(_) => self.malformed("a length beyond memory"),
                };
            }
        }
        self.malformed("an unfinished or oversized length")
    }

    /// Skips `flag` if it is next, and returns whether it was.
    fn flag(&mut self, flag: [u8; 2]) -> bool {
        let rest = self.rest.strip_prefix(&flag);
        if let Some(rest) = rest {
            *self = Cursor { rest, at: self.at + flag.len() };
        }
        rest.is_some()
    }

    /// Reads the number with this tag if it is next.
    fn number(&mut self, tag: u8, otherwise: &'static str) -> Result<Option<u64>, BatchError> {
        let Some(rest) = self.rest.strip_prefix(&[tag]) else { return Ok(None) };
        let mut number = 0_u64;
        for (i, byte) in rest.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7f) << (7 * i);
            // The tenth byte holds one bit.
            if *byte < if i == 9 { 2 } else { 0x80 } {
                *self = Cursor { rest: &rest[i + 1..], at: self.at + i + 2 };
                return Ok(Some(number));
            }
        }
        self.malformed(otherwise)
    }

    /// Reads a record's timestamp if it is next.
    fn timestamp(&mut self) -> Result<Option<i64>, BatchError> {
        let zigzag = self.number(TIMESTAMP, "an unfinished or oversized timestamp")?;
        Ok(zigzag.map(|zigzag| (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()))
    }

    /// Reads a record's time to live if it is next.
    fn ttl(&mut self) -> Result<Option<u64>, BatchError> {
        self.number(TTL, "an unfinished or oversized time to live")
    }

    /// The next field: its tag byte and content. `None` at the end.
    fn field(&mut self) -> Result<Option<(u8, Cursor<'a>)>, BatchError> {
        let Some((tag, rest)) = self.rest.split_first() else { return Ok(None) };
        // Another wire type: no length follows.
        if tag & 0x07 != FIELD_1 & 0x07 {
            return self.malformed("an unknown field");
        }
        let mut after = Cursor { rest, at: self.at + 1 };
        let length = after.length()?;
        match after.take(length) {
            Some(content) => {
                *self = after;
                Ok(Some((*tag, content)))
            }
            None => self.malformed("a length beyond the end"),
        }
    }
}

/// Iterates the records of a serialized batch. An error ends the iteration.
#[must_use]
pub fn records(batch: &[u8]) -> Records<'_> {
    Records { left: Cursor { rest: batch, at: 0 } }
}

/// See [`records`].
#[derive(Clone, Debug)]
pub struct Records<'a> {
    left: Cursor<'a>,
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let start = self.left;
        let result = match self.left.field() {
            Ok(None) => return None,
            Ok(Some((FIELD_1, content))) => RecordView::parse(content),
            Ok(Some(_)) => start.malformed("an unknown field of RecordBatch"),
            Err(error) => Err(error),
        };
        if result.is_err() {
            self.left.rest = &[];
        }
        Some(result)
    }
}

/// One record, borrowed from its batch. Its bytes have been checked.
#[derive(Clone, Copy, Debug)]
pub struct RecordView<'a> {
    /// The value; may be empty.
    pub value: &'a [u8],
    /// The key, if there is one.
    pub key: Option<&'a [u8]>,
    /// Whether it deletes its key. Then it has a key, and no value.
    pub deleted: bool,
    /// The writer's time for it.
    pub timestamp_ms: Option<i64>,
    /// See [`crate::table::Row::ttl_ms`].
    pub ttl_ms: Option<u64>,
    /// Whether it has no key and a null value, or a header with a null value.
    pub has_nulls: bool,
    /// Number of headers.
    header_count: usize,
    /// Keys and values of all headers.
    header_bytes: usize,
    content: Cursor<'a>,
}

impl<'a> RecordView<'a> {
    /// Reads one serialized record.
    pub(crate) fn of(record: &'a [u8]) -> Result<Self, BatchError> {
        Self::parse(Cursor { rest: record, at: 0 })
    }

    /// The serialized record.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        self.content.rest
    }

    fn parse(content: Cursor<'a>) -> Result<Self, BatchError> {
        let (mut value, mut key, mut deleted) = (None, None, false);
        let (mut timestamp_ms, mut null_value, mut null_header) = (None, false, false);
        let (mut header_count, mut header_bytes) = (0, 0);
        let mut ttl_ms = None;
        let mut left = content;
        loop {
            let start = left;
            let repeated = if left.flag(DELETED) {
                Some(std::mem::replace(&mut deleted, true))
            } else if left.flag(NULL_VALUE) {
                Some(std::mem::replace(&mut null_value, true))
            } else if let Some(ttl) = left.ttl()? {
                Some(ttl_ms.replace(ttl).is_some())
            } else {
                left.timestamp()?.map(|time| timestamp_ms.replace(time).is_some())
            };
            match repeated {
                Some(true) => return start.malformed("a duplicate field of Record"),
                Some(false) => continue,
                None => {}
            }
            let Some((tag, field)) = left.field()? else { break };
            let slot = match tag {
                FIELD_1 => &mut value,
                FIELD_2 => &mut key,
                FIELD_3 => {
                    let ((key, value), is_null) = header(field)?;
                    null_header |= is_null;
                    header_count += 1;
                    header_bytes += key.len() + value.len();
                    continue;
                }
                _ => return start.malformed("an unknown field of Record"),
            };
            if slot.replace(field.rest).is_some() {
                return start.malformed("a duplicate field of Record");
            }
        }
        let value = value.unwrap_or_default();
        if deleted && key.is_none() {
            return content.malformed("a record that deletes no key");
        }
        if deleted && !value.is_empty() {
            return content.malformed("a record that deletes its key and has a value");
        }
        if deleted && ttl_ms.is_some() {
            return content.malformed("a record that deletes its key and has a time to live");
        }
        if null_value && (key.is_some() || !value.is_empty()) {
            return content.malformed("a record that has a null value, and a key or a value");
        }
        let has_nulls = null_value || null_header;
        Ok(Self {
            value,
            key,
            deleted,
            timestamp_ms,
            ttl_ms,
            has_nulls,
            header_count,
            header_bytes,
            content,
        })
    }

    /// The headers, in order.
    #[must_use]
    pub fn headers(&self) -> Headers<'a> {
        Headers { left: self.content }
    }

    /// The batch of this record with another key, and without its time to live and the headers with
    /// these names. The record must have a key and a value.
    pub(crate) fn rekeyed(&self, key: Option<&[u8]>, without_headers: &[&str]) -> Vec<u8> {
        const CHECKED: &str = "the record has been checked";
        assert!(self.key.is_some() && !self.deleted, "only a row that exists gets another key");
        let mut record = Vec::with_capacity(self.content.rest.len());
        put_unless_empty(&mut record, FIELD_1, self.value);
        key.into_iter().for_each(|key| put_field(&mut record, FIELD_2, key));
        let mut timestamp: &[u8] = &[];
        let mut left = self.content;
        while !left.rest.is_empty() {
            let before = left.rest;
            if left.timestamp().expect(CHECKED).is_some() {
                timestamp = &before[..before.len() - left.rest.len()];
            } else if left.ttl().expect(CHECKED).is_none()
                && let Some((FIELD_3, field)) = left.field().expect(CHECKED)
            {
                let ((name, _), _) = header(field).expect(CHECKED);
                if !without_headers.contains(&name) {
                    put_field(&mut record, FIELD_3, field.rest);
                }
            }
        }
        record.extend_from_slice(timestamp);
        let mut batch = Vec::with_capacity(record.len() + 1 + MAX_LENGTH_BYTES);
        put_field(&mut batch, FIELD_1, &record);
        batch
    }

    /// Whether the record is over [`MAX_SMALL_RECORD_BYTES`], so that its batch has a form of its own.
    pub(super) fn is_large(&self) -> bool {
        let content_bytes = self.value.len() + self.key.map_or(0, <[u8]>::len) + self.header_bytes;
        quorate_packing::record_bytes(content_bytes, self.header_count) > MAX_SMALL_RECORD_BYTES
    }

    /// Checks the record's sizes.
    pub(super) fn check_limits(&self) -> Result<(), LimitExceeded> {
        let key = self.key.map_or(0, <[u8]>::len);
        check_record(self.value.len(), key, self.header_count, self.header_bytes)
    }
}

/// The key and the value of a header.
type Header<'a> = (&'a str, &'a [u8]);

/// A header, and whether its value is null.
fn header(content: Cursor<'_>) -> Result<(Header<'_>, bool), BatchError> {
    let (mut key, mut value, mut is_null) = (None, None, false);
    let mut left = content;
    loop {
        let start = left;
        if left.flag(NULL_HEADER_VALUE) {
            if std::mem::replace(&mut is_null, true) {
                return start.malformed("a duplicate field of Header");
            }
            continue;
        }
        let Some((tag, field)) = left.field()? else { break };
        let slot = match tag {
            FIELD_1 => &mut key,
            FIELD_2 => &mut value,
            _ => return start.malformed("an unknown field of Header"),
        };
        if slot.replace(field.rest).is_some() {
            return start.malformed("a duplicate field of Header");
        }
    }
    let value = value.unwrap_or_default();
    if is_null && !value.is_empty() {
        return content.malformed("a header that has a null value and a value");
    }
    match std::str::from_utf8(key.unwrap_or_default()) {
        Ok(key) => Ok(((key, value), is_null)),
        Err(_) => content.malformed("a header key that is not UTF-8"),
    }
}

/// Iterates the headers of a record: key and value. A null value is empty.
#[derive(Clone, Debug)]
pub struct Headers<'a> {
    left: Cursor<'a>,
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a str, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        const CHECKED: &str = "the record has been checked";
        loop {
            let is_flag = self.left.flag(DELETED) || self.left.flag(NULL_VALUE);
            if is_flag
                || self.left.timestamp().expect(CHECKED).is_some()
                || self.left.ttl().expect(CHECKED).is_some()
            {
                continue;
            }
            let (tag, field) = self.left.field().expect(CHECKED)?;
            if tag == FIELD_3 {
                return Some(header(field).expect(CHECKED).0);
            }
        }
    }
}
