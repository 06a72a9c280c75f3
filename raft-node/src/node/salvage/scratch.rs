//! The directory for everything that `salvage` writes, and the user who writes it.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
};

use quorate_state_machine::store::{is_disk_full, reports_full_disk};
use uuid::Uuid;

use crate::{
    disk::volume::{self, Volume},
    membership::identity,
    observe::exit::{ExitCode, Fatal},
};

/// Enough for an empty node. The entries that the states lack need space in addition.
const LEAST_FREE_BYTES: u64 = 16 << 20;

/// Only its owner can enter it. It is removed when this is dropped.
pub(super) struct Scratch {
    /// Absolute.
    pub path: PathBuf,
}

impl Scratch {
    /// Creates it in `elsewhere`, or in the data directory, which the caller has locked. Removes what an earlier run has
    /// left there.
    pub(super) fn create(
        data_dir: &Path,
        elsewhere: Option<&Path>,
        node_uuid: Uuid,
    ) -> Result<Self, Fatal> {
        let (parent, name) = match elsewhere {
            // Other files, and other nodes, may use that directory.
            Some(dir) => (dir, format!("quorate-salvage-{node_uuid}")),
            None => (data_dir, "salvage".to_owned()),
        };
        let create = || {
            let path = fs::canonicalize(parent)?.join(name);
            remove(&path)?;
            if volume::free_bytes(parent)? < LEAST_FREE_BYTES {
                return Err(io::Error::from_raw_os_error(libc::ENOSPC));
            }
            DirBuilder::new().mode(0o700).create(&path)?;
            Ok(Self { path })
        };
        create().map_err(|error: io::Error| {
            if is_disk_full(&error) {
                return out_of_space(parent);
            }
            let why = format!(
                "can't create a scratch directory in {}: {error}. With --scratch-dir, name an \
                 existing directory that the node's user can write to",
                parent.display()
            );
            Fatal::new(ExitCode::Config, why)
        })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A compaction may create a file while the others are removed.
        if let Err(error) = remove(&self.path).or_else(|_| remove(&self.path)) {
            tracing::warn!(dir = %self.path.display(), %error, "remove this directory");
        }
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Replaces the error by the operator's next steps if the volume of `dir` is full.
pub(super) fn explain_full_disk(fatal: Fatal, dir: &Path) -> Fatal {
    if reports_full_disk(&fatal.message) { out_of_space(dir) } else { fatal }
}

fn out_of_space(dir: &Path) -> Fatal {
    let volume = Volume::of(dir).map_or_else(|error| error.to_string(), |found| found.to_string());
    let why = format!(
        "out of disk space: {volume}. Salvaging needs {} MiB, and space for the records that the \
         node had not flushed. Name a directory on another volume with --scratch-dir. The node's \
         data is unchanged",
        LEAST_FREE_BYTES >> 20
    );
    Fatal::new(ExitCode::Io, why)
}

/// If this process runs as root, it continues as the owner of the data. So a crash leaves nothing in the data directory
/// that the node can't remove. Returns the user's id if it has changed.
pub(super) fn become_owner(data_dir: &Path) -> Result<Option<u32>, Fatal> {
    let failed = |error: io::Error| {
        let dir = data_dir.display();
        let why = format!("can't continue as the owner of {dir}: {error}. Run this as that user");
        Fatal::new(ExitCode::Config, why)
    };
    let owner = fs::metadata(data_dir.join(identity::FILE)).map_err(failed)?;
    if !rustix::process::geteuid().is_root() || owner.uid() == 0 {
        return Ok(None);
    }
    let groups = [owner.gid()];
    // SAFETY: the pointer is valid for one element. Unlike the system calls, these functions change all threads.
    let changed = unsafe {
        libc::setgroups(groups.len(), groups.as_ptr()) == 0
            && libc::setgid(owner.gid()) == 0
            && libc::setuid(owner.uid()) == 0
    };
    if changed { Ok(Some(owner.uid())) } else { Err(failed(io::Error::last_os_error())) }
}
