//! A serialized `quorate.v1.RecordBatch`. It is checked in place, and neither decoded into messages
//! nor encoded again: the bytes that arrive are stored and sent back.
//!
//! `walk` reads and `encode` writes what every protobuf library writes for proto3. Anything that
//! two readers might understand differently is refused: unknown fields, duplicate fields, bytes
//! after the end.

mod body;
mod encode;
mod walk;

use bytes::Bytes;
pub use quorate_packing::{Packed, Packing};

pub(crate) use self::encode::of_serialized;
pub use self::{
    body::Body,
    encode::{RecordRef, encode},
    walk::{Headers, RecordView, Records, records},
};
use crate::{
    level::FormatLevel,
    limits::{LimitExceeded, check_batch_bytes, check_batch_records, check_large_batch_bytes},
    types::Batch,
};

/// Why bytes are not accepted as a batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// It has no records.
    #[error("an empty batch")]
    Empty,
    /// Something in it is too large.
    #[error(transparent)]
    Limit(#[from] LimitExceeded),
    /// The bytes are not a `RecordBatch`.
    #[error("no valid RecordBatch: {what} at byte {at}")]
    Malformed {
        /// What is wrong.
        what: &'static str,
        /// Bytes from the start of the batch.
        at: usize,
    },
    /// The bytes don't have the checksum that was sent with them: they were damaged on the way.
    #[error("the batch has CRC32C {actual:#010x}, not {expected:#010x} as stated")]
    Checksum {
        /// As stated by the sender.
        expected: u32,
        /// Of the bytes.
        actual: u32,
    },
}

/// What a batch has of the fields that records have from [`FormatLevel::V0_8`] on. The default: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    /// The latest of its records' own timestamps.
    pub latest_ms: Option<i64>,
    /// Every record has a timestamp.
    pub all_stamped: bool,
    /// See [`RecordView::has_nulls`].
    pub has_nulls: bool,
    /// A record has a time to live.
    pub has_ttl: bool,
    /// A record is over [`crate::limits::MAX_SMALL_RECORD_BYTES`].
    pub has_large_record: bool,
}

impl Fields {
    /// Those of a batch before its first record is added.
    pub(crate) fn before_records() -> Self {
        Self { all_stamped: true, ..Self::default() }
    }

    pub(crate) fn add(&mut self, record: &RecordView<'_>) {
        self.latest_ms = self.latest_ms.max(record.timestamp_ms);
        self.all_stamped &= record.timestamp_ms.is_some();
        self.has_nulls |= record.has_nulls;
        self.has_ttl |= record.ttl_ms.is_some();
        self.has_large_record |= record.is_large();
    }
}

/// Whether every record of a serialized batch deletes its key.
#[must_use]
pub fn only_deletes(batch: &[u8]) -> bool {
    records(batch).all(|record| record.is_ok_and(|record| record.deleted))
}

impl RecordView<'_> {
    /// The lowest level of a group that may hold the record's fields. Its size doesn't count here,
    /// because earlier releases apply copied rows of any size.
    #[must_use]
    pub(crate) fn level(&self) -> FormatLevel {
        if self.ttl_ms.is_some() {
            FormatLevel::V0_9
        } else if self.timestamp_ms.is_some() || self.has_nulls {
            FormatLevel::V0_8
        } else if self.deleted {
            FormatLevel::V0_7
        } else {
            FormatLevel::FIRST
        }
    }
}

impl Batch {
    /// The batch of a part that only checks conditions.
    #[must_use]
    pub fn empty() -> Self {
        Self {
            body: Body::Plain(Bytes::new()),
            sent_bytes: None,
            count: 0,
            crc32c: crc32c::crc32c(&[]),
            fields: Fields::default(),
        }
    }

    /// Checks `bytes` in one pass without copying them, and computes their CRC32C, which must equal
    /// `crc32c` if the sender gave one.
    ///
    /// # Errors
    /// [`BatchError`]. A wrong checksum is reported first, because other errors may result from it.
    pub fn validate(bytes: Bytes, crc32c: Option<u32>) -> Result<Self, BatchError> {
        Self::validate_noting_keys(bytes, crc32c, &mut false)
    }

    /// Like [`Self::validate`]. It sets `has_key` if a record has a key, which saves a second pass over the records.
    ///
    /// # Errors
    /// The same as [`Self::validate`].
    pub fn validate_noting_keys(
        bytes: Bytes,
        crc32c: Option<u32>,
        has_key: &mut bool,
    ) -> Result<Self, BatchError> {
        let actual = crc32c::crc32c(&bytes);
        if let Some(expected) = crc32c
            && expected != actual
        {
            return Err(BatchError::Checksum { expected, actual });
        }
        let mut count = 0;
        let mut fields = Fields::before_records();
        for record in records(&bytes) {
            let record = record?;
            record.check_limits()?;
            fields.add(&record);
            *has_key |= record.key.is_some();
            count += 1;
            check_batch_records(count)?;
        }
        match count == 1 && fields.has_large_record {
            true => check_large_batch_bytes(bytes.len())?,
            false => check_batch_bytes(bytes.len())?,
        }
        let body = Body::Plain(bytes);
        match u32::try_from(count) {
            Ok(0) => Err(BatchError::Empty),
            Ok(count) => Ok(Self { body, count, crc32c: actual, sent_bytes: None, fields }),
            Err(_) => unreachable!("MAX_BATCH_RECORDS fits 32 bits"),
        }
    }
}
