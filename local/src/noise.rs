//! Values for tests that fill a disk, a cache or a line.

/// ASCII text without white space that takes its full size in a cluster. Each character has six
/// random bits, so it can't be compressed to half, and clients and leaders leave it plain.
#[must_use]
pub fn noise(seed: u64, bytes: usize) -> String {
    const SIX_BITS: u64 = u64::from_le_bytes([0x3f; 8]);
    const FIRST: u64 = u64::from_le_bytes([b'0'; 8]);
    let mut state = seed;
    let mut text = Vec::with_capacity(bytes + 8);
    while text.len() < bytes {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let mixed = state ^ (state >> 32);
        text.extend_from_slice(&((mixed & SIX_BITS) + FIRST).to_le_bytes());
    }
    text.truncate(bytes);
    String::from_utf8(text).expect("all characters are ASCII")
}
