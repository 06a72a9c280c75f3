//! The first few keys of the logs that retention has checked ([`View::front`]).
//!
//! A log at its limit loses a batch for each new one, and a seek in RocksDB costs more than all the rest of that. So
//! a seek also fetches the keys that will be needed next.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::ControlFlow::{Break, Continue},
};

use super::options::MIN_BLOB_BYTES;
use crate::{
    apply::WALKED_BYTES,
    keys::{self, Key, OF_INCARNATION_BYTES},
    view::{View, ViewError, VisitKey, Write, Writes},
};

/// Keys that are kept for a log, beyond those that were visited.
const AHEAD: usize = 16;

/// A log has two fronts: of its batches, and of the cursors that keep them.
const TABLES: [u8; 2] = [keys::BATCH, keys::HOLD];

/// Most fronts. Together they take up to about 20 MB.
const MAX_FRONTS: usize = 32 * 1024;

/// The table and the incarnation.
type Prefix = [u8; OF_INCARNATION_BYTES];

/// Of the store's keys with one prefix, `keys` are the first ones from `from` on.
struct Front {
    from: Key,
    keys: VecDeque<Key>,
    /// There are no further ones.
    complete: bool,
    /// How many keys the log's last trim has passed.
    last_trim: usize,
}

/// The store keeps these true by passing every write to [`Self::follow`].
#[derive(Default)]
pub(super) struct Fronts(BTreeMap<Prefix, Front>);

impl Fronts {
    /// Whether the known keys are enough for a trim as large as the last one.
    pub(super) fn knows_next_trim(&self, from: &Key) -> bool {
        let front = from.first_chunk().and_then(|prefix| self.0.get(prefix));
        front.is_some_and(|front| front.complete || front.keys.len() > front.last_trim.max(1))
    }

    /// [`View::front`] of `store`.
    pub(super) fn visit(
        &mut self,
        store: &impl View,
        from: &Key,
        visit: &mut VisitKey<'_>,
    ) -> Result<(), ViewError> {
        let prefix = from.first_chunk().expect("the key of a log begins with its incarnation");
        assert!(TABLES.contains(&prefix[0]), "writes are followed in these tables only");
        // Logs take turns, so evicting the one that was used longest ago would evict each just before its turn.
        if self.0.len() == MAX_FRONTS && !self.0.contains_key(prefix) {
            // Of the same table, so that the two fronts of each log share the capacity.
            let mut of_table = Prefix::default();
            of_table[0] = prefix[0];
            let mut others = self.0.range(of_table..).chain(&self.0).map(|(other, _)| *other);
            let evicted = others.next().expect("the map is full");
            self.0.remove(&evicted);
        }
        let unknown =
            || Front { from: from.clone(), keys: VecDeque::new(), complete: false, last_trim: 0 };
        let front = self.0.entry(*prefix).or_insert_with(unknown);
        if *from < front.from {
            *front = unknown();
        }
        front.keys.retain(|key| key >= from);
        front.from.clone_from(from);
        if front.keys.iter().try_for_each(|key| visit(key)).is_break() || front.complete {
            return Ok(());
        }
        front.read_on(store, visit)
    }

    /// Follows writes that have succeeded.
    pub(super) fn follow(&mut self, writes: &Writes) {
        for write in &writes.0 {
            match write {
                Write::Put(key, _) => self.of(key).into_iter().for_each(|front| front.put(key)),
                Write::Delete(key) => self.of(key).into_iter().for_each(|front| front.delete(key)),
                // A trim of this size takes a search, which doesn't use the front.
                Write::Trim(trimmed) if trimmed.bytes > WALKED_BYTES => {
                    self.0.remove(&keys::of_incarnation(keys::BATCH, trimmed.log)[..]);
                }
                Write::Trim(trimmed) => {
                    let (_, start) = trimmed.keys();
                    self.of(&start).into_iter().for_each(|front| front.trim(&start));
                }
                Write::DeleteRange(from, to) => {
                    let first = from.first_chunk().copied().unwrap_or_default();
                    let touched = self.0.range(first..).map(|(prefix, _)| *prefix);
                    let touched: Vec<_> =
                        touched.take_while(|prefix| prefix[..] < to[..]).collect();
                    touched.iter().for_each(|prefix| drop(self.0.remove(prefix)));
                }
            }
        }
    }

