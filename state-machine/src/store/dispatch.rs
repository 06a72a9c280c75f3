//! The store that a node opens: RocksDB, or an image in a simulation.
//!
//! The methods of [`rocks::Store`] have the details and the errors.

use std::{any::Any, collections::BTreeMap, ops::Range, path::Path, sync::Arc};

use bytes::Bytes;

use super::{Load, LogSegment, Logged, Obstacles, ReadView, RowFile, StoreError, StoreOptions};
use crate::{
    apply::ApplyItem,
    image,
    keys::Key,
    outcome::Outcome,
    read::StoredRow,
    rocks, simulation,
    types::{Incarnation, LogPoint},
    view::{ViewError, Writes},
};

/// An open store. [`simulation::is_on`] decides its kind when it is opened.
pub enum Store {
    Rocks(Box<rocks::Store>),
    Image(image::Store),
}

/// What both kinds of store do.
impl Store {
    /// Opens the store in `dir`, and creates it if there is none. An image has no options.
    pub fn open(dir: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        if simulation::is_on() {
            return image::Store::open(dir).map(Self::Image);
        }
        rocks::Store::open(dir, options).map(Box::new).map(Self::Rocks)
    }

    /// Opens a store for reading only, such as a checkpoint. It applies nothing.
    pub fn open_read_only(dir: &Path, options: &StoreOptions) -> Result<Self, StoreError> {
        if simulation::is_on() {
            return image::Store::open_read_only(dir).map(Self::Image);
        }
        rocks::Store::open_read_only(dir, options).map(Box::new).map(Self::Rocks)
    }

    /// Keeps `guard` as long as the directory may be needed.
    #[must_use]
    pub fn guarded(self, guard: Arc<dyn Any + Send + Sync>) -> Self {
        match self {
            Self::Rocks(store) => Self::Rocks(Box::new(store.guarded(guard))),
            Self::Image(store) => Self::Image(store.guarded(guard)),
        }
    }

    /// Applies all entries.
    pub fn apply(&self, items: &[ApplyItem]) -> Result<Vec<Vec<Outcome>>, StoreError> {
        match self {
            Self::Rocks(store) => store.apply(items),
            Self::Image(store) => store.apply_and(items, |_, _| {}),
        }
    }

