//! Compression, for batches that a gateway has to write itself. It uses Kafka's default levels.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::{
    decompress::{SNAPPY_FRAMED, SNAPPY_VERSIONS},
    header::{GZIP, HEADER_BYTES, Header, LZ4, SNAPPY, ZSTD, batches},
};
use crate::{MAX_PLAIN_BYTES, zstd};

const ZSTD_LEVEL: i32 = 3;

/// The size that snappy-java uses.
const SNAPPY_BLOCK_BYTES: usize = 32 << 10;

/// Compresses regular, uncompressed batches whose headers have the true highest timestamp. The result is
/// [normalized](super::Records::normalized). `None` if the batches are invalid or too large for a node, or if `codec`
/// doesn't compress.
#[must_use]
pub fn compress(uncompressed: &[u8], codec: u16) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    for batch in batches(uncompressed) {
        let (header, batch) = batch.ok()?;
        let records = &batch[HEADER_BYTES..];
        if records.len() > MAX_PLAIN_BYTES {
            return None;
        }
        let start = out.len();
        out.resize(start + HEADER_BYTES, 0);
        match codec {
            GZIP => gzip(records, &mut out)?,
            SNAPPY => snappy(records, &mut out)?,
            LZ4 => lz4(records, &mut out)?,
            ZSTD => {
                let bound = zstd_safe::compress_bound(records.len());
                out.extend(zstd::compress_at(ZSTD_LEVEL, records, bound)?);
            }
            _ => return None,
        }
        let normalized = Header {
            attributes: codec,
            last_offset_delta: header.last_offset_delta,
            base_timestamp_ms: header.base_timestamp_ms,
            max_timestamp_ms: header.max_timestamp_ms,
            records: header.records,
            ..Header::EMPTY
        };
        normalized.seal(&mut out[start..]);
    }
    Some(out)
}

fn gzip(records: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut encoder = GzEncoder::new(out, Compression::default());
    encoder.write_all(records).ok()?;
    encoder.finish().ok().map(drop)
}

fn snappy(records: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.extend_from_slice(SNAPPY_FRAMED);
    out.extend_from_slice(&SNAPPY_VERSIONS);
    let mut encoder = snap::raw::Encoder::new();
    for content in records.chunks(SNAPPY_BLOCK_BYTES) {
        let block = encoder.compress_vec(content).ok()?;
        out.extend_from_slice(&(block.len() as u32).to_be_bytes());
        out.extend(block);
    }
    Some(())
}

fn lz4(records: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let frame = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(frame, out);
    encoder.write_all(records).ok()?;
    encoder.finish().ok().map(drop)
}
