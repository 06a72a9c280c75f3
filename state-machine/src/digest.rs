//! Rolling digests. Each includes the one before it, so equal digests mean equal histories, and a
//! difference stays visible in all later digests.

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::{
    keys::BatchKey,
    types::{Digest, LogPoint},
};

fn of(hasher: &Xxh3) -> Digest {
    Digest(hasher.digest128().to_be_bytes())
}

/// The digest of some bytes alone.
#[must_use]
pub fn of_bytes(bytes: &[u8]) -> Digest {
    Digest(xxh3_128(bytes).to_be_bytes())
}

/// The group's digest after an entry. `decided` contains the commands, their outcomes and the
/// changed rows of logs.
#[must_use]
pub fn of_entry(before: Digest, at: LogPoint, decided: &[u8]) -> Digest {
    let mut hasher = Xxh3::new();
    hasher.update(&before.0);
    hasher.update(&at.term.0.to_le_bytes());
    hasher.update(&at.index.0.to_le_bytes());
    hasher.update(decided);
    of(&hasher)
}

/// A log's digest after a batch. It covers the batch's offset and every byte of it.
#[must_use]
pub fn of_batch(before: Digest, key: &BatchKey, stored: &[u8]) -> Digest {
    let mut hasher = Xxh3::new();
    hasher.update(&before.0);
    hasher.update(&key.key());
    // The one-shot function is faster for the large part.
    hasher.update(&xxh3_128(stored).to_le_bytes());
    of(&hasher)
}