    fn of(&mut self, key: &Key) -> Option<&mut Front> {
        let prefix = key.first_chunk().filter(|prefix: &&Prefix| TABLES.contains(&prefix[0]))?;
        self.0.get_mut(prefix).filter(|front| *key >= front.from)
    }
}

impl Front {
    /// Visits the keys after the known ones, and keeps them and some more.
    fn read_on(&mut self, store: &impl View, visit: &mut VisitKey<'_>) -> Result<(), ViewError> {
        let after = |key: &Key| key.iter().copied().chain([0]).collect();
        let from: Key = self.keys.back().map_or_else(|| self.from.clone(), after);
        // How many more to fetch, once the visitor has enough.
        let (mut ahead, mut stopped): (Option<usize>, _) = (None, false);
        let read = store.scan(&from, &keys::after_incarnation_of(&from), &mut |key, value| {
            self.keys.push_back(Key::from_slice(key));
            ahead = ahead.map(|more| more - 1).or_else(|| visit(key).is_break().then_some(AHEAD));
            // RocksDB reads a blob to get its key, and the next batch is probably one too.
            stopped = ahead.is_some_and(|more| more == 0 || value.len() as u64 >= MIN_BLOB_BYTES);
            if stopped { Break(()) } else { Continue(()) }
        });
        self.complete = read.is_ok() && !stopped;
        // A caller that needs the keys that could not be fetched ahead will meet the failure again.
        if ahead.is_some() { Ok(()) } else { read }
    }

    /// Forgets the keys below `start`, which the store may delete without telling the fronts.
    fn trim(&mut self, start: &Key) {
        self.last_trim = self.keys.partition_point(|key| key < start);
        self.keys.drain(..self.last_trim);
        self.keys.shrink_to(AHEAD + 2);
        self.from.clone_from(start);
    }

    fn delete(&mut self, key: &Key) {
        self.keys.retain(|kept| kept != key);
        self.keys.shrink_to(AHEAD + 2);
    }

    fn put(&mut self, key: &Key) {
        if let Err(at) = self.keys.binary_search(key)
            && (at < self.keys.len() || self.complete)
        {
            self.keys.insert(at, key.clone());
            if self.keys.len() > AHEAD {
                self.keys.pop_back();
                self.complete = false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::Cell,
        ops::{ControlFlow, Range},
    };

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::{
        memory::Memory,
        types::{Incarnation, Offset},
        view::{TrimmedBatches, Visit},
    };

    /// A store that counts its scans, and fails after so many rows of one.
    struct Failing<'a>(&'a Memory, usize, &'a Cell<usize>);

    impl View for Failing<'_> {
        fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
            self.0.get(key)
        }

        fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
            self.2.set(self.2.get() + 1);
            let mut rows = 0;
            self.0.scan(from, to, &mut |key, value| {
                rows += 1;
                if rows > self.1 { Break(()) } else { visit(key, value) }
            })?;
            if rows > self.1 { Err(ViewError::Storage("not in memory".into())) } else { Ok(()) }
        }

        fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
            self.0.last_key(from, to)
        }
    }

    fn key(log: u64, offset: u64) -> Key {
        keys::batches_from(Incarnation(log), Offset(offset))
    }

    fn trim(log: u64, offsets: Range<u64>) -> Write {
        Write::Trim(TrimmedBatches {
            log: Incarnation(log),
            offsets: Offset(offsets.start)..Offset(offsets.end),
            bytes: 0,
            kept_bytes: 0,
            may_stay: true,
        })
    }

    fn a_key() -> impl Strategy<Value = Key> {
        (0..2_u64, prop_oneof![0..4_u64, 0..40_u64]).prop_map(|(log, offset)| key(log, offset))
    }

    fn a_write() -> impl Strategy<Value = Write> {
        let bytes = prop_oneof![9 => Just(0), 1 => Just(MIN_BLOB_BYTES as usize)];
        let bound = || {
            (a_key(), 1..30_usize)
                .prop_map(|(key, most)| key.into_iter().take(most).collect::<Key>())
        };
        prop_oneof![
            40 => (a_key(), bytes).prop_map(|(key, n)| Write::Put(key, vec![7; n].into())),
            8 => a_key().prop_map(Write::Delete),
            2 => (0..2_u64, 1..40_u64).prop_map(|(log, start)| trim(log, 0..start)),
            1 => (bound(), bound()).prop_map(|(a, b)| Write::DeleteRange(a.clone().min(b.clone()), a.max(b))),
        ]
    }

    fn take(found: &mut Vec<Key>, count: usize) -> impl FnMut(&[u8]) -> ControlFlow<()> {
        move |key| {
            found.push(Key::from_slice(key));
            if found.len() < count { Continue(()) } else { Break(()) }
        }
    }

    proptest! {
        #[test]
        fn fronts_never_differ_from_the_store(
            steps in prop::collection::vec(
                (prop::collection::vec(a_write(), 0..12), a_key(), 1..30_usize, 0..60_usize),
                0..40,
            ),
        ) {
            let (mut fronts, mut store, scans) = (Fronts::default(), Memory::new(), Cell::new(0));
            for (writes, from, count, readable) in steps {
                fronts.follow(&Writes(writes.clone()));
                store.write(Writes(writes));
                let (mut found, mut expected) = (Vec::new(), Vec::new());
                store.front(&from, &mut take(&mut expected, count)).unwrap();
                let read = fronts.visit(&Failing(&store, readable, &scans), &from, &mut take(&mut found, count));
                prop_assert!(found == expected || read.is_err() && expected.starts_with(&found));
            }
        }
    }

    #[test]
    fn a_log_that_loses_a_batch_for_each_new_one_is_seldom_read() {
        for (batches, seeks) in [(1, 1), (1000, 1 + 99 / (AHEAD + 1))] {
            let (mut fronts, mut store, scans) = (Fronts::default(), Memory::new(), Cell::new(0));
            store.write(Writes(
                (0..=batches).map(|n| Write::Put(key(1, n), Bytes::new())).collect(),
            ));
            for first in 0..100 {
                let (view, mut found) = (Failing(&store, usize::MAX, &scans), Vec::new());
                fronts.visit(&view, &key(1, first), &mut take(&mut found, 2)).unwrap();
                assert_eq!(found, [key(1, first), key(1, first + 1)]);
                let new = Write::Put(key(1, first + batches + 1), Bytes::new());
                let writes = Writes(vec![trim(1, first..first + 1), new]);
                fronts.follow(&writes);
                store.write(writes);
            }
            assert_eq!(scans.get(), seeks, "with {batches} batches");
        }
    }

    #[test]
    fn a_trim_like_the_last_one_is_known_only_if_all_its_keys_are() {
        for (trimmed, is_known) in [(AHEAD, true), (AHEAD + 1, false)] {
            let mut fronts = Fronts::default();
            let mut store = Memory::new();
            store.write(Writes((0..99).map(|n| Write::Put(key(1, n), Bytes::new())).collect()));
            fronts.visit(&store, &key(1, 0), &mut take(&mut Vec::new(), trimmed + 1)).unwrap();
            fronts.follow(&Writes(vec![trim(1, 0..trimmed as u64)]));
            assert_eq!(fronts.knows_next_trim(&key(1, 0)), is_known);
        }
    }

    #[test]
    fn their_number_is_bounded() {
        let (mut fronts, store) = (Fronts::default(), Memory::new());
        for log in 0..MAX_FRONTS as u64 + 9 {
            fronts.visit(&store, &key(log, 0), &mut |_| Continue(())).unwrap();
        }
        assert_eq!(fronts.0.len(), MAX_FRONTS);
    }
}
