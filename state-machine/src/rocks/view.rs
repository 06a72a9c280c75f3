//! RocksDB as a [`View`]: live for apply, which is the only writer, and frozen for reads.

use std::{cell::RefCell, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{
    DB, DBAccess, DBRawIteratorWithThreadMode, ReadOptions, ReadTier, SnapshotWithThreadMode,
};
use self_cell::self_cell;

use super::{
    Guard,
    deferred::{Deferred, Overlaid},
    error::storage,
    fronts::Fronts,
    hot_rows::HotRows,
    options::MIN_BLOB_BYTES,
};
use crate::{
    keys::{BATCH, Key},
    planted,
    store::{DiskWaits, SegmentFiles},
    view::{FileKind, View, ViewError, Visit, VisitKey},
};

/// The state as of the last write to RocksDB, without the deferred rows. It blocks its thread.
pub(super) struct Live<'a>(pub &'a DB);

/// Scans batches, and shows a damaged blob as zeros. This is for callers that need only the keys and
/// pointers of batches: a trim must be able to remove one that is damaged on all replicas.
fn scan_keys<'a>(
    open: impl Fn(ReadOptions) -> DBRawIteratorWithThreadMode<'a, DB>,
    from: &[u8],
    to: &[u8],
    visit: &mut Visit<'_>,
) -> Result<(), ViewError> {
    let mut next = Key::from_slice(from);
    loop {
        let rows = open(range(&next, to));
        let mut advance = |key: &[u8], value: &[u8]| {
            next = Key::from_slice(key);
            next.push(0);
            visit(key, value)
        };
        let Err(error) = scan(rows, &mut advance) else { return Ok(()) };
        if !matches!(error, ViewError::Corrupt { file: FileKind::Blob, .. }) {
            return Err(error);
        }
        // The failed step has verified the blocks that lead to this key.
        let mut rows = open(unverified(&next, to));
        rows.seek_to_first();
        next = Key::from_slice(rows.key().ok_or(error)?);
        if visit(&next, &[0; MIN_BLOB_BYTES as usize]).is_break() {
            return Ok(());
        }
        next.push(0);
    }
}

impl View for Live<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let value = self.0.get_pinned(key).map_err(storage)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        if from >= to {
            return Ok(());
        }
        if from.first() == Some(&BATCH) {
            return scan_keys(|options| self.0.raw_iterator_opt(options), from, to, visit);
        }
        scan(self.0.raw_iterator_opt(range(from, to)), visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        if from >= to {
            return Ok(None);
        }
        last_key(self.0.raw_iterator_opt(range(from, to)))
    }
}

/// The same, as far as it is in memory: whatever would have to be read from the disk is an error.
pub(super) struct Cached<'a>(pub &'a DB);

fn cached(mut options: ReadOptions) -> ReadOptions {
    options.set_read_tier(ReadTier::BlockCache);
    options
}

impl View for Cached<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let value = self.0.get_pinned_opt(key, &cached(ReadOptions::default())).map_err(storage)?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        if from >= to {
            return Ok(());
        }
        scan(self.0.raw_iterator_opt(cached(range(from, to))), visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        if from >= to {
            return Ok(None);
        }
        last_key(self.0.raw_iterator_opt(cached(range(from, to))))
    }
}

/// What apply reads: one of these two, with what the store keeps at hand in front of it.
pub(super) struct ForApply<'a, V> {
    pub rows: RefCell<&'a mut HotRows>,
    pub fronts: &'a Mutex<Fronts>,
    pub store: Overlaid<V>,
}

impl<V: View> View for ForApply<'_, V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.rows.borrow_mut().get(&self.store, key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        self.store.scan(from, to, visit)
    }

    fn front(&self, from: &Key, visit: &mut VisitKey<'_>) -> Result<(), ViewError> {
        self.fronts.lock().visit(&self.store, from, visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.store.last_key(from, to)
    }
}

self_cell!(
    struct Held {
        owner: Arc<DB>,
        #[covariant]
        dependent: Snapshot,
    }
);

type Snapshot<'a> = SnapshotWithThreadMode<'a, DB>;

/// The latest damage that a store's views have met, with the key at which the read began.
pub(super) type MetDamage = Arc<Mutex<Option<(Key, ViewError)>>>;

