//! All that apply needs of a stored row in order to replace it.
//!
//! A batch of a few kilobytes can name gigabytes of rows, so their records don't stay in memory.
//!
//! ```text
//! format u8 | offset varint | timestamp varint | whether it is a deletion u8 | time to live option
//!           | bytes of the record varint | hash u128
//! ```

use bytes::Bytes;

use super::{Row, Table, layout::Place};
use crate::{
    codec::{Input, Malformed, put_option, put_varint},
    schedule,
    types::{Offset, TimestampMs},
};

/// Tells a head from a whole row.
const FORMAT: u8 = 2;

/// A record stays in memory if it has at most this many times the bytes of its successor. A topic
/// has to copy a record that is stored by key, and so needs no second read for an ordinary update.
const KEPT_PER_NEW_BYTE: usize = 4;

/// A stored row, perhaps without its record.
#[derive(Clone)]
pub(crate) struct RowHead {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    /// Empty for a replaced row that was read without its record.
    pub key: Bytes,
    pub deleted: bool,
    /// In the stored head of a schedule's row, this is its delay even if the record states a date.
    pub ttl_ms: Option<u64>,
    pub record_bytes: u64,
    /// See [`Row::hash`].
    pub hash: u128,
    pub place: Place,
    record: Option<Bytes>,
}

impl RowHead {
    /// Keeps all of `row`.
    pub(crate) fn of(row: &Row, place: Place) -> Self {
        Self {
            offset: row.offset,
            timestamp: row.timestamp,
            key: row.key.clone(),
            deleted: row.deleted,
            ttl_ms: row.ttl_ms,
            record_bytes: row.record.len() as u64,
            hash: row.hash(),
            place,
            record: Some(row.record.clone()),
        }
    }

    /// The head as `table` stores it, so that replacing a large scheduled record needn't read it.
    pub(crate) fn in_table(row: &Row, place: Place, table: &Table) -> Self {
        let mut this = Self::of(row, place);
        if table.limits.schedule && !row.deleted {
            this.ttl_ms = Some(schedule::record::delay_ms(row));
        }
        this
    }

    /// Keeps an amount of the row that depends only on the size of its successor.
    pub(super) fn before(self, successor: &Row) -> Self {
        assert!(self.key == successor.key, "a row is replaced by a record of its key");
        if self.record_bytes <= (KEPT_PER_NEW_BYTE * successor.record.len()) as u64 {
            return self;
        }
        // The row's own key is a slice of its record, and would keep all of it.
        Self { key: successor.key.clone(), record: None, ..self }
    }

    /// The row, if its record was kept.
    pub(super) fn kept(&self) -> Option<Row> {
        Some(Row {
            record: self.record.clone()?,
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.clone(),
            deleted: self.deleted,
            ttl_ms: self.ttl_ms,
        })
    }

    /// See [`Row::size`].
    pub(super) fn size(&self) -> (u64, u64) {
        if self.deleted { (0, 0) } else { (1, self.record_bytes) }
    }

    /// Whether these stored bytes are a head, and not a whole row.
    pub(crate) fn is_head(stored: &[u8]) -> bool {
        stored.first() == Some(&FORMAT)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(48);
        out.push(FORMAT);
        put_varint(&mut out, self.offset.0);
        put_varint(&mut out, self.timestamp.0);
        out.push(u8::from(self.deleted));
        put_option(&mut out, self.ttl_ms);
        put_varint(&mut out, self.record_bytes);
        out.extend_from_slice(&self.hash.to_le_bytes());
        out.into()
    }

    /// Reads a head, or a whole row, that is stored for the user's `key`.
    pub(crate) fn decode(stored: &Bytes, key: &[u8], is_apart: bool) -> Result<Self, Malformed> {
        let place = Place { is_by_offset: Self::is_head(stored), is_apart };
        if !place.is_by_offset {
            return Ok(Self::of(&Row::decode(stored)?, place));
        }
        let mut input = Input(&stored[1..]);
        let this = Self {
            offset: Offset(input.varint()?),
            timestamp: TimestampMs(input.varint()?),
            deleted: input.flag()?,
            ttl_ms: input.option()?,
            record_bytes: input.varint()?,
            hash: u128::from_le_bytes(input.array()?),
            key: Bytes::copy_from_slice(key),
            place,
            record: None,
        };
        input.end().map(|()| this)
    }
}
