//! A packed batch, and the ways to and from it.

use bytes::Bytes;

use crate::{UnpackError, kafka, zstd};

/// The plain size of the largest batch that can be packed. Released readers unpack no more, so a larger batch, which
/// has only one record, is always plain.
pub const MAX_PLAIN_BYTES: usize = 4 << 20;

/// [`pack`] leaves smaller batches plain.
pub const MIN_PACKED_BYTES: usize = 4 << 10;

/// This much of a batch is examined first, so that random data costs little.
const PROBE_BYTES: usize = 4 << 10;

/// Random letters and digits shrink too, but not to half. That takes repeated strings: at least this many positions of
/// the probe must begin one. The framing of records of 100 bytes accounts for fewer.
const MIN_REPETITIONS: usize = PROBE_BYTES / 8;

/// Of 256 random bytes, 162 are distinct on average, with a standard deviation of 5. Text has fewer than 100.
const MAX_DISTINCT_BYTES: usize = 140;

/// Spreads 256 samples over the probe. It is odd, so that it doesn't keep hitting one field of aligned data.
const SAMPLE_STRIDE: usize = 15;

const _: () = assert!(PROBE_BYTES <= MIN_PACKED_BYTES && 256 * SAMPLE_STRIDE <= PROBE_BYTES);

/// How a batch is packed. The numbers are stored, and are those of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Packing {
    /// One zstd frame of the plain batch, without a dictionary, whose window covers the batch.
    Zstd = 1,
    /// One or more compressed Kafka batches, as [`kafka::Records::normalized`] returns them.
    Kafka = 2,
}

impl Packing {
    /// Returns the packing's number.
    #[must_use]
    pub fn code(self) -> u8 {
        self as u8
    }

    /// Returns the packing with this number.
    #[must_use]
    pub fn from_code(code: u8) -> Option<Self> {
        [Self::Zstd, Self::Kafka].into_iter().find(|packing| packing.code() == code)
    }
}

/// A packed batch. Only [`Self::unpack`] checks what it claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed {
    pub packing: Packing,
    pub bytes: Bytes,
    /// The checksum of `bytes`.
    pub crc32c: u32,
    /// The exact size of the plain batch.
    pub plain_bytes: u32,
}

impl Packed {
    /// Computes the checksum.
    #[must_use]
    pub fn new(packing: Packing, bytes: Bytes, plain_bytes: u32) -> Self {
        Self { packing, crc32c: crc32c::crc32c(&bytes), bytes, plain_bytes }
    }

    /// Returns the plain batch, whose records the caller still has to check. Time and memory are proportional to
    /// `plain_bytes`, whatever the compressed data claims.
    ///
    /// # Errors
    /// [`UnpackError`], unless all of `bytes` result in exactly `plain_bytes`.
    pub fn unpack(&self) -> Result<Bytes, UnpackError> {
        let stated = self.plain_bytes as usize;
        if stated > MAX_PLAIN_BYTES {
            return Err(UnpackError::TooLarge { limit: MAX_PLAIN_BYTES });
        }
        if self.bytes.len() > stated {
            return Err(UnpackError::LargerThanPlain { packed: self.bytes.len(), plain: stated });
        }
        if crc32c::crc32c(&self.bytes) != self.crc32c {
            return Err(UnpackError::Checksum);
        }
        let unpacked = match self.packing {
            Packing::Zstd => zstd::unpack(&self.bytes, stated),
            Packing::Kafka => kafka::unpack(&self.bytes, stated),
        };
        match unpacked {
            Ok(plain) if plain.len() == stated => Ok(plain.into()),
            Ok(plain) => Err(UnpackError::WrongSize { stated, actual: plain.len() }),
            Err(UnpackError::TooLarge { .. }) => Err(UnpackError::TooLarge { limit: stated }),
            Err(error) => Err(error),
        }
    }
}

/// Packs a plain batch with zstd, if that at least halves it. Nodes write small batches twice and large ones once, so
/// a smaller gain could become a loss.
#[must_use]
pub fn pack(plain: &[u8]) -> Option<Packed> {
    if !is_promising(plain) {
        return None;
    }
    let frame = zstd::compress(plain, plain.len() / 2)?;
    Some(Packed::new(Packing::Zstd, frame.into(), plain.len() as u32))
}

/// Whether [`pack`] would try to compress the whole batch. This reads only its beginning.
#[must_use]
pub fn is_promising(plain: &[u8]) -> bool {
    if !(MIN_PACKED_BYTES..=MAX_PLAIN_BYTES).contains(&plain.len()) {
        return false;
    }
    let probe = &plain[..PROBE_BYTES];
    !looks_random(probe) && is_repetitive(probe)
}

/// Counts the strings of six bytes that have occurred before, by their hashes.
fn is_repetitive(probe: &[u8]) -> bool {
    const SLOT_BITS: u32 = 12;
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

    let mut seen = [0_u16; 1 << SLOT_BITS];
    let mut latest = 0_u64;
    let mut repetitions = 0;
    for byte in probe {
        latest = (latest << 8) | u64::from(*byte);
        let hash = (latest << 16).wrapping_mul(GOLDEN_RATIO);
        let slot = &mut seen[(hash >> (u64::BITS - SLOT_BITS)) as usize];
        let fingerprint = (hash >> 32) as u16;
        repetitions += usize::from(*slot == fingerprint);
        *slot = fingerprint;
        if repetitions == MIN_REPETITIONS {
            return true;
        }
    }
    false
}

fn looks_random(probe: &[u8]) -> bool {
    let mut seen = [false; 256];
    for byte in probe.iter().step_by(SAMPLE_STRIDE).take(256) {
        seen[usize::from(*byte)] = true;
    }
    seen.iter().filter(|seen| **seen).count() > MAX_DISTINCT_BYTES
}
