//! The state of one group in memory, with an image of all of it in one file. Simulations use this
//! store. It has the guarantees of [`crate::rocks`], but each flush writes the whole state.
//!
//! There is no log of its own either: after a crash the store has the state of its last flush, and
//! the Raft log is applied again from there.

mod faults;
mod file;

use std::{
    any::Any,
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use crate::{
    apply::{self, ApplyItem},
    keys,
    memory::Memory,
    outcome::Outcome,
    planted,
    read::{Reader, StoredRow},
    store::{Frozen, ReadView, StoreError, error},
    types::LogPoint,
    view::{View, Write, Writes},
};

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
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        fs::create_dir_all(dir).map_err(error::io(dir))?;
        if !file::path(dir).try_exists().map_err(error::io(dir))? {
            file::write(dir, &Memory::new()).map_err(error::io(dir))?;
        }
        Ok(Self { writable: true, ..Self::open_read_only(dir)? })
    }

    /// Opens a store for reading only, such as a checkpoint. It applies nothing.
    ///
    /// # Errors
    /// [`StoreError`]; also if there is no store.
    pub fn open_read_only(dir: &Path) -> Result<Self, StoreError> {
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

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Applies entries, all or none, and calls `then` with the writes and the outcomes.
    ///
    /// # Errors
    /// [`StoreError`]; nothing was written, `then` is not called, and this replica must stop.
    pub fn apply_and(
        &self,
        items: &[ApplyItem],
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
        Reader::new(Frozen::Image(rows)).map_err(error::view(&self.dir))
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

    /// Adds rows to a new store. It has to be flushed and opened again before it applies entries.
    pub fn import(&self, rows: &[StoredRow]) {
        let puts = rows.iter().map(|row| Write::Put(row.key.clone(), row.value.clone()));
        Arc::make_mut(&mut self.state().rows).write(Writes(puts.collect()));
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
        let store = Store::open(dir.path()).unwrap();
        store.apply_and(&items(0, 5), |_, _| {}).unwrap();
        let before = store.view().unwrap();
        let flushed = store.flush().unwrap();
        store.apply_and(&items(5, 9), |_, _| {}).unwrap();
        assert_eq!(before.applied(), flushed, "a view is frozen");
        assert_ne!(store.applied(), store.durable_applied());
        drop(store);
        let again = Store::open(dir.path()).unwrap();
        assert_eq!(again.applied(), flushed);
        let copy = dir.path().join("copy");
        again.checkpoint(&copy).unwrap();
        assert!(matches!(again.checkpoint(&copy), Err(StoreError::Exists { .. })));
        let copy = Store::open_read_only(&copy).unwrap();
        assert_eq!(copy.view().unwrap().digest(), again.view().unwrap().digest());
        assert!(matches!(
            copy.apply_and(&items(5, 6), |_, _| {}),
            Err(StoreError::ReadOnly { .. })
        ));
    }
}
