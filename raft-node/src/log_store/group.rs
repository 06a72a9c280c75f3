//! The functions of one group's log. Each changes the table and queues the write under one lock, so
//! that the queue has the order of the changes.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quorate_state_machine::store::Logged;
use tokio::sync::oneshot;

use super::{
    frame::{FRAME_HEADER, UNREADABLE},
    read::{Found, Wanted},
    shared::{Op, Shared},
    state::{GroupLogState, Point, VoteRecord},
    table::Table,
};
use crate::disk::activity::Operation;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawEntry {
    pub term: u64,
    pub index: u64,
    /// Opaque here, and below 128.
    pub kind: u8,
    /// Opaque here.
    pub payload: Bytes,
}

/// Called once: when entries are durable, or with the error.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

pub(super) struct Group {
    pub number: u32,
    table: Mutex<Table>,
    /// Entries below this index are purged. Changed only under the table's lock, but readable
    /// without it.
    first: AtomicU64,
}

impl Group {
    pub fn new(number: u32, table: Table) -> Self {
        let first = AtomicU64::new(table.first());
        Self { number, table: Mutex::new(table), first }
    }

    pub fn is_purged(&self, index: u64) -> bool {
        index < self.first.load(Ordering::Relaxed)
    }

    pub fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }
}

/// One group's log. Cheap to clone.
#[derive(Clone)]
pub struct GroupLog {
    pub(super) shared: Arc<Shared>,
    pub(super) group: Arc<Group>,
}

fn closed() -> io::Error {
    io::Error::other("the Raft log is closed")
}

impl GroupLog {
    /// The state after all calls so far, durable or not.
    #[must_use]
    pub fn state(&self) -> GroupLogState {
        self.group.table().state
    }

    /// The write that is under way in the node's log, for any group.
    #[must_use]
    pub fn current_write(&self) -> Option<Operation> {
        self.shared.writes.current()
    }

