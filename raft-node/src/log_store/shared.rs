//! State that the callers and the sync thread share: the queue, the counters, the failure.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::{Condvar, Mutex, RwLock};
use tokio::sync::{Notify, oneshot, watch};

use super::{
    group::{Done, Group, RawEntry},
    segment::Segment,
    space::Pressure,
    state::{Point, VoteRecord},
    table::Table,
};
use crate::disk::activity::Activity;

/// Something for the sync thread to make durable.
pub(super) enum Op {
    Append {
        group: Arc<Group>,
        entries: Vec<RawEntry>,
        first_serial: u32,
        done: Done,
    },
    Vote {
        group: Arc<Group>,
        vote: VoteRecord,
        reply: oneshot::Sender<io::Result<()>>,
    },
    Truncate {
        group: Arc<Group>,
        last: Option<Point>,
        reply: oneshot::Sender<io::Result<()>>,
    },
    Drop {
        group: Arc<Group>,
        reply: oneshot::Sender<io::Result<()>>,
    },
    Purge {
        group: Arc<Group>,
        term: u64,
        index: u64,
        reply: oneshot::Sender<io::Result<()>>,
    },
    /// Something that counted as durable may not be, so the log has to fail.
    Broken(io::Error),
    /// Leaves the current segment if it is damaged, and frees old ones.
    ShedDamage,
    /// Puts back the segments whose files are lost.
    PutFilesBack,
    /// Begin a new segment, if the current one has this salt.
    Seal(u64),
    /// Adapt the number of spares to the [`Pressure`].
    AdaptSpares,
    Close,
}

impl Op {
    /// Answers it with an error.
    pub fn fail(self, why: &str) {
        let error = || io::Error::other(why.to_owned());
        match self {
            Self::Append { done, .. } => done(Err(error())),
            // The caller may have stopped waiting.
            Self::Vote { reply, .. }
            | Self::Truncate { reply, .. }
            | Self::Purge { reply, .. }
            | Self::Drop { reply, .. } => {
                let _ = reply.send(Err(error()));
            }
            Self::Broken(_)
            | Self::Seal(_)
            | Self::AdaptSpares
            | Self::ShedDamage
            | Self::PutFilesBack
            | Self::Close => {}
        }
    }
}

#[derive(Default)]
struct Queue {
    ops: Vec<Op>,
    /// Why no more calls are accepted.
    closed: Option<String>,
}

/// Upper bounds of the sync histogram's buckets, microseconds.
pub const SYNC_BUCKETS_US: [u64; 14] =
    [25, 50, 100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 51_200, 102_400, 1_000_000];

/// Counters since the start of the process.
#[derive(Debug, Default)]
pub struct Counters {
    /// Batches made durable.
    pub syncs: AtomicU64,
    /// Bytes written, padding and headers included.
    pub written_bytes: AtomicU64,
    /// Payload bytes of entries written.
    pub payload_bytes: AtomicU64,
    /// Entries appended.
    pub entries: AtomicU64,
    /// Segments used again.
    pub recycled: AtomicU64,
    /// Segments that had to be allocated while calls waited.
    pub unprepared: AtomicU64,
    /// Number of syncs by duration. The last bucket is for all that took longer.
    pub sync_buckets: [AtomicU64; SYNC_BUCKETS_US.len() + 1],
    /// Total duration of all syncs, microseconds.
    pub sync_us: AtomicU64,
}

impl Counters {
    pub(super) fn add(counter: &AtomicU64, n: u64) {
        counter.fetch_add(n, Ordering::Relaxed);
    }

    pub(super) fn synced(&self, elapsed: Duration) {
        let us = elapsed.as_micros() as u64;
        let bucket = SYNC_BUCKETS_US.partition_point(|bound| *bound < us);
        Self::add(&self.sync_buckets[bucket], 1);
        Self::add(&self.sync_us, us);
        Self::add(&self.syncs, 1);
    }
}

/// Wakes the sync thread after a call was queued. Notify without holding a lock that the thread
/// needs (the queue's or a table's): otherwise it would have to sleep once more before it writes.
#[must_use = "nothing else wakes the thread"]
pub(super) struct WriterWake<'a>(Option<&'a Condvar>);

impl WriterWake<'_> {
    pub fn notify(self) {
        if let Some(wake) = self.0 {
            wake.notify_one();
        }
    }
}

