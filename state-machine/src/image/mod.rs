//! The state of one group in memory, with an image of all of it in one file. Simulations use this
//! store. It has the functions and the guarantees of `crate::rocks`, but each flush writes the
//! whole state.
//!
//! There is no log of its own either: after a crash the store has the state of its last flush, and
//! the Raft log is applied again from there.

mod faults;
mod file;

use std::{
    any::Any,
    collections::BTreeMap,
    fs,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;

use parking_lot::{Mutex, MutexGuard};

pub use crate::store::StoreError;
use crate::store::error;
use crate::{
    apply::{self, ApplyItem},
    keys,
    memory::Memory,
    outcome::Outcome,
    planted,
    read::{Reader, StoredRow},
    store::{Compression, Load, LogSegment, Logged},
    types::LogPoint,
    view::{View, ViewError, Write, Writes},
};

/// Reads of a frozen state.
pub type ReadView = Reader<Arc<Memory>>;

/// Settings of a store. Those of RocksDB have no effect here.
#[derive(Clone, Debug, Default)]
pub struct StoreOptions(());

impl StoreOptions {
    /// Takes the arguments of RocksDB's options, and ignores them.
    #[must_use]
    pub fn new(
        _memtable_bytes: usize,
        _block_cache_bytes: usize,
        _compression: Compression,
    ) -> Self {
        Self(())
    }

    /// Has no effect.
    #[must_use]
    pub fn direct(self, _direct: bool) -> Self {
        self
    }

    /// Has no effect.
    #[must_use]
    pub fn waiting(self, _waits: crate::store::DiskWaits) -> Self {
        self
    }

    /// Has no effect.
    #[must_use]
    pub fn open_files(self, _open_files: i32) -> Self {
        self
    }

    /// Has no effect.
    #[must_use]
    pub fn without_compactions(self) -> Self {
        self
    }

    /// Has no effect.
    pub fn set_share(&self, _share: f64) {}
}

/// An open store.
pub struct Store {
    dir: PathBuf,
    writable: bool,
    state: Mutex<State>,
    /// Whether reads see flipped bits.
    flipped: AtomicBool,
    /// Kept as long as the store. Views need no files here.
    _guard: Option<Arc<dyn Any + Send + Sync>>,
}

struct State {
    /// Copied by the first write after a view was taken.
    rows: Arc<Memory>,
    applied: Option<LogPoint>,
    durable: Option<LogPoint>,
}

impl Store {
    /// Opens the store in `dir`, and creates it if there is none.
    pub fn open(dir: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        fs::create_dir_all(dir).map_err(error::io(dir))?;
        if !file::path(dir).try_exists().map_err(error::io(dir))? {
            file::write(dir, &Memory::new()).map_err(error::io(dir))?;
        }
        Ok(Self { writable: true, ..Self::open_read_only(dir, options)? })
    }

    /// Opens a store for reading only, such as a checkpoint. It applies nothing.
    ///
    /// # Errors
    /// [`StoreError`]; also if there is no store.
    pub fn open_read_only(dir: &Path, _options: &StoreOptions) -> Result<Self, StoreError> {
        let rows = file::read(dir)?;
        let applied = rows.reader().map_err(error::view(dir))?.applied();
        let state = State { rows: Arc::new(rows), applied, durable: applied };
        let (state, flipped) = (Mutex::new(state), AtomicBool::new(false));
        Ok(Self { dir: dir.to_owned(), writable: false, state, flipped, _guard: None })
    }

    /// Keeps `guard` as long as the directory may be needed.
    #[must_use]
    pub fn guarded(self, guard: Arc<dyn Any + Send + Sync>) -> Self {
        Self { _guard: Some(guard), ..self }
    }

    /// Has no effect, because this store has no memtables.
    pub fn resize_memtables(&self, _options: &StoreOptions) -> Result<(), StoreError> {
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Applies entries, all or none.
    ///
    /// # Errors
    /// [`StoreError`]; nothing was written, and this replica must stop.
    pub fn apply(&self, items: &[ApplyItem]) -> Result<Vec<Vec<Outcome>>, StoreError> {
        self.apply_and(items, &[], |_, _| {})
    }

    /// Applies entries, and calls `then` with the writes and the outcomes.
    ///
    /// # Errors
    /// Those of [`Self::apply`]; `then` is not called.
    pub fn apply_and(
        &self,
        items: &[ApplyItem],
        _logged: &[Logged],
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Result<Vec<Vec<Outcome>>, StoreError> {
        if !self.writable {
            return Err(StoreError::ReadOnly { dir: self.dir.clone() });
        }
        let mut state = self.state();
        let (writes, outcomes) =
            apply::commit(&*state.rows, items).map_err(error::view(&self.dir))?;
        Arc::make_mut(&mut state.rows).write(writes.clone());
        if let Some(last) = items.last() {
            state.applied = Some(last.at);
        }
        then(&writes, &outcomes);
        Ok(outcomes)
    }

    /// The same: all of this state is in memory.
    #[must_use]
    pub fn apply_from_memory(
        &self,
        items: &[ApplyItem],
        logged: &[Logged],
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Option<Result<Vec<Vec<Outcome>>, StoreError>> {
        Some(self.apply_and(items, logged, then))
    }

    /// Always, for the same reason.
    #[must_use]
    pub fn knows_oldest(&self, _log: crate::types::Incarnation) -> bool {
        true
    }

    /// Always `false`: an image holds all batches itself.
    pub fn link(&self, _segment: &Arc<dyn LogSegment>) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Does nothing.
    pub fn sweep(&self, _load: Load, _budget: u64) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Empty: there are no segments.
    pub fn segment_bytes(&self) -> Result<BTreeMap<u64, u64>, StoreError> {
        Ok(BTreeMap::new())
    }

    /// Empty too.
    pub fn extents(&self, _segment: u64) -> Result<Vec<Range<u64>>, StoreError> {
        Ok(Vec::new())
    }

    /// The last entry applied.
    #[must_use]
    pub fn applied(&self) -> Option<LogPoint> {
        self.state().applied
    }

    /// The last entry known to survive a crash.
    #[must_use]
    pub fn durable_applied(&self) -> Option<LogPoint> {
        self.state().durable
    }

    /// The Raft membership as of the last entry applied; opaque here.
    pub fn raft_meta(&self) -> Result<Option<Bytes>, StoreError> {
        self.state().rows.get(&keys::membership()).map_err(error::view(&self.dir))
    }

    /// A view of the current state. Later writes don't change it.
    pub fn view(&self) -> Result<ReadView, StoreError> {
        let mut rows = self.state().rows.clone();
        if self.flipped.load(Ordering::Relaxed) {
            rows = Arc::new(faults::flip_batches(&rows));
        }
        Reader::new(rows).map_err(error::view(&self.dir))
    }

    /// Sets whether reads see every batch with a flipped bit, as from a disk that returns other
    /// data than was written. Apply is not affected.
    pub fn flip_reads(&self, flipped: bool) {
        self.flipped.store(flipped, Ordering::Relaxed);
    }

    /// Writes a verified copy of a batch over its row, unless the batch was trimmed.
    pub fn replace_batch(&self, row: &StoredRow) -> Result<(), StoreError> {
        let mut state = self.state();
        if state.rows.get(&row.key).map_err(error::view(&self.dir))?.is_some() {
            let put = Write::Put(row.key.clone(), row.value.clone());
            Arc::make_mut(&mut state.rows).write(Writes(vec![put]));
        }
        Ok(())
    }

    /// The same as [`Self::view`], because an image has no blocks with checksums.
    pub fn unverified_view(&self) -> Result<ReadView, StoreError> {
        self.view()
    }

    /// Adds rows to a new store. It has to be flushed and opened again before it applies entries.
    pub fn import(&self, rows: &[StoredRow]) -> Result<(), StoreError> {
        let puts = rows.iter().map(|row| Write::Put(row.key.clone(), row.value.clone()));
        Arc::make_mut(&mut self.state().rows).write(Writes(puts.collect()));
        Ok(())
    }

    /// Always `None`: an image is verified as a whole when it is opened.
    #[must_use]
    pub fn take_damage(&self) -> Option<(keys::Key, ViewError)> {
        None
    }

    /// Always `None`: the state is in memory, and each flush writes all of it.
    ///
    /// # Errors
    /// None here.
    pub fn check_files(&self) -> Result<Option<&Path>, StoreError> {
        Ok(self.lost_file())
    }

    /// See [`Self::check_files`].
    #[must_use]
    pub fn lost_file(&self) -> Option<&Path> {
        None
    }

    /// All current rows.
    #[must_use]
    pub fn rows(&self) -> Arc<Memory> {
        self.state().rows.clone()
    }

    /// Makes everything applied before the call durable, and returns the last of those entries.
    pub fn flush(&self) -> Result<Option<LogPoint>, StoreError> {
        let mut state = self.state();
        file::write(&self.dir, &state.rows).map_err(error::io(&self.dir))?;
        state.durable = state.applied;
        Ok(state.durable)
    }

    /// Makes a copy in `dest`, which must not exist. It contains everything applied before the
    /// call.
    pub fn checkpoint(&self, dest: &Path) -> Result<(), StoreError> {
        if dest.try_exists().map_err(error::io(dest))? {
            return Err(StoreError::Exists { dir: dest.to_owned() });
        }
        self.flush()?;
        fs::create_dir(dest).map_err(error::io(dest))?;
        let mut rows = self.state().rows.clone();
        if planted::is("dedupe_lost_in_snapshot") {
            rows = Arc::new(faults::forget_producers(&rows));
        }
        file::write(dest, &rows).map_err(error::io(dest))
    }

    /// Size of the file, bytes.
    #[must_use]
    pub fn approximate_disk_bytes(&self) -> u64 {
        fs::metadata(file::path(&self.dir)).map_or(0, |file| file.len())
    }

    /// Always false: nothing here has to wait.
    #[must_use]
    pub fn may_stall(&self) -> bool {
        false
    }

    /// Always false: writes are always accepted.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        false
    }

    /// There are none, because there are no segments.
    #[must_use]
    pub fn obstacles(&self, _load: crate::store::Load) -> crate::store::Obstacles {
        crate::store::Obstacles::default()
    }

    /// Always 0: there are no memtables.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        0
    }

    /// Always 0, because there are no [`Self::row_files`].
    ///
    /// # Errors
    /// None here.
    pub fn files_version(&self) -> Result<u64, StoreError> {
        Ok(0)
    }

    /// There are none, because all rows are in memory.
    ///
    /// # Errors
    /// None here.
    pub fn row_files(&self) -> Result<Vec<crate::store::RowFile>, StoreError> {
        Ok(Vec::new())
    }

    /// Always 0: this store deletes trimmed batches at once.
    #[must_use]
    pub fn trimmed_bytes(&self) -> u64 {
        0
    }

    /// Does nothing, for the same reason.
    pub fn expedite_reclaim(&self) {}

    /// Does nothing: the next image doesn't contain what was deleted.
    ///
    /// # Errors
    /// None here.
    pub fn reclaim(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// The same. No further step is needed.
    ///
    /// # Errors
    /// None here.
    pub fn reclaim_all(&self, _free_bytes: u64, _is_full: bool) -> Result<bool, StoreError> {
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LogIndex, Term};

    fn items(from: u64, to: u64) -> Vec<ApplyItem> {
        let at = |index| LogPoint { term: Term(1), index: LogIndex(index) };
        (from..to).map(|index| ApplyItem { at: at(index), ..ApplyItem::default() }).collect()
    }

    #[test]
    fn what_was_flushed_is_what_a_crash_leaves() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
        store.apply(&items(0, 5)).unwrap();
        let before = store.view().unwrap();
        let flushed = store.flush().unwrap();
        store.apply(&items(5, 9)).unwrap();
        assert_eq!(before.applied(), flushed, "a view is frozen");
        assert_ne!(store.applied(), store.durable_applied());
        drop(store);
        let again = Store::open(dir.path(), &StoreOptions::default()).unwrap();
        assert_eq!(again.applied(), flushed);
        let copy = dir.path().join("copy");
        again.checkpoint(&copy).unwrap();
        assert!(matches!(again.checkpoint(&copy), Err(StoreError::Exists { .. })));
        let copy = Store::open_read_only(&copy, &StoreOptions::default()).unwrap();
        assert_eq!(copy.view().unwrap().digest(), again.view().unwrap().digest());
        assert!(matches!(copy.apply(&items(5, 6)), Err(StoreError::ReadOnly { .. })));
    }
}
