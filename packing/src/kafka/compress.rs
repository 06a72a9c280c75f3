//! Compression, for batches that a gateway has to write itself. It uses Kafka's default levels.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use super::{
    decompress::{SNAPPY_FRAMED, SNAPPY_VERSIONS},
    header::{GZIP, HEADER_BYTES, Header, LZ4, SNAPPY, UNCOMPRESSED, ZSTD, batches},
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
        add_batch(records, codec, Compression::default(), &mut out)?;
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

/// Compresses the batches of an answer, and keeps their offsets and times. A batch stays as it is if
/// it is compressed already, or would not shrink. `None` if the batches are invalid, or `codec` doesn't compress.
#[must_use]
pub fn compress_answer(answer: &[u8], codec: u16) -> Option<Vec<u8>> {
    /// Setting a codec up costs more than it saves on fewer bytes.
    const MIN_BYTES: usize = 1024;
    /// This is done for every consumer, so it has to be quick.
    const GZIP_LEVEL: Compression = Compression::new(2);
    let mut out = Vec::new();
    for batch in batches(answer) {
        let (header, batch) = batch.ok()?;
        let start = out.len();
        if header.codec() == UNCOMPRESSED && batch.len() >= MIN_BYTES {
            add_batch(&batch[HEADER_BYTES..], codec, GZIP_LEVEL, &mut out)?;
            if out.len() - start < batch.len() {
                Header { attributes: header.attributes | codec, ..header }.seal(&mut out[start..]);
                continue;
            }
        }
        out.truncate(start);
        out.extend_from_slice(batch);
    }
    Some(out)
}

/// Appends space for a header, and the compressed records.
fn add_batch(records: &[u8], codec: u16, gzip_level: Compression, out: &mut Vec<u8>) -> Option<()> {
    out.resize(out.len() + HEADER_BYTES, 0);
    match codec {
        GZIP => gzip(records, gzip_level, out),
        SNAPPY => snappy(records, out),
        LZ4 => lz4(records, out),
        ZSTD => {
            let bound = zstd_safe::compress_bound(records.len());
            out.extend(zstd::compress_at(ZSTD_LEVEL, records, bound)?);
            Some(())
        }
        _ => None,
    }
}

fn gzip(records: &[u8], level: Compression, out: &mut Vec<u8>) -> Option<()> {
    let mut encoder = GzEncoder::new(out, level);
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
