//! Values to send. They are random, so that they can't be compressed.

use bytes::Bytes;
use rand::{Rng, RngCore, SeedableRng, rngs::SmallRng};

/// Each value is a slice of one random buffer, so that making one needs no copy.
#[derive(Clone)]
pub struct Payload {
    pool: Bytes,
    size: usize,
}

/// How many different slices there are.
const POOL_BYTES: usize = 1 << 20;

impl Payload {
    /// For values of `size` bytes.
    #[must_use]
    pub fn new(size: usize) -> Self {
        let mut pool = vec![0; POOL_BYTES + size];
        SmallRng::from_os_rng().fill_bytes(&mut pool);
        Self { pool: pool.into(), size }
    }

    /// The size of each value.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size
    }

    /// A random value.
    pub fn next(&self, rng: &mut SmallRng) -> Bytes {
        self.window(rng.random_range(0..POOL_BYTES))
    }

    /// The value for record (or key) number `n`. It is always the same, so that answers can be checked.
    #[must_use]
    pub fn of(&self, n: u64) -> Bytes {
        // With a prime stride, all slices are used before one is repeated.
        const STRIDE: u64 = 7919;
        self.window((n.wrapping_mul(STRIDE) % POOL_BYTES as u64) as usize)
    }

    fn window(&self, at: usize) -> Bytes {
        self.pool.slice(at..at + self.size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_has_its_own_value() {
        let payload = Payload::new(64);
        for n in [0, 1, 12_345, u64::MAX] {
            assert_eq!(payload.of(n), payload.of(n));
            assert_ne!(payload.of(n), payload.of(n.wrapping_add(1)));
        }
    }
}
