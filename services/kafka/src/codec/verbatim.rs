//! Serving the compressed batches of producers as they are stored.

use kafka_protocol::ResponseError;
use quorate_packing::kafka::{self, ZSTD};

use crate::refusal::Refusal;

/// Appends stored Kafka batches to `out`, with consecutive offsets from `base_offset` on.
pub(crate) fn write_verbatim(
    out: &mut Vec<u8>,
    batches: &[u8],
    mut base_offset: i64,
    leader_epoch: i32,
) -> Result<(), Refusal> {
    out.reserve(batches.len());
    for batch in kafka::batches(batches) {
        let (header, batch) = batch.map_err(|error| {
            let message = format!("a stored batch can't be decoded: {error}");
            Refusal::new(ResponseError::CorruptMessage, message)
        })?;
        let start = out.len();
        out.extend_from_slice(batch);
        kafka::Header { base_offset, leader_epoch, ..header }.write(&mut out[start..]);
        base_offset += i64::from(header.records);
    }
    Ok(())
}

/// Whether one of these Kafka batches is compressed with zstd, which old consumers can't read.
pub(crate) fn has_zstd(batches: &[u8]) -> bool {
    kafka::batches(batches).any(|batch| batch.is_ok_and(|(header, _)| header.codec() == ZSTD))
}