    /// Applies the first entries, at least one, in one atomic write. Calls `then` with the writes
    /// and the outcomes before the next apply can begin.
    pub fn apply_and(
        &self,
        items: &[ApplyItem],
        logged: &[Logged],
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Result<Vec<Vec<Outcome>>, StoreError> {
        match self {
            Self::Rocks(store) => store.apply_and(items, logged, then),
            Self::Image(store) => store.apply_and(items, then),
        }
    }

    /// The same, unless that takes a read from the disk: then nothing is done, and the result is `None`.
    #[must_use]
    pub fn apply_from_memory(
        &self,
        items: &[ApplyItem],
        logged: &[Logged],
        then: impl FnOnce(&Writes, &[Vec<Outcome>]),
    ) -> Option<Result<Vec<Vec<Outcome>>, StoreError>> {
        match self {
            Self::Rocks(store) => store.apply_from_memory(items, logged, then),
            Self::Image(store) => Some(store.apply_and(items, then)),
        }
    }

    /// The last entry applied. Reads nothing.
    #[must_use]
    pub fn applied(&self) -> Option<LogPoint> {
        match self {
            Self::Rocks(store) => store.applied(),
            Self::Image(store) => store.applied(),
        }
    }

    /// The last entry known to survive a crash. Reads nothing.
    #[must_use]
    pub fn durable_applied(&self) -> Option<LogPoint> {
        match self {
            Self::Rocks(store) => store.durable_applied(),
            Self::Image(store) => store.durable_applied(),
        }
    }

    /// The Raft membership as of the last entry applied; opaque here.
    pub fn raft_meta(&self) -> Result<Option<Bytes>, StoreError> {
        match self {
            Self::Rocks(store) => store.raft_meta(),
            Self::Image(store) => store.raft_meta(),
        }
    }

    /// A view of the current state. Later writes don't change it.
    pub fn view(&self) -> Result<ReadView, StoreError> {
        match self {
            Self::Rocks(store) => store.view(),
            Self::Image(store) => store.view(),
        }
    }

    /// A view whose scans also show damaged blocks. An image has no blocks.
    pub fn unverified_view(&self) -> Result<ReadView, StoreError> {
        match self {
            Self::Rocks(store) => store.unverified_view(),
            Self::Image(store) => store.view(),
        }
    }

    /// Writes a verified copy of a batch over its row. It is durable after the next flush.
    pub fn replace_batch(&self, row: &StoredRow) -> Result<(), StoreError> {
        match self {
            Self::Rocks(store) => store.replace_batch(row),
            Self::Image(store) => store.replace_batch(row),
        }
    }

    /// Adds rows to a new store. It has to be flushed and opened again before it applies entries.
    pub fn import(&self, rows: &[StoredRow]) -> Result<(), StoreError> {
        match self {
            Self::Rocks(store) => store.import(rows),
            Self::Image(store) => {
                store.import(rows);
                Ok(())
            }
        }
    }

    /// Makes everything applied before the call durable. Returns the last durable entry.
    pub fn flush(&self) -> Result<Option<LogPoint>, StoreError> {
        match self {
            Self::Rocks(store) => store.flush(),
            Self::Image(store) => store.flush(),
        }
    }

    /// Makes a copy in `dest`, which must not exist, of everything applied before the call.
    pub fn checkpoint(&self, dest: &Path) -> Result<(), StoreError> {
        match self {
            Self::Rocks(store) => store.checkpoint(dest),
            Self::Image(store) => store.checkpoint(dest),
        }
    }

    /// Approximate size of the files, bytes.
    #[must_use]
    pub fn approximate_disk_bytes(&self) -> u64 {
        match self {
            Self::Rocks(store) => store.approximate_disk_bytes(),
            Self::Image(store) => store.approximate_disk_bytes(),
        }
    }
}

/// What only RocksDB needs. An image is in memory, has no segments, deletes trimmed batches at once,
/// and is verified as a whole when it is opened.
impl Store {
    /// Adopts the memtable size that `options` give a store at present.
    pub fn resize_memtables(&self, options: &StoreOptions) -> Result<(), StoreError> {
        match self {
            Self::Rocks(store) => store.resize_memtables(options),
            Self::Image(_) => Ok(()),
        }
    }

