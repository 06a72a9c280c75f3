//! openraft's interface to the log store.
//!
//! What openraft requires, and how it is met:
//! - `append`: entries are readable on return, from the log store's cache. The callback must not be
//!   dropped, and must run in order and only when the entries are durable. The single sync thread
//!   does that, and passes errors on.
//! - `save_vote`: durable on return, and in order with appends, because a vote is a frame of the
//!   same stream.
//! - `save_committed`: must not sync, since openraft awaits it before every apply. The next batch
//!   includes it.
//! - `limited_get_log_entries`: the only place where the size of an AppendEntries message can be
//!   bounded.
//! - `entries_stream`: openraft collects it in memory, so it leaves the commands out
//!   (`state_machine::payloads`).
//! - Any error is final for the group's core. The node stops, because it watches
//!   `LogStore::failed`.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    time::Duration,
};

use futures::{FutureExt, Stream, stream};
use openraft::{
    Membership, OptionalSend,
    entry::RaftEntry,
    storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage},
};
use quorate_state_machine::{limits::TARGET_ENTRY_BYTES, types::LogPoint};

use super::{
    seals,
    types::{
        EntryData, TypeConfig,
        alias::{Entry, RaftLogId, Vote},
    },
};
use crate::{
    disk::activity::Operation,
    log_store::{self, Done, GroupLog, GroupLogState, Point, RawEntry, VoteRecord},
    runtime,
};

/// Bytes of entries in one AppendEntries message, which has at least one entry. Large enough for
/// the full rate, and small enough that a message never delays the next ones for long.
pub const MAX_APPEND_BYTES: u64 = 2 * 1024 * 1024;

const _: () = assert!(
    2 * TARGET_ENTRY_BYTES as u64 <= MAX_APPEND_BYTES,
    "several entries fit into a message"
);

/// How long replication waits for a damaged entry to be purged, or for another leader to take over.
/// After that the node stops, and its next start purges the entry.
const DAMAGE_TIMEOUT: Duration = Duration::from_secs(60);

const DAMAGE_PAUSE: Duration = Duration::from_millis(500);

const KIND_BLANK: u8 = 0;
pub(crate) const KIND_NORMAL: u8 = 1;
const KIND_MEMBERSHIP: u8 = 2;

/// The log of a group as openraft needs it. [`GroupLog`] implements and documents it; simulations
/// have another implementation.
pub trait RaftLog: Clone + Send + Sync + 'static {
    /// The state after all calls so far, durable or not.
    fn state(&self) -> GroupLogState;
    /// Appends entries, which are readable on return. `done` is called in order, when they are
    /// durable.
    fn append(&self, entries: Vec<RawEntry>, done: Done);
    /// Saves a vote; durable on return.
    fn save_vote(&self, vote: VoteRecord) -> impl Future<Output = io::Result<()>> + Send;
    /// Saves the commit point without waiting.
    fn save_committed(&self, point: Option<Point>);
    /// Removes the entries after `last_kept`; durable on return.
    fn truncate_after(&self, last_kept: Option<u64>)
    -> impl Future<Output = io::Result<()>> + Send;
    /// Removes the entries up to and including `index`; durable on return. The first poll queues
    /// the purge, and dropping the future does not cancel it.
    fn purge(&self, term: u64, index: u64) -> impl Future<Output = io::Result<()>> + Send;
    /// Removes everything, including the vote; durable on return.
    fn clear(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// The entries from `from` (inclusive) to `to` (exclusive), up to `max_bytes` of payload.
    ///
    /// # Errors
    /// The disk's, or damage. A wrong entry is never returned.
    fn read(
        &self,
        from: u64,
        to: u64,
        max_bytes: u64,
    ) -> impl Future<Output = io::Result<Vec<RawEntry>>> + Send;
    /// The entries from `from` (inclusive) to `to` (exclusive), with empty payloads.
    fn outline(&self, from: u64, to: u64) -> Vec<RawEntry>;
    /// The write that is under way in the node's log, for any group. Never waits.
    fn current_write(&self) -> Option<Operation>;
    /// The log, if it is in segment files that the state can share.
    fn in_segments(&self) -> Option<GroupLog> {
        None
    }
}

