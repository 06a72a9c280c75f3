//! Makes a new state for a replica, next to the damaged one.
//!
//! 1. All rows but the batches come from one view: this replica's if they are intact, or a peer's.
//!    If all are damaged, `patching` combines two.
//! 2. Each batch that those rows call for comes from any source that has it intact. If none
//!    has, the damaged batch is carried over, so that it stops nothing but its own reads.
//! 3. The result is read back from the disk.
//! 4. The replica's own Raft log supplies the entries that it has applied since that view.
//!
//! A state that has lost a file takes the replica's own snapshot in place of steps 1 and 2.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use quorate_state_machine::{
    planted,
    read::{Damage, LogRange, StoredRow},
    split::{Phase, Share},
    store::{Store, StoreError, StoreOptions},
    types::{Incarnation, LogIndex},
};

use super::{Repair, RepairError, patching, sources::Sources};
use crate::{
    disk::volume,
    peer::rows::RemoteView,
    raft::{
        generations,
        inspection::{self, PAGE_BYTES},
        log_storage::RaftLog,
        replay,
        snapshot_data::DirLease,
        state_machine::{GroupState, OpenState},
    },
    runtime,
};

/// The least that stays free while a state is copied.
const LEAST_HEADROOM_BYTES: u64 = 4 << 20;

/// What must stay free next to a copy of `store`. The old state is freed afterwards, so a small one
/// may borrow from the disk's reserve.
fn headroom(repair: &Repair, store: &Store) -> u64 {
    let reserve = repair.client.options().snapshot_reserve_bytes;
    reserve.min(store.approximate_disk_bytes().max(LEAST_HEADROOM_BYTES))
}

/// A store that is being filled. It is removed unless its directory is renamed.
pub(super) struct NewState {
    pub store: Store,
    dir: DirLease,
    /// The damaged batches that were carried over.
    carried: Vec<Damage>,
}

/// The result of [`replace`].
pub(super) struct Replaced {
    /// The names of the sources.
    pub sources: String,
    /// The damaged batches that were carried over.
    pub carried: Vec<Damage>,
}

/// Which views may supply the rows that are not batches.
#[derive(Clone, Copy)]
pub(super) struct Needs {
    /// The view must have this entry.
    pub index: LogIndex,
    /// It must have everything that is committed, which only a peer can prove.
    pub current: bool,
}

impl NewState {
    pub(super) fn empty(repair: &Repair, group_dir: &Path) -> Result<Self, RepairError> {
        let dir = generations::scratch(group_dir);
        let store = runtime::in_place(|| Store::open(dir.path(), &repair.store))?;
        Ok(Self { store, dir, carried: Vec::new() })
    }

    /// Steps 1 to 3.
    pub(super) async fn copy(
        sources: &mut Sources<'_>,
        group_dir: &Path,
        needs: Needs,
    ) -> Result<Self, RepairError> {
        let new = Self::with_other_rows(sources, group_dir, needs).await?;
        Self::add_batches(new, sources, group_dir).await
    }

    /// Steps 2 and 3.
    async fn add_batches(
        new: Self,
        sources: &mut Sources<'_>,
        group_dir: &Path,
    ) -> Result<Self, RepairError> {
        let mut rescued: Vec<LogRange> = Vec::new();
        let mut next_log = Incarnation(0);
        while let Some(mut rest) = runtime::in_place(|| new.store.view()?.next_log(next_log))? {
            while !rest.offsets.is_empty() {
                let rows = match sources.batch_rows(&rest, &new.store.view()?).await {
                    Ok(rows) => rows,
                    Err(error) => {
                        let rows = sources.rescue(&rest).ok_or(error)?;
                        rescued.extend(sources.unreadable.clone());
                        rows
                    }
                };
                rest.offsets.start = rows.last().expect("there is at least one").next_offset()?;
                new.import(&rows).await?;
                let reserve = headroom(sources.repair, &new.store);
                if volume::free_bytes(group_dir)? < reserve {
                    return Err(RepairError::NoSpace(new.store.approximate_disk_bytes() + reserve));
                }
            }
            next_log = Incarnation(rest.log.0 + 1);
        }
        let dir = new.close()?;
        let options = sources.repair.store.clone();
        runtime::blocking(move || {
            let was_rescued = |found: &LogRange| {
                rescued.iter().any(|range| {
                    range.log == found.log && range.offsets.contains(&found.offsets.start)
                })
            };
            let carried = inspection::verify_except(dir.path(), |damage| {
                damage.is_confined_to_batches() && damage.records.as_ref().is_some_and(was_rescued)
            })?;
            Ok(Self { store: Store::open(dir.path(), &options)?, dir, carried })
        })
        .await
    }

