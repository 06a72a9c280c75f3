//! The Raft log of one node, shared by all its groups. One thread makes everything durable, in
//! segments that are allocated ahead and used again. Independent of openraft.
//!
//! Guarantees, for each group:
//! - Entries are readable as soon as `append` returns, from memory until they are on the disk.
//! - The callback of an append runs once, after the append and all earlier calls are durable.
//!   Callbacks run in the order of the calls.
//! - Votes, truncations and purges are durable on return. They are frames of the same stream as
//!   entries, so their order relative to appends is kept.
//! - After the first failed write or sync nothing is tried again. All waiting and later calls get
//!   the error, and [`LogStore::failed`] reports it.
//! - A segment with a second hard link is never used again. That is how the states keep large
//!   batches without copying them (docs/adr/0023).
//! - After a crash, everything that was confirmed is present, and possibly a prefix of what was
//!   not.
//!
//! Reading order: `frame` (bytes), `segment` (files), `state`, `table` (where entries are), `group`
//! (the functions), `shared` (the queue), `writer` (the thread), `evict` (the cache's bound),
//! `read`, `tidy`, `resting`, `spare` and `prepare` (segments that are used again), `recovery`, `frozen`
//! (the log of a stopped node), `space` and `overtake` (a full disk), `damage`, `correction`, `gap`,
//! `lost_files`, `end_marker`.
//!
//! Elsewhere: the bound on waiting bytes (`write::admission`), the meaning of entries, and when to
//! purge (`raft::compaction`).

mod buffer;
mod correction;
mod damage;
mod durability;
mod end_marker;
mod evict;
mod frame;
mod frozen;
mod gap;
mod group;
mod lost_files;
mod overtake;
mod prepare;
mod read;
mod recovery;
mod resting;
mod segment;
mod shared;
mod space;
mod spare;
mod state;
mod table;
#[cfg(test)]
mod tests;
mod tidy;
mod writer;

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    thread,
};

use parking_lot::Mutex;
use tokio::sync::watch;

use self::{
    buffer::AlignedBuffer,
    end_marker::EndMarker,
    evict::Evictions,
    group::Group,
    prepare::Preparer,
    segment::Header,
    shared::{Op, Shared},
    writer::Writer,
};
pub use self::{
    damage::{LogPosition, is_damage},
    durability::{Disk, Durability, RealDisk},
    end_marker::check_end,
    frozen::FrozenLog,
    group::{Done, GroupLog, RawEntry},
    recovery::RecoveryReport,
    shared::{Counters, SYNC_BUCKETS_US},
    space::{LogSpace, Pressure},
    state::{GroupLogState, Point, VoteRecord},
};

#[derive(Clone)]
pub struct Options {
    /// Size of a segment, bytes: a multiple of 4 KiB, and more than the largest entry.
    pub segment_bytes: u64,
    /// Segments that are allocated before they are needed.
    pub spare_segments: usize,
    /// Purged segments that are kept in addition, to be used again; at least one. It should be as
    /// many as one purge frees: a segment that is removed has to be allocated again soon, and the
    /// first write to each of its blocks is slower.
    pub kept_segments: usize,
    /// Bytes that the groups keep on purpose. Only a longer log moves the entries of resting groups.
    pub retain_bytes: u64,
    /// Payload bytes of entries kept in memory, for all groups together. Entries that are not
    /// written yet are always kept; admission bounds them.
    pub cache_bytes: u64,
    /// How writes become durable.
    pub durability: Durability,
    /// Identifies the cluster and the node. The log of another node is refused.
    pub store_id: [u8; 16],
    /// Whether the log opens despite damage that hides no vote and no end of a log. The caller must then
    /// purge up to each group's [`GroupLog::last_damaged_entry`].
    pub accepts_damaged_entries: bool,
    /// A file outside the log's directory, by which a start notices that the newest segments are
    /// missing. The caller creates it before the first write.
    pub end_marker: Option<PathBuf>,
    /// The disk; tests replace it.
    pub disk: Arc<dyn Disk>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 * 1024 * 1024,
            spare_segments: 2,
            kept_segments: 8,
            retain_bytes: 512 * 1024 * 1024,
            cache_bytes: 64 * 1024 * 1024,
            durability: Durability::Auto,
            store_id: [0; 16],
            accepts_damaged_entries: false,
            end_marker: None,
            disk: Arc::new(RealDisk),
        }
    }
}