    /// Size of the memtables and of the deferred batches, bytes.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        match self {
            Self::Rocks(store) => store.memtable_bytes(),
            Self::Image(_) => 0,
        }
    }

    /// Whether apply can probably find the next start of this log without a read.
    #[must_use]
    pub fn knows_oldest(&self, log: Incarnation) -> bool {
        match self {
            Self::Rocks(store) => store.knows_oldest(log),
            Self::Image(_) => true,
        }
    }

    /// Whether the next apply may have to wait for a flush or a compaction.
    #[must_use]
    pub fn may_stall(&self) -> bool {
        match self {
            Self::Rocks(store) => store.may_stall(),
            Self::Image(_) => false,
        }
    }

    /// Whether the store takes no writes, so that apply waits.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        match self {
            Self::Rocks(store) => store.is_stopped(),
            Self::Image(_) => false,
        }
    }

    /// Adds a segment of the Raft log, so that apply leaves large batches in it. Returns `false` if
    /// the store can't use it.
    pub fn link(&self, segment: &Arc<dyn LogSegment>) -> Result<bool, StoreError> {
        match self {
            Self::Rocks(store) => store.link(segment),
            Self::Image(_) => Ok(false),
        }
    }

    /// Frees segments, and copies at most `budget` bytes. Returns whether another sweep would free more.
    pub fn sweep(&self, load: Load, budget: u64) -> Result<bool, StoreError> {
        match self {
            Self::Rocks(store) => store.sweep(load, budget),
            Self::Image(_) => Ok(false),
        }
    }

    /// What has kept the last sweep from freeing more.
    #[must_use]
    pub fn obstacles(&self, load: Load) -> Obstacles {
        match self {
            Self::Rocks(store) => store.obstacles(load),
            Self::Image(_) => Obstacles::default(),
        }
    }

    /// The approximate bytes of this store's batches in each of its segments.
    pub fn segment_bytes(&self) -> Result<BTreeMap<u64, u64>, StoreError> {
        match self {
            Self::Rocks(store) => store.segment_bytes(),
            Self::Image(_) => Ok(BTreeMap::new()),
        }
    }

    /// The parts of a segment that this store needs, in ascending order.
    pub fn extents(&self, segment: u64) -> Result<Vec<Range<u64>>, StoreError> {
        match self {
            Self::Rocks(store) => store.extents(segment),
            Self::Image(_) => Ok(Vec::new()),
        }
    }

    /// The plain bytes of the batches that were trimmed since the last bulk deletion.
    #[must_use]
    pub fn trimmed_bytes(&self) -> u64 {
        match self {
            Self::Rocks(store) => store.trimmed_bytes(),
            Self::Image(_) => 0,
        }
    }

    /// Makes the next [`Self::reclaim`] or [`Self::reclaim_all`] delete all trimmed batches.
    pub fn expedite_reclaim(&self) {
        match self {
            Self::Rocks(store) => store.expedite_reclaim(),
            Self::Image(_) => {}
        }
    }

    /// Frees what is cheap to free, for a store under load.
    pub fn reclaim(&self) -> Result<(), StoreError> {
        match self {
            Self::Rocks(store) => store.reclaim(),
            Self::Image(_) => Ok(()),
        }
    }

    /// One step towards freeing everything. Returns whether another step should follow.
    pub fn reclaim_all(&self, free_bytes: u64, is_full: bool) -> Result<bool, StoreError> {
        match self {
            Self::Rocks(store) => store.reclaim_all(free_bytes, is_full),
            Self::Image(_) => Ok(false),
        }
    }

    /// Damage that a view has met since the last call, with the key at which its read began.
    #[must_use]
    pub fn take_damage(&self) -> Option<(Key, ViewError)> {
        match self {
            Self::Rocks(store) => store.take_damage(),
            Self::Image(_) => None,
        }
    }

    /// Looks for a file that the next start would need, and that was deleted or replaced.
    pub fn check_files(&self) -> Result<Option<&Path>, StoreError> {
        match self {
            Self::Rocks(store) => store.check_files(),
            Self::Image(_) => Ok(None),
        }
    }

    /// What [`Self::check_files`] has found. Reads nothing.
    #[must_use]
    pub fn lost_file(&self) -> Option<&Path> {
        match self {
            Self::Rocks(store) => store.lost_file(),
            Self::Image(_) => None,
        }
    }

    /// A number that changes whenever the set of files does.
    pub fn files_version(&self) -> Result<u64, StoreError> {
        match self {
            Self::Rocks(store) => store.files_version(),
            Self::Image(_) => Ok(0),
        }
    }

    /// The files in which the row of a key may have to be looked up.
    pub fn row_files(&self) -> Result<Vec<RowFile>, StoreError> {
        match self {
            Self::Rocks(store) => store.row_files(),
            Self::Image(_) => Ok(Vec::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn opens_an_image() -> bool {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
        matches!(store, Store::Image(_))
    }

    #[test]
    fn only_the_thread_of_a_simulation_opens_images() {
        let simulated = thread::spawn(|| {
            simulation::switch_on();
            opens_an_image()
        });
        assert!(simulated.join().unwrap());
        assert!(!opens_an_image());
    }
}
