//! Finds a single wrong byte in a header, by the checksum that covers it. Pure.
//!
//! A CRC has 2^32 values, and a header of 32 bytes has about 2^13 errors of one byte. So wider damage
//! passes for one of those about once in 500,000 cases. Payloads are too long for such odds.

use quorate_state_machine::limits::MAX_GROUPS;

use super::{
    frame::{BATCH_HEADER, BatchHeader, FRAME_HEADER, parse_frame},
    segment::Header,
};

/// CRC32C's polynomial, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The byte that was written at a position of a segment.
#[derive(Clone, Copy, Debug)]
pub struct Correction {
    pub at: usize,
    pub byte: u8,
}

/// Tries every value for each of the first `length` bytes.
fn search(bytes: &[u8], length: usize, is_valid: impl Fn(&[u8]) -> bool) -> Option<Correction> {
    if is_valid(bytes) {
        return None;
    }
    let mut changed = bytes.to_vec();
    for (at, stored) in bytes.iter().enumerate().take(length) {
        for byte in 0..=u8::MAX {
            changed[at] = byte;
            if is_valid(&changed) {
                return Some(Correction { at, byte });
            }
        }
        changed[at] = *stored;
    }
    None
}

/// For the header at the start of `segment`.
pub(super) fn of_segment_header(segment: &[u8]) -> Option<Correction> {
    let bytes = &segment[..segment.len().min(Header::space(MAX_GROUPS as usize))];
    search(bytes, Header::stated_length(bytes), |bytes| Header::parse(bytes).is_ok())
}

/// For the header of the batch `number`, which is expected at `at`.
pub(super) fn of_batch_header(
    segment: &[u8],
    at: usize,
    salt: u64,
    number: u64,
) -> Option<Correction> {
    let is_valid = |bytes: &[u8]| {
        BatchHeader::parse(bytes, salt).is_some_and(|header| header.number == number)
    };
    let found = search(&segment[at..at + BATCH_HEADER], BATCH_HEADER, is_valid)?;
    Some(Correction { at: at + found.at, ..found })
}

/// For the header of the first invalid frame in a batch's `body`, which is at `body_at` and should
/// have the checksum `crc`.
pub(super) fn of_frame_header(body: &[u8], body_at: usize, crc: u32) -> Option<Correction> {
    let mut frame = 0;
    while let Ok((.., length)) = parse_frame(&body[frame..]) {
        frame += length;
    }
    // A CRC is linear. Run backwards, the difference becomes the flipped bits at the wrong byte.
    let mut difference = crc32c::crc32c(body) ^ crc;
    for at in (frame..body.len()).rev() {
        for _ in 0..u8::BITS {
            let carry = difference >> 31;
            difference = ((difference ^ (POLYNOMIAL * carry)) << 1) | carry;
        }
        if at < frame + FRAME_HEADER
            && let Ok(flipped) = u8::try_from(difference)
        {
            let mut changed = body.to_vec();
            changed[at] ^= flipped;
            let found = Correction { at: body_at + at, byte: changed[at] };
            return parse_frame(&changed[frame..]).is_ok().then_some(found);
        }
    }
    None
}
