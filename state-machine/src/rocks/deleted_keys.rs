//! Compacts the ranges in which a table has deleted many keys, or logs have forgotten many producers.
//!
//! RocksDB keeps a tombstone for each deleted key until a compaction drops it, and scans pass all of
//! them. A table of pending jobs has little else.

use std::collections::BTreeMap;

use super::{Store, StoreError, error};
use crate::keys::{EXPIRY, Key, OF_INCARNATION_BYTES, PRODUCER, ROW};

/// A scan passes this many tombstones in about a millisecond.
const HARMLESS: u64 = 4096;

/// A compaction may rewrite this many bytes for each tombstone.
const BYTES_PER_KEY: u64 = 2048;

/// The same for producers. No scan of apply passes their tombstones, so they wait until about a fifth of the rows are dead.
const BYTES_PER_PRODUCER: u64 = 256;

/// The start of a key by which deletions are counted. Producers are counted for all logs together, because every log
/// deletes some.
fn prefix(key: &[u8]) -> &[u8] {
    if key[0] == ROW { &key[..OF_INCARNATION_BYTES] } else { &key[..1] }
}

/// What one table has deleted since its last compaction here.
#[derive(Clone)]
struct Deleted {
    count: u64,
    first: Key,
    last: Key,
}

/// By the prefix of the table's rows.
#[derive(Default)]
pub(super) struct DeletedKeys(BTreeMap<Key, Deleted>);

impl DeletedKeys {
    /// Whether the deletion of this key is counted.
    pub(super) fn follows(key: &Key) -> bool {
        matches!(key.first(), Some(&(ROW | PRODUCER | EXPIRY)))
    }

    pub(super) fn add(&mut self, key: &Key) {
        let table = Key::from_slice(prefix(key));
        let new = || Deleted { count: 0, first: key.clone(), last: key.clone() };
        let deleted = self.0.entry(table).or_insert_with(new);
        deleted.count += 1;
        if *key < deleted.first {
            deleted.first.clone_from(key);
        } else if *key > deleted.last {
            deleted.last.clone_from(key);
        }
    }

    /// Forgets the table whose rows begin with this prefix.
    pub(super) fn forget(&mut self, table: &[u8]) {
        self.0.remove(table);
    }

    fn candidates(&self) -> Vec<Deleted> {
        self.0.values().filter(|deleted| deleted.count >= HARMLESS).cloned().collect()
    }
}

impl Store {
    pub(super) fn compact_deleted_keys(&self) -> Result<(), StoreError> {
        let candidates = self.deleted_keys.lock().candidates();
        for Deleted { count, first, last } in candidates {
            let mut files = self.db.live_files().map_err(error::rocks(&self.dir))?;
            files.retain(|file| {
                file.start_key.as_deref() <= Some(&last) && file.end_key.as_deref() >= Some(&first)
            });
            let bytes: u64 = files.iter().map(|file| file.size as u64).sum();
            let bytes_per_key = if first[0] == ROW { BYTES_PER_KEY } else { BYTES_PER_PRODUCER };
            if bytes <= count * bytes_per_key {
                self.deleted_keys.lock().forget(prefix(&first));
                self.compact_to_bottom(&first, &last)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        keys,
        rocks::StoreOptions,
        types::{Incarnation, ProducerId},
        view::{Write, Writes},
    };

    #[test]
    fn a_busy_store_drops_the_tombstones_of_a_table_once_they_are_many() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
        let tombstones_after = |numbers: std::ops::Range<u64>| -> u64 {
            let key = |number: u64| keys::row(Incarnation(1), &number.to_be_bytes());
            let puts = numbers.clone().map(|number| Write::Put(key(number), "job".into()));
            let deletes = numbers.map(|number| Write::Delete(key(number)));
            let writes = Writes(puts.chain(deletes).collect());
            store.write(&writes, &[], &mut Default::default()).unwrap();
            store.note_garbage(&writes);
            store.flush().unwrap();
            store.reclaim().unwrap();
            store.db.live_files().unwrap().iter().map(|file| file.num_deletions).sum()
        };
        assert_eq!(tombstones_after(0..10), 10);
        assert_eq!(tombstones_after(10..HARMLESS), 0);
    }

    #[test]
    fn the_space_of_expired_producers_and_of_a_deleted_logs_producers_comes_back() {
        let log = Incarnation(1);
        let key = |number: u128| keys::producer(log, ProducerId(number.to_be_bytes()));
        let numbers = 0..50_000;
        let expiry = numbers.clone().map(|number| Write::Delete(key(number))).collect();
        let deletion = vec![Write::DeleteRange(
            keys::of_incarnation(PRODUCER, log),
            keys::after_incarnation(PRODUCER, log),
        )];
        for deletes in [expiry, deletion] {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
            let rows_after = |writes: Writes| -> u64 {
                store.write(&writes, &[], &mut Default::default()).unwrap();
                store.note_garbage(&writes);
                store.flush().unwrap();
                store.reclaim().unwrap();
                let files = store.db.live_files().unwrap();
                // One row has the store's format.
                files.iter().map(|file| file.num_entries).sum::<u64>() - 1
            };
            let puts = numbers.clone().map(|number| Write::Put(key(number), vec![7; 20].into()));
            assert_eq!(rows_after(Writes(puts.collect())), 50_000);
            assert_eq!(rows_after(Writes(deletes)), 0);
        }
    }
}
