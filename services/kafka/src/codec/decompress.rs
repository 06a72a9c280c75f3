//! Decompression into a buffer of a fixed size.
//!
//! No decoder allocates by what the input claims. Snappy, lz4 and zstd use the output as their window, and gzip's
//! has 32 KiB. That is why lz4's frames are read here: the library's reader allocates a multiple of the frame's
//! block size, up to 4 MiB, even for a few bytes.

use std::io::Read;

use flate2::bufread::MultiGzDecoder;
use lz4_flex::block::{DecompressError, decompress_into_with_dict};
use zstd_safe::zstd_sys::ZSTD_ErrorCode;

use super::input::Input;

/// Begins the framing of the library snappy-java. Other clients send one raw block.
pub(super) const SNAPPY_FRAMED: &[u8] = b"\x82SNAPPY\0";
const LZ4_MAGIC: u32 = 0x184d_2204;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The output does not fit into the buffer.
    TooLarge,
    Damaged(String),
    UnknownCodec,
}

fn damaged(why: impl ToString) -> Failure {
    Failure::Damaged(why.to_string())
}

fn truncated() -> Failure {
    damaged("it ends too early")
}

/// Returns the records of a batch whose attributes name `codec`.
pub(super) fn decompress<'a>(
    codec: u16,
    input: &'a [u8],
    out: &'a mut [u8],
) -> Result<&'a [u8], Failure> {
    let length = match codec {
        0 => return if input.len() <= out.len() { Ok(input) } else { Err(Failure::TooLarge) },
        1 => gzip(input, out),
        2 => snappy(input, out),
        3 => lz4(Input(input), out),
        4 => zstd(input, out),
        _ => Err(Failure::UnknownCodec),
    }?;
    Ok(&out[..length])
}

fn gzip(input: &[u8], out: &mut [u8]) -> Result<usize, Failure> {
    let mut decoder = MultiGzDecoder::new(input);
    let mut length = 0;
    while length < out.len() {
        match decoder.read(&mut out[length..]).map_err(damaged)? {
            0 => return Ok(length),
            more => length += more,
        }
    }
    match decoder.read(&mut [0]).map_err(damaged)? {
        0 => Ok(length),
        _ => Err(Failure::TooLarge),
    }
}

fn snappy(input: &[u8], out: &mut [u8]) -> Result<usize, Failure> {
    let Some(mut input) = input.strip_prefix(SNAPPY_FRAMED).map(Input) else {
        return snappy_block(input, out);
    };
    let _versions = input.take(8).ok_or_else(truncated)?;
    let mut length = 0;
    while !input.is_empty() {
        let size = input.array().map(u32::from_be_bytes).ok_or_else(truncated)?;
        let block = input.take(size as usize).ok_or_else(truncated)?;
        length += snappy_block(block, &mut out[length..])?;
    }
    Ok(length)
}

fn snappy_block(block: &[u8], out: &mut [u8]) -> Result<usize, Failure> {
    snap::raw::Decoder::new().decompress(block, out).map_err(|error| match error {
        snap::Error::BufferTooSmall { .. } | snap::Error::TooBig { .. } => Failure::TooLarge,
        error => damaged(error),
    })
}

/// Follows the "LZ4 Frame Format Description". The frame's checksums are skipped, because the batch's covers it.
fn lz4(mut input: Input<'_>, out: &mut [u8]) -> Result<usize, Failure> {
    const DICTIONARY: u8 = 0x01;
    const CONTENT_CHECKSUM: u8 = 0x04;
    const CONTENT_SIZE: u8 = 0x08;
    const BLOCK_CHECKSUMS: u8 = 0x10;
    const VERSION: u8 = 0xc0;
    const VERSION_1: u8 = 0x40;
    const UNCOMPRESSED: u32 = 1 << 31;

    let mut length = 0;
    while !input.is_empty() {
        let magic = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
        let [flags, _block_size] = input.array().ok_or_else(truncated)?;
        if magic != LZ4_MAGIC || flags & (VERSION | DICTIONARY) != VERSION_1 {
            return Err(damaged("it is no lz4 frame of version 1 without a dictionary"));
        }
        let optional = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
        let _size_and_checksum = input.take(optional(CONTENT_SIZE, 8) + 1).ok_or_else(truncated)?;
        let frame_start = length;
        loop {
            let size = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
            if size == 0 {
                break;
            }
            let block = input.take((size & !UNCOMPRESSED) as usize).ok_or_else(truncated)?;
            input.take(optional(BLOCK_CHECKSUMS, 4)).ok_or_else(truncated)?;
            let (earlier, free) = out.split_at_mut(length);
            length += match size & UNCOMPRESSED {
                0 => lz4_block(block, free, &earlier[frame_start..])?,
                _ => {
                    free.get_mut(..block.len()).ok_or(Failure::TooLarge)?.copy_from_slice(block);
                    block.len()
                }
            };
        }
        input.take(optional(CONTENT_CHECKSUM, 4)).ok_or_else(truncated)?;
    }
    Ok(length)
}

/// A block may refer to the `earlier` output of its frame.
fn lz4_block(block: &[u8], out: &mut [u8], earlier: &[u8]) -> Result<usize, Failure> {
    decompress_into_with_dict(block, out, earlier).map_err(|error| match error {
        DecompressError::OutputTooSmall { .. } => Failure::TooLarge,
        error => damaged(error),
    })
}

fn zstd(input: &[u8], out: &mut [u8]) -> Result<usize, Failure> {
    const TOO_SMALL: usize = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();
    zstd_safe::decompress(out, input).map_err(|code| match code {
        TOO_SMALL => Failure::TooLarge,
        code => damaged(zstd_safe::get_error_name(code)),
    })
}
