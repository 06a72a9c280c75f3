//! A stored batch in Kafka's format: as its producer compressed it, or else converted.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use quorate_client::ReadBatch;

use super::log::{Log, signed};
use crate::{
    codec::{BatchWriter, Time, has_zstd, stored_records, write_verbatim},
    refusal::Refusal,
};

/// The size of a batch's header.
pub(super) const AROUND_BATCH: usize = 61;

/// The producer's bytes, if the consumer can get them. They have all records, even those that were trimmed.
fn verbatim<'a>(batch: &'a ReadBatch, log: &Log) -> Option<&'a Bytes> {
    let bytes = batch.kafka_batches()?;
    let offsets = batch.offsets();
    let is_whole = offsets.end - offsets.start == u64::from(batch.count());
    let is_understood = log.takes_zstd || !has_zstd(bytes);
    (is_whole && is_understood).then_some(bytes)
}

/// About how much [`write()`] adds.
pub(super) fn expected_bytes(batch: &ReadBatch, log: &Log) -> usize {
    let converted = batch.plain_len() + AROUND_BATCH + 4 * batch.count() as usize;
    verbatim(batch, log).map_or(converted, Bytes::len)
}

/// Writes the requested records of a batch.
pub(super) fn write(out: &mut Vec<u8>, batch: &ReadBatch, log: &Log) -> Result<(), Refusal> {
    let offsets = batch.offsets();
    let leader_epoch = log.partition.epochs.at(offsets.end.saturating_sub(1));
    if let Some(bytes) = verbatim(batch, log) {
        return write_verbatim(out, bytes, signed(offsets.start), leader_epoch);
    }
    let batch = batch.unpacked()?;
    let mut writer = BatchWriter::new(out, signed(offsets.start));
    writer.leader_epoch = leader_epoch;
    let mut records = stored_records(batch.bytes());
    for offset in batch.first_offset()..offsets.end {
        let record = records.next().unwrap_or_else(|| Err(lacks(offset)))?;
        if offset >= offsets.start {
            let time = Time::of(record.timestamp_ms, batch.timestamp_ms());
            writer.push_stored(signed(offset), time, &record);
        }
    }
    writer.finish();
    Ok(())
}

pub(super) fn lacks(offset: u64) -> Refusal {
    let message = format!("a stored batch lacks its record at offset {offset}");
    Refusal::new(ResponseError::UnknownServerError, message)
}
