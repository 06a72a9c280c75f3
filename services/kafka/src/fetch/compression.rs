//! Compressing the records of compacted topics for their consumers. Tables store them plain.

use kafka_protocol::ResponseError;
use quorate_client::ReadHeader;
use quorate_packing::kafka::{GZIP, UNCOMPRESSED, ZSTD, compress_answer};

use super::log::Log;
use crate::refusal::Refusal;

/// Compressing more than this would hold up other tasks.
const INLINE_BYTES: usize = 16 << 10;

/// The codec for what was read under this header.
///
/// A table doesn't know its producers' codecs. Only gzip needs no further library in any client.
pub(super) fn codec(log: &Log, header: &ReadHeader) -> u16 {
    let is_table = header.rows_from.is_some();
    match log.partition.rules.codec {
        Some(ZSTD) if is_table && !log.takes_zstd => GZIP,
        Some(codec) if is_table => codec,
        None if header.sent_compressed => GZIP,
        _ => UNCOMPRESSED,
    }
}

pub(super) async fn compress(batches: Vec<u8>, codec: u16) -> Result<Vec<u8>, Refusal> {
    if codec == UNCOMPRESSED {
        return Ok(batches);
    }
    let is_small = batches.len() <= INLINE_BYTES;
    let work = move || compress_answer(&batches, codec);
    let stopping = |_| Refusal::new(ResponseError::RequestTimedOut, "the gateway is stopping");
    let compressed = match is_small {
        true => work(),
        false => tokio::task::spawn_blocking(work).await.map_err(stopping)?,
    };
    let failed = || Refusal::new(ResponseError::UnknownServerError, "can't compress an answer");
    compressed.ok_or_else(failed)
}
