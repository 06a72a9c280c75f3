//! lz4 frames, as in the "LZ4 Frame Format Description".
//!
//! The library's own reader allocates a multiple of the frame's block size, up to 4 MiB, even for a few bytes.

use lz4_flex::block::{DecompressError, decompress_into, decompress_into_with_dict};
use twox_hash::XxHash32;

use super::Form;
use crate::{
    UnpackError,
    error::{damaged, truncated},
    input::Input,
};

const MAGIC: u32 = 0x184d_2204;

/// Bits of a frame's flags.
const DICTIONARY: u8 = 0x01;
const RESERVED: u8 = 0x02;
const CONTENT_CHECKSUM: u8 = 0x04;
const CONTENT_SIZE: u8 = 0x08;
const BLOCK_CHECKSUMS: u8 = 0x10;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const VERSION: u8 = 0xc0;
const VERSION_1: u8 = 0x40;

/// A bit of a block's size.
const UNCOMPRESSED: u32 = 1 << 31;

/// The format's limit. It also keeps the library's 32-bit sums of lengths from overflowing.
const MAX_BLOCK_BYTES: usize = 4 << 20;

struct Descriptor {
    flags: u8,
    block_bytes: usize,
    content_bytes: Option<u64>,
}

pub(super) fn decompress(
    mut input: Input<'_>,
    form: Form,
    out: &mut [u8],
) -> Result<usize, UnpackError> {
    let mut length = 0;
    while !input.is_empty() {
        length += frame(&mut input, form, &mut out[length..])?;
        form.require(input.is_empty(), "nothing follows the lz4 frame")?;
    }
    Ok(length)
}

fn frame(input: &mut Input<'_>, form: Form, out: &mut [u8]) -> Result<usize, UnpackError> {
    let Descriptor { flags, block_bytes, content_bytes } = descriptor(input, form)?;
    let mut length = 0;
    loop {
        let size = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
        if size == 0 {
            break;
        }
        let block = input.take((size & !UNCOMPRESSED) as usize).ok_or_else(truncated)?;
        if flags & BLOCK_CHECKSUMS != 0 {
            input.take(4).ok_or_else(truncated)?;
        }
        let (earlier, free) = out.split_at_mut(length);
        let more = if size & UNCOMPRESSED == 0 {
            let window: &[u8] = if flags & INDEPENDENT_BLOCKS == 0 { earlier } else { &[] };
            compressed_block(block, form, free, window)?
        } else {
            let too_large = UnpackError::TooLarge { limit: free.len() };
            free.get_mut(..block.len()).ok_or(too_large)?.copy_from_slice(block);
            block.len()
        };
        let fits = more > 0 && more.max(block.len()) <= block_bytes;
        form.require(fits, "an lz4 block is neither empty nor larger than its frame allows")?;
        length += more;
    }
    if flags & CONTENT_CHECKSUM != 0 {
        checksum(input, form, &out[..length])?;
    }
    let true_size = content_bytes.is_none_or(|stated| stated == length as u64);
    form.require(true_size, "an lz4 frame states its true size")?;
    Ok(length)
}

fn descriptor(input: &mut Input<'_>, form: Form) -> Result<Descriptor, UnpackError> {
    let magic = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
    let start = input.0;
    let [flags, block_size] = input.array().ok_or_else(truncated)?;
    if magic != MAGIC || flags & (VERSION | DICTIONARY) != VERSION_1 {
        return Err(damaged("it is no lz4 frame of version 1 without a dictionary"));
    }
    let content_bytes = match flags & CONTENT_SIZE {
        0 => None,
        _ => Some(input.array().map(u64::from_le_bytes).ok_or_else(truncated)?),
    };
    let hash = XxHash32::oneshot(0, &start[..start.len() - input.0.len()]);
    let [stated] = input.array().ok_or_else(truncated)?;
    form.require(stated == (hash >> 8) as u8, "lz4's checksums match")?;
    form.require(flags & INDEPENDENT_BLOCKS != 0, "lz4 blocks are independent")?;
    // Decoders disagree on whether these cover a block before or after compression.
    form.require(flags & BLOCK_CHECKSUMS == 0, "lz4 blocks have no checksums")?;
    let defined = flags & RESERVED == 0 && matches!(block_size, 0x40 | 0x50 | 0x60 | 0x70);
    form.require(defined, "an lz4 frame uses no reserved values")?;
    let block_bytes = (64_usize << 10) << (2 * ((block_size >> 4) & 3));
    Ok(Descriptor { flags, block_bytes, content_bytes })
}

/// The batch's checksum covers the frame, but consumers check lz4's too.
fn checksum(input: &mut Input<'_>, form: Form, content: &[u8]) -> Result<(), UnpackError> {
    let stated = input.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
    form.require(stated == XxHash32::oneshot(0, content), "lz4's checksums match")
}

fn compressed_block(
    block: &[u8],
    form: Form,
    out: &mut [u8],
    window: &[u8],
) -> Result<usize, UnpackError> {
    if block.len() > MAX_BLOCK_BYTES {
        return Err(damaged("an lz4 block has more than 4 MiB"));
    }
    let decompressed = match window {
        [] => decompress_into(block, out),
        _ => decompress_into_with_dict(block, out, window),
    };
    let length = decompressed.map_err(|error| match error {
        DecompressError::OutputTooSmall { .. } => UnpackError::TooLarge { limit: out.len() },
        error => damaged(error),
    })?;
    form.require(ends_properly(Input(block)) == Some(true), "an lz4 block ends with literals")?;
    Ok(length)
}

/// The block format's conditions for the end of a block. The reference decoder depends on them, and ours doesn't.
fn ends_properly(mut block: Input<'_>) -> Option<bool> {
    const MIN_MATCH_BYTES: usize = 4;
    const LAST_LITERALS: usize = 5;
    const FROM_LAST_MATCH_BYTES: usize = 12;

    let mut last_match = None;
    loop {
        let [token] = block.array()?;
        let literals = run_length(token >> 4, &mut block)?;
        block.take(literals)?;
        if block.is_empty() {
            let far_enough = |matched: usize| {
                literals >= LAST_LITERALS && matched + literals >= FROM_LAST_MATCH_BYTES
            };
            return Some(token & 0xf == 0 && last_match.is_none_or(far_enough));
        }
        let _distance = block.take(2)?;
        last_match = Some(MIN_MATCH_BYTES + run_length(token & 0xf, &mut block)?);
    }
}

#[inline]
fn run_length(nibble: u8, block: &mut Input<'_>) -> Option<usize> {
    let mut length = usize::from(nibble);
    let mut continues = nibble == 0xf;
    while continues {
        let [more] = block.array()?;
        length += usize::from(more);
        continues = more == 0xff;
    }
    Some(length)
}
