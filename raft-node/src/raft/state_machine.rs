//! The state of a group, on top of `quorate_state_machine::store::Store`. openraft drives it through
//! `interface`.
//!
//! The state is one RocksDB instance in `<group dir>/state-<generation>`, and the file `CURRENT`
//! names the generation in use. Installing a snapshot builds the next generation and then replaces
//! `CURRENT`, so a crash at any time leaves the old or the new state.

mod damage;
mod interface;
mod logged;
mod lost_files;
mod payloads;
mod placement;
mod prefetch;
mod quick;
mod snapshots;
mod split;

use std::{
    io,
    ops::Deref,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, RwLock};
use quorate_proto::admin::v1::PlacementMap;
use quorate_state_machine::{
    access::AccessMeta,
    level::FormatLevel,
    split::Share,
    store::{Store, StoreError, StoreOptions},
    types::{AccessRevision, GroupId, LogIndex, LogPoint, Term},
    view::ViewError,
};
use tokio::sync::watch;

use self::snapshots::Snapshot;
pub use self::{
    damage::{DamageSignals, Recovered, RefusedCopy, Report},
    interface::StateMachine,
    snapshots::snapshot_index_in,
};
pub(super) use self::{interface::apply_item, split::adopt};
use super::{
    generations,
    log_storage::log_id,
    open_snapshot::OpenSnapshot,
    snapshot_data::DirLease,
    stall::Stall,
    types::alias::{RaftLogId, StoredMembership},
};
use crate::{
    layout::KnownLayout, member::ReplicaId, observe::Metrics, raft::tail_cache::TailCache,
};

/// The state of a group, shared by openraft's state-machine task, snapshots and reads.
pub struct GroupState {
    group: GroupId,
    /// The replica's generation, which is in the name of its directory.
    generation: u64,
    dir: PathBuf,
    options: StoreOptions,
    /// Replaced by an installed snapshot, or by a repair. Each read holds its own `Arc`.
    store: RwLock<Arc<OpenState>>,
    /// Updated by every apply and install, when the new state is readable.
    applied: watch::Sender<LogPoint>,
    /// The newest complete snapshot on disk.
    snapshot: Mutex<Option<Snapshot>>,
    /// Its files. Unlike `snapshot`, this is locked during disk operations.
    open_snapshot: Mutex<Option<OpenSnapshot>>,
    /// Held while a snapshot is built or installed, because openraft may do both at the same time.
    /// They would use the same directory, and a build that ends last would replace a newer
    /// snapshot.
    one_at_a_time: Mutex<()>,
    /// The format level of what is applied.
    level: AtomicU32,
    /// The version of the table of principals that is applied.
    access_revision: AtomicU64,
    /// Whether that table is enforced. It is set only when a restart would find the same.
    access_enforced: AtomicBool,
    /// The share of what is applied.
    share: watch::Sender<Option<Arc<Share>>>,
    layout: OnceLock<Arc<KnownLayout>>,
    /// The placement map that is applied.
    placement: watch::Sender<Option<Arc<PlacementMap>>>,
    /// Why this node has to stop, if only a later build can apply an entry or a snapshot.
    newer: Mutex<Option<String>>,
    /// Counts events that make earlier proofs of freshness invalid.
    breaks: AtomicU64,

    /// Its core was shut down, so nothing is applied any more.
    pub(super) stopped: AtomicBool,
    pub stall: Arc<Stall>,
    metrics: Arc<Metrics>,
    /// Gets everything that is applied.
    recent: TailCache,
    pub damage: DamageSignals,
}

/// An open generation: the store, and the lease on its directory. The store's views hold the lease
/// too, because a read that continues after an install still opens files of its generation.
pub struct OpenState {
    store: Store,
    dir: Arc<DirLease>,
}

impl OpenState {
    /// The directory with the store's files.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    fn new(store: Store, dir: PathBuf) -> Self {
        let dir = Arc::new(DirLease::new(dir));
        Self { store: store.guarded(dir.clone()), dir }
    }
}

impl Deref for OpenState {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.store
    }
}

impl GroupState {
    /// Opens the current generation in `dir`, and creates the first one if there is none. Removes
    /// leftovers of an interrupted install.
    ///
    /// # Errors
    /// I/O and RocksDB errors. Damage is reported, and never repaired silently.
    pub fn open(
        group: GroupId,
        dir: &Path,
        options: StoreOptions,
        metrics: Arc<Metrics>,
        recent: TailCache,
    ) -> io::Result<Arc<Self>> {
        metrics.group_opened(group);
        let state_dir = generations::current(dir)?;
        let store = Store::open(&state_dir, &options).map_err(io::Error::other)?;
        let level = level_of(&store)?;
        let access = access_of(&store)?;
        let (applied, share) = (store.applied().unwrap_or_default(), share_of(&store)?);
        recent.reset(last_term(&store)?);
        let snapshot = Snapshot::newest(dir)?;
        Ok(Arc::new(Self {
            group,
            dir: dir.to_owned(),
            generation: ReplicaId::of_dir(dir).map_or(0, |replica| replica.generation),
            placement: watch::Sender::new(placement::read(&store)?),
            options,
            store: RwLock::new(Arc::new(OpenState::new(store, state_dir))),
            applied: watch::Sender::new(applied),
            open_snapshot: Mutex::new(snapshot.as_ref().map(Snapshot::open).transpose()?),
            snapshot: Mutex::new(snapshot),
            one_at_a_time: Mutex::new(()),
            level: AtomicU32::new(level.0),
            access_revision: AtomicU64::new(access.revision.0),
            access_enforced: AtomicBool::new(access.enforced),
            share: watch::Sender::new(share),
            layout: OnceLock::new(),
            newer: Mutex::default(),
            breaks: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            stall: Arc::default(),
            metrics,
            recent,
            damage: DamageSignals::default(),
        }))
    }