impl RaftLog for GroupLog {
    fn state(&self) -> GroupLogState {
        Self::state(self)
    }

    fn append(&self, entries: Vec<RawEntry>, done: Done) {
        Self::append(self, entries, done);
    }

    async fn save_vote(&self, vote: VoteRecord) -> io::Result<()> {
        Self::save_vote(self, vote).await
    }

    fn save_committed(&self, point: Option<Point>) {
        Self::save_committed(self, point);
    }

    async fn truncate_after(&self, last_kept: Option<u64>) -> io::Result<()> {
        Self::truncate_after(self, last_kept).await
    }

    async fn purge(&self, term: u64, index: u64) -> io::Result<()> {
        Self::purge(self, term, index).await
    }

    async fn clear(&self) -> io::Result<()> {
        Self::clear(self).await
    }

    /// Reads entries that are not cached on another thread, because heartbeats use this one.
    /// Followers need that if their state is so far behind that they apply entries from the disk.
    async fn read(&self, from: u64, to: u64, max_bytes: u64) -> io::Result<Vec<RawEntry>> {
        let found = self.find(from, to, max_bytes);
        if found.on_disk() { runtime::blocking(|| found.read()).await } else { found.read() }
    }

    fn outline(&self, from: u64, to: u64) -> Vec<RawEntry> {
        Self::outline(self, from, to)
    }

    fn current_write(&self) -> Option<Operation> {
        Self::current_write(self)
    }

    fn in_segments(&self) -> Option<GroupLog> {
        Some(self.clone())
    }
}

/// Makes an empty log continue after the entry `first`, which is the first one of a group that a split has added. Safe
/// to repeat. The vote is for no node, so every leader of that group has a higher term.
///
/// # Errors
/// The disk's.
pub async fn continue_after(log: &impl RaftLog, first: LogPoint) -> io::Result<()> {
    if log.state().vote.is_none() {
        log.save_vote(VoteRecord { term: first.term.0, node: 0, committed: false }).await?;
        crate::crash_point!("split.voted");
    }
    match log.state().purged {
        None => log.purge(first.term.0, first.index.0).await,
        Some(_) => Ok(()),
    }
}

/// One group's log as openraft sees it.
#[derive(Clone)]
pub struct LogStorage<L = GroupLog> {
    log: L,
    replays: bool,
    /// How long this reader has waited at a damaged entry.
    waited: Duration,
}

impl<L: RaftLog> LogStorage<L> {
    /// Wraps the group's part of the node's log store.
    #[must_use]
    pub fn new(log: L) -> Self {
        Self { log, replays: true, waited: Duration::ZERO }
    }

    /// Whether a core applies the committed entries before it starts. Otherwise it learns from its
    /// leader which those are.
    #[must_use]
    pub fn replaying(self, replays: bool) -> Self {
        Self { replays, ..self }
    }
}

/// Builds a log id of our type configuration.
#[must_use]
pub fn log_id(term: u64, index: u64) -> RaftLogId {
    // With `leader_id_std` the committed leader id is only the term.
    RaftLogId::new(term.into(), index)
}

/// Term of a log id.
#[must_use]
pub fn term_of(id: &RaftLogId) -> u64 {
    id.committed_leader_id().term
}

fn encode(entry: Entry) -> io::Result<RawEntry> {
    let id = entry.log_id();
    let (kind, payload) = match entry.payload {
        openraft::EntryPayload::Blank => (KIND_BLANK, bytes::Bytes::new()),
        openraft::EntryPayload::Normal(data) => (KIND_NORMAL, data.0),
        openraft::EntryPayload::Membership(m) => {
            (KIND_MEMBERSHIP, serde_json::to_vec(&m).map_err(io::Error::other)?.into())
        }
    };
    Ok(RawEntry { term: term_of(&id), index: id.index(), kind, payload })
}

