//! Builds a [`RowBatch`] without decoding its records.

use prost::encoding::{WireType, encode_key, encode_varint};

use crate::v1::RowBatch;

/// The number of the field `RecordBatch.records`.
const RECORDS: u32 = 1;

/// The most that a field's key and length add to a record.
const AROUND_RECORD: usize = 6;

impl RowBatch {
    /// Each row is its offset, its timestamp and its serialized record.
    pub fn of<'a>(rows: impl Iterator<Item = (u64, u64, &'a [u8])> + Clone) -> Self {
        let bytes = rows.clone().map(|(.., record)| record.len() + AROUND_RECORD).sum();
        let mut records = Vec::with_capacity(bytes);
        let mut batch = Self::default();
        for (offset, timestamp_ms, record) in rows {
            batch.offsets.push(offset);
            batch.timestamps_ms.push(timestamp_ms);
            encode_key(RECORDS, WireType::LengthDelimited, &mut records);
            encode_varint(record.len() as u64, &mut records);
            records.extend_from_slice(record);
        }
        Self { records: records.into(), ..batch }
    }
}
