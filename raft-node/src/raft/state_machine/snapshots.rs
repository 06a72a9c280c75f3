//! Builds snapshots of a group's state, and installs received ones.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use quorate_state_machine::{
    split::Phase,
    store::{Store, StoreOptions},
    types::LogIndex,
};

use super::{GroupState, OpenState, access_of, last_term, level_of, share_of, to_log_id};
use crate::{
    disk::remove,
    raft::{
        generations,
        open_snapshot::OpenSnapshot,
        snapshot_data::SnapshotDir,
        types::alias::{RaftLogId, SnapshotMeta},
    },
};

#[derive(Clone)]
pub(super) struct Snapshot {
    pub meta: SnapshotMeta,
    pub dir: SnapshotDir,
}

/// The last entry of the snapshot in a replica's directory; 0 if it has none. No core may be running.
///
/// # Errors
/// The directory or the snapshot's metadata can't be read.
pub fn snapshot_index_in(dir: &Path) -> io::Result<LogIndex> {
    let last = Snapshot::newest(dir)?.and_then(|snapshot| snapshot.meta.last_log_id);
    Ok(LogIndex(last.map_or(0, |last| last.index)))
}

fn meta_of(store: &Store) -> io::Result<SnapshotMeta> {
    let last_membership = GroupState::membership(store)?;
    Ok(SnapshotMeta { last_log_id: store.applied().map(to_log_id), last_membership })
}

impl Snapshot {
    pub(super) fn open(&self) -> io::Result<OpenSnapshot> {
        OpenSnapshot::open(self.dir.clone(), serde_json::to_vec(&self.meta)?)
    }

    /// The snapshot in a replica's directory. The file with its metadata has no checksum, so it
    /// counts only if the snapshot itself can't be read.
    pub(super) fn newest(dir: &Path) -> io::Result<Option<Self>> {
        let Some((file, dir)) = generations::newest_snapshot(dir)? else { return Ok(None) };
        let store = Store::open_read_only(dir.path(), &StoreOptions::default());
        let meta =
            store.map_err(io::Error::other).and_then(|store| meta_of(&store)).or_else(|error| {
                tracing::warn!(path = %dir.path().display(), %error, "the snapshot can't be read");
                serde_json::from_slice(&file)
            })?;
        Ok(Some(Self { meta, dir }))
    }
}

impl GroupState {
    fn replace_snapshot(&self, new: Snapshot, open: OpenSnapshot) {
        *self.open_snapshot.lock() = Some(open);
        let (path, index) = (new.dir.path().to_owned(), new.meta.last_log_id);
        // Consensus needs this lock for the snapshot's index, so it is not held during disk
        // operations.
        let old = self.snapshot.lock().replace(new);
        assert!(
            old.as_ref().is_none_or(|old| old.meta.last_log_id <= index),
            "a snapshot never replaces a newer one"
        );
        // At a start openraft may install the snapshot that is already current.
        if let Some(old) = old.filter(|old| old.dir.path() != path) {
            generations::forget_snapshot(&old.dir);
        }
    }

    /// Bytes in files of the snapshot that the state no longer has. Asks the file system.
    #[must_use]
    pub fn kept_by_snapshot(&self) -> u64 {
        let snapshot = self.snapshot.lock().clone();
        let Some(Snapshot { dir, .. }) = snapshot else { return 0 };
        let state = self.store();
        let data = dir.files.iter().filter(|file| file.is_shared());
        data.filter(|file| !state.dir.path().join(&file.name).exists()).map(|file| file.size).sum()
    }

    /// Makes a checkpoint of the applied state, and makes that the current snapshot.
    ///
    /// Unless `forced`, it fails with `WouldBlock` while the group's child may lack a quorum: a replica that gets such a
    /// snapshot skips the division, and has to get the child from another node.
    pub(super) fn build_snapshot(&self, forced: bool) -> io::Result<Snapshot> {
        let _alone = self.one_at_a_time.lock();
        if !forced && self.damage.postpones_snapshots() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let built = self.make_directories().and_then(|()| {
            let target = generations::new_snapshot_dir(&self.dir)?;
            // Its hard links would keep files that the state deletes.
            self.build_in(&target, forced).inspect_err(|_| remove::at_once(&target))
        });
        match built {
            // An error would end the node, and with it the files that only it still has open.
            Err(error) if !forced && self.is_due_to_lost_file(&error) => {
                tracing::warn!(group = self.group.0, %error, "the snapshot waits for lost files");
                Err(io::ErrorKind::WouldBlock.into())
            }
            built => built,
        }
    }

