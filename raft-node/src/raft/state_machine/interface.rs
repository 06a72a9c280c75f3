//! openraft's interface to the state of a group: applies committed entries, and asks for snapshots.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    entry::RaftEntry,
    storage::{EntryResponder, RaftStateMachine},
};
use quorate_state_machine::{
    apply::ApplyItem,
    level::FormatLevel,
    outcome::{Accepted, Outcome},
    types::{LogIndex, LogPoint, Term},
};

use super::{GroupState, logged::Locator, reads::Reads, to_log_id};
use crate::{
    disk::volume,
    log_store::GroupLog,
    raft::{
        log_storage::term_of,
        snapshot_data::SnapshotDir,
        types::{
            EntryOutcomes, TypeConfig,
            alias::{Entry, RaftLogId, SnapshotMeta, StoredMembership},
        },
    },
    runtime,
};

/// Payload bytes applied in one RocksDB write. Larger writes cost less per byte, but block the
/// memtable for longer and delay the first answer.
const MAX_APPLY_BYTES: usize = 4 * 1024 * 1024;

/// Pause between attempts to apply entries on a full disk.
const FULL_DISK_RETRY: Duration = Duration::from_millis(200);

/// Pause between attempts to build a snapshot on a full disk.
const POSTPONE: Duration = Duration::from_secs(2);

fn to_point(id: &RaftLogId) -> LogPoint {
    LogPoint { term: Term(term_of(id)), index: LogIndex(id.index()) }
}

/// An entry as the store applies it.
pub(in crate::raft) fn apply_item(entry: &Entry) -> io::Result<ApplyItem> {
    let id = entry.log_id();
    let (payload, membership) = match &entry.payload {
        EntryPayload::Blank => (None, None),
        EntryPayload::Normal(data) => (Some(data.0.clone()), None),
        EntryPayload::Membership(m) => {
            let stored = StoredMembership::new(Some(id), m.clone());
            (None, Some(serde_json::to_vec(&stored)?.into()))
        }
    };
    Ok(ApplyItem { at: to_point(&id), payload, membership })
}

/// The state machine that openraft drives.
#[derive(Clone)]
pub struct StateMachine {
    state: Arc<GroupState>,
    locator: Option<Locator>,
}

impl StateMachine {
    /// Wraps the group's state.
    #[must_use]
    pub fn new(state: Arc<GroupState>) -> Self {
        Self { state, locator: None }
    }

    /// Leaves large batches in the segments of `log`, instead of writing them again.
    #[must_use]
    pub fn sharing(self, log: Option<GroupLog>) -> Self {
        Self { locator: log.map(Locator::new), ..self }
    }

    /// Applies a chunk in one atomic write, and then answers its callers.
    async fn apply_chunk(&mut self, chunk: &mut Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        if chunk.is_empty() {
            return Ok(());
        }
        let started = Instant::now();
        let items = chunk.iter().map(|(entry, _)| apply_item(entry));
        let items = items.collect::<io::Result<Vec<_>>>()?;
        let follows = |pair: &[ApplyItem]| {
            pair[0].at.index.0 + 1 == pair[1].at.index.0 && pair[0].at.term <= pair[1].at.term
        };
        assert!(items.windows(2).all(follows), "entries are applied in the order of the log");
        crate::crash_point!("apply.begin");
        let last = items.last().expect("the chunk is not empty").at;
        let (count, store) = (items.len(), self.state.store());
        let logged = match &mut self.locator {
            // Builds that know only earlier levels may get this state as a snapshot, and can't follow pointers.
            Some(locator) if self.state.level() >= FormatLevel::SEALS => {
                locator.locate(&store, &items).await
            }
            _ => Vec::new(),
        };
        let reads = if store.may_stall() { Reads::Any } else { Reads::of(&items) };
        let recent = self.state.recent.clone();
        // Heartbeats use this thread too, so it must not wait for a flush or a read.
        let then = |writes: &_, outcomes: &_| recent.applied(&items, writes, outcomes);
        let here = match reads {
            Reads::Recent => Some(store.apply_and(&items, &logged, then)),
            Reads::Few => store.apply_from_memory(&items, &logged, then),
            Reads::Any => None,
        };
        let work = Arc::new((items, logged));
        let elsewhere = || {
            let (store, work, recent) = (store.clone(), work.clone(), recent.clone());
            runtime::blocking(move || {
                let (items, logged) = &*work;
                store.apply_and(items, logged, |writes, done| recent.applied(items, writes, done))
            })
        };
        let mut result = match here {
            Some(result) => result,
            None => elsewhere().await,
        };
        while let Err(error) = &result
            && volume::reports_full_disk(&error.to_string())
        {
            // Nothing was written. The store accepts writes again when there is space.
            tracing::error!(group = self.state.group.0, %error, "the state is waiting for disk space");
            runtime::sleep(FULL_DISK_RETRY).await;
            result = elsewhere().await;
        }
        let outcomes = result.map_err(|error| self.state.failed(error))?;
        assert_eq!(outcomes.len(), count, "each entry has its outcomes");
        self.raised(outcomes.iter().flatten()).await?;
        self.access_set(outcomes.iter().flatten());
        crate::crash_point!("apply.written");
        self.state.applied.send_replace(last);
        self.state.metrics.applied(self.state.group, count, started.elapsed());
        for ((_, responder), outcomes) in chunk.drain(..).zip(outcomes) {
            if let Some(responder) = responder {
                responder.send(EntryOutcomes { outcomes });
            }
        }
        Ok(())
    }

