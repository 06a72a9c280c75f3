//! Batches for the tests.

use std::io::Write;

use bytes::Bytes;
use quorate_packing::{Packed, Packing, UnpackError, kafka::*};

use crate::allocations;

pub const PLAIN: &[u8] = include_bytes!("golden/plain");
pub const FRAME: &[u8] = include_bytes!("golden/libzstd.zstd");
pub const UNCOMPRESSED_BATCH: &[u8] = include_bytes!("golden/uncompressed");
pub const JOINED: &[u8] = include_bytes!("golden/joined.kafka");
pub const LZ4_CHECKED: &[u8] = include_bytes!("golden/lz4-checked.kafka");
pub const ZSTD_STREAMED: &[u8] = include_bytes!("golden/zstd-streamed.kafka");
pub const GOLDEN: [&[u8]; 7] = [
    include_bytes!("golden/gzip.kafka"),
    include_bytes!("golden/snappy.kafka"),
    include_bytes!("golden/snappy-framed.kafka"),
    include_bytes!("golden/lz4.kafka"),
    LZ4_CHECKED,
    include_bytes!("golden/zstd.kafka"),
    ZSTD_STREAMED,
];

pub const CODECS: [u16; 4] = [GZIP, SNAPPY, LZ4, ZSTD];

/// Unpacks, and asserts that the stated size has bounded the memory.
pub fn unpack(packing: Packing, bytes: &[u8], stated: usize) -> Result<Bytes, UnpackError> {
    let packed = Packed::new(packing, Bytes::copy_from_slice(bytes), stated as u32);
    let (result, allocated) = allocations::measure(|| packed.unpack());
    let allowed = stated.saturating_mul(13).min(8 << 20) + (256 << 10);
    assert!(allocated <= allowed, "{allocated} bytes were allocated for a batch of {stated}");
    result
}

pub fn compress(codec: u16, content: &[u8]) -> Vec<u8> {
    match codec {
        GZIP => {
            let mut encoder =
                flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(content).unwrap();
            encoder.finish().unwrap()
        }
        SNAPPY => snap::raw::Encoder::new().compress_vec(content).unwrap(),
        LZ4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(content).unwrap();
            encoder.finish().unwrap()
        }
        _ => {
            let mut frame = vec![0; zstd_safe::compress_bound(content.len())];
            let length = zstd_safe::compress(&mut frame[..], content, 1).unwrap();
            frame[..length].to_vec()
        }
    }
}

pub fn golden_records() -> &'static [u8] {
    &UNCOMPRESSED_BATCH[HEADER_BYTES..]
}

/// A batch with the header of the golden ones.
pub fn with_body(codec: u16, body: &[u8]) -> Vec<u8> {
    let mut batch = [&UNCOMPRESSED_BATCH[..HEADER_BYTES], body].concat();
    Header { attributes: codec, ..Header::of(&batch).unwrap() }.seal(&mut batch);
    batch
}

/// Changes the compressed records of a batch, and corrects its length and checksum.
pub fn changed(batch: &[u8], change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut body = batch[HEADER_BYTES..].to_vec();
    change(&mut body);
    with_body(Header::of(batch).unwrap().codec(), &body)
}

/// What the gateway makes of a batch.
pub struct Converted {
    pub plain: Vec<u8>,
    /// Empty with [`Form::Any`].
    pub normalized: Vec<u8>,
}

pub fn convert(batch: &[u8], form: Form) -> Result<Converted, UnpackError> {
    let mut scratch = vec![0; 32 << 10];
    let mut records = Records::of(batch, form, &mut scratch)?;
    let mut plain = Vec::new();
    while let Some(record) = records.read()? {
        plain.push(0x0a);
        let mut length = record.encoded_len();
        while length >= 0x80 {
            plain.push(length as u8 | 0x80);
            length >>= 7;
        }
        plain.push(length as u8);
        record.encode(&mut plain);
    }
    let normalized = if form == Form::Regular { records.normalized() } else { Vec::new() };
    Ok(Converted { plain, normalized })
}
