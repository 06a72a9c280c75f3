//! Deleted ranges whose space is not free yet.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{Break, Continue},
};

use crate::{
    keys::{self, BATCH, BatchKey, Key, OF_TABLE, ROW, SUCCESSOR},
    types::{Incarnation, Offset},
    values::LogMeta,
    view::{View, ViewError},
};

/// Most ranges remembered. Adjacent ranges become one, so this many logs can be trimmed between two
/// reclaims. Further ones are found by [`unused`].
const MAX_RANGES: usize = 1024;

/// Batches of a log that were deleted one by one are worth a compaction from this size on.
const WORTH_BYTES: u64 = 256 << 10;

/// Most logs for which such batches are added up.
const MAX_LOGS: usize = 16 * 1024;

#[derive(Debug, Default)]
pub(super) struct Ranges {
    /// Disjoint: from (inclusive) to (exclusive).
    ranges: BTreeMap<Key, Key>,
    /// The oldest and the newest deleted batch of each log that are in no range yet.
    few: BTreeMap<Incarnation, (BatchKey, BatchKey)>,
    /// No deletion is missing here. Not so after a start.
    complete: bool,
}

/// All ranges of batches and of tables' rows that hold nothing live, and may have held something.
pub(super) fn unused(view: &impl View) -> Result<Vec<(Key, Key)>, ViewError> {
    let (mut logs, mut damaged) = (Vec::new(), None);
    view.scan(&[keys::LOG], &[keys::LOG + 1], &mut |_, row| match LogMeta::decode(row) {
        Ok(log) => {
            logs.push((log.incarnation, log.start_offset, log.table.is_some()));
            Continue(())
        }
        Err(why) => {
            damaged = Some(ViewError::corrupt("the row of a log", why.to_string()));
            Break(())
        }
    })?;
    damaged.map_or(Ok(()), Err)?;
    logs.sort_unstable();
    let (mut ranges, mut from) = (Vec::new(), Key::from_slice(&[BATCH]));
    for &(log, start, _) in &logs {
        if start > Offset(0) || from != keys::of_incarnation(BATCH, log) {
            ranges.push((from, keys::batches_from(log, start)));
        }
        from = keys::after_incarnation(BATCH, log);
    }
    ranges.push((from, Key::from_slice(&[BATCH + 1])));
    for table in OF_TABLE {
        let mut from = Key::from_slice(&[table]);
        for &(log, ..) in logs.iter().filter(|(.., is_table)| *is_table) {
            ranges.push((from, keys::of_incarnation(table, log)));
            from = keys::after_incarnation(table, log);
        }
        ranges.push((from, Key::from_slice(&[table + 1])));
    }
    Ok(ranges)
}

impl Ranges {
    /// Remembers a deleted batch. All earlier ones of its log are deleted too.
    pub(super) fn add_batch(&mut self, batch: BatchKey) {
        if self.few.len() == MAX_LOGS {
            self.few.clear();
            self.complete = false;
        }
        let (oldest, newest) = self.few.entry(batch.incarnation).or_insert((batch, batch));
        *newest = batch;
        if batch.bytes_before.saturating_sub(oldest.bytes_before) >= WORTH_BYTES {
            let from = std::mem::replace(oldest, batch);
            self.add(&from.key(), &batch.key());
        }
    }

    /// Remembers a deleted range, merged with those that it touches. Ignores all but batches and
    /// tables' rows: the rest is small.
    pub(super) fn add(&mut self, from: &Key, to: &Key) {
        if !matches!(from.first(), Some(&(BATCH | ROW..=SUCCESSOR))) || from >= to {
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
        } else {
            self.complete = false;
        }
    }

    /// Ranges were taken, and their space may not be free.
    pub(super) fn lost(&mut self) {
        self.complete = false;
    }

    /// Removes and returns everything, however small; `None` if some deletions are not known.
    pub(super) fn take_all(&mut self) -> Option<Vec<(Key, Key)>> {
        let all = std::mem::replace(self, Self { complete: true, ..Self::default() });
        let few = all.few.into_values().map(|(oldest, newest)| (oldest.key(), newest.key()));
        all.complete.then(|| all.ranges.into_iter().chain(few).collect())
    }

    /// Removes and returns all ranges.
    pub(super) fn take(&mut self) -> impl Iterator<Item = (Key, Key)> + use<> {
        std::mem::take(&mut self.ranges).into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::TimestampMs;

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
            saved_before: 0,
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
        assert_eq!([ranges.take_all(), ranges.take_all()], [None, Some(Vec::new())]);
        for i in 0..2 * MAX_RANGES as u64 {
            ranges.add(&key(3 * i), &key(3 * i + 1));
        }
        assert_eq!(ranges.take().count(), MAX_RANGES);
        assert_eq!(ranges.take_all(), None, "the others have to be looked for");
    }
}
