//! The directories inside a data directory.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use super::{
    super::{founding::PERMIT, place, remembered},
    FILE, LOCK,
};
use crate::{
    disk::{GROUPS_DIR, LOG_DIR, volume::is_lost_and_found},
    durable::sync_dir,
    member::ReplicaId,
};

/// Contains the join tokens that this node accepts, and the ids that it gave to new nodes.
pub const JOIN_TOKENS: &str = "join-tokens";

/// The file in there with the new nodes.
pub const NEWCOMERS: &str = "newcomers.json";

/// The directory of a group's state inside the data directory.
#[must_use]
pub fn group_dir(group: u32) -> PathBuf {
    Path::new(GROUPS_DIR).join(group.to_string())
}

/// The directory of a replica's state inside the data directory.
#[must_use]
pub fn replica_dir(replica: ReplicaId) -> PathBuf {
    Path::new(GROUPS_DIR).join(replica.dir_name())
}

/// The replicas that have a directory, which may be empty, in order.
///
/// # Errors
/// The directory of the groups can't be read.
pub fn replicas_on_disk(data_dir: &Path) -> io::Result<Vec<ReplicaId>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data_dir.join(GROUPS_DIR))? {
        found.extend(ReplicaId::of_dir(&entry?.path()));
    }
    found.sort_unstable();
    Ok(found)
}

/// The directories that every data directory has.
pub(super) fn directories(groups: u32) -> impl Iterator<Item = PathBuf> {
    std::iter::once(PathBuf::from(LOG_DIR)).chain((0..groups).map(group_dir))
}

pub(super) fn make_directories(dir: &Path, groups: u32) -> io::Result<()> {
    for name in directories(groups) {
        fs::create_dir_all(dir.join(name))?;
    }
    sync_dir(&dir.join(GROUPS_DIR))?;
    sync_dir(dir)
}

/// Makes the names of a new data directory's ancestors durable, up to the mount point. Stops at a
/// directory that this user can't open, and so has not created.
pub(super) fn sync_ancestors(dir: &Path) -> io::Result<()> {
    let dir = fs::canonicalize(dir)?;
    let device = fs::metadata(&dir)?.dev();
    for ancestor in dir.ancestors().skip(1) {
        if fs::metadata(ancestor)?.dev() != device {
            break;
        }
        match File::open(ancestor) {
            Ok(ancestor) => ancestor.sync_all()?,
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => break,
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// The name of a file that does not belong in a new data directory. What an interrupted first start
/// leaves, its place, the first join tokens, and the `lost+found` of a file system may be there.
///
/// # Errors
/// The directory can't be read.
pub fn something_in(dir: &Path) -> io::Result<Option<String>> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let ours = match name.as_str() {
            LOCK | JOIN_TOKENS | PERMIT | place::FILE | remembered::FILE => true,
            _ if is_lost_and_found(&entry)? => true,
            LOG_DIR | GROUPS_DIR => has_no_file(&entry.path())?,
            name => [FILE, place::FILE, remembered::FILE]
                .iter()
                .any(|file| name == format!("{file}.new")),
        };
        if !ours {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Whether this is a directory that contains only directories, which may be mount points.
fn has_no_file(path: &Path) -> io::Result<bool> {
    if !fs::symlink_metadata(path)?.is_dir() {
        return Ok(false);
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if !is_lost_and_found(&entry)? && !has_no_file(&entry.path())? {
            return Ok(false);
        }
    }
    Ok(true)
}