pub(super) fn decode(raw: RawEntry) -> io::Result<Entry> {
    let id = log_id(raw.term, raw.index);
    let damaged = |what: String| {
        io::Error::new(io::ErrorKind::InvalidData, format!("log entry {id}: {what}"))
    };
    let payload = match raw.kind {
        KIND_BLANK => openraft::EntryPayload::Blank,
        KIND_NORMAL => openraft::EntryPayload::Normal(EntryData(raw.payload)),
        KIND_MEMBERSHIP => {
            let m: Membership<_, _> = serde_json::from_slice(&raw.payload)
                .map_err(|e| damaged(format!("undecodable membership: {e}")))?;
            openraft::EntryPayload::Membership(m)
        }
        other => return Err(damaged(format!("unknown entry kind {other}"))),
    };
    Ok(Entry::new(id, payload))
}

fn to_record(vote: &Vote) -> VoteRecord {
    VoteRecord {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

fn to_vote(record: VoteRecord) -> Vote {
    if record.committed {
        Vote::new_committed(record.term, record.node)
    } else {
        Vote::new(record.term, record.node)
    }
}

/// `[from, to)` of a range.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(i) => *i,
        Bound::Excluded(i) => i.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(i) => i.saturating_add(1),
        Bound::Excluded(i) => *i,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl<L: RaftLog> RaftLogReader<TypeConfig> for LogStorage<L> {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        self.log.read(from, to, u64::MAX).await?.into_iter().map(decode).collect()
    }

    /// The entries to apply. Normal entries are empty: the state machine reads their payloads itself.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        let mut entries = Vec::new();
        for raw in self.log.outline(from, to) {
            if raw.kind != KIND_MEMBERSHIP {
                entries.push(decode(raw));
                continue;
            }
            // openraft answers a change of members with the entry's content.
            match self.log.read(raw.index, raw.index + 1, u64::MAX).await {
                Ok(whole) => entries.extend(whole.into_iter().map(decode)),
                Err(error) => entries.push(Err(error)),
            }
        }
        stream::iter(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.state().vote.map(to_vote))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match self.log.read(start, end, MAX_APPEND_BYTES).await {
            // An error would stop all groups of this node. Without entries, openraft asks again.
            Err(error) if log_store::is_damage(&error) && self.waited < DAMAGE_TIMEOUT => {
                self.waited += DAMAGE_PAUSE;
                runtime::sleep(DAMAGE_PAUSE).await;
                Ok(Vec::new())
            }
            entries => {
                self.waited = Duration::ZERO;
                entries?.into_iter().map(decode).collect()
            }
        }
    }
}

impl<L: RaftLog> RaftLogStorage<TypeConfig> for LogStorage<L> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(|(t, i)| log_id(t, i)),
            last_log_id: state.last.map(|(t, i)| log_id(t, i)),
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.log.save_vote(to_record(vote)).await
    }

    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> io::Result<()> {
        self.log.save_committed(committed.map(|id| (term_of(&id), id.index())));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        if !self.replays {
            return Ok(None);
        }
        Ok(seals::committed(&self.log).await?.map(|(t, i)| log_id(t, i)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let raw = entries.into_iter().map(encode).collect::<io::Result<Vec<_>>>()?;
        self.log.append(raw, Box::new(move |result| callback.io_completed(result)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        self.log.truncate_after(last.map(|id| id.index())).await
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        // A core that waited for a hung disk would send and answer no heartbeats. The state has
        // these entries durably, and later writes follow the purge, so a crash may lose it.
        self.log.purge(term_of(&upto), upto.index()).now_or_never().unwrap_or(Ok(()))
    }
}
