//! Opens a replica's state, and decides whether its core can start with it.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::types::LogIndex;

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
        let Some(repair) = &self.repair else { return Ok(opened?) };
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
            let replica = Unopened { group: id, dir, own, damaged_entry };
            NotOpened::Damaged(Box::new(Damaged { replica, fatal }))
        };
        let state = match opened {
            Err(fatal) if fatal.proven => return Err(damaged(fatal, None)),
            opened => opened?,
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

    async fn open_state(&self, replica: ReplicaId) -> Result<Arc<GroupState>, Fatal> {
        let (id, initial) = (replica.group, self.settings.me.groups);
        let mut attempt = 1;
        let error = loop {
            let (data_dir, cache_bytes) =
                (self.settings.data_dir.clone(), self.settings.tail_cache_bytes);
            let (options, metrics) = (self.settings.store.clone(), self.metrics.clone());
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
                break error;
            }
            attempt += 1;
            runtime::sleep(FULL_DISK_PAUSE).await;
        };
        if takes_later_build(&error) {
            return Err(Fatal::new(ExitCode::Config, format!("group {id}: {error}")));
        }
        let is_damaged = is_damaged(&error);
        let what = format!("the state of group {id} can't be opened");
        Err(storage(&what, error).proven_if(is_damaged))
    }
}