    /// The index of the last entry, durable or not; 0 if there is none.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.group.table().state.last.map_or(0, |(_, index)| index)
    }

    /// Appends entries, which are readable on return. The sync thread calls `done` once, in the
    /// order of the calls: when the entries are durable, or with the error.
    ///
    /// # Panics
    /// If the entries don't follow the log and each other: conflicting ones must be truncated
    /// first.
    pub fn append(&self, entries: Vec<RawEntry>, done: Done) {
        let mut table = self.group.table();
        let mut bytes = 0;
        let mut first_serial = None;
        for entry in &entries {
            let next = table.state.next_index();
            assert!(
                next.is_none_or(|next| next == entry.index),
                "entry {} does not follow the log, whose next index is {next:?}",
                entry.index
            );
            assert!(
                table.state.last.is_none_or(|(term, _)| term <= entry.term),
                "entry {} is of term {}, but terms never fall within a log",
                entry.index,
                entry.term
            );
            assert_eq!(entry.kind & UNREADABLE, 0, "only the log itself makes stand-ins");
            bytes += entry.payload.len() as u64;
            let payload = entry.payload.clone();
            let serial = table.push_cached(entry.index, entry.term, entry.kind, payload);
            first_serial.get_or_insert(serial);
            table.state.last = Some((entry.term, entry.index));
        }
        // Counted before the thread can see the entries and evict them.
        self.shared.cached.fetch_add(bytes, Ordering::Relaxed);
        let first_serial = first_serial.unwrap_or_default();
        let group = self.group.clone();
        self.submit(table, Op::Append { group, entries, first_serial, done });
    }

    /// Queues `op` under the table's lock, and releases the lock before anything else: the thread
    /// that is woken needs it, and so may a callback, if the log is closed and `op` fails at once.
    fn submit(&self, table: MutexGuard<'_, Table>, op: Op) {
        table.assert_consistent();
        let queued = self.shared.push(op);
        drop(table);
        match queued {
            Ok(wake) => wake.notify(),
            Err((op, why)) => op.fail(&why),
        }
    }

    /// Saves a vote; durable on return.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    pub async fn save_vote(&self, vote: VoteRecord) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        {
            let mut table = self.group.table();
            table.state.vote = Some(vote);
            self.submit(table, Op::Vote { group: self.group.clone(), vote, reply });
        }
        answer.await.map_err(|_| closed())?
    }

    /// Saves the commit point without waiting or syncing. It is written with the next batch; after
    /// a crash, an older one is good enough.
    pub fn save_committed(&self, point: Option<Point>) {
        let mut table = self.group.table();
        table.state.committed = point;
        table.unsaved_committed = point.is_some();
    }

    /// Removes the entries after `last_kept`, or all of them if it is `None`; durable on return.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    pub async fn truncate_after(&self, last_kept: Option<u64>) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        let next = last_kept.map_or(0, |kept| kept + 1);
        {
            let mut table = self.group.table();
            self.shared.left_cache(table.truncate(next));
            let last = match table.end().checked_sub(1) {
                Some(index) => table.slot(index).map(|slot| (slot.term, index)),
                None => None,
            };
            let last = last.or(table.state.purged);
            table.state.last = last;
            self.submit(table, Op::Truncate { group: self.group.clone(), last, reply });
        }
        answer.await.map_err(|_| closed())?
    }

    /// Removes the entries up to and including (term, index), which may be after the last one;
    /// durable on return.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    pub async fn purge(&self, term: u64, index: u64) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        {
            let mut table = self.group.table();
            if table.state.purged.is_some_and(|(_, purged)| purged >= index) {
                return Ok(());
            }
            self.shared.left_cache(table.purge(index));
            self.group.first.store(table.first(), Ordering::Relaxed);
            table.state.purged = Some((term, index));
            if table.state.last.is_none_or(|(_, last)| last <= index) {
                table.state.last = Some((term, index));
            }
            self.submit(table, Op::Purge { group: self.group.clone(), term, index, reply });
        }
        answer.await.map_err(|_| closed())?
    }

    /// Removes the entries, the vote and the rest of the state; durable on return. The replica that wrote them must
    /// never run again.
    ///
    /// # Errors
    /// A disk error, which fails the log permanently.
    pub async fn clear(&self) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        {
            let mut table = self.group.table();
            self.shared.left_cache(table.clear());
            self.group.first.store(0, Ordering::Relaxed);
            self.submit(table, Op::Drop { group: self.group.clone(), reply });
        }
        answer.await.map_err(|_| closed())?
    }

    /// The entries from `from` (inclusive) to `to` (exclusive): as many as have `max_bytes` of
    /// payload together, but at least one if there is any.
    ///
    /// # Errors
    /// A disk error, or damaged data. A wrong entry is never returned.
    pub fn read(&self, from: u64, to: u64, max_bytes: u64) -> io::Result<Vec<RawEntry>> {
        self.find(from, to, max_bytes).read()
    }

    /// The entries from `from` (inclusive) to `to` (exclusive), with empty payloads. Never reads from the disk.
    #[must_use]
    pub fn outline(&self, from: u64, to: u64) -> Vec<RawEntry> {
        let table = self.group.table();
        let entry = |index| {
            let slot = table.slot(index).expect("within the table");
            RawEntry {
                term: slot.term,
                index,
                kind: slot.kind & !UNREADABLE,
                payload: Bytes::new(),
            }
        };
        (from.max(table.first())..to.min(table.end())).map(entry).collect()
    }

    /// Looks up the entries of [`Self::read`] without reading from the disk.
    #[must_use]
    pub fn find(&self, from: u64, to: u64, max_bytes: u64) -> Found {
        let mut wanted = Vec::new();
        let table = self.group.table();
        let mut bytes = 0;
        for index in from.max(table.first())..to.min(table.end()) {
            let slot = table.slot(index).expect("within the table");
            bytes += u64::from(slot.length);
            if !wanted.is_empty() && bytes > max_bytes {
                break;
            }
            wanted.push(Wanted::new(index, slot, table.payload(index)));
        }
        Found::new(self.group.number, wanted)
    }

    /// Where the entry (term, index) with this payload is durable; `None` if it isn't yet, or is not in the log.
    #[must_use]
    pub fn locate(&self, (term, index): Point, payload: &Bytes) -> Option<Logged> {
        let table = self.group.table();
        let slot = table.slot(index).filter(|slot| slot.term == term && !slot.is_stand_in())?;
        assert_eq!(slot.length as usize, payload.len(), "a term and an index identify an entry");
        let (segment, at) = (slot.segment.clone()?, slot.at + FRAME_HEADER as u32);
        Some(Logged { payload: payload.clone(), segment, at })
    }

    /// Waits until the entry at `index` is durable, or not in the log. After a failure of the log, it waits forever.
    pub async fn durable(&self, index: u64) {
        loop {
            let written = self.shared.written.notified();
            if self.group.table().slot(index).is_none_or(|slot| slot.segment.is_some()) {
                return;
            }
            written.await;
        }
    }

    /// Bytes of the node's log from the end of the entry `after` to the end of the entry `upto`,
    /// including other groups' frames and padding.
    #[must_use]
    pub fn bytes_between(&self, after: u64, upto: u64) -> u64 {
        let end = self.shared.end.load(Ordering::Relaxed);
        self.group.table().bytes_between(after, upto, end)
    }

    /// The highest index up to which the log can be purged and still keep about `bytes` after it; 0
    /// if that is none.
    #[must_use]
    pub fn index_keeping(&self, bytes: u64) -> u64 {
        let end = self.shared.end.load(Ordering::Relaxed);
        self.group.table().index_keeping(bytes, end)
    }
}
