//! The JWTs that were presented lately, by their hashes.
//!
//! There are two generations. When the young one is full it becomes the old one, and a JWT that is
//! still in use moves back from there.

use std::{collections::HashMap, sync::Arc};

use parking_lot::RwLock;

use super::verify::Verified;

/// The size of one generation. It holds about 10,000 JWTs of service accounts.
pub(super) const GENERATION_BYTES: usize = 4 << 20;

/// What an entry takes in addition to its lists and texts.
const OVERHEAD_BYTES: usize = 320;

/// What this node knows about a JWT.
#[derive(Clone)]
pub(super) enum Seen {
    Verified(Arc<Verified>),
    /// No key has verified it. This has, for each issuer, how many fetches had begun when that first
    /// happened. If the cache forgets it, the final refusal only waits for another fetch.
    Unverified(Arc<[u64]>),
}

impl Seen {
    fn bytes(&self) -> usize {
        match self {
            Self::Verified(verified) => OVERHEAD_BYTES + verified.bytes(),
            Self::Unverified(fetches) => OVERHEAD_BYTES + size_of_val(&fetches[..]),
        }
    }
}

type Generation = HashMap<[u8; 32], Seen>;

#[derive(Default)]
struct Generations {
    young: Generation,
    young_bytes: usize,
    old: Generation,
}

#[derive(Default)]
pub(super) struct Cache(RwLock<Generations>);

impl Cache {
    pub(super) fn get(&self, hash: &[u8; 32]) -> Option<Seen> {
        let generations = self.0.read();
        if let Some(young) = generations.young.get(hash) {
            return Some(young.clone());
        }
        let old = generations.old.get(hash)?.clone();
        drop(generations);
        self.insert(*hash, old.clone());
        Some(old)
    }

    pub(super) fn insert(&self, hash: [u8; 32], seen: Seen) {
        let bytes = seen.bytes();
        let mut generations = self.0.write();
        if generations.young_bytes + bytes > GENERATION_BYTES {
            generations.old = std::mem::take(&mut generations.young);
            generations.young_bytes = 0;
        }
        generations.young_bytes += bytes;
        generations.young.insert(hash, seen);
    }
}
