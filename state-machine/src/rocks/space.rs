//! Frees the space of batches that were trimmed or deleted. This may take long, so it must not run in the apply path.
//!
//! RocksDB can drop whole files of a deleted range at once, but open views would then miss rows that they must show.
//! A compaction of the range does as well if the batches are blobs: it rewrites only keys, and drops blob files
//! without live batches. Blob files with both live batches and garbage have to be copied.

use std::{fs, sync::atomic::Ordering::Relaxed};

use rocksdb::{BottommostLevelCompaction, CompactOptions};

use super::{
    Store, StoreError, error,
    garbage::LITTLE,
    options::{self, Settings},
};
use crate::{keys::Key, store::Load};

/// Live batches are copied if that frees at least this part of the files: a sixteenth.
const WORTH_COPYING: u64 = 16;

/// The same on a full disk, and once the copying has begun.
const WORTH_COPYING_NOW: u64 = 64;

/// Most bytes of blob files that one step copies.
const STEP_BYTES: u64 = 4 << 30;

/// What is going on in the blob files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Collecting {
    #[default]
    Nothing,
    /// RocksDB collects garbage with its own compactions.
    ByItself,
    /// [`Store::reclaim_all`] does.
    InSteps,
}

impl Store {
    /// Frees what is cheap to free, for a store under load. Blob files are merged once half of their bytes are garbage.
    /// Data that open views still show stays until a later compaction.
    ///
    /// # Errors
    /// RocksDB's.
    pub fn reclaim(&self) -> Result<(), StoreError> {
        if !self.compacts {
            return Ok(());
        }
        let mut collecting = self.collecting.lock();
        self.use_small_compactions(false)?;
        let on = *collecting == Collecting::ByItself;
        if on {
            // RocksDB takes trimmed batches for live, and would copy them.
            self.expedite_reclaim();
        }
        self.compact(self.delete_garbage(Load::Busy)?)?;
        self.compact_deleted_keys()?;
        let (garbage, total) = self.blob_bytes()?;
        if options::wants_blob_gc(on, garbage, total) != on {
            if !on {
                self.compact_all_trimmed()?;
            }
            self.set(&options::blob_gc(!on))?;
            *collecting = if on { Collecting::Nothing } else { Collecting::ByItself };
        }
        Ok(())
    }

    /// One step towards freeing everything, for a store that is idle or whose disk `is_full`. It needs only a part
    /// of the `free_bytes`. Returns whether another step should follow, after the files that this one replaced are gone.
    ///
    /// # Errors
    /// RocksDB's. The next call continues.
    pub fn reclaim_all(&self, free_bytes: u64, is_full: bool) -> Result<bool, StoreError> {
        if !self.compacts {
            return Ok(false);
        }
        let mut collecting = self.collecting.lock();
        if *collecting == Collecting::ByItself {
            // It would copy a quarter of the files, whatever is free.
            self.set(&options::blob_gc(false))?;
            *collecting = Collecting::Nothing;
        }
        let tables = self.number("rocksdb.live-sst-files-size")?;
        let ranges = self.delete_garbage(if is_full { Load::DiskFull } else { Load::Idle })?;
        let is_tight = tables > free_bytes / 2;
        if self.replaced_rows.is_due(tables, is_full) || !ranges.is_empty() {
            self.use_small_compactions(is_tight).inspect_err(|_| self.garbage.lock().lost())?;
            self.compact(ranges)?;
            if self.compact_rows((free_bytes / 4).min(STEP_BYTES))? {
                return Ok(true);
            }
        }
        if !is_tight {
            self.compact_deleted_keys()?;
        }
        // RocksDB's own compactions have to fit on a full disk too.
        self.use_small_compactions(is_tight && is_full)?;
        let (garbage, blobs) = self.blob_bytes()?;
        let tables = self.number("rocksdb.live-sst-files-size")?;
        let has_begun = std::mem::take(&mut *collecting) == Collecting::InSteps;
        let part = if is_full || has_begun { WORTH_COPYING_NOW } else { WORTH_COPYING };
        // Each step rewrites all tables.
        if garbage < LITTLE.max((blobs + tables) / part) || tables > free_bytes / 2 {
            return Ok(false);
        }
        self.compact_all_trimmed()?;
        // Each level that a compaction passes may copy as much.
        let share = self.oldest_blob_files((free_bytes / 4).min(STEP_BYTES))?;
        *collecting = Collecting::InSteps;
        let copy = |on| options::copy_blobs(Some(share).filter(|_| on));
        // One compaction of all keys, or the steps might never end: any row can keep a blob file, and a second
        // compaction would copy the blobs of a table at its border again, which leaves new garbage.
        self.with_options(copy, || self.compact_to_bottom(&[0], &[u8::MAX]))?;
        Ok(true)
    }

