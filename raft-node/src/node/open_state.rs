//! Opens a replica's state, and decides whether its core can start with it.

use std::{io, sync::Arc, time::Duration};

use quorate_state_machine::{
    store::StoreError,
    types::{GroupId, LogIndex},
    view::ViewError,
};

use super::{
    Fatal,
    assembly::storage,
    hosting,
    parts::Parts,
    unopened::{Damaged, NotOpened},
};
use crate::{
    disk::full::is_disk_full,
    member::ReplicaId,
    membership::identity,
    observe::exit::ExitCode,
    raft::{
        compaction::LogSize,
        log_storage::RaftLog,
        state_machine::{GroupState, is_damaged, takes_later_build},
        tail_cache::TailCache,
    },
    repair::{Repair, findings::Subject, unopened::Unopened},
    runtime,
};

/// How often a state is opened on a full disk, and the pause between attempts. The Raft log may just have taken
/// the last space, and the reserve is released within a second.
const FULL_DISK_ATTEMPTS: u32 = 10;
const FULL_DISK_PAUSE: Duration = Duration::from_millis(200);

impl<L: RaftLog + LogSize> Parts<L> {
    /// Opens a state with which the core can start, and purges the damaged entries that it has applied.
    pub(super) async fn open_usable_state(
        &self,
        replica: ReplicaId,
        log: &L,
        repaired_from: Option<&str>,
    ) -> Result<Arc<GroupState>, NotOpened> {
        let id = replica.group;
        let opened = self.open_state(replica).await;
        let Some(repair) = &self.repair else {
            return Ok(opened.map_err(|error| failure(id, &error))?);
        };
        let segments = log.in_segments();
        let damaged_entry =
            runtime::blocking(move || segments?.last_damaged_entry()).await.map(LogIndex);
        let index = damaged_entry.unwrap_or_default();
        if damaged_entry.is_some() {
            repair.findings.found(&Subject::RaftLog, &format!("entry {index} of group {id}"));
        }
        let damaged = |fatal: Fatal, own| {
            repair.findings.found(&Subject::State(id), &fatal);
            let dir = self.settings.data_dir.join(identity::replica_dir(replica));
            let exit_rebuilds = self.auto_replace && fatal.proven;
            let replica = Unopened { group: id, dir, own, damaged_entry, exit_rebuilds };
            NotOpened::Damaged(Box::new(Damaged { replica, fatal }))
        };
        let state = match opened {
            Err(error) if is_unreadable(&error) => return Err(damaged(failure(id, &error), None)),
            opened => opened.map_err(|error| failure(id, &error))?,
        };
        if state.store().applied().map(|at| at.index) < damaged_entry {
            let what = format!("the Raft log of group {id} is damaged");
            let fatal = storage(&what, format!("entry {index}")).proven_if(true);
            return Err(damaged(fatal, state.store().view().ok().map(Arc::new)));
        }
        if damaged_entry.is_some() || repaired_from.is_some() {
            let settled = Repair::settle_at_start(&state, log, damaged_entry).await;
            settled.map_err(|error| storage(&format!("the repair of group {id}"), error))?;
        }
        if let Some(sources) = repaired_from {
            let how = format!("the state was rebuilt from {sources}");
            repair.findings.repaired(&Subject::State(id), &how);
        }
        Ok(state)
    }

    async fn open_state(&self, replica: ReplicaId) -> io::Result<Arc<GroupState>> {
        let id = replica.group;
        let initial = self.settings.me.groups;
        let mut attempt = 1;
        loop {
            let data_dir = self.settings.data_dir.clone();
            let cache_bytes = self.settings.tail_cache_bytes;
            let options = self.settings.store.clone();
            let metrics = self.metrics.clone();
            let open = move || {
                if id.0 >= initial || replica.generation > 0 {
                    hosting::make_directory(&data_dir, replica)?;
                }
                let groups = hosting::groups_on_disk(&data_dir, initial);
                let tail = TailCache::new(cache_bytes / groups as usize);
                let dir = data_dir.join(identity::replica_dir(replica));
                let state = GroupState::open(id, &dir, options, metrics, tail)?;
                // A crash may have interrupted it.
                state.fork().map(|()| state)
            };
            let error = match runtime::blocking(open).await {
                Ok(state) => return Ok(state),
                Err(error) => error,
            };
            if attempt == FULL_DISK_ATTEMPTS || !is_disk_full(&error) {
                return Err(error);
            }
            attempt += 1;
            runtime::sleep(FULL_DISK_PAUSE).await;
        }
    }
}

/// The node's exit if a state can't be opened, and is not repaired.
fn failure(id: GroupId, error: &io::Error) -> Fatal {
    if takes_later_build(error) {
        return Fatal::new(ExitCode::Config, format!("group {id}: {error}"));
    }
    storage(&format!("the state of group {id} can't be opened"), error).proven_if(is_damaged(error))
}

/// Whether a file of the state is wrong, missing or on a bad sector. A new state would not help with
/// other failures, such as wrong permissions or too many open files.
fn is_unreadable(error: &io::Error) -> bool {
    let Some(inner) = error.get_ref() else { return error.raw_os_error() == Some(libc::EIO) };
    match inner.downcast_ref::<StoreError>() {
        Some(
            StoreError::Damaged { .. }
            | StoreError::NotAStore { .. }
            | StoreError::BadSector { .. },
        ) => true,
        Some(StoreError::Io { source, .. }) => is_unreadable(source),
        Some(_) => false,
        None => inner.downcast_ref::<ViewError>().is_some_and(ViewError::is_damage),
    }
}
