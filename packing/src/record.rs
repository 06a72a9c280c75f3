//! Encodes a record from borrowed parts. The bytes are those that prost writes for the same message,
//! which would need an allocation for each part.

use crate::input::to_zigzag;

/// The number of the only field of a batch.
const RECORD: u8 = 1;

/// Numbers of the fields of a record.
const VALUE: u8 = 1;
const KEY: u8 = 2;
const HEADER: u8 = 3;
const DELETED: u8 = 4;
const TIMESTAMP: u8 = 5;
const NULL_VALUE: u8 = 6;

/// Numbers of the fields of a header.
const HEADER_NAME: u8 = 1;
const HEADER_VALUE: u8 = 2;
const HEADER_NULL_VALUE: u8 = 3;

/// Bytes of a bool that is true.
const FLAG_BYTES: usize = 2;

/// The limit on [`record_bytes`].
pub const MAX_RECORD_BYTES: usize = 10 << 20;

/// The same limit for entries below format level 15, which a node may still have to apply.
pub const MAX_SMALL_RECORD_BYTES: usize = 1 << 20;

/// The size of the largest plain batch that has only one record. The excess covers the record's framing.
pub const MAX_LARGE_BATCH_BYTES: usize = MAX_RECORD_BYTES + (64 << 10);

/// This many headers of a record count only with their names and values. Earlier releases allow no more, and every
/// record that they accept stays valid.
pub const FREE_HEADERS: usize = 64;

/// What each further header counts in addition. It covers the header's framing, so a stored record is hardly larger
/// than the limit, and it bounds the memory that a reader needs for empty headers.
pub const HEADER_OVERHEAD_BYTES: usize = 8;

/// The most headers of a record: as many empty ones as a small record can have. A decoded header takes several times
/// its counted size, so a large record gets no more.
pub const MAX_RECORD_HEADERS: usize = FREE_HEADERS + MAX_SMALL_RECORD_BYTES / HEADER_OVERHEAD_BYTES;

/// Returns the size of a record whose key, value and headers have `content_bytes` together.
#[must_use]
pub const fn record_bytes(content_bytes: usize, headers: usize) -> usize {
    content_bytes + headers.saturating_sub(FREE_HEADERS) * HEADER_OVERHEAD_BYTES
}

/// A record whose values may be null. A key with a null value is a deletion.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
    pub timestamp_ms: Option<i64>,
}

impl Record<'_> {
    /// Adds the record to a plain batch. Returns `false` instead if the batch would exceed `limit`.
    pub(crate) fn append_to(&self, batch: &mut Vec<u8>, limit: usize) -> bool {
        let length = self.encoded_len();
        let fits = batch.len() + field_len(length) <= limit;
        if fits {
            put_prefix(batch, RECORD, length);
            self.encode(batch);
        }
        fits
    }

    /// Returns how many bytes [`Self::encode`] writes.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| field_len(header_len(name, *value)));
        self.value.map_or(FLAG_BYTES, unless_empty_len)
            + self.key.map_or(0, |key| field_len(key.len()))
            + headers.sum::<usize>()
            + self.timestamp_ms.map_or(0, |time| 1 + varint_len(to_zigzag(time)))
    }

    /// Writes the message `quorate.v1.Record`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_unless_empty(out, VALUE, self.value.unwrap_or_default());
        if let Some(key) = self.key {
            put_prefix(out, KEY, key.len());
            out.extend_from_slice(key);
        }
        for (name, value) in self.headers {
            put_prefix(out, HEADER, header_len(name, *value));
            put_unless_empty(out, HEADER_NAME, name.as_bytes());
            match value {
                Some(value) => put_unless_empty(out, HEADER_VALUE, value),
                None => put_number(out, HEADER_NULL_VALUE, 1),
            }
        }
        if self.value.is_none() && self.key.is_some() {
            put_number(out, DELETED, 1);
        }
        if let Some(time) = &self.timestamp_ms {
            put_number(out, TIMESTAMP, to_zigzag(*time));
        }
        if self.value.is_none() && self.key.is_none() {
            put_number(out, NULL_VALUE, 1);
        }
    }
}

fn header_len(name: &str, value: Option<&[u8]>) -> usize {
    unless_empty_len(name.as_bytes()) + value.map_or(FLAG_BYTES, unless_empty_len)
}

fn unless_empty_len(content: &[u8]) -> usize {
    if content.is_empty() { 0 } else { field_len(content.len()) }
}

fn field_len(content: usize) -> usize {
    1 + varint_len(content as u64) + content
}

fn put_prefix(out: &mut Vec<u8>, field: u8, length: usize) {
    const LENGTH_DELIMITED: u8 = 2;
    out.push((field << 3) | LENGTH_DELIMITED);
    put_varint(out, length as u64);
}

fn put_number(out: &mut Vec<u8>, field: u8, number: u64) {
    out.push(field << 3);
    put_varint(out, number);
}

#[inline]
pub(crate) fn varint_len(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

#[inline]
pub(crate) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn put_unless_empty(out: &mut Vec<u8>, field: u8, content: &[u8]) {
    if !content.is_empty() {
        put_prefix(out, field, content.len());
        out.extend_from_slice(content);
    }
}