    /// Precedes the copying of blobs. A trimmed one is not worth copying, and the copy would fail if it is damaged.
    fn compact_all_trimmed(&self) -> Result<(), StoreError> {
        self.expedite_reclaim();
        self.compact(self.delete_garbage(Load::Busy)?)
    }

    fn use_small_compactions(&self, on: bool) -> Result<(), StoreError> {
        // Each change of options writes a file.
        if self.has_small_compactions.load(Relaxed) != on {
            self.set(&options::small_compactions(on))?;
            self.has_small_compactions.store(on, Relaxed);
        }
        Ok(())
    }

    pub(super) fn compact(
        &self,
        ranges: impl IntoIterator<Item = (Key, Key)>,
    ) -> Result<(), StoreError> {
        let compacted = ranges.into_iter().try_for_each(|(from, to)| {
            self.check_writable()?;
            self.db.compact_range_opt(Some(from), Some(to), &manual());
            // A compaction that fails stops writes, and reports nothing else.
            self.check_writable()
        });
        compacted.inspect_err(|_| self.garbage.lock().lost())
    }

    /// Also rewrites the files of the last level, into which a compaction may only have moved others.
    pub(super) fn compact_to_bottom(&self, first: &[u8], last: &[u8]) -> Result<(), StoreError> {
        let mut all = manual();
        all.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.check_writable()?;
        self.db.compact_range_opt(Some(first), Some(last), &all);
        self.check_writable()
    }

    /// The share of the blob files, oldest first, that has at most so many bytes. At least one file.
    fn oldest_blob_files(&self, bytes: u64) -> Result<f64, StoreError> {
        let mut files = Vec::new();
        for file in fs::read_dir(&self.dir).map_err(error::io(&self.dir))? {
            let file = file.map_err(error::io(&self.dir))?;
            let name = file.file_name();
            let number =
                name.to_str().and_then(|name| name.strip_suffix(".blob")?.parse::<u64>().ok());
            // RocksDB may just have removed it.
            files.extend(number.zip(file.metadata().ok().map(|file| file.len())));
        }
        files.sort_unstable();
        let mut sum = 0;
        let fitting = files.iter().take_while(|(_, size)| {
            sum += size;
            sum <= bytes
        });
        let all = self.number("rocksdb.num-blob-files")?.max(1);
        // RocksDB rounds down.
        Ok(((fitting.count().max(1) as f64 + 0.5) / all as f64).min(1.0))
    }

    /// Garbage in the blob files, and all their bytes.
    fn blob_bytes(&self) -> Result<(u64, u64), StoreError> {
        let garbage = self.number("rocksdb.live-blob-file-garbage-size")?;
        Ok((garbage, self.number("rocksdb.live-blob-file-size")?))
    }

    pub(super) fn number(&self, property: &str) -> Result<u64, StoreError> {
        Ok(self.db.property_int_value(property).map_err(error::rocks(&self.dir))?.unwrap_or(0))
    }

    fn set(&self, settings: &Settings) -> Result<(), StoreError> {
        let settings: Vec<_> = settings.iter().map(|(name, value)| (*name, &**value)).collect();
        self.db.set_options(&settings).map_err(error::rocks(&self.dir))
    }

    /// Does `work` with the settings `of(true)`, and then goes back to `of(false)`.
    fn with_options(
        &self,
        of: impl Fn(bool) -> Settings,
        work: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let done =
            self.set(&of(true)).inspect_err(|_| self.garbage.lock().lost()).and_then(|()| work());
        done.and(self.set(&of(false)))
    }
}

fn manual() -> CompactOptions {
    let mut options = CompactOptions::default();
    // RocksDB's own compactions must go on at the same time, or apply would stall.
    options.set_exclusive_manual_compaction(false);
    options
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        keys::{self, BATCH, CURSOR},
        rocks::StoreOptions,
        types::{Incarnation, Offset},
        view::{Write, Writes},
    };

    #[test]
    fn copying_ends_whatever_else_is_in_the_files() {
        let (gone, kept) = (Incarnation(1), Incarnation(2));
        for other in [keys::cursor(CURSOR, kept, "large"), keys::row(kept, b"large")] {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path(), &StoreOptions::default()).unwrap();
            let write = |writes: Vec<Write>| {
                let writes = Writes(writes);
                store.write(&writes, &[], &mut Default::default()).unwrap();
                store.note_garbage(&writes);
                store.flush().unwrap();
            };
            let blob = |key| Write::Put(key, vec![7; 64 << 10].into());
            let batches = |log| (0..40).map(move |at| blob(keys::batches_from(log, Offset(at))));
            write(batches(gone).chain(batches(kept)).chain([blob(other)]).collect());
            let from = keys::of_incarnation(BATCH, gone);
            write(vec![Write::DeleteRange(from, keys::after_incarnation(BATCH, gone))]);

            let steps = (0..5).take_while(|_| store.reclaim_all(u64::MAX, false).unwrap()).count();
            assert_eq!((steps, store.blob_bytes().unwrap().0), (1, 0));
        }
    }
}
