//! What apply keeps of a stored row until it replaces the row.
//!
//! A batch of a few kilobytes can name gigabytes of rows, so their records don't stay in memory.

use bytes::Bytes;

use super::Row;
use crate::types::{Offset, TimestampMs};

/// A record stays in memory if it has at most this many times the bytes of its successor. A topic
/// has to copy the record, and so needs no second read for an ordinary update.
const KEPT_PER_NEW_BYTE: usize = 4;

/// A stored row, perhaps without its record.
pub(crate) struct OldRow {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub key: Bytes,
    pub deleted: bool,
    pub ttl_ms: Option<u64>,
    /// See [`Row::size`].
    pub size: (u64, u64),
    /// See [`Row::hash`].
    pub hash: u128,
    record: Option<Bytes>,
}

impl OldRow {
    /// Keeps all of `row`.
    pub(super) fn whole(row: &Row) -> Self {
        Self {
            offset: row.offset,
            timestamp: row.timestamp,
            key: row.key.clone(),
            deleted: row.deleted,
            ttl_ms: row.ttl_ms,
            size: row.size(),
            hash: row.hash(),
            record: Some(row.record.clone()),
        }
    }

    /// Keeps an amount of `row` that depends only on the size of its successor.
    pub(super) fn before(row: &Row, successor: &Row) -> Self {
        assert!(row.key == successor.key, "a row is replaced by a record of its key");
        let whole = Self::whole(row);
        if row.record.len() <= KEPT_PER_NEW_BYTE * successor.record.len() {
            return whole;
        }
        // The row's own key is a slice of its record, and would keep all of it.
        Self { key: successor.key.clone(), record: None, ..whole }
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
}
