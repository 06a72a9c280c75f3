//! Puts segments back whose files were deleted or replaced under the running log.
//!
//! The log has all its segments open, so their content lasts as long as the process. That is why a
//! missing file never fails the log. Instead the sync thread confirms nothing from the moment it learns
//! of the loss, until a start would find all segments.

use std::{io, path::PathBuf, sync::atomic::Ordering, thread, time::Duration};

use super::{
    LogStore, durability, is_damage, segment,
    shared::Op,
    writer::{Piece, Writer},
};
use crate::disk::open_files;

const RETRY_AFTER: Duration = Duration::from_millis(200);

impl LogStore {
    /// A segment that a start would not find. Blocks.
    ///
    /// # Errors
    /// The directory can't be read, or has a file that would keep the log from opening.
    pub fn lost_file(&self) -> io::Result<Option<PathBuf>> {
        for segment in self.in_use() {
            segment.check_length()?;
            if segment.is_lost()? {
                return Ok(Some(segment.path.clone()));
            }
        }
        // A listing may miss a segment that is renamed meanwhile.
        self.check_listing().or_else(|_| self.check_listing()).map(|()| None)
    }

    fn check_listing(&self) -> io::Result<()> {
        let (found, _) = segment::list(&self.inner.dir)?;
        let mut neighbours = found.iter().zip(found.iter().skip(1));
        let Some(((_, older), (_, newer))) =
            neighbours.find(|(older, newer)| older.0 + 1 != *newer.0)
        else {
            return Ok(());
        };
        let is_ours = self.in_use().iter().any(|segment| segment.path == *older);
        let foreign = if is_ours { newer } else { older }.display();
        Err(io::Error::other(format!(
            "{foreign} does not belong to the Raft log; move it elsewhere"
        )))
    }

    /// Has the sync thread put the lost segments back, without waiting for it.
    ///
    /// # Errors
    /// Its last attempt has failed. It keeps trying.
    pub fn put_files_back(&self) -> io::Result<()> {
        let shared = &self.inner.shared;
        if let Some(obstacle) = &*shared.obstacle.lock() {
            return Err(io::Error::other(obstacle.clone()));
        }
        shared.push(Op::PutFilesBack).map_err(|(_, why)| io::Error::other(why))?.notify();
        Ok(())
    }
}

impl Writer {
    /// Returns when all segments are in the directory. `unwritten` is as for [`Self::roll`].
    pub(super) fn put_files_back(&mut self, unwritten: &mut [Piece]) -> io::Result<()> {
        self.until_done(Self::restore_dir)?;
        // States have links to the current file and expect later batches in it, so its copy gets none.
        if self.until_done(|writer| writer.current().is_lost())? {
            self.roll(unwritten)?;
            self.shared.end.store(self.current().start + self.at, Ordering::Relaxed);
        }
        self.until_done(Self::put_sealed_back)
    }

    /// The newest comes first. So after a crash the log has no gap, and it opens if the segments
    /// that it lacks had only purged entries.
    fn put_sealed_back(&mut self) -> io::Result<()> {
        self.restore_dir()?;
        for segment in self.segments.iter().rev().skip(1) {
            // The next request begins with a new segment.
            if self.current().is_lost()? {
                break;
            }
            if segment.is_lost()? {
                match segment.put_back() {
                    // It is freed like any damaged segment, for which the log has to go on.
                    Err(error) if is_damage(&error) => segment.note_failure(&error),
                    put => put?,
                }
                self.shared.writes.advance();
            }
        }
        Ok(())
    }

    /// Creates and locks the directory if it is lost, and forgets the spares that are.
    pub(super) fn restore_dir(&mut self) -> io::Result<()> {
        if !open_files::is_at(&self.lock, &self.dir)? {
            open_files::remake_dir(&self.dir, &self.lock)?;
            self.lock = durability::lock(&self.dir)?;
        }
        self.preparer.forget_missing();
        Ok(())
    }

    /// Repeats `attempt` until it succeeds or the log is closed. If that takes long, the node counts as stalled.
    pub(super) fn until_done<T>(
        &mut self,
        attempt: fn(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match attempt(self) {
                Err(error) => self.wait_out(error)?,
                done => {
                    *self.shared.obstacle.lock() = None;
                    return done;
                }
            }
        }
    }

    /// Pauses before another attempt, or returns `error` if there must be none.
    pub(super) fn wait_out(&self, error: io::Error) -> io::Result<()> {
        // After a failed sync, a successful one would prove nothing.
        if self.is_closing || self.shared.is_closing() || is_damage(&error) {
            return Err(error);
        }
        *self.shared.obstacle.lock() = Some(error.to_string());
        thread::sleep(RETRY_AFTER);
        Ok(())
    }

    /// Whether a new segment has failed because files or the directory were deleted or replaced.
    pub(super) fn has_lost_files(&self, error: &io::Error) -> bool {
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        open_files::is_missing(error) || is_denied && self.current().is_lost().unwrap_or(true)
    }
}
