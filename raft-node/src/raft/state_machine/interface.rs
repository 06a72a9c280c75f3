//! openraft's interface to the state of a group: applies committed entries, and asks for snapshots.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    entry::RaftEntry,
    storage::{EntryResponder, RaftStateMachine},
};
use quorate_state_machine::{
    apply::ApplyItem,
    entry::EntryView,
    outcome::{Accepted, Outcome},
    planted,
    split::Phase,
    types::{LogIndex, LogPoint, Term},
};

use super::{
    GroupState, access_of,
    logged::Locator,
    payloads::{self, Payloads, ReadPiece},
    prefetch,
    quick::is_quick,
    to_log_id,
};
use crate::{
    disk::full::is_disk_full,
    log_store::GroupLog,
    raft::{
        log_storage::{RaftLog, term_of},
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

/// Pause between attempts to build a snapshot on a full disk, or during a split.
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
    read_piece: Option<ReadPiece>,
    locator: Option<Locator>,
    /// As a snapshot builder: the core can't start without the snapshot.
    forced: bool,
}

impl StateMachine {
    /// Wraps the group's state.
    #[must_use]
    pub fn new(state: Arc<GroupState>) -> Self {
        Self { state, read_piece: None, locator: None, forced: false }
    }

    /// Reads the payloads of entries from `log`. A core needs this, because it passes entries without them.
    #[must_use]
    pub fn reading(self, log: impl RaftLog) -> Self {
        Self { read_piece: Some(payloads::from_log(log)), ..self }
    }

    /// Leaves large batches in the segments of `log`, instead of writing them again.
    #[must_use]
    pub fn sharing(self, log: Option<GroupLog>) -> Self {
        Self { locator: log.map(Locator::new), ..self }
    }

    /// Applies a chunk. If it meets damage, it continues with the repaired state.
    async fn apply_chunk(&mut self, chunk: &mut Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
        let state = self.state.clone();
        while !chunk.is_empty() {
            let applying = state.damage.applying.lock().await;
            state.skip_applied(chunk);
            let Err(error) = self.write_chunk(chunk).await else {
                state.stall.applies.advance();
                continue;
            };
            let failed = state.store();
            drop(applying);
            if !state.await_replacement(&failed, &error).await {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Applies as much of a chunk as fits into one atomic write, removes those entries, and answers their callers.
    async fn write_chunk(&mut self, chunk: &mut Vec<EntryResponder<TypeConfig>>) -> io::Result<()> {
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
        let store = self.state.store();
        let logged = match &mut self.locator {
            // The release that has written an old state may still open it, and may not know pointers.
            Some(locator) if !self.state.is_below_floor() => {
                let is_placed = self.state.layout.get().is_some_and(|known| known.get().heir() > 0);
                locator.locate(&store, &items, is_placed).await
            }
            _ => Vec::new(),
        };
        let recent = self.state.recent.clone();
        // Heartbeats use this thread too, so it must not wait for a flush or a read.
        let then = |writes: &_, outcomes: &_| recent.applied(&items, writes, outcomes);
        let here = match is_quick(&items) && !store.may_stall() {
            true => store.apply_from_memory(&items, &logged, then),
            false => None,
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
            None => prefetch::during(elsewhere(), &store, &work.0).await,
        };
        while let Err(error) = &result
            && error.is_disk_full()
            && !self.state.stopped.load(Ordering::Relaxed)
        {
            // Nothing was written. The store accepts writes again when there is space.
            tracing::error!(group = self.state.group.0, %error, "the state is waiting for disk space");
            self.state.stall.applies.advance();
            runtime::sleep(FULL_DISK_RETRY).await;
            result = elsewhere().await;
        }
        let outcomes = result.map_err(|error| self.state.failed(error))?;
        let count = outcomes.len();
        let (last, _) = chunk[..count].last().expect("a write applies at least one entry");
        let last = to_point(&last.log_id);
        self.raised(outcomes.iter().flatten()).await?;
        self.split(outcomes.iter().flatten()).await?;
        self.access_set(outcomes.iter().flatten()).await?;
        if outcomes
            .iter()
            .flatten()
            .any(|outcome| matches!(outcome.result, Ok(Accepted::PlacementSet(_))))
        {
            self.state.publish_placement(super::placement::read(&store)?);
        }
        crate::crash_point!("apply.written");
        self.state.applied.send_replace(last);
        self.state.metrics.applied(self.state.group, count, started.elapsed());
        for ((_, responder), outcomes) in chunk.drain(..count).zip(outcomes) {
            if let Some(responder) = responder {
                responder.send(EntryOutcomes { outcomes });
            }
        }
        Ok(())
    }

    /// Makes the start of enforcement durable before this node confirms it. After a crash, the last
    /// entries are applied again only when there is a leader, and until then the node would be open.
    /// Later changes need no flush, because a restarted node uses enforced rules only with a proof.
    async fn access_set(&self, mut outcomes: impl Iterator<Item = &Outcome>) -> io::Result<()> {
        if !outcomes.any(|outcome| matches!(outcome.result, Ok(Accepted::AccessSet(..)))) {
            return Ok(());
        }
        let access = access_of(&self.state.store())?;
        if access.enforced && !self.state.enforces_access() {
            self.flush().await?;
        }
        self.state.publish_access(&access);
        Ok(())
    }

    async fn flush(&self) -> io::Result<()> {
        self.until_space(|state| state.store().flush().map(drop).map_err(io::Error::other)).await
    }

    /// Does what the steps of a split ask of this replica.
    async fn split(&self, outcomes: impl Iterator<Item = &Outcome>) -> io::Result<()> {
        let shares = outcomes.filter_map(|outcome| match &outcome.result {
            Ok(Accepted::Split(share)) => Some(share),
            _ => None,
        });
        let Some(share) = shares.last() else { return Ok(()) };
        let (group, store) = (self.state.group.0, self.state.store());
        match share.phase {
            // Appends wait for the flush in the fork, which is short after this one.
            Phase::Announced(_) => drop(runtime::spawn(runtime::blocking(move || {
                if let Err(error) = store.flush() {
                    tracing::warn!(group, %error, "can't flush the state before a split");
                }
            }))),
            Phase::Divided => {
                let started = Instant::now();
                self.until_space(GroupState::fork).await?;
                let elapsed_ms = started.elapsed().as_millis() as u64;
                tracing::info!(
                    group,
                    index = share.divided_at.0,
                    elapsed_ms,
                    "the group was split"
                );
            }
            Phase::Whole | Phase::Releasing => {}
        }
        self.state.publish_share(Some(Arc::new((**share).clone())));
        Ok(())
    }

    /// Runs `work` on another thread, again and again while the disk is full.
    async fn until_space(&self, work: fn(&GroupState) -> io::Result<()>) -> io::Result<()> {
        loop {
            let state = self.state.clone();
            match runtime::blocking(move || work(&state)).await {
                // Deleting this replica may be what frees the space.
                done if self.state.stopped.load(Ordering::Relaxed) => return done,
                Err(error) if is_disk_full(&error) => {
                    tracing::error!(group = self.state.group.0, %error, "the state is waiting for disk space");
                    self.state.stall.applies.advance();
                    runtime::sleep(FULL_DISK_RETRY).await;
                }
                done => return done,
            }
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
            self.flush().await?;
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
        Ok((store.applied().map(to_log_id), GroupState::membership(&store)?))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let entries: Vec<EntryResponder<TypeConfig>> = entries.try_collect().await?;
        let stall = self.state.stall.clone();
        let _busy = stall.applies.begin();
        let end = entries.last().map_or(0, |(entry, _)| entry.log_id.index + 1);
        let mut payloads = Payloads::new(self.read_piece.clone(), end);
        let mut chunk = Vec::new();
        let mut bytes = 0;
        for (mut entry, responder) in entries {
            // The child is a copy of the state at exactly that entry.
            let mut may_divide = false;
            if let EntryPayload::Normal(data) = &mut entry.payload {
                // The entries that openraft applies at a start are complete.
                if data.0.is_empty() {
                    data.0 = payloads.take(entry.log_id).await?;
                }
                bytes += data.0.len();
                may_divide = EntryView::parse(&data.0).is_ok_and(|entry| entry.may_divide())
                    && !planted::is("fork_after_division");
            }
            chunk.push((entry, responder));
            if bytes >= MAX_APPLY_BYTES || may_divide {
                self.apply_chunk(&mut chunk).await?;
                bytes = 0;
            }
        }
        self.apply_chunk(&mut chunk).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.clone()
    }

    async fn try_create_snapshot_builder(&mut self, forced: bool) -> Option<Self> {
        (forced || !self.state.is_divided()).then(|| Self { forced, ..self.clone() })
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
            // This task outlives the core, and would keep the files of a replica that has moved away.
            if self.state.stopped.load(Ordering::Relaxed) {
                return Err(io::Error::other("the group was stopped"));
            }
            let (state, forced) = (self.state.clone(), self.forced);
            match runtime::blocking(move || state.build_snapshot(forced)).await {
                Ok(built) => {
                    return Ok(openraft::Snapshot { meta: built.meta, snapshot: built.dir });
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    runtime::sleep(POSTPONE).await;
                }
                // An error would stop the core, and entries are applied meanwhile.
                Err(error) if is_disk_full(&error) => {
                    let group = self.state.group.0;
                    tracing::warn!(group, %error, "the snapshot is postponed until there is space");
                    runtime::sleep(POSTPONE).await;
                }
                Err(error) if !forced && self.state.damage.report_wrapped(&error) => {
                    runtime::sleep(POSTPONE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
