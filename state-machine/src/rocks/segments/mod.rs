//! The segments of the Raft log that hold this store's large batches (docs/adr/0023).
//!
//! The store has its own hard link to each, so they outlive the log's purge, and a checkpoint shares them as it shares
//! RocksDB's files. Two orders keep every durable pointer valid:
//! - A link is durable before a row points into it.
//! - A link is removed only after a state without such rows is durable, and all earlier views are gone.
//!
//! `spans` is the index from segments to batches, and `sweep` frees segments.

mod spans;
mod sweep;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs::{self, File, Metadata},
    io,
    ops::Range,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

pub(super) use self::spans::{OpenSpans, shortened};
use super::{Store, StoreError, error, view::Live};
use crate::store::{LogSegment, SegmentFiles, segment_files::path_in, segment_named};

/// A shorter gap between two batches would not save a block of the file system.
const SMALLEST_HOLE: u64 = 4096;

/// Device and inode number.
type Inode = (u64, u64);

/// The live bytes in each file, summed over the stores of a node. Groups share segments, so no store can tell alone
/// whether one is worth keeping.
#[derive(Clone, Default)]
pub(super) struct Usage(Arc<Mutex<BTreeMap<Inode, Weak<AtomicU64>>>>);

impl Usage {
    fn of(&self, file: &Metadata) -> Arc<AtomicU64> {
        let mut all = self.0.lock();
        let known = all.entry(inode(file)).or_default();
        known.upgrade().unwrap_or_else(|| {
            let new = Arc::default();
            *known = Arc::downgrade(&new);
            new
        })
    }
}

fn inode(file: &Metadata) -> Inode {
    (file.dev(), file.ino())
}

/// A segment in the store's directory.
struct Linked {
    /// The log's handle; `None` if the file was found when the store was opened.
    source: Option<Weak<dyn LogSegment>>,
    length: u64,
    /// Less than the length if it came with a snapshot, which leaves holes.
    allocated: u64,
    /// Bytes of this store's batches. 0 only if no row points here.
    live: u64,
    live_on_node: Arc<AtomicU64>,
    /// Bytes that apply has added since the store was opened.
    added: u64,
    /// The last sweep found it mostly garbage.
    was_sparse: bool,
}

impl Linked {
    fn new(file: &Metadata, usage: &Usage) -> Self {
        Self {
            source: None,
            length: file.len(),
            allocated: file.blocks() * 512,
            live: 0,
            live_on_node: usage.of(file),
            added: 0,
            was_sparse: false,
        }
    }

    fn set_live(&mut self, live: u64) {
        self.live_on_node.fetch_add(live, Relaxed);
        self.live_on_node.fetch_sub(std::mem::replace(&mut self.live, live), Relaxed);
    }

    fn is_in_log(&self) -> bool {
        self.source.as_ref().is_some_and(|segment| segment.strong_count() > 0)
    }

    fn is_sealed(&self) -> bool {
        self.source.as_ref().and_then(Weak::upgrade).is_none_or(|segment| segment.is_sealed())
    }
}

impl Drop for Linked {
    fn drop(&mut self) {
        self.set_live(0);
    }
}

/// Locked after the store's writer, and never during a disk operation.
pub(super) struct Segments {
    linked: BTreeMap<u64, Linked>,
    /// New views hold this. It is replaced whenever segments are retired.
    pub(super) files: Arc<SegmentFiles>,
    /// Segments that no row points into, oldest first, each with what the views hold that may still read it.
    retired: VecDeque<(Weak<SegmentFiles>, Vec<u64>)>,
    usage: Usage,
    /// Batches were deleted since the live bytes were counted.
    pub(super) trimmed: bool,
}

impl Segments {
    pub(super) fn new(files: SegmentFiles, usage: Usage) -> Self {
        let (linked, retired) = Default::default();
        Self { linked, files: Arc::new(files), retired, usage, trimmed: false }
    }

    pub(super) fn names(&self) -> Vec<u64> {
        self.linked.keys().copied().collect()
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.linked.values().map(|file| file.live).sum()
    }