const WHAT_TO_DO: &str = "This replica may have lost votes or entries that it had confirmed, so it \
    must not come back under its node id. While the other nodes are up, run `quorate-node rebuild` \
    with this node's --config, and start the node again. That keeps the old files, and copies the \
    data from the others under a new id. With membership.auto_replace, the node does this itself";

/// Why the log can't be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file system failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        source: io::Error,
    },
    /// Data that was durable can't be read.
    #[error("{} is damaged at byte {at}: {why}. {WHAT_TO_DO}", path.display())]
    Corrupt {
        path: PathBuf,
        /// The position in it, bytes.
        at: u64,
        /// What is wrong.
        why: String,
    },
    /// Another store has it open.
    #[error("{} is in use: is this node running already?", path.display())]
    InUse { path: PathBuf },
    /// It is the log of another node.
    #[error(
        "{} belongs to the log of another node or cluster: was a disk swapped, or a directory \
         copied? Give each node its own data directory",
        path.display()
    )]
    ForeignStore { path: PathBuf },
}

/// Whether there is a log in `dir`, whatever its state. [`LogStore::open`] creates one if there is
/// none, so a caller that knows that there was one must check this first.
///
/// # Errors
/// A file system error.
pub fn is_begun(dir: &Path) -> io::Result<bool> {
    segment::any(dir)
}

struct Inner {
    dir: PathBuf,
    shared: Arc<Shared>,
    method: durability::Method,
    segment_bytes: u64,
    thread: Mutex<Option<thread::JoinHandle<()>>>,
}