pub(super) struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    pub groups: RwLock<BTreeMap<u32, Arc<Group>>>,
    pub counters: Counters,
    /// Payload bytes in all tables.
    pub cached: AtomicU64,
    /// Position after the last batch written.
    pub end: AtomicU64,
    /// Size of all files, bytes.
    pub disk_bytes: AtomicU64,
    pub segments: AtomicU64,
    /// The segments of the log, oldest first.
    pub in_use: Mutex<Vec<Weak<Segment>>>,
    pub failed: watch::Sender<Option<String>>,
    /// Notified after each batch, when its entries have their locations.
    pub written: Notify,
    /// The work of the sync thread.
    pub writes: Activity,
    pub pressure: Mutex<Pressure>,
    /// What a new segment has to leave free on a full disk.
    pub headroom_bytes: AtomicU64,
    /// There is no spare, and no space for one.
    pub lacks_spare: AtomicBool,
    /// The sync thread is waiting for space.
    pub lacks_segment: AtomicBool,
    /// Why the sync thread can't put lost files back.
    pub obstacle: Mutex<Option<String>>,
}

impl Shared {
    pub fn new(groups: BTreeMap<u32, Arc<Group>>) -> Self {
        Self {
            queue: Mutex::default(),
            wake: Condvar::new(),
            groups: RwLock::new(groups),
            counters: Counters::default(),
            cached: AtomicU64::new(0),
            end: AtomicU64::new(0),
            disk_bytes: AtomicU64::new(0),
            segments: AtomicU64::new(0),
            in_use: Mutex::default(),
            failed: watch::Sender::new(None),
            written: Notify::new(),
            writes: Activity::default(),
            pressure: Mutex::default(),
            headroom_bytes: AtomicU64::new(0),
            lacks_spare: AtomicBool::new(false),
            lacks_segment: AtomicBool::new(false),
            obstacle: Mutex::default(),
        }
    }

    /// The group, which is created if it is new.
    pub fn group(&self, number: u32) -> Arc<Group> {
        let known = self.groups.read();
        if let Some(group) = known.get(&number) {
            return group.clone();
        }
        drop(known);
        let mut groups = self.groups.write();
        let new = || Arc::new(Group::new(number, Table::default()));
        groups.entry(number).or_insert_with(new).clone()
    }

    /// Queues `op`, and returns what the caller must notify. If the log is closed, returns `op`
    /// with the reason.
    pub fn push(&self, op: Op) -> Result<WriterWake<'_>, (Op, String)> {
        let mut queue = self.queue.lock();
        if let Some(why) = &queue.closed {
            return Err((op, why.clone()));
        }
        queue.ops.push(op);
        // Only the call that makes the queue non-empty has to wake the thread.
        Ok(WriterWake((queue.ops.len() == 1).then_some(&self.wake)))
    }

    /// Lends out the queued calls. `edit` must lock no table.
    pub fn edit_queue<T>(&self, edit: impl FnOnce(&mut [Op]) -> T) -> T {
        edit(&mut self.queue.lock().ops)
    }

    /// Whether the log is about to be closed.
    pub fn is_closing(&self) -> bool {
        let queue = self.queue.lock();
        queue.closed.is_some() || queue.ops.iter().any(|op| matches!(op, Op::Close))
    }

    /// Waits until the queue is not empty, and takes all of it.
    pub fn take(&self, into: &mut Vec<Op>) {
        assert!(into.is_empty(), "earlier calls are handled before later ones are taken");
        let mut queue = self.queue.lock();
        while queue.ops.is_empty() {
            self.wake.wait(&mut queue);
        }
        std::mem::swap(&mut queue.ops, into);
    }

    /// Counts payload bytes that are no longer in a table.
    pub fn left_cache(&self, bytes: u64) {
        let before = self.cached.fetch_sub(bytes, Ordering::Relaxed);
        assert!(bytes <= before, "{bytes} bytes leave a cache of {before}");
    }

    pub fn depth(&self) -> u64 {
        self.queue.lock().ops.len() as u64
    }

    /// Accepts no more calls, and returns those that are still queued.
    pub fn close(&self, why: &str) -> Vec<Op> {
        let mut queue = self.queue.lock();
        queue.closed.get_or_insert_with(|| why.to_owned());
        std::mem::take(&mut queue.ops)
    }
}
