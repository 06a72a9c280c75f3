//! Deleted ranges whose space is not free yet.

use std::collections::BTreeMap;

use crate::{
    keys::{BATCH, BatchKey, Key},
    types::Incarnation,
};

/// Most ranges remembered. Adjacent ranges become one, so this many logs can be trimmed between two
/// reclaims. The space of further ones is freed by RocksDB's own compactions.
const MAX_RANGES: usize = 1024;

/// Batches of a log that were deleted one by one are worth a compaction from this size on.
const WORTH_BYTES: u64 = 256 << 10;

/// Most logs for which such batches are added up.
const MAX_LOGS: usize = 16 * 1024;

#[derive(Debug, Default)]
pub(super) struct Ranges {
    /// Disjoint: from (inclusive) to (exclusive).
    ranges: BTreeMap<Key, Key>,
    /// The oldest deleted batch of each log that is in no range yet.
    oldest: BTreeMap<Incarnation, BatchKey>,
}

impl Ranges {
    /// Remembers a deleted batch. All earlier ones of its log are deleted too.
    pub(super) fn add_batch(&mut self, batch: BatchKey) {
        if self.oldest.len() == MAX_LOGS {
            self.oldest.clear();
        }
        let oldest = self.oldest.entry(batch.incarnation).or_insert(batch);
        if batch.bytes_before.saturating_sub(oldest.bytes_before) >= WORTH_BYTES {
            let from = std::mem::replace(oldest, batch);
            self.add(&from.key(), &batch.key());
        }
    }

    /// Remembers a deleted range, merged with those that it touches. Ignores all but batches: the
    /// rest is small.
    pub(super) fn add(&mut self, from: &Key, to: &Key) {
        if from.first() != Some(&BATCH) || from >= to {
            return;
        }
        let (mut from, mut to) = (from.clone(), to.clone());
        while let Some((start, end)) =
            self.ranges.range(..=to.clone()).next_back().filter(|(_, end)| **end >= from)
        {
            let start = start.clone();
            to = to.max(end.clone());
            self.ranges.remove(&start);
            from = from.min(start);
        }
        if self.ranges.len() < MAX_RANGES {
            self.ranges.insert(from, to);
        }
    }

    /// Removes and returns all ranges.
    pub(super) fn take(&mut self) -> impl Iterator<Item = (Key, Key)> + use<> {
        std::mem::take(&mut self.ranges).into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        keys,
        types::{Offset, TimestampMs},
    };

    fn key(offset: u64) -> Key {
        keys::batches_from(Incarnation(1), Offset(offset))
    }

    #[test]
    fn ranges_that_touch_are_one() {
        let mut ranges = Ranges::default();
        for (from, to) in [(0, 10), (20, 30), (40, 50), (10, 15), (60, 70), (25, 45), (5, 5)] {
            ranges.add(&key(from), &key(to));
        }
        // Not a table of batches, so not worth a compaction.
        ranges.add(&keys::mark(crate::types::LogIndex(0)), &keys::mark(crate::types::LogIndex(9)));
        let all: Vec<_> = ranges.take().collect();
        assert_eq!(all, [(key(0), key(15)), (key(20), key(50)), (key(60), key(70))]);
        assert_eq!(ranges.take().count(), 0);
    }

    #[test]
    fn single_batches_become_a_range_when_they_add_up() {
        let batch = |n| BatchKey {
            incarnation: Incarnation(1),
            last_offset: Offset(n),
            timestamp: TimestampMs(0),
            bytes_before: n * WORTH_BYTES / 4,
        };
        let mut ranges = Ranges::default();
        (0..4).for_each(|n| ranges.add_batch(batch(n)));
        assert_eq!(ranges.take().count(), 0);
        (4..10).for_each(|n| ranges.add_batch(batch(n)));
        assert_eq!(ranges.take().collect::<Vec<_>>(), [(batch(0).key(), batch(8).key())]);
    }

    #[test]
    fn their_number_is_bounded() {
        let mut ranges = Ranges::default();
        for i in 0..2 * MAX_RANGES as u64 {
            ranges.add(&key(3 * i), &key(3 * i + 1));
        }
        assert_eq!(ranges.take().count(), MAX_RANGES);
    }
}