impl Inner {
    fn close(&self) {
        // Refused if the log is closed or has failed already.
        if let Ok(wake) = self.shared.push(Op::Close) {
            wake.notify();
        }
        let thread = self.thread.lock().take();
        if let Some(thread) = thread
            // A callback may drop the last handle.
            && thread.thread().id() != thread::current().id()
        {
            // The panic hook has reported a panic of the thread.
            let _ = thread.join();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.close();
    }
}

/// The node's log. Cheap to clone.
#[derive(Clone)]
pub struct LogStore {
    inner: Arc<Inner>,
}

impl LogStore {
    /// Opens the log in `dir`, which is created if it is missing, reads it back, and starts the
    /// thread.
    ///
    /// # Errors
    /// [`OpenError`]. Nothing was changed, except that leftovers may be removed.
    ///
    /// # Panics
    /// If `segment_bytes` is not a positive number of whole blocks below 4 GiB.
    pub fn open(dir: &Path, options: Options) -> Result<(Self, RecoveryReport), OpenError> {
        assert!(
            options.segment_bytes.is_multiple_of(frame::BLOCK as u64)
                && (1..1 << 32).contains(&options.segment_bytes),
            "a segment is whole blocks, and its positions have 32 bits"
        );
        let io = |source| OpenError::Io { path: dir.to_owned(), source };
        std::fs::create_dir_all(dir).map_err(io)?;
        let lock = durability::lock(dir).map_err(|source| match source.kind() {
            io::ErrorKind::WouldBlock => OpenError::InUse { path: dir.to_owned() },
            _ => io(source),
        })?;
        let method = durability::probe(dir, options.durability).map_err(io)?;
        let recovered = recovery::recover(dir, &options)?;
        let has_batches = recovered.next_batch > 1;
        if let Some(marker) = &options.end_marker
            && (has_batches || marker.try_exists().map_err(io)?)
        {
            check_end(dir, marker)?;
        }
        let states = recovered.states();
        let (next_batch, report) = (recovered.next_batch, recovered.report);
        let groups = recovered
            .tables
            .into_iter()
            .map(|(number, table)| (number, Arc::new(Group::new(number, table))))
            .collect();
        let mut segments = VecDeque::from(recovered.segments);
        let mut spares = recovered.spares;
        // The header after a damaged segment may be the only record of the votes.
        let follows_intact = segments.iter().nth_back(1).is_some_and(|before| !before.is_damaged());
        if recovered.last_is_empty && follows_intact {
            // Repeated starts must not fill the disk with segments. The oldest one always stays:
            // its header has the state that results from all earlier segments.
            let last = segments.pop_back().expect("there are more than one");
            let number = prepare::next_number(&spares);
            spares.push(segment::retire(dir, &last.path, number).map_err(io)?);
            options.disk.sync_dir(dir).map_err(io)?;
        }
        let shared = Arc::new(Shared::new(groups));
        let preparer = Preparer::start(dir.to_owned(), &options, method, spares, shared.clone())
            .map_err(io)?;
        // Always begin a new segment: after a tail that was cut off, old data could pass for new.
        let header = Header {
            store_id: options.store_id,
            id: segments.back().map_or(1, |last| last.id + 1),
            salt: rand::random(),
            first_batch: next_batch,
            groups: states.clone(),
        };
        let at = Header::space(header.groups.len()) as u64;
        let mut spare = preparer.take().map_err(io)?;
        // The size of the writes is not known yet, and no append waits for the disk.
        spare.zero(options.segment_bytes, method).map_err(io)?;
        let (file, segment) = segment::begin(
            dir,
            &spare.path,
            options.segment_bytes,
            &header,
            method,
            &*options.disk,
        )
        .map_err(io)?;
        shared.end.store(segment.start + at, Ordering::Relaxed);
        segments.push_back(Arc::new(segment));
        let segment_bytes = options.segment_bytes;
        let writer = Writer {
            shared: shared.clone(),
            dir: dir.to_owned(),
            end_marker: options.end_marker.clone().map(EndMarker::new),
            options,
            method,
            file,
            cached_file: None,
            segments,
            at,
            number: next_batch,
            states,
            last_changed_in: BTreeMap::new(),
            bytes_to_move: 0,
            preparer,
            buffer: AlignedBuffer::new(1 << 20),
            evictions: Evictions::default(),
            lock,
            is_closing: false,
        };
        let thread = thread::Builder::new()
            .name("log-sync".to_owned())
            .spawn(move || writer.run())
            .map_err(io)?;
        let inner = Inner {
            dir: dir.to_owned(),
            shared,
            method,
            segment_bytes,
            thread: Mutex::new(Some(thread)),
        };
        Ok((Self { inner: Arc::new(inner) }, report))
    }

    /// A group's log; empty if the group is new.
    #[must_use]
    pub fn group(&self, number: u32) -> GroupLog {
        let shared = self.inner.shared.clone();
        let group = shared.group(number);
        GroupLog { shared, group }
    }

    /// How writes become durable, for messages.
    #[must_use]
    pub fn durability(&self) -> &'static str {
        self.inner.method.name()
    }

    /// Whether writes bypass the page cache. If so, this file system supports it.
    #[must_use]
    pub fn is_direct(&self) -> bool {
        self.inner.method == durability::Method::Direct
    }

    /// Size of all files, bytes.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        self.inner.shared.disk_bytes.load(Ordering::Relaxed)
    }

    /// Number of segments in use.
    #[must_use]
    pub fn segments(&self) -> u64 {
        self.inner.shared.segments.load(Ordering::Relaxed)
    }

    /// Number of calls that wait for the thread.
    #[must_use]
    pub fn queue_depth(&self) -> u64 {
        self.inner.shared.depth()
    }

    /// Counters since the start of the process.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.inner.shared.counters
    }

    /// Holds the message of the first write or sync that failed, once there is one.
    #[must_use]
    pub fn failed(&self) -> watch::Receiver<Option<String>> {
        self.inner.shared.failed.subscribe()
    }

    /// Makes all queued calls durable, and stops the thread. Later calls get an error.
    pub fn close(self) {
        self.inner.close();
    }
}
