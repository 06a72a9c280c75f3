//! zstd frames (RFC 8878).
//!
//! The library decodes a frame in one call, with the output as its window, so it allocates nothing by what the frame
//! claims. In that mode it overlooks limits that streaming decoders depend on, so they are checked here.

use zstd_safe::{CCtx, DCtx, zstd_sys::ZSTD_ErrorCode};

use crate::{
    UnpackError,
    error::{damaged, require, truncated},
    input::Input,
    pool::Pool,
};

const LEVEL: i32 = 1;

const MAGIC: u32 = 0xfd2f_b528;
const SKIPPABLE_MAGIC: u32 = 0x184d_2a50;
const DESCRIPTOR_AT: usize = 4;
const WINDOW_AT: usize = 5;

/// Bits of the frame's descriptor.
const DICTIONARY: u8 = 0x03;
const CHECKSUM: u8 = 0x04;
const SINGLE_SEGMENT: u8 = 0x20;

const MIN_WINDOW_LOG: u8 = 10;
/// The largest window that the RFC asks every decoder to support.
const MAX_WINDOW_BYTES: u64 = 8 << 20;
const MAX_BLOCK_BYTES: usize = 128 << 10;

static COMPRESSORS: Pool<(CCtx<'static>, Vec<u8>)> = Pool::new(|| (CCtx::create(), Vec::new()));
static DECOMPRESSORS: Pool<DCtx<'static>> = Pool::new(DCtx::create);

/// Returns a frame that [`unpack`] accepts, unless it would exceed `limit`.
pub(crate) fn compress(content: &[u8], limit: usize) -> Option<Vec<u8>> {
    compress_at(LEVEL, content, limit)
}

pub(crate) fn compress_at(level: i32, content: &[u8], limit: usize) -> Option<Vec<u8>> {
    COMPRESSORS.with(|(context, buffer)| {
        if buffer.len() < limit {
            *buffer = vec![0; limit];
        }
        let length = context.compress(&mut buffer[..limit], content, level).ok()?;
        let mut frame = buffer[..length].to_vec();
        widen_window(&mut frame, content.len());
        Some(frame)
    })
}

pub(crate) fn unpack(frame: &[u8], limit: usize) -> Result<Vec<u8>, UnpackError> {
    let mut plain = vec![0; limit];
    let length = decompress_regular(frame, &mut plain)?;
    check_window(frame, length)?;
    plain.truncate(length);
    Ok(plain)
}

/// Decompresses exactly one frame.
pub(crate) fn decompress_regular(frame: &[u8], out: &mut [u8]) -> Result<usize, UnpackError> {
    let most = most_content(Input(frame))?;
    let supported = window_bytes(frame).is_none_or(|window| window <= MAX_WINDOW_BYTES);
    require(supported, "a zstd window has at most 8 MiB")?;
    // The gateway tries a small buffer first, and the library would fill it before it fails.
    if let Ok(Some(stated)) = zstd_safe::get_frame_content_size(frame)
        && stated > out.len() as u64
    {
        return Err(UnpackError::TooLarge { limit: out.len() });
    }
    let length = decompress(frame, out)?;
    require(length <= most, "a zstd block has at most 128 KiB")?;
    Ok(length)
}

/// Decompresses any number of frames, but none in the formats before zstd 0.8, which have other decoders.
pub(crate) fn decompress_any(frames: &[u8], out: &mut [u8]) -> Result<usize, UnpackError> {
    let mut rest = Input(frames);
    while !rest.is_empty() {
        let magic = Input(rest.0).array().map(u32::from_le_bytes).ok_or_else(truncated)?;
        if magic != MAGIC && magic & !0xf != SKIPPABLE_MAGIC {
            return Err(damaged("it is no zstd frame"));
        }
        let length = zstd_safe::find_frame_compressed_size(rest.0)
            .map_err(|code| damaged(zstd_safe::get_error_name(code)))?;
        rest.take(length).ok_or_else(truncated)?;
    }
    decompress(frames, out)
}

fn decompress(frames: &[u8], out: &mut [u8]) -> Result<usize, UnpackError> {
    const TOO_SMALL: usize = (ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall as usize).wrapping_neg();
    let limit = out.len();
    DECOMPRESSORS.with(|context| context.decompress(out, frames)).map_err(|code| match code {
        TOO_SMALL => UnpackError::TooLarge { limit },
        code => damaged(zstd_safe::get_error_name(code)),
    })
}

/// Checks the headers of a frame and of its blocks. Returns how many bytes the blocks may hold.
fn most_content(mut frame: Input<'_>) -> Result<usize, UnpackError> {
    const RAW: u8 = 0;
    const REPEATED: u8 = 1;

    let magic = frame.array().map(u32::from_le_bytes).ok_or_else(truncated)?;
    let [descriptor] = frame.array().ok_or_else(truncated)?;
    require(magic == MAGIC, "zstd data begins with a standard frame")?;
    require(descriptor & DICTIONARY == 0, "a zstd frame has no dictionary")?;
    let window_and_size = match descriptor >> 6 {
        0 => 1,
        size => usize::from(descriptor & SINGLE_SEGMENT == 0) + (1_usize << size),
    };
    frame.take(window_and_size).ok_or_else(truncated)?;

    let mut most = 0_usize;
    loop {
        let [low, middle, high] = frame.array().ok_or_else(truncated)?;
        let size = (u32::from_le_bytes([low, middle, high, 0]) >> 3) as usize;
        require(size <= MAX_BLOCK_BYTES, "a zstd block has at most 128 KiB")?;
        let (stored, content) = match (low >> 1) & 3 {
            RAW => (size, size),
            REPEATED => (1, size),
            _ => (size, MAX_BLOCK_BYTES),
        };
        frame.take(stored).ok_or_else(truncated)?;
        most = most.saturating_add(content);
        let is_last = low & 1 != 0;
        if is_last {
            break;
        }
    }
    if descriptor & CHECKSUM != 0 {
        frame.take(4).ok_or_else(truncated)?;
    }
    require(frame.is_empty(), "nothing follows the zstd frame")?;
    Ok(most)
}

/// `None` if the window is the whole content.
fn window_bytes(frame: &[u8]) -> Option<u64> {
    let descriptor = *frame.get(DESCRIPTOR_AT)?;
    let window = *frame.get(WINDOW_AT)?;
    let base = 1_u64 << (MIN_WINDOW_LOG + (window >> 3));
    (descriptor & SINGLE_SEGMENT == 0).then_some(base + base / 8 * u64::from(window & 7))
}

/// A match that reaches past the window gives a streaming decoder an error, or other bytes. There is no such match if
/// the window covers the content.
pub(crate) fn check_window(frame: &[u8], content_bytes: usize) -> Result<(), UnpackError> {
    let covers = window_bytes(frame).is_none_or(|window| window >= content_bytes as u64);
    require(covers, "a zstd window covers the frame's content")
}

/// Makes a frame pass [`check_window`]. Its content stays the same.
pub(crate) fn widen_window(frame: &mut [u8], content_bytes: usize) {
    if check_window(frame, content_bytes).is_err() {
        let log = content_bytes.next_power_of_two().ilog2() as u8;
        frame[WINDOW_AT] = (log - MIN_WINDOW_LOG) << 3;
    }
}
