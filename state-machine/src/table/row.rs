//! A row of a table, and its stored forms.
//!
//! ```text
//! by key:               format u8 | offset varint | timestamp varint | the serialized record
//! by offset, listed:    whether it is a deletion u8 | timestamp varint | key
//! by offset, the whole: 2 u8 | timestamp varint | the serialized record
//! ```

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    batch::RecordView,
    codec::{Input, Malformed, Output, list, put_sized, put_varint, sized},
    types::{Offset, TimestampMs},
};

const FORMAT: u8 = 1;

/// Begins an entry by offset that has the record.
const WITH_RECORD: u8 = 2;

/// The header of a deletion that ends a row's time to live, in a topic of several partitions.
pub(super) const EXPIRED: &str = "quorate-expired";

/// The latest record of a key. It may be a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub key: Bytes,
    pub deleted: bool,
    /// Its own time to live, where 0 means that it never expires. `None`: the table's default.
    pub ttl_ms: Option<u64>,
    /// A serialized `quorate.v1.Record`, as it was appended.
    pub record: Bytes,
}

impl Row {
    /// Reads the key from a serialized record.
    ///
    /// # Errors
    /// [`Malformed`] if it is no record, or has no key.
    pub fn new(offset: Offset, timestamp: TimestampMs, record: Bytes) -> Result<Self, Malformed> {
        let (view, key) = parse(&record)?;
        let key = record.slice_ref(key);
        Ok(Self { offset, timestamp, key, deleted: view.deleted, ttl_ms: view.ttl_ms, record })
    }

    /// Whether it is a deletion that hides the key's older rows in the topic's other partitions. An expiry doesn't:
    /// such a row can be newer than the one that has expired.
    #[must_use]
    pub fn deletes_in_topic(&self) -> bool {
        let is_expiry = |view: RecordView<'_>| view.headers().any(|(name, _)| name == EXPIRED);
        self.deleted && !RecordView::of(&self.record).is_ok_and(is_expiry)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.record.len() + 16);
        out.push(FORMAT);
        put_varint(&mut out, self.offset.0);
        put_varint(&mut out, self.timestamp.0);
        out.extend_from_slice(&self.record);
        out.into()
    }

    pub(crate) fn decode(stored: &Bytes) -> Result<Self, Malformed> {
        let mut input = Input(stored);
        input.version(FORMAT)?;
        let (offset, timestamp) = (Offset(input.varint()?), TimestampMs(input.varint()?));
        Self::new(offset, timestamp, stored.slice_ref(input.0))
    }

    pub(crate) fn encode_by_offset(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.record.len() + 8);
        out.push(WITH_RECORD);
        put_varint(&mut out, self.timestamp.0);
        out.extend_from_slice(&self.record);
        out.into()
    }

    pub(crate) fn decode_by_offset(offset: Offset, stored: &Bytes) -> Result<Self, Malformed> {
        let mut input = Input(stored);
        input.version(WITH_RECORD)?;
        let timestamp = TimestampMs(input.varint()?);
        Self::new(offset, timestamp, stored.slice_ref(input.0))
    }

    /// Writes rows into a command.
    pub(crate) fn put_all(out: &mut impl Output, rows: &[Self]) {
        put_varint(out, rows.len() as u64);
        for row in rows {
            put_varint(out, row.offset.0);
            put_varint(out, row.timestamp.0);
            put_sized(out, &row.record);
        }
    }

    /// Reads them as slices of `entry`.
    pub(crate) fn read_all(entry: &Bytes, input: &mut Input<'_>) -> Result<Vec<Self>, Malformed> {
        list(input, |input| {
            let offset = Offset(input.varint()?);
            let timestamp = TimestampMs(input.varint()?);
            Self::new(offset, timestamp, entry.slice_ref(sized(input)?))
        })
    }

    /// What it adds to its table's digest.
    pub(crate) fn hash(&self) -> u128 {
        let at = u128::from(self.offset.0) << 64 | u128::from(self.timestamp.0);
        xxh3_128(&(xxh3_128(&self.record) ^ at).to_le_bytes())
    }

    /// The keys and bytes that it adds to its table.
    pub(crate) fn size(&self) -> (u64, u64) {
        if self.deleted { (0, 0) } else { (1, self.record.len() as u64) }
    }

    pub(crate) fn listing(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.key.len() + 8);
        out.push(u8::from(self.deleted));
        put_varint(&mut out, self.timestamp.0);
        out.extend_from_slice(&self.key);
        out.into()
    }
}

/// A row's record, and its key.
fn parse(record: &[u8]) -> Result<(RecordView<'_>, &[u8]), Malformed> {
    let view = RecordView::of(record).map_err(|_| Malformed("a row that is no record"))?;
    let key = view.key.ok_or(Malformed("a row without a valid key"))?;
    Ok((view, key))
}

/// What both forms of a row's entry by offset have.
pub(crate) struct Listing<'a> {
    pub deleted: bool,
    pub timestamp: TimestampMs,
    pub key: &'a [u8],
    /// Only such an entry can belong to a replaced row.
    pub has_record: bool,
}

impl<'a> Listing<'a> {
    pub(crate) fn has_record(stored: &[u8]) -> bool {
        stored.first() == Some(&WITH_RECORD)
    }

    pub(crate) fn decode(stored: &'a [u8]) -> Result<Self, Malformed> {
        let has_record = Self::has_record(stored);
        let mut input = Input(stored);
        if !has_record {
            let deleted = input.flag()?;
            let timestamp = TimestampMs(input.varint()?);
            return Ok(Self { deleted, timestamp, key: input.0, has_record });
        }
        input.version(WITH_RECORD)?;
        let timestamp = TimestampMs(input.varint()?);
        let (record, key) = parse(input.0)?;
        Ok(Self { deleted: record.deleted, timestamp, key, has_record })
    }
}
