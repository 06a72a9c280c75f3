//! What a node does with its files when the map says that a group is restored (docs/adr/0041).
//!
//! A replica from before the restore may have the only copy of acknowledged records. It absorbs its
//! Raft log, which the group's next replica needs, and stays on the disk until an operator drops it.
//! Every step is safe to repeat after a crash.

use std::{fs, io, path::PathBuf};

use quorate_proto::admin::v1::{GroupRestore, PlacementMap};
use quorate_state_machine::{store::Store, types::GroupId};

use super::groups::Groups;
use crate::{
    durable::sync_dir,
    layout,
    log_store::GroupLogState,
    member::ReplicaId,
    membership::identity::{GROUPS_DIR, replica_dir, replicas_on_disk},
    raft::{
        compaction::LogSize,
        fork::{self, Fork},
        generations,
        log_storage::{self, RaftLog},
        replay,
        state_machine::is_damaged,
    },
    runtime,
};

impl<L: RaftLog + LogSize> Groups<L> {
    fn path_of(&self, replica: ReplicaId) -> PathBuf {
        self.data_dir().join(replica_dir(replica))
    }

    /// Whether a replica that the map has dropped must not be deleted.
    pub(super) fn is_kept(&self, map: &PlacementMap, replica: ReplicaId) -> bool {
        let group = replica.group.0;
        let is_survivor = map.restore_of(group).is_some_and(|restore| {
            restore.node_id == self.context.node_id
                && restore.survivor_generation == Some(replica.generation)
        });
        let is_copied = map.group(group).is_some_and(|placed| placed.voters().count() > 1);
        map.has_superseded(group, replica.generation)
            && !(is_survivor && is_copied)
            && generations::has_state(&self.path_of(replica))
    }

    /// Makes a group's Raft log dispensable. Returns `false` if that has to be tried again later.
    pub(super) async fn save_lost_history(&self, restore: &GroupRestore) -> bool {
        let group = restore.group;
        let Err(error) = self.absorb_log(restore).await else { return true };
        if is_damaged(&error) || error.kind() == io::ErrorKind::InvalidData {
            tracing::error!(group, %error, "a damaged replica is set aside without its Raft log");
            return true;
        }
        if error.kind() != io::ErrorKind::WouldBlock {
            tracing::error!(
                group,
                %error,
                "can't set the replica from before the restore aside; trying again. To give it up, \
                 delete the file CURRENT in its directory"
            );
        }
        false
    }

    /// Applies a Raft log from before the restore to its state. `WouldBlock`: that is still in use.
    async fn absorb_log(&self, restore: &GroupRestore) -> io::Result<()> {
        let group = GroupId(restore.group);
        let log = self.log(group);
        if log.state().vote.is_none_or(|vote| vote.term >= fork::first_entry(restore).term.0) {
            return Ok(());
        }
        let data_dir = self.data_dir().to_owned();
        let found = runtime::blocking(move || replicas_on_disk(&data_dir)).await?;
        let Some(latest) = found.into_iter().rfind(|replica| replica.group == group) else {
            return Ok(());
        };
        let dir = self.path_of(latest);
        if !generations::has_state(&dir) {
            return Ok(());
        } else if !self.forget(latest).await {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let options = self.parts.settings.store.clone();
        runtime::blocking_async(move || async move {
            let store =
                Store::open(&generations::current(&dir)?, &options).map_err(io::Error::other)?;
            // A fork raises the level itself, in its own term.
            replay::all_entries(&store, &log, None, |_, _| {}).await?;
            tracing::warn!(
                group = group.0,
                dir = %dir.display(),
                "the group was restored, and this replica is set aside"
            );
            Ok::<(), io::Error>(())
        })
        .await
    }

    /// Makes the first replica of a fork, if `replica` is one. Returns whether it can start.
    pub(super) async fn prepare_fork(&self, map: &PlacementMap, replica: ReplicaId) -> bool {
        let restore = map.restore_of(replica.group.0);
        let Some(restore) = restore.filter(|restore| restore.generation == replica.generation)
        else {
            return true;
        };
        let Err(error) = self.make_fork(map, restore, replica).await else { return true };
        if error.kind() != io::ErrorKind::WouldBlock {
            tracing::error!(group = restore.group, %error, "can't restore the group; trying again");
        }
        false
    }

    async fn make_fork(
        &self,
        map: &PlacementMap,
        restore: &GroupRestore,
        replica: ReplicaId,
    ) -> io::Result<()> {
        let first = fork::first_entry(restore);
        let log = self.log(replica.group);
        let dir = self.path_of(replica);
        // A fork that has run is never made again, even if its directory is lost.
        if dir.try_exists()? || log.state().vote.is_some_and(|vote| vote.term > first.term.0) {
            return Ok(());
        }
        if restore.survivor_generation.is_some() {
            self.absorb_log(restore).await?;
        } else if !self.save_lost_history(restore).await {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        crate::crash_point!("restore.absorbed");
        let unfinished = dir.with_extension("new");
        self.write_fork(map, *restore, unfinished.clone()).await?;
        if log.state() != GroupLogState::default() {
            log.clear().await?;
        }
        crate::crash_point!("restore.cleared");
        log_storage::continue_after(&log, first).await?;
        crate::crash_point!("restore.continued");
        let parent = self.data_dir().join(GROUPS_DIR);
        runtime::blocking(move || fs::rename(unfinished, dir).and_then(|()| sync_dir(&parent)))
            .await
    }

    async fn write_fork(
        &self,
        map: &PlacementMap,
        restore: GroupRestore,
        dir: PathBuf,
    ) -> io::Result<()> {
        let replicas = &self.context.replicas;
        let settings = &self.parts.settings;
        let group = GroupId(restore.group);
        let address = settings.address.clone();
        let mut fork = Fork { restore, address, share: None, options: settings.store.clone() };
        let Some(generation) = restore.survivor_generation else {
            let layout = replicas.layout().with_groups(map.group_count());
            fork.share = Some(layout::share_in(layout, group));
            let first = replicas.first().group().store();
            return runtime::blocking(move || fork.write(&first, &dir)).await;
        };
        let survivor = self.path_of(ReplicaId { group, generation });
        runtime::blocking(move || {
            if !generations::has_state(&survivor) {
                return Err(io::Error::other("the surviving replica was deleted"));
            }
            let source = Store::open(&generations::current(&survivor)?, &fork.options);
            fork.write(&source.map_err(io::Error::other)?, &dir)
        })
        .await
    }
}