    fn build_in(&self, target: &Path, forced: bool) -> io::Result<Snapshot> {
        let (started, store) = (Instant::now(), self.store());
        crate::crash_point!("snapshot.build.begin");
        store.checkpoint(target).map_err(io::Error::other)?;
        crate::crash_point!("snapshot.build.checkpointed");
        // The checkpoint may contain entries that were applied while it was made. So its metadata
        // has to come from the checkpoint itself.
        let frozen = Store::open_read_only(target, &self.options).map_err(io::Error::other)?;
        if !forced && share_of(&frozen)?.is_some_and(|share| share.phase == Phase::Divided) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let meta = meta_of(&frozen)?;
        drop(frozen);
        let meta_file = serde_json::to_vec(&meta)?;
        let open = OpenSnapshot::open(SnapshotDir::open(target)?, meta_file.clone())?;
        // Such a state is rebuilt from the previous snapshot, which has to stay.
        if let Some(lost) = store.check_files().map_err(io::Error::other)? {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("{} is lost", lost.display()),
            ));
        }
        let dir = generations::seal_snapshot(target, &meta_file)?;
        crate::crash_point!("snapshot.build.sealed");
        let snapshot = Snapshot { meta, dir };
        self.metrics.snapshot_built(self.group, snapshot.dir.bytes(), started.elapsed());
        tracing::info!(
            group = self.group.0,
            index = snapshot.meta.last_log_id.as_ref().map_or(0, RaftLogId::index),
            bytes = snapshot.dir.bytes(),
            elapsed_ms = started.elapsed().as_millis() as u64,
            "snapshot built"
        );
        self.replace_snapshot(snapshot.clone(), open);
        Ok(snapshot)
    }

    /// Replaces the state by a received snapshot, atomically.
    pub(super) fn install(&self, meta: &SnapshotMeta, received: &SnapshotDir) -> io::Result<()> {
        let started = Instant::now();
        let _alone = self.one_at_a_time.lock();
        self.make_directories_for_state()?;
        if self.damage.is_ahead.load(Ordering::Acquire)
            && self.store().applied().map(to_log_id) > meta.last_log_id
        {
            // A repair has brought a later state, and readers must not see it go back.
            let dir = generations::adopt_snapshot(&self.dir, received, &serde_json::to_vec(meta)?)?;
            let snapshot = Snapshot { meta: meta.clone(), dir };
            self.replace_snapshot(snapshot.clone(), snapshot.open()?);
            return Ok(());
        }
        self.damage.is_ahead.store(false, Ordering::Release);
        self.break_evidence();
        let next = generations::prepare_next(&self.dir, received)?;
        crate::crash_point!("snapshot.install.prepared");
        let store = Store::open(&next, &self.options).map_err(|error| self.failed(error))?;
        let holds = store.applied().map(to_log_id);
        if holds != meta.last_log_id {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "the received snapshot was announced with {:?} as its last entry, but has \
                     {holds:?}; refusing it",
                    meta.last_log_id
                ),
            ));
        }
        let dir = generations::adopt_snapshot(&self.dir, received, &serde_json::to_vec(meta)?)?;
        crate::crash_point!("snapshot.install.adopted");
        generations::switch_to(&self.dir, &next)?;
        crate::crash_point!("snapshot.install.switched");
        let applied = store.applied().unwrap_or_default();
        let snapshot = Snapshot { meta: meta.clone(), dir };
        self.replace_snapshot(snapshot.clone(), snapshot.open()?);
        self.publish(store, next)?;
        self.metrics.snapshot_installed(self.group, received.bytes(), started.elapsed());
        tracing::info!(
            group = self.group.0,
            index = applied.index.0,
            bytes = received.bytes(),
            elapsed_ms = started.elapsed().as_millis() as u64,
            "snapshot installed"
        );
        Ok(())
    }

    /// Shows the store in `next`, which `CURRENT` names, to apply and to readers.
    pub(super) fn publish(&self, store: Store, next: PathBuf) -> io::Result<()> {
        let applied = store.applied().unwrap_or_default();
        let level = level_of(&store)?;
        let access = access_of(&store)?;
        let term = last_term(&store)?;
        let share = share_of(&store)?;
        let old =
            std::mem::replace(&mut *self.store.write(), Arc::new(OpenState::new(store, next)));
        // Removed when the last read of the old state is done.
        old.dir.retire();
        self.publish_share(share);
        self.publish_placement(super::placement::read(&self.store())?);
        self.level.store(level.0, Ordering::Release);
        self.publish_access(&access);
        self.break_evidence();
        self.applied.send_replace(applied);
        // From here on, reads see the new state.
        self.recent.reset(term);
        Ok(())
    }
}
