//! The log of a stopped node, read without a change to any file.

use std::{collections::BTreeMap, fs, io, path::Path, sync::Arc, time::SystemTime};

use super::{GroupLog, OpenError, group::Group, recovery, segment, shared::Shared};

/// A log without a sync thread: its groups must only be read.
pub struct FrozenLog(Arc<Shared>);

impl FrozenLog {
    /// Reads the log in `dir` back. The caller keeps the node from starting.
    ///
    /// # Errors
    /// [`OpenError`], also if there is no log.
    pub fn open(dir: &Path, store_id: [u8; 16], segment_bytes: u64) -> Result<Self, OpenError> {
        let io = |source| OpenError::Io { path: dir.to_owned(), source };
        let (paths, _spares) = segment::list(dir).map_err(io)?;
        if paths.is_empty() {
            return Err(io(io::Error::new(io::ErrorKind::NotFound, "it has no segments")));
        }
        let tables = recovery::read(dir, paths, store_id, segment_bytes, false)?.tables.into_iter();
        let groups = tables.map(|(number, table)| (number, Arc::new(Group::new(number, table))));
        Ok(Self(Arc::new(Shared::new(groups.collect()))))
    }

    /// A log in which no group has an entry.
    #[must_use]
    pub fn empty() -> Self {
        Self(Arc::new(Shared::new(BTreeMap::new())))
    }

    /// When the log in `dir` was last written, by this machine's clock; `None` if that is unknown.
    #[must_use]
    pub fn written(dir: &Path) -> Option<SystemTime> {
        let (mut paths, _spares) = segment::list(dir).ok()?;
        fs::metadata(paths.pop_last()?.1).and_then(|file| file.modified()).ok()
    }

    /// A group's log.
    #[must_use]
    pub fn group(&self, number: u32) -> GroupLog {
        GroupLog { shared: self.0.clone(), group: self.0.group(number) }
    }
}