    async fn with_other_rows(
        sources: &mut Sources<'_>,
        group_dir: &Path,
        needs: Needs,
    ) -> Result<Self, RepairError> {
        let own = (!needs.current).then_some(None);
        for peer in own.into_iter().chain((0..sources.peers.len()).map(Some)) {
            let new = Self::empty(sources.repair, group_dir)?;
            match new.import_other_rows(sources, peer, needs).await {
                Ok(()) => return Ok(new),
                Err(error) => tracing::info!(%error, "a replica can't supply its state"),
            }
        }
        Err(RepairError::NoState)
    }

    /// `peer` is a position in the sources' peers; `None` stands for this replica.
    async fn import_other_rows(
        &self,
        sources: &mut Sources<'_>,
        peer: Option<usize>,
        needs: Needs,
    ) -> Result<(), RepairError> {
        let mut remote = None;
        if let Some(peer) = peer {
            let address = sources.peers[peer].address.clone();
            let client = sources.repair.client.clone();
            remote = Some(RemoteView::open(client, address, sources.group).await?);
        }
        let mut from = Vec::new();
        loop {
            let rows = match (&mut remote, &sources.own) {
                (Some(remote), _) => remote.other_rows(from, needs.current).await?,
                (None, Some(own)) => runtime::in_place(|| own.other_rows(&from, PAGE_BYTES))?,
                (None, None) => return Err(RepairError::NoState),
            };
            let Some(last) = rows.last() else { break };
            from = last.next_key();
            self.import(&rows).await?;
        }
        if self.store.view()?.applied().is_none_or(|at| at.index < needs.index) {
            return Err(RepairError::NoState);
        }
        if let Some(peer) = peer.map(|peer| &mut sources.peers[peer]) {
            sources.used.insert(format!("node {}", peer.address.node_id));
            // That view still has the batches that are trimmed meanwhile.
            peer.view = remote;
        }
        Ok(())
    }