    /// The replica that has this state.
    #[must_use]
    pub fn replica(&self) -> ReplicaId {
        ReplicaId { group: self.group, generation: self.generation }
    }

    /// Has strong references while the current store or a view of it is in use.
    #[must_use]
    pub fn lease(&self) -> std::sync::Weak<DirLease> {
        Arc::downgrade(&self.store().dir)
    }

    /// The replica's directory.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The current store.
    #[must_use]
    pub fn store(&self) -> Arc<OpenState> {
        self.store.read().clone()
    }

    /// Follows the applied point. [`Self::store`] always has at least that state.
    #[must_use]
    pub fn watch_applied(&self) -> watch::Receiver<LogPoint> {
        self.applied.subscribe()
    }

    /// Whether a read or a tail on this node is waiting for entries to be applied.
    #[must_use]
    pub fn has_waiting_readers(&self) -> bool {
        self.applied.receiver_count() > 0 || self.recent.has_tails()
    }

    /// The format level of what is applied.
    #[must_use]
    pub fn level(&self) -> FormatLevel {
        FormatLevel(self.level.load(Ordering::Acquire))
    }

    /// Whether the group still has to raise its level before it does anything else (`write::floor`).
    #[must_use]
    pub fn is_below_floor(&self) -> bool {
        self.level() < FormatLevel::FLOOR
    }

    /// Waits until the group is not below the floor.
    pub async fn reaches_floor(&self) {
        // A new level is published before the entry or the snapshot that brings it.
        let mut applied = self.watch_applied();
        while self.is_below_floor() {
            applied.changed().await.expect("invariant: the state keeps its sender");
        }
    }

    /// The version of the table of principals that is applied.
    #[must_use]
    pub fn access_revision(&self) -> AccessRevision {
        AccessRevision(self.access_revision.load(Ordering::Acquire))
    }

    /// Whether the applied table of principals is enforced.
    #[must_use]
    pub fn enforces_access(&self) -> bool {
        self.access_enforced.load(Ordering::Acquire)
    }

    fn publish_access(&self, access: &AccessMeta) {
        self.access_enforced.store(access.enforced, Ordering::Release);
        self.access_revision.store(access.revision.0, Ordering::Release);
    }

    /// Why this node has to stop, if an entry or a snapshot needs a later build.
    #[must_use]
    pub fn newer(&self) -> Option<String> {
        self.newer.lock().clone()
    }

    /// The I/O error for a failure of the store. It stops the core.
    fn failed(&self, error: StoreError) -> io::Error {
        if let Some(newer) = error.newer() {
            let why = format!("group {}: {newer}", self.group);
            self.newer.lock().get_or_insert(why);
        }
        io::Error::other(error)
    }

    /// Recently applied batches.
    #[must_use]
    pub fn recent(&self) -> &TailCache {
        &self.recent
    }

    /// Rises when a snapshot is installed or the leadership is handed over. Earlier proofs of
    /// freshness are not valid after that.
    #[must_use]
    pub fn breaks(&self) -> u64 {
        self.breaks.load(Ordering::Acquire)
    }

    pub(super) fn break_evidence(&self) {
        self.breaks.fetch_add(1, Ordering::AcqRel);
    }

    /// Log index of the newest snapshot, 0 if none.
    #[must_use]
    pub fn snapshot_index(&self) -> u64 {
        let snapshot = self.snapshot.lock();
        snapshot.as_ref().and_then(|s| s.meta.last_log_id.as_ref()).map_or(0, RaftLogId::index)
    }

    fn membership(store: &Store) -> io::Result<StoredMembership> {
        match store.raft_meta().map_err(io::Error::other)? {
            Some(blob) => serde_json::from_slice(&blob).map_err(|e| {
                io::Error::new(io::ErrorKind::InvalidData, format!("stored membership: {e}"))
            }),
            None => Ok(StoredMembership::default()),
        }
    }
}

/// The first entry and the number of the last applied entry's term.
fn last_term(store: &Store) -> io::Result<Option<(LogIndex, Term)>> {
    let view = store.view().map_err(io::Error::other)?;
    view.last_term().map_err(io::Error::other)
}

fn access_of(store: &Store) -> io::Result<AccessMeta> {
    store.view().map_err(io::Error::other)?.access_meta().map_err(io::Error::other)
}

fn share_of(store: &Store) -> io::Result<Option<Arc<Share>>> {
    Ok(store.view().map_err(io::Error::other)?.share().cloned().map(Arc::new))
}

fn level_of(store: &Store) -> io::Result<FormatLevel> {
    Ok(store.view().map_err(io::Error::other)?.level())
}

/// Whether the store can't be opened because a later build wrote it.
#[must_use]
pub fn takes_later_build(error: &io::Error) -> bool {
    let store = error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>());
    store.is_some_and(|error| error.newer().is_some())
}

/// Whether the store can't be opened because a checksum in it is wrong.
#[must_use]
pub fn is_damaged(error: &io::Error) -> bool {
    let store = error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>());
    let view = error.get_ref().and_then(|inner| inner.downcast_ref::<ViewError>());
    matches!(store, Some(StoreError::Damaged { .. }))
        || matches!(view, Some(ViewError::Corrupt { .. }))
}

fn to_log_id(point: LogPoint) -> RaftLogId {
    log_id(point.term.0, point.index.0)
}

#[cfg(test)]
#[path = "state_machine_tests.rs"]
mod tests;