/// The state at one moment. It doesn't show later writes, and keeps the database open.
pub struct Frozen {
    rows: Overlaid<Stored>,
    pub(super) files: Arc<SegmentFiles>,
    /// Dropped after the database, which this view may be the last to close.
    _guard: Option<Guard>,
}

impl Frozen {
    /// `files` is older than the view, so it keeps every segment that the view points into.
    pub(super) fn new(
        db: Arc<DB>,
        deferred: &Deferred,
        files: Arc<SegmentFiles>,
        met_damage: MetDamage,
        guard: Option<Guard>,
    ) -> Self {
        let held = Held::new(db, |db| db.snapshot());
        let stored = Stored { held, waits: files.waits, met_damage, verifies: true };
        Self { rows: deferred.over(stored), files, _guard: guard }
    }

    /// Makes its scans show damaged blocks too.
    pub(super) fn unverified(mut self) -> Self {
        self.rows.store.verifies = false;
        self
    }
}

impl View for Frozen {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.rows.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        self.rows.scan(from, to, visit)
    }

    fn first_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.rows.over(KeysOf(&self.rows.store)).first_key(from, to)
    }

    fn front(&self, from: &Key, visit: &mut VisitKey<'_>) -> Result<(), ViewError> {
        self.rows.over(KeysOf(&self.rows.store)).front(from, visit)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.rows.last_key(from, to)
    }

    fn segment_files(&self) -> Option<&SegmentFiles> {
        Some(&self.files)
    }
}

/// RocksDB's part of a frozen state. Each read tries memory first, and goes on in [`Self::on_disk`].
struct Stored {
    held: Held,
    waits: DiskWaits,
    met_damage: MetDamage,
    /// Whether scans check the checksums of RocksDB's blocks.
    verifies: bool,
}

impl Stored {
    fn snapshot(&self) -> &Snapshot<'_> {
        self.held.borrow_dependent()
    }

    /// Runs a read that began at `key`, after any failure in memory. It meets a real failure again.
    fn on_disk<T>(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<T, ViewError>,
    ) -> Result<T, ViewError> {
        self.waits.run(read).inspect_err(|error| {
            if error.is_damage() {
                *self.met_damage.lock() = Some((Key::from_slice(key), error.clone()));
            }
        })
    }

    /// Visits rows for as long as they are in memory. Returns the key from which the scan has to go on.
    fn scan_memory(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Option<Key> {
        if from >= to {
            return None;
        }
        let mut next = Key::from_slice(from);
        let rows = self.snapshot().raw_iterator_opt(cached(range(from, to)));
        let scanned = scan(rows, &mut |key, value| {
            next.clear();
            next.extend_from_slice(key);
            next.push(0);
            visit(key, value)
        });
        (scanned.is_err() && next.as_slice() < to).then_some(next)
    }
}

impl View for Stored {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        let get = |options| self.snapshot().get_pinned_opt(key, options).map_err(storage);
        let on_disk = || self.on_disk(key, || get(ReadOptions::default()));
        let value = if DiskWaits::may_wait() {
            on_disk()?
        } else {
            get(cached(ReadOptions::default())).or_else(|_| on_disk())?
        };
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        let Some(next) = self.scan_memory(from, to, visit) else { return Ok(()) };
        let options = if self.verifies { range(&next, to) } else { unverified(&next, to) };
        self.on_disk(from, || scan(self.snapshot().raw_iterator_opt(options), visit))
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        if from >= to {
            return Ok(None);
        }
        let find = |options| last_key(self.snapshot().raw_iterator_opt(options));
        find(cached(range(from, to))).or_else(|_| self.on_disk(from, || find(range(from, to))))
    }
}

/// Shows the same keys of batches as apply sees, including those of damaged blobs.
struct KeysOf<'a>(&'a Stored);

impl View for KeysOf<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        if from.first() != Some(&BATCH) {
            return self.0.scan(from, to, visit);
        }
        let Some(next) = self.0.scan_memory(from, to, visit) else { return Ok(()) };
        let open = |options| self.0.snapshot().raw_iterator_opt(options);
        self.0.on_disk(from, || scan_keys(open, &next, to, visit))
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.0.last_key(from, to)
    }
}

fn range(from: &[u8], to: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(from);
    options.set_iterate_upper_bound(to);
    if planted::is("no_checksum_check") {
        options.set_verify_checksums(false);
    }
    options
}

