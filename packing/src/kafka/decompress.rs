//! Decompression into a buffer of a fixed size.
//!
//! No decoder allocates by what the input claims. They use the output as their window, or one of 32 KiB.

use std::io::Read;

use flate2::{Crc, Decompress, FlushDecompress, Status, bufread::GzDecoder};

use super::{
    Form,
    header::{GZIP, LZ4, SNAPPY, UNCOMPRESSED, ZSTD},
    lz4,
};
use crate::{
    UnpackError,
    error::{damaged, require, truncated},
    input::Input,
    record::varint_len,
    zstd,
};

/// Begins the framing of the library snappy-java. Other clients send one raw block.
pub const SNAPPY_FRAMED: &[u8] = b"\x82SNAPPY\0";
pub(super) const SNAPPY_VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];

/// Begins a member that is deflated and has no optional fields (RFC 1952).
const GZIP_START: [u8; 4] = [0x1f, 0x8b, 8, 0];
const GZIP_HEADER_BYTES: usize = 10;

/// Returns the records of a batch whose attributes name `codec`.
pub(super) fn decompress<'a>(
    codec: u16,
    form: Form,
    input: &'a [u8],
    out: &'a mut [u8],
) -> Result<&'a [u8], UnpackError> {
    let limit = out.len();
    let length = match (codec, form) {
        (UNCOMPRESSED, _) if input.len() <= limit => return Ok(input),
        (UNCOMPRESSED, _) => Err(UnpackError::TooLarge { limit }),
        (GZIP, Form::Regular) => gzip_regular(Input(input), out),
        (GZIP, Form::Any) => gzip_any(input, out),
        (SNAPPY, _) => snappy(input, form, out),
        (LZ4, _) => lz4::decompress(Input(input), form, out),
        (ZSTD, Form::Regular) => zstd::decompress_regular(input, out),
        (ZSTD, Form::Any) => zstd::decompress_any(input, out),
        _ => Err(UnpackError::UnknownCodec),
    };
    match length {
        Ok(length) => Ok(&out[..length]),
        // The decoder of a block knows only the rest of the buffer.
        Err(UnpackError::TooLarge { .. }) => Err(UnpackError::TooLarge { limit }),
        Err(error) => Err(error),
    }
}

/// Inflates in one call, because only then does the library refuse a match that begins before the output.
fn gzip_regular(mut input: Input<'_>, out: &mut [u8]) -> Result<usize, UnpackError> {
    let header = input.take(GZIP_HEADER_BYTES).ok_or_else(truncated)?;
    require(header.starts_with(&GZIP_START), "a gzip header has no optional fields")?;
    let mut inflater = Decompress::new(false);
    let status = inflater.decompress(input.0, out, FlushDecompress::Finish).map_err(damaged)?;
    let length = inflater.total_out() as usize;
    match status {
        Status::StreamEnd => {}
        _ if length == out.len() => return Err(UnpackError::TooLarge { limit: length }),
        _ => return Err(truncated()),
    }
    input.take(inflater.total_in() as usize).ok_or_else(truncated)?;
    let stated_checksum = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
    let stated_length = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
    let mut checksum = Crc::new();
    checksum.update(&out[..length]);
    if stated_checksum != checksum.sum() || stated_length as usize != length {
        return Err(damaged("gzip's checksum or size does not match"));
    }
    require(input.is_empty(), "nothing follows the gzip member")?;
    Ok(length)
}

/// Any number of members, and then any number of zeros.
fn gzip_any(input: &[u8], out: &mut [u8]) -> Result<usize, UnpackError> {
    let mut decoder = GzDecoder::new(input);
    let mut length = 0;
    loop {
        length += gzip_member(&mut decoder, &mut out[length..])?;
        let rest = *decoder.get_ref();
        if rest.iter().all(|byte| *byte == 0) {
            return Ok(length);
        }
        decoder.reset(rest);
    }
}

fn gzip_member(decoder: &mut impl Read, out: &mut [u8]) -> Result<usize, UnpackError> {
    let mut length = 0;
    while length < out.len() {
        match decoder.read(&mut out[length..]).map_err(damaged)? {
            0 => return Ok(length),
            more => length += more,
        }
    }
    match decoder.read(&mut [0]).map_err(damaged)? {
        0 => Ok(length),
        _ => Err(UnpackError::TooLarge { limit: length }),
    }
}

fn snappy(input: &[u8], form: Form, out: &mut [u8]) -> Result<usize, UnpackError> {
    let Some(mut input) = input.strip_prefix(SNAPPY_FRAMED).map(Input) else {
        return snappy_block(input, form, out);
    };
    let versions: [u8; 8] = input.array().ok_or_else(truncated)?;
    form.require(versions == SNAPPY_VERSIONS, "snappy's framing has version 1")?;
    let mut length = 0;
    while !input.is_empty() {
        // No block is as large as these bytes would state.
        if let Some(next_stream) = input.0.strip_prefix(SNAPPY_FRAMED) {
            form.require(false, "nothing follows the snappy stream")?;
            input = Input(next_stream);
            input.take(SNAPPY_VERSIONS.len()).ok_or_else(truncated)?;
            continue;
        }
        let size = input.array().map(u32::from_be_bytes).ok_or_else(truncated)?;
        let block = input.take(size as usize).ok_or_else(truncated)?;
        length += snappy_block(block, form, &mut out[length..])?;
    }
    Ok(length)
}

fn snappy_block(block: &[u8], form: Form, out: &mut [u8]) -> Result<usize, UnpackError> {
    let mut content = Input(block);
    let stated = content.unsigned().ok_or_else(truncated)?;
    if stated > out.len() as u64 {
        return Err(UnpackError::TooLarge { limit: out.len() });
    }
    let shortest = block.len() - content.0.len() == varint_len(stated);
    form.require(shortest, "numbers have their shortest encoding")?;
    form.require(stated > 0, "a snappy block is not empty")?;
    snap::raw::Decoder::new().decompress(block, out).map_err(damaged)
}