    pub(super) async fn import(&self, rows: &[StoredRow]) -> Result<(), RepairError> {
        runtime::in_place(|| self.store.import(rows))?;
        // A copy from the local state has no other point at which its task can be stopped.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Step 4: applies the committed entries up to and including `last`.
    pub(super) async fn replay(
        &self,
        log: &impl RaftLog,
        last: LogIndex,
    ) -> Result<(), RepairError> {
        if !planted::is("replacement_not_replayed") {
            replay::apply(&self.store, log, last.0 + 1, &mut |_| {}).await?;
        }
        Ok(())
    }

    /// A replica that skips a division has no state for the child, which may need it for a quorum.
    /// `own` is the share that the replica has reached by itself.
    pub(super) fn check_division(&self, own: Option<&Share>) -> Result<(), RepairError> {
        let view = self.store.view()?;
        let divided = view.share().filter(|share| share.phase == Phase::Divided);
        match divided.is_some_and(|new| own.is_none_or(|own| own.divided_at != new.divided_at)) {
            true => Err(RepairError::Splitting),
            false => Ok(()),
        }
    }

    /// Makes the store durable, and closes it.
    pub(super) fn close(self) -> Result<DirLease, RepairError> {
        runtime::in_place(|| {
            self.store.flush()?;
            drop(self.store);
            Ok(self.dir)
        })
    }
}

/// Replaces the state of a running replica, which keeps applying and serving what it can meanwhile.
pub(super) async fn replace(
    repair: &Repair,
    state: &Arc<GroupState>,
    log: &impl RaftLog,
) -> Result<Replaced, RepairError> {
    let old = state.store();
    if runtime::in_place(|| old.check_files())?.is_some() {
        match replace_from_snapshot(repair, state, &old, log).await {
            Ok(replaced) => return Ok(replaced),
            Err(error) => tracing::warn!(%error, "the snapshot can't replace the state"),
        }
    }
    let space = old.approximate_disk_bytes() + headroom(repair, &old);
    if volume::free_bytes(state.dir())? < space {
        return Err(RepairError::NoSpace(space));
    }
    let needs = Needs { index: LogIndex(state.snapshot_index()), current: false };
    // If the damage prevents a view, everything comes from the others.
    let mut sources = Sources::new(repair, state.replica().group, old.view().ok());
    sources.recovered = state.damage.recovered.lock().clone();
    if log.state().purged.is_some() {
        sources.unverified = old.unverified_view().ok();
    }
    let new = match NewState::copy(&mut sources, state.dir(), needs).await {
        Err(RepairError::NoCopy(_) | RepairError::NoState) if log.state().purged.is_none() => {
            sources.used = ["the Raft log".to_owned()].into();
            NewState::empty(repair, state.dir())?
        }
        Err(RepairError::NoState) => {
            let new = patching::other_rows(&mut sources, state, log).await?;
            NewState::add_batches(new, &mut sources, state.dir()).await?
        }
        // The others may have applied a trim that this replica can't apply.
        Err(lost @ RepairError::NoCopy(_)) if state.damage.blocks_apply.load(Ordering::Acquire) => {
            let needs = Needs { current: true, ..needs };
            let copied = NewState::copy(&mut sources, state.dir(), needs).await;
            copied
                .inspect_err(|error| tracing::info!(%error, "no later state helps"))
                .or(Err(lost))?
        }
        copied => copied?,
    };
    let carried = new.carried.clone();
    switch(state, &old, new, log, &repair.store).await?;
    Ok(Replaced { sources: sources.take_used(), carried })
}

/// This needs no other node, and little disk space, because the new state shares the snapshot's files.
async fn replace_from_snapshot(
    repair: &Repair,
    state: &GroupState,
    old: &Arc<OpenState>,
    log: &impl RaftLog,
) -> Result<Replaced, RepairError> {
    repair.check_files().await;
    // A new store would create missing parents, perhaps in place of a volume that is gone.
    state.dir().metadata()?;
    let dir = generations::scratch(state.dir());
    let snapshot = runtime::in_place(|| state.complete_snapshot())?;
    let options = repair.store.clone();
    let new = runtime::blocking(move || {
        let mut carried = Vec::new();
        if let Some(snapshot) = snapshot {
            generations::duplicate(snapshot.path(), dir.path())?;
            carried = inspection::verify_except(dir.path(), Damage::is_confined_to_batches)?;
        }
        let store = Store::open(dir.path(), &options)?;
        Ok::<_, RepairError>(NewState { store, dir, carried })
    });
    let new = new.await?;
    let carried = new.carried.clone();
    switch(state, old, new, log, &repair.store).await?;
    Ok(Replaced { sources: "this node's snapshot and Raft log".to_owned(), carried })
}

/// Keeps a state in service that can't be replaced yet. RocksDB refuses all writes once a compaction
/// has met damage, so the same files are opened again without compactions. Returns whether they were.
pub(super) async fn keep_writable(
    repair: &Repair,
    state: &GroupState,
    log: &impl RaftLog,
) -> Result<bool, RepairError> {
    let old = state.store();
    if old.lost_file().is_some() {
        return Ok(false);
    }
    match runtime::in_place(|| old.flush()) {
        Err(StoreError::Damaged { .. }) => {}
        flushed => return Ok(flushed.map(|_| false)?),
    }
    let options = repair.store.clone().without_compactions();
    let dir = generations::scratch(state.dir());
    runtime::in_place(|| generations::duplicate(old.path(), dir.path()))?;
    let store = runtime::in_place(|| Store::open(dir.path(), &options))?;
    switch(state, &old, NewState { store, dir, carried: Vec::new() }, log, &options).await?;
    tracing::warn!(group = state.replica().group.0, "compactions are suspended until the repair");
    Ok(true)
}

/// Brings `new` up to date, and puts it in the place of `old`.
async fn switch(
    state: &GroupState,
    old: &Arc<OpenState>,
    new: NewState,
    log: &impl RaftLog,
    options: &StoreOptions,
) -> Result<(), RepairError> {
    // Most entries are applied and flushed before apply has to wait.
    new.replay(log, old.applied().unwrap_or_default().index).await?;
    runtime::in_place(|| new.store.flush())?;
    let _applying = state.damage.applying.lock().await;
    new.replay(log, old.applied().unwrap_or_default().index).await?;
    if let Some(ahead) = new.store.applied().filter(|at| Some(*at) > old.applied()) {
        new.check_division(state.share().as_deref())?;
        // The leader has yet to replace entries here that were never committed.
        let logged = log.outline(ahead.index.0, ahead.index.0 + 1);
        if logged.iter().any(|entry| entry.term != ahead.term.0) {
            return Err(RepairError::NoState);
        }
    }
    let dir = new.close()?;
    Ok(runtime::in_place(|| state.exchange(old, dir.path(), options))?)
}