fn unverified(from: &[u8], to: &[u8]) -> ReadOptions {
    let mut options = range(from, to);
    options.set_verify_checksums(false);
    // Other reads trust the cache.
    options.fill_cache(false);
    options
}

fn scan<D: DBAccess>(
    mut rows: DBRawIteratorWithThreadMode<'_, D>,
    visit: &mut Visit<'_>,
) -> Result<(), ViewError> {
    rows.seek_to_first();
    while let Some((key, value)) = rows.item() {
        if let ControlFlow::Break(()) = visit(key, value) {
            return Ok(());
        }
        rows.next();
    }
    // The iterator also ends at an error, and a partial result must not pass for a complete one.
    rows.status().map_err(storage)
}

fn last_key<D: DBAccess>(
    mut rows: DBRawIteratorWithThreadMode<'_, D>,
) -> Result<Option<Key>, ViewError> {
    rows.seek_to_last();
    let key = rows.key().map(Key::from_slice);
    rows.status().map_err(storage)?;
    Ok(key)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        memory::Memory,
        rocks::{Store, StoreOptions},
        view::{Write, Writes},
    };

    /// Keys that are prefixes and neighbours of each other.
    fn a_key() -> impl Strategy<Value = Key> {
        prop::collection::vec(prop::sample::select(&[0, 1, 0xfe, 0xff][..]), 1..3)
            .prop_map(|bytes| Key::from_slice(&bytes))
    }

    fn a_write() -> impl Strategy<Value = Write> {
        prop_oneof![
            5 => (a_key(), 0..3000_usize)
                .prop_map(|(key, bytes)| Write::Put(key, vec![7; bytes].into())),
            1 => a_key().prop_map(Write::Delete),
            1 => (a_key(), a_key())
                .prop_map(|(a, b)| Write::DeleteRange(a.clone().min(b.clone()), a.max(b))),
        ]
    }

    fn rows(view: &impl View, from: &[u8], to: &[u8], limit: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        view.scan(from, to, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            if rows.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })
        .unwrap();
        rows
    }

    #[test]
    fn views_are_the_model_at_every_bound() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
        let clear = Writes(vec![Write::DeleteRange(
            Key::from_slice(&[0]),
            Key::from_slice(&[0xff, 0xff, 0xff]),
        )]);
        let write = |writes: &Writes| store.write(writes, &[], &mut Default::default()).unwrap();
        let writes = prop::collection::vec(a_write(), 0..25);
        proptest!(ProptestConfig::with_cases(200), |(
            writes in writes, from in a_key(), to in a_key(), limit in 1..4_usize, flush: bool,
        )| {
            write(&clear);
            let mut model = Memory::new();
            model.write(Writes(writes.clone()));
            write(&Writes(writes));
            if flush {
                store.flush().unwrap();
            }
            let (live, frozen) = (Live(&store.db), store.frozen());
            // It may fail, but it never takes a row on the disk for a missing or an empty one.
            let cached = Cached(&store.db);
            if let Ok(row) = cached.get(&from) {
                prop_assert_eq!(row, model.get(&from).unwrap());
            }
            if let Ok(key) = cached.first_key(&from, &to) {
                prop_assert_eq!(key, model.first_key(&from, &to).unwrap());
            }
            if let Ok(key) = cached.last_key(&from, &to) {
                prop_assert_eq!(key, model.last_key(&from, &to).unwrap());
            }
            // Both show the same until something else is written.
            for view in [&live as &dyn View, &frozen] {
                prop_assert_eq!(view.get(&from).unwrap(), model.get(&from).unwrap());
                prop_assert_eq!(rows(&view, &from, &to, limit), rows(&model, &from, &to, limit));
                prop_assert_eq!(
                    view.first_key(&from, &to).unwrap(),
                    model.first_key(&from, &to).unwrap()
                );
                prop_assert_eq!(
                    view.last_key(&from, &to).unwrap(),
                    model.last_key(&from, &to).unwrap()
                );
            }
            write(&clear);
            prop_assert_eq!(live.last_key(&from, &to).unwrap(), None);
            prop_assert_eq!(frozen.get(&from).unwrap(), model.get(&from).unwrap());
            prop_assert_eq!(
                frozen.last_key(&from, &to).unwrap(),
                model.last_key(&from, &to).unwrap()
            );
        });
    }
}
