//! Encodes a record from borrowed parts. The bytes are those that prost writes for the same message,
//! which would need an allocation for each part.

use bytes::{BufMut, BytesMut};
use prost::encoding::{WireType, bool, encode_key, encode_varint, encoded_len_varint, sint64};

/// Numbers of the fields of a record.
const VALUE: u32 = 1;
const KEY: u32 = 2;
const HEADER: u32 = 3;
const DELETED: u32 = 4;
const TIMESTAMP: u32 = 5;
const NULL_VALUE: u32 = 6;

/// Numbers of the fields of a header.
const HEADER_NAME: u32 = 1;
const HEADER_VALUE: u32 = 2;
const HEADER_NULL_VALUE: u32 = 3;

/// Bytes of a bool that is true.
const FLAG_BYTES: usize = 2;

pub(crate) struct Borrowed<'a> {
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: &'a [(&'a str, Option<&'a [u8]>)],
    pub(crate) timestamp_ms: Option<i64>,
}

impl Borrowed<'_> {
    pub(crate) fn encoded_len(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| field_len(header_len(name, *value)));
        self.value.map_or(FLAG_BYTES, unless_empty_len)
            + self.key.map_or(0, |key| field_len(key.len()))
            + headers.sum::<usize>()
            + self.timestamp_ms.map_or(0, |time| sint64::encoded_len(TIMESTAMP, &time))
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_unless_empty(out, VALUE, self.value.unwrap_or_default());
        if let Some(key) = self.key {
            put_prefix(out, KEY, key.len());
            out.put_slice(key);
        }
        for (name, value) in self.headers {
            put_prefix(out, HEADER, header_len(name, *value));
            put_unless_empty(out, HEADER_NAME, name.as_bytes());
            match value {
                Some(value) => put_unless_empty(out, HEADER_VALUE, value),
                None => bool::encode(HEADER_NULL_VALUE, &true, out),
            }
        }
        if self.value.is_none() && self.key.is_some() {
            bool::encode(DELETED, &true, out);
        }
        if let Some(time) = &self.timestamp_ms {
            sint64::encode(TIMESTAMP, time, out);
        }
        if self.value.is_none() && self.key.is_none() {
            bool::encode(NULL_VALUE, &true, out);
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
    1 + encoded_len_varint(content as u64) + content
}

fn put_prefix(out: &mut BytesMut, field: u32, length: usize) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

fn put_unless_empty(out: &mut BytesMut, field: u32, content: &[u8]) {
    if !content.is_empty() {
        put_prefix(out, field, content.len());
        out.put_slice(content);
    }
}
