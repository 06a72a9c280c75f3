//! Runs the replicas that this node should have, and deletes the others.
//!
//! The placement map decides about the groups that it lists. Of the others, a node runs those that the cluster was created
//! with, and the children of its replicas. A replica that applies a division has made the child's first state by then. One
//! that skips it with a snapshot starts an empty child, which is safe because that child has never voted.
//!
//! A deleted replica must never start again. So the map is flushed before it is acted on, and a restart can't go back to
//! an earlier one.

use std::{
    collections::BTreeSet,
    fs, io,
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};

use quorate_proto::admin::v1::PlacementMap;
use quorate_state_machine::{store::StoreError, types::GroupId};

use super::{
    assembly::storage,
    groups::{GroupError, Groups},
};
use crate::{
    disk::{remove, volume},
    durable::sync_dir,
    log_store::GroupLogState,
    member::ReplicaId,
    membership::identity::{GROUPS_DIR, replica_dir, replicas_on_disk},
    raft::{compaction::LogSize, group::Role, log_storage::RaftLog},
    repair::findings::Subject,
    runtime,
};

/// The time between checks for repairs that have ended, and with placement for files that can be deleted.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The number of replicas that have a directory, and at least `initial`. For budgets, before the states are open.
pub(super) fn groups_on_disk(data_dir: &Path, initial: u32) -> u32 {
    // A new node has no directories yet.
    replicas_on_disk(data_dir).map_or(initial, |found| initial.max(found.len() as u32))
}

/// Creates a replica's directory durably, unless it exists.
pub(super) fn make_directory(data_dir: &Path, replica: ReplicaId) -> io::Result<()> {
    fs::create_dir_all(data_dir.join(replica_dir(replica)))?;
    sync_dir(&data_dir.join(GROUPS_DIR))
}

/// Deletes what is in a directory. Those of the first groups have to stay, and may be mount points.
fn empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true if volume::is_lost_and_found(&entry)? => {}
            true => remove::directory(entry.path()),
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

impl<L: RaftLog + LogSize> Groups<L> {
    /// The newest map, or an older one that says the same about this node. Its effects on this node are durable.
    async fn durable_map(&self) -> Result<Option<Arc<PlacementMap>>, StoreError> {
        let (context, me) = (&self.context, self.context.node_id);
        let Some(map) = context.replicas.placement() else { return Ok(None) };
        let mine = |map: &PlacementMap| -> Vec<_> {
            map.groups.iter().map(|group| (group.generation_on(me), group.is_leaving(me))).collect()
        };
        let durable = context.placement.durable.lock().clone();
        if durable.is_none_or(|durable| mine(&durable) != mine(&map)) {
            let store = context.replicas.first().group().store();
            runtime::blocking(move || store.flush()).await?;
            *context.placement.durable.lock() = Some(map.clone());
        }
        Ok(Some(map))
    }

    /// Starts and stops replicas. Returns the map that it has followed.
    pub(super) async fn host(&self) -> Result<Option<Arc<PlacementMap>>, GroupError> {
        let map = match self.durable_map().await {
            Ok(map) => map,
            Err(why) if why.is_disk_full() => {
                tracing::warn!("replicas start and stop when there is disk space: {why}");
                return Ok(None);
            }
            Err(why) => return Err(storage("the state of group 0", why).into()),
        };
        let running = self.context.replicas.running().len();
        let mut id = GroupId(1);
        // A replica that is started may know of more groups.
        while id.0 < self.context.replicas.group_count() && !self.context.stop.is_cancelled() {
            self.host_group(id, map.as_deref()).await?;
            id.0 += 1;
        }
        if self.context.replicas.running().len() != running {
            self.divide_budget().await;
        }
        Ok(map)
    }

