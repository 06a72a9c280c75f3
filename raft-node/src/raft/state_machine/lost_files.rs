//! Finds the files of a replica that were deleted or replaced, and puts back all but those of its state.
//! The repairer builds a new state from them. All functions block.

use std::{io, path::PathBuf, sync::atomic::Ordering};

use quorate_state_machine::store::StoreError;

use super::GroupState;
use crate::{
    disk::open_files::{is_missing, make_dir},
    raft::{
        generations::{self, CURRENT, SNAPSHOTS},
        open_snapshot::Copies,
        snapshot_data::SnapshotDir,
    },
};

impl GroupState {
    /// A file that the next start would miss.
    ///
    /// # Errors
    /// The file system's.
    pub fn lost_file(&self) -> io::Result<Option<PathBuf>> {
        if let Ok(None) = self.find_lost_file() {
            return Ok(None);
        }
        // The state or the snapshot may just be changing.
        let _alone = self.one_at_a_time.lock();
        self.find_lost_file()
    }

    fn find_lost_file(&self) -> io::Result<Option<PathBuf>> {
        let store = self.store();
        if let Some(path) = store.check_files().map_err(io::Error::other)? {
            return Ok(Some(path.to_owned()));
        }
        if !generations::is_current(&self.dir, store.path())? {
            return Ok(Some(self.dir.join(CURRENT)));
        }
        match &mut *self.open_snapshot.lock() {
            Some(snapshot) => snapshot.lost_file(),
            None => Ok(Some(self.dir.join(SNAPSHOTS)).filter(|dir| !dir.is_dir())),
        }
    }

    /// # Errors
    /// The file system's.
    pub fn put_files_back(&self, copies: &mut Copies) -> io::Result<()> {
        let _alone = self.one_at_a_time.lock();
        self.make_directories()?;
        let store = self.store();
        if !generations::is_current(&self.dir, store.path())? {
            generations::switch_to(&self.dir, store.path())?;
        }
        if let Some(snapshot) = &mut *self.open_snapshot.lock()
            && snapshot.lost_file()?.is_some()
            && !snapshot.put_back(copies)?
        {
            self.damage.wants_snapshot.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// The newest snapshot, if there is one.
    ///
    /// # Errors
    /// It has lost a file, or can't be checked.
    pub fn complete_snapshot(&self) -> io::Result<Option<SnapshotDir>> {
        let _alone = self.one_at_a_time.lock();
        if let Some(snapshot) = &mut *self.open_snapshot.lock()
            && let Some(lost) = snapshot.lost_file()?
        {
            return Err(io::Error::other(format!("{} is lost", lost.display())));
        }
        Ok(self.snapshot_dir())
    }

    fn snapshot_dir(&self) -> Option<SnapshotDir> {
        self.snapshot.lock().as_ref().map(|snapshot| snapshot.dir.clone())
    }

    /// A new snapshot gets the number after those that exist, so a deleted one must keep its directory.
    pub(super) fn make_directories(&self) -> io::Result<()> {
        make_dir(&self.dir)?;
        make_dir(&self.dir.join(SNAPSHOTS))?;
        self.snapshot_dir().map_or(Ok(()), |snapshot| make_dir(snapshot.path()))
    }

    /// The same before a new state, which gets its number in the same way.
    pub(super) fn make_directories_for_state(&self) -> io::Result<()> {
        self.make_directories()?;
        make_dir(self.store().path())
    }

    /// Whether a failure comes from a lost file, and so ends with a repair.
    pub(super) fn is_due_to_lost_file(&self, error: &io::Error) -> bool {
        let names_one = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(StoreError::Io { source, .. }) => is_missing(source),
            Some(StoreError::NotAStore { .. }) => true,
            _ => is_missing(error),
        };
        self.damage.has_repairer.load(Ordering::Acquire)
            && (names_one || self.find_lost_file().is_ok_and(|lost| lost.is_some()))
    }
}