    /// The segments that a state may point into if it is no older than `files`.
    pub(super) fn since(&self, files: &Arc<SegmentFiles>) -> Vec<u64> {
        let later = self.retired.iter().skip_while(|(held, _)| held.as_ptr() != Arc::as_ptr(files));
        self.linked.keys().chain(later.flat_map(|(_, names)| names)).copied().collect()
    }

    fn is_retired(&self, name: u64) -> bool {
        self.retired.iter().any(|(_, names)| names.contains(&name))
    }
}

/// Links the segments `names` of the store in `from` into `to`, durably.
pub(super) fn share(from: &Path, to: &Path, names: &[u64]) -> io::Result<()> {
    names.iter().try_for_each(|name| fs::hard_link(path_in(from, *name), path_in(to, *name)))?;
    File::open(to)?.sync_all()
}

impl Store {
    /// Finds the segments of a store that was just opened, and removes those that no row points into.
    pub(super) fn open_segments(&self) -> Result<(), StoreError> {
        let (io, live) = (error::io(&self.dir), self.segment_bytes()?);
        let mut missing: BTreeSet<u64> = live.keys().copied().collect();
        let mut segments = self.segments.lock();
        for file in fs::read_dir(&self.dir).map_err(&io)? {
            let file = file.map_err(&io)?;
            let Some(name) = file.file_name().to_str().and_then(segment_named) else { continue };
            if missing.remove(&name) {
                let mut linked = Linked::new(&file.metadata().map_err(&io)?, &segments.usage);
                linked.set_live(live[&name]);
                segments.linked.insert(name, linked);
            } else {
                fs::remove_file(file.path()).map_err(&io)?;
            }
        }
        missing.first().map_or(Ok(()), |name| {
            let why = format!("{} is missing", path_in(&self.dir, *name).display());
            Err(StoreError::Damaged { dir: self.dir.clone(), why })
        })
    }

    /// Adds a segment of the Raft log to the store, durably, so that apply leaves large batches in it. Returns `false`
    /// if batches have to be compressed, or if the store has another file of this name: a snapshot may bring back an
    /// incomplete copy of the node's own segment.
    ///
    /// # Errors
    /// The file system's, for instance if the log is on another volume. Apply then copies the batches.
    pub fn link(&self, segment: &Arc<dyn LogSegment>) -> Result<bool, StoreError> {
        // Keeps a sweep from retiring the file meanwhile.
        let _retiring = self.retiring.lock();
        let (name, io) = (segment.name(), error::io(&self.dir));
        if self.compresses || self.segments.lock().is_retired(name) {
            return Ok(false);
        }
        let (file, path) = (fs::metadata(segment.path()).map_err(&io)?, path_in(&self.dir, name));
        match fs::hard_link(segment.path(), &path) {
            Ok(()) => {}
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(io(error)),
            Err(_) if inode(&file) == inode(&fs::metadata(&path).map_err(&io)?) => {}
            Err(_) => return Ok(false),
        }
        let synced = File::open(&self.dir).and_then(|dir| dir.sync_all());
        let Segments { linked, usage, .. } = &mut *self.segments.lock();
        // Also after a failure, so that a sweep removes the link.
        let linked = linked.entry(name).or_insert_with(|| Linked::new(&file, usage));
        synced.map_err(&io)?;
        linked.source = Some(Arc::downgrade(segment));
        Ok(true)
    }

    /// The approximate bytes of this store's batches in each of its segments.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn segment_bytes(&self) -> Result<BTreeMap<u64, u64>, StoreError> {
        spans::live_bytes(&Live(&self.db)).map_err(error::view(&self.dir))
    }

    /// The parts of a segment that this store needs, in ascending order.
    ///
    /// # Errors
    /// [`StoreError`].
    pub fn extents(&self, segment: u64) -> Result<Vec<Range<u64>>, StoreError> {
        let mut rows = spans::rows_in(&Live(&self.db), segment).map_err(error::view(&self.dir))?;
        rows.sort_unstable_by_key(|row| row.pointer.at);
        let mut extents: Vec<Range<u64>> = Vec::new();
        for spans::Row { pointer, .. } in rows {
            let (from, to) = (pointer.at.into(), pointer.end());
            match extents.last_mut() {
                Some(last) if from <= last.end + SMALLEST_HOLE => last.end = to,
                _ => extents.push(from..to),
            }
        }
        Ok(extents)
    }
}
