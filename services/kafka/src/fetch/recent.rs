//! The newest batches of all watched logs, in Kafka's format. The oldest ones are evicted first, whether they were
//! fetched or not, so no consumer can make this memory grow or hold it back.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::Duration,
};

use bytes::Bytes;
use tokio::time::Instant;

use super::{chunk::Chunk, log::Bounds, memory::MIB};

const BUDGET_BYTES: usize = 16 * MIB;

/// The memory for keeping track of one batch.
const AROUND_BATCH: usize = 192;

/// A consumer that is further behind reads from the cluster.
const KEPT_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    watch: u64,
    first_offset: u64,
}

struct Kept {
    bytes: Bytes,
    next_offset: u64,
    arrived: Instant,
}

#[derive(Default)]
pub(super) struct Recent {
    batches: BTreeMap<Key, Kept>,
    by_age: VecDeque<Key>,
    used_bytes: usize,
}

impl Recent {
    pub fn insert(&mut self, watch: u64, offsets: Range<u64>, bytes: Bytes, now: Instant) {
        let key = Key { watch, first_offset: offsets.start };
        self.used_bytes += bytes.len() + AROUND_BATCH;
        let kept = Kept { bytes, next_offset: offsets.end, arrived: now };
        let replaced = self.batches.insert(key, kept);
        assert!(replaced.is_none(), "a watch receives each offset once");
        self.by_age.push_back(key);
        self.evict(now);
    }

    /// Drops the batches that are too old, or exceed the budget.
    pub fn evict(&mut self, now: Instant) {
        while let Some(key) = self.by_age.front().copied() {
            let oldest = &self.batches[&key];
            if self.used_bytes <= BUDGET_BYTES && now < oldest.arrived + KEPT_FOR {
                return;
            }
            self.used_bytes -= oldest.bytes.len() + AROUND_BATCH;
            self.batches.remove(&key);
            self.by_age.pop_front();
        }
    }

    /// When the batch that begins at this offset arrived, if it is kept.
    pub fn arrival(&self, watch: u64, first_offset: u64) -> Option<Instant> {
        self.batches.get(&Key { watch, first_offset }).map(|kept| kept.arrived)
    }

    /// What a read of a log with these bounds would return. `None` unless all of it is kept.
    pub fn chunk(&self, watch: u64, from: u64, limit: usize, bounds: Bounds) -> Option<Chunk> {
        if !(bounds.start..bounds.end).contains(&from) {
            return None;
        }
        let mut chunk = Chunk { batches: Vec::new(), has_records: true, next: from, bounds };
        let mut bytes = 0;
        for (key, kept) in self.batches.range(Key { watch, first_offset: from }..) {
            if key.watch != watch || key.first_offset != chunk.next || kept.next_offset > bounds.end
            {
                break;
            }
            bytes += kept.bytes.len();
            if bytes > limit && chunk.next > from {
                return Some(chunk);
            }
            chunk.batches.push(kept.bytes.clone());
            chunk.next = kept.next_offset;
        }
        (chunk.next == bounds.end).then_some(chunk)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn the_oldest_batches_of_any_log_are_evicted_by_size_and_by_age() {
        let mut recent = Recent::default();
        let now = Instant::now();
        let batch = Bytes::from(vec![0; MIB]);
        for watch in 0..40 {
            recent.insert(watch, 0..1, batch.clone(), now);
            assert!(recent.used_bytes <= BUDGET_BYTES);
        }
        let kept: Vec<u64> = (0..40).filter(|watch| recent.arrival(*watch, 0).is_some()).collect();
        assert_eq!(kept, Vec::from_iter(25..40));
        recent.evict(now + KEPT_FOR);
        assert_eq!((recent.used_bytes, recent.batches.len(), recent.by_age.len()), (0, 0, 0));
    }

    proptest! {
        /// Two logs have batches of two records at the same offsets, and some were never received.
        #[test]
        fn memory_answers_like_a_read_or_not_at_all(
            batches in vec((1..40_usize, prop::bool::weighted(0.85)), 1..8),
            start in 0..6_u64,
            limit in 1..120_usize,
        ) {
            let content = |watch: u64, at: usize| vec![watch as u8 * 100 + at as u8; batches[at].0];
            let mut recent = Recent::default();
            let now = Instant::now();
            for (at, (_, was_received)) in batches.iter().enumerate() {
                let offsets = 2 * at as u64..2 * at as u64 + 2;
                if *was_received {
                    recent.insert(0, offsets.clone(), content(0, at).into(), now);
                }
                recent.insert(1, offsets, content(1, at).into(), now);
            }
            for known in 0..=batches.len() {
                let bounds = Bounds { start, end: 2 * known as u64, rows_from: None };
                for from in 0..bounds.end {
                    let first = from as usize / 2;
                    let is_readable = from >= start && from.is_multiple_of(2);
                    let Some(chunk) = recent.chunk(0, from, limit, bounds) else {
                        let has_gap = batches[first..known].iter().any(|batch| !batch.1);
                        prop_assert!(!is_readable || has_gap);
                        continue;
                    };
                    let mut expected = content(0, first);
                    let mut next = first + 1;
                    while next < known && expected.len() + batches[next].0 <= limit {
                        expected.extend(content(0, next));
                        next += 1;
                    }
                    prop_assert!(is_readable);
                    prop_assert_eq!(chunk.batches.concat(), expected);
                    prop_assert_eq!(chunk.next, 2 * next as u64);
                }
            }
        }
    }
}
