//! Copies of logs from elsewhere, with their offsets, timestamps, producers and cursors.
//!
//! A copy is read-only until it is finished. Its caller chooses its incarnation, which no other log of the group has
//! ever had, and every step names the offset that it expects. So any step may be repeated or arrive late.

pub(crate) mod apply;
mod batch;
pub(crate) mod commands;

use std::ops::Range;

use crate::{digest, types::Incarnation};

/// The incarnations of copies. Other logs reach them after 2^36 entries, and JavaScript still counts them exactly.
pub const INCARNATIONS: Range<u64> = 1 << 52..1 << 53;

/// By how much writer epochs and claim numbers rise in a copy. The original may have granted more after it was copied,
/// but not this many.
pub const LEAP: u64 = 1 << 32;

/// The copy's writer epoch or claim number for one of the original. Its caller can raise them no further than a fence
/// can, and no number is refused: one tenant's logs must not keep those of others from being restored.
pub(crate) fn leap(number: u64) -> u64 {
    number.min(crate::limits::MAX_MIN_EPOCH) + LEAP
}

/// One of [`INCARNATIONS`] for a fork, which differs for every `seed`.
pub(crate) fn incarnation_from(seed: &[u8]) -> Incarnation {
    let hash = digest::of_bytes(seed).0;
    let hash = u64::from_le_bytes(*hash.first_chunk().expect("a digest has more bytes"));
    Incarnation(INCARNATIONS.start + hash % (INCARNATIONS.end - INCARNATIONS.start))
}