    fn access_set<'a>(&self, outcomes: impl Iterator<Item = &'a Outcome>) {
        let set = outcomes.filter_map(|outcome| match outcome.result {
            Ok(Accepted::AccessSet(revision, _)) => Some(revision),
            _ => None,
        });
        if let Some(revision) = set.last() {
            self.state.access_revision.store(revision.0, Ordering::Release);
        }
    }

    /// Makes a new level durable before anything uses it. Otherwise an older build could open the
    /// state at the previous level, and apply entries from the log that it doesn't know.
    async fn raised(&self, outcomes: impl Iterator<Item = &Outcome>) -> io::Result<()> {
        let raised = outcomes.filter_map(|outcome| match outcome.result {
            Ok(Accepted::Raised(level)) => Some(level),
            _ => None,
        });
        if let Some(level) = raised.max().filter(|level| *level > self.state.level()) {
            let flush = || {
                let store = self.state.store();
                runtime::blocking(move || store.flush())
            };
            while let Err(error) = flush().await {
                if !volume::reports_full_disk(&error.to_string()) {
                    return Err(io::Error::other(error));
                }
                tracing::error!(group = self.state.group.0, %error, "the state is waiting for disk space");
                runtime::sleep(FULL_DISK_RETRY).await;
            }
            self.state.level.store(level.0, Ordering::Release);
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, StoredMembership)> {
        let store = self.state.store();
        Ok((store.applied().map(to_log_id), self.state.membership(&store)?))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            if let EntryPayload::Normal(data) = &entry.payload {
                bytes += data.0.len();
            }
            chunk.push((entry, responder));
            if bytes >= MAX_APPLY_BYTES {
                self.apply_chunk(&mut chunk).await?;
                bytes = 0;
            }
        }
        self.apply_chunk(&mut chunk).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotDir,
    ) -> io::Result<()> {
        self.locator.iter_mut().for_each(Locator::reset);
        let (state, meta) = (self.state.clone(), meta.clone());
        runtime::blocking(move || state.install(&meta, &snapshot)).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>>> {
        let slot = self.state.snapshot.lock();
        Ok(slot.clone().map(|s| openraft::Snapshot { meta: s.meta, snapshot: s.dir }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;

    async fn build_snapshot(
        &mut self,
    ) -> io::Result<openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>> {
        loop {
            let state = self.state.clone();
            match runtime::blocking(move || state.build_snapshot()).await {
                Ok(built) => {
                    return Ok(openraft::Snapshot { meta: built.meta, snapshot: built.dir });
                }
                // An error would stop the core, and entries are applied meanwhile.
                Err(error) if volume::reports_full_disk(&error.to_string()) => {
                    let group = self.state.group.0;
                    tracing::warn!(group, %error, "the snapshot is postponed until there is space");
                    runtime::sleep(POSTPONE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