    async fn host_group(
        &self,
        group: GroupId,
        map: Option<&PlacementMap>,
    ) -> Result<(), GroupError> {
        let (context, replicas) = (&self.context, &self.context.replicas);
        let descent = replicas.known.parent_of(group);
        let parent =
            descent.and_then(|(parent, _)| Some(replicas.running_one(parent)?.group().clone()));
        let mut inherited = parent.as_ref().map(|parent| parent.state().replica().generation);
        let mut is_divided = parent
            .as_ref()
            .and_then(|parent| parent.state().share())
            .is_some_and(|share| share.has_added(group));
        if let Some(damaged) = descent.and_then(|(parent, _)| self.waiting.of(parent)) {
            // Without the parent's state, the child's directory is the evidence of the division.
            let dir = self.data_dir().join(replica_dir(ReplicaId { group, ..damaged }));
            inherited = Some(damaged.generation);
            is_divided = dir.try_exists().map_err(|e| storage("the data directory", e))?;
        }
        let wanted = match map.and_then(|map| map.group(group.0)) {
            Some(placed) => placed.generation_on(context.node_id),
            None if descent.is_none() => Some(0),
            None if is_divided => inherited,
            None => return Ok(()),
        };
        if let Some(damaged) = self.waiting.of(group)
            && wanted != Some(damaged.generation)
        {
            self.waiting.cancel(damaged).await;
            let findings = &context.repair.findings;
            findings.repaired(&Subject::State(group), "the replica has left this node");
        }
        match replicas
            .running_one(group)
            .map(|replica| replica.group().state().replica().generation)
        {
            running if running == wanted => return Ok(()),
            Some(_) => {
                self.stop(group).await?;
                crate::crash_point!("move.stopped");
            }
            None => {}
        }
        let Some(replica) = wanted.map(|generation| ReplicaId { group, generation }) else {
            return Ok(());
        };
        // The parent is about to make its first state.
        if (wanted == inherited && !is_divided) || self.was_stopped(replica).await {
            return Ok(());
        }
        if let Some(map) = map
            && !self.prepare_fork(map, replica).await
        {
            return Ok(());
        }
        let is_moved_here = map
            .and_then(|map| map.group(group.0)?.moving)
            .is_some_and(|moving| moving.to == context.node_id);
        let dir = self.data_dir().join(replica_dir(replica));
        let is_new =
            is_moved_here && !dir.try_exists().map_err(|e| storage("the data directory", e))?;
        if is_new && (context.disk.reserve.is_full() || !self.clear_log(group, map).await?) {
            return Ok(());
        }
        self.start(replica).await?;
        if is_moved_here {
            crate::crash_point!("move.created");
        } else if let (Some(parent), Some(child)) = (parent, replicas.running_one(group)) {
            crate::crash_point!("split.started");
            if parent.role() == Role::Leader && child.group().state().share().is_some() {
                let (group, first) =
                    (child.group().clone(), *child.group().watch_applied().borrow());
                child.own([runtime::spawn(async move { group.campaign(first.term).await })]);
            }
        }
        Ok(())
    }

    /// All generations of a group use the same Raft log. Returns `false` if it is still needed.
    async fn clear_log(
        &self,
        group: GroupId,
        map: Option<&PlacementMap>,
    ) -> Result<bool, GroupError> {
        if let Some(restore) = map.and_then(|map| map.restore_of(group.0))
            && !self.save_lost_history(restore).await
        {
            return Ok(false);
        }
        let log = self.log(group);
        if log.state() != GroupLogState::default() {
            log.clear().await.map_err(|e| storage("the Raft log", e))?;
            crate::crash_point!("move.cleared");
        }
        Ok(true)
    }

    /// Deletes the replicas that a durable map has dropped. `deleted`: those whose deletion has begun.
    async fn delete(
        &self,
        map: &PlacementMap,
        deleted: &mut BTreeSet<ReplicaId>,
    ) -> Result<(), GroupError> {
        let (data_dir, initial) =
            (self.data_dir().to_owned(), self.context.replicas.layout().initial());
        let found = runtime::blocking(move || replicas_on_disk(&data_dir)).await;
        let found = found.map_err(|e| storage("the data directory", e))?;
        deleted.retain(|replica| found.contains(replica));
        for replica in found {
            let Some(placed) = map.group(replica.group.0) else { continue };
            let wanted = placed.generation_on(self.context.node_id);
            if wanted == Some(replica.generation) || self.context.stop.is_cancelled() {
                continue;
            }
            let has_log = wanted.is_none() && !self.clear_log(replica.group, Some(map)).await?;
            if has_log || self.is_kept(map, replica) {
                continue;
            }
            if !self.forget(replica).await || !deleted.insert(replica) {
                continue;
            }
            let dir = self.data_dir().join(replica_dir(replica));
            if replica.generation > 0 || replica.group.0 >= initial {
                remove::directory(dir);
            } else if let Err(error) = runtime::blocking(move || empty(&dir)).await {
                tracing::warn!(group = replica.group.0, %error, "can't delete a replica until the next start");
            }
        }
        Ok(())
    }

    /// Follows splits, the map and repairs, until the node stops.
    pub(super) async fn keep_hosting(this: Weak<Self>) {
        let Some(replicas) = this.upgrade().map(|this| this.context.replicas.clone()) else {
            return;
        };
        let (mut maps, mut deleted) =
            (replicas.first().group().state().watch_placement(), BTreeSet::new());
        let mut has_failed = false;
        loop {
            let has_waiting =
                has_failed || this.upgrade().is_some_and(|this| !this.waiting.is_empty());
            tokio::select! {
                biased;
                () = replicas.known.changed() => {}
                _ = maps.changed() => {}
                () = runtime::next_beat(CHECK_EVERY), if has_waiting || replicas.placement().is_some() => {}
            }
            let Some(this) = this.upgrade() else { return };
            let done = match this.host().await {
                Ok(Some(map)) => this.delete(&map, &mut deleted).await,
                other => other.map(drop),
            };
            has_failed = done.is_err();
            if let Err(error) = done {
                if !this.context.repair.has_lost_files().await {
                    return this.fail(error.into());
                }
                tracing::warn!(%error, "replicas start and stop when the lost files are back");
            }
        }
    }
}
