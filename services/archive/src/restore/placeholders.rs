//! The records that stand in for lost ones, because a log has no holes.

use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use quorate_proto::v1::{Header, Record, RecordBatch, StoredBatch};

/// The header of a placeholder, and its key in a table.
const MARK: &str = "quorate-lost";

const BATCH_RECORDS: u64 = 1000;

/// Batches with these offsets. In a table they are deletions, and so add no row.
pub(super) fn batches(
    offsets: Range<u64>,
    timestamp_ms: u64,
    is_table: bool,
) -> impl Iterator<Item = StoredBatch> {
    let record = Record {
        key: is_table.then(|| Bytes::from_static(MARK.as_bytes())),
        deleted: is_table,
        headers: vec![Header { key: MARK.to_owned(), ..Header::default() }],
        ..Record::default()
    };
    let end = offsets.end;
    offsets.step_by(BATCH_RECORDS as usize).map(move |first_offset| {
        let count = BATCH_RECORDS.min(end - first_offset);
        let batch = RecordBatch { records: vec![record.clone(); count as usize] }.encode_to_vec();
        StoredBatch {
            first_offset,
            count: count as u32,
            timestamp_ms,
            batch_crc32c: crc32c::crc32c(&batch),
            batch: batch.into(),
            ..StoredBatch::default()
        }
    })
}
