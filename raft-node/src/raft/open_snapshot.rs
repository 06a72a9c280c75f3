//! Keeps the files of a replica's snapshot open, so that they outlast their deletion.
//!
//! The snapshot and the Raft log together are the whole replica. So a node can rebuild a deleted state
//! alone, even if all other nodes have lost theirs too.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use super::{generations, snapshot_data::SnapshotDir};
use crate::{
    disk::open_files::{self, Inode},
    durable,
    runtime::{self, Instant},
};

/// How many more files the snapshots of this process may keep open.
static DESCRIPTORS: AtomicU64 = AtomicU64::new(0);

/// Lets snapshots keep this many files open. Without a call, they keep none.
pub fn allow_descriptors(count: u64) {
    DESCRIPTORS.store(count, Relaxed);
}

/// An open file that counts against [`DESCRIPTORS`]. It is pinned, or the Raft log would use a segment
/// again as soon as its other names are deleted.
struct Counted(File);

impl Drop for Counted {
    fn drop(&mut self) {
        DESCRIPTORS.fetch_add(1, Relaxed);
    }
}

struct Member {
    path: PathBuf,
    inode: Inode,
    /// `None` while no descriptor is left.
    open: Option<Counted>,
}

impl Member {
    /// Whether the file is in its place. If so, it is open afterwards, or no descriptor is left.
    fn hold(&mut self) -> io::Result<bool> {
        let found = match fs::metadata(&self.path) {
            Err(error) if open_files::is_missing(&error) => return Ok(false),
            found => open_files::inode(&found?),
        };
        if found == self.inode
            && self.open.is_none()
            && DESCRIPTORS.fetch_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
        {
            let file = File::open(&self.path)
                .and_then(open_files::pin)
                .inspect_err(|_| _ = DESCRIPTORS.fetch_add(1, Relaxed))?;
            self.open = Some(Counted(file));
        }
        Ok(found == self.inode)
    }
}

/// Where deleted files were put back. Groups share segments, and one copy of each is enough.
pub struct Copies {
    paths: BTreeMap<Inode, PathBuf>,
    /// A later snapshot may need more of a segment than was copied.
    began: Instant,
}

impl Copies {
    #[must_use]
    pub fn begin() -> Self {
        Self { paths: BTreeMap::new(), began: runtime::now() }
    }
}

pub(super) struct OpenSnapshot {
    /// They are closed before the lease on the directory ends.
    files: Vec<Member>,
    dir: SnapshotDir,
    /// The content of the file that declares the snapshot complete.
    meta: Vec<u8>,
    opened: Instant,
}

impl OpenSnapshot {
    pub(super) fn open(dir: SnapshotDir, meta: Vec<u8>) -> io::Result<Self> {
        let mut files = Vec::new();
        for path in dir.files.iter().map(|file| dir.path().join(&file.name)) {
            let mut file =
                Member { inode: open_files::inode(&fs::metadata(&path)?), path, open: None };
            file.hold()?;
            files.push(file);
        }
        Ok(Self { files, dir, meta, opened: runtime::now() })
    }

    /// The first file that is missing, or was replaced.
    pub(super) fn lost_file(&mut self) -> io::Result<Option<PathBuf>> {
        for file in &mut self.files {
            if !file.hold()? {
                return Ok(Some(file.path.clone()));
            }
        }
        let meta = generations::meta_path(self.dir.path());
        Ok((!meta.try_exists()?).then_some(meta))
    }

    /// Returns `false` if a lost file was not open.
    pub(super) fn put_back(&mut self, copies: &mut Copies) -> io::Result<bool> {
        open_files::make_dir(self.dir.path())?;
        let staged = durable::staged(self.dir.path());
        for file in &mut self.files {
            if file.hold()? {
                continue;
            }
            let Some(Counted(open)) = &mut file.open else { return Ok(false) };
            let copy = copies.paths.get(&file.inode).filter(|_| self.opened < copies.began);
            let copy = copy.map(File::open).transpose()?;
            let restored =
                open_files::put_back(copy.as_ref().unwrap_or(open), &file.path, &staged)?;
            *open = open_files::pin(restored)?;
            copies.paths.insert(file.inode, file.path.clone());
            file.inode = open_files::inode(&open.metadata()?);
        }
        durable::replace(&generations::meta_path(self.dir.path()), &self.meta)?;
        Ok(true)
    }
}
