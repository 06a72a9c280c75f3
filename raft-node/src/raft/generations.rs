//! The directories of one group's state and snapshots, and how they replace each other.
//!
//! ```text
//! <group dir>/CURRENT              names the generation in use ("state-3\n")
//! <group dir>/state-3/             the RocksDB instance
//! <group dir>/snapshots/7/         files of a snapshot, complete only if
//! <group dir>/snapshots/7.meta     this exists, which is written last
//! <group dir>/snapshots/scratch-*  checkpoints that are scrubbed, and states that are being made
//! <group dir>/incoming/            transfers in progress (`peer`)
//! ```
//! A generation or a snapshot that a crash left incomplete is not named by `CURRENT`, or has no
//! `.meta`. The next start removes it.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use quorate_state_machine::store::StoreError;

use super::snapshot_data::{DirLease, SnapshotDir, is_data_file};
use crate::durable::{self, sync_dir};

pub(super) const CURRENT: &str = "CURRENT";
const STATE_PREFIX: &str = "state-";
pub(super) const SNAPSHOTS: &str = "snapshots";

fn damaged(dir: &Path, why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, StoreError::Damaged { dir: dir.to_owned(), why })
}

/// Numbered entries of `dir` whose names are `prefix` + number, with the number.
fn numbered(dir: &Path, prefix: &str) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut found = Vec::new();
    for item in fs::read_dir(dir)? {
        let item = item?;
        let name = item.file_name();
        let number = name.to_str().and_then(|n| n.strip_prefix(prefix)?.parse().ok());
        if let Some(number) = number {
            found.push((number, item.path()));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// The path of a group's first generation.
#[must_use]
pub fn first(dir: &Path) -> PathBuf {
    dir.join(format!("{STATE_PREFIX}1"))
}

/// The state directory in use. Creates the first one, and removes generations that an interrupted
/// install has left.
///
/// # Errors
/// I/O errors, and `InvalidData` if `CURRENT` names no existing generation.
pub fn current(dir: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(dir.join(SNAPSHOTS))?;
    let name = match fs::read(dir.join(CURRENT)) {
        Ok(name) => String::from_utf8_lossy(&name).trim_end().to_owned(),
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            let name = format!("{STATE_PREFIX}1");
            if let Some(earlier) = earlier_data(dir, &dir.join(&name))? {
                let why = format!("{CURRENT} is missing, but {} exists", earlier.display());
                return Err(damaged(dir, why));
            }
            // The first start. If an earlier one crashed before CURRENT was written, nothing relies
            // on what it left.
            fs::create_dir_all(dir.join(&name))?;
            switch_to(dir, &dir.join(&name))?;
            name
        }
        Err(e) => return Err(e),
    };
    let path = dir.join(&name);
    if !name.starts_with(STATE_PREFIX) || !path.is_dir() {
        let why = format!("{CURRENT} names {name:?}, which is not a state directory of this group");
        return Err(damaged(dir, why));
    }
    for (_, other) in numbered(dir, STATE_PREFIX)? {
        // It may be the unreadable state that a repair has replaced.
        if other != path
            && let Err(error) = fs::remove_dir_all(&other)
        {
            tracing::warn!(path = %other.display(), %error, "can't remove an unused state");
        }
    }
    Ok(path)
}

/// Whether a replica's directory has had a state since it was created or emptied.
#[must_use]
pub fn has_state(dir: &Path) -> bool {
    dir.join(CURRENT).exists()
}

/// Data that proves there once was a `CURRENT`: anything but an empty directory at `first`.
fn earlier_data(dir: &Path, first: &Path) -> io::Result<Option<PathBuf>> {
    for (_, state) in numbered(dir, STATE_PREFIX)? {
        if state != first || fs::read_dir(&state)?.next().is_some() {
            return Ok(Some(state));
        }
    }
    Ok(fs::read_dir(dir.join(SNAPSHOTS))?.next().transpose()?.map(|item| item.path()))
}

/// Makes `state` the generation in use, durably.
///
/// # Errors
/// I/O errors; the old generation stays in use then.
pub fn switch_to(dir: &Path, state: &Path) -> io::Result<()> {
    let name = state.file_name().and_then(|n| n.to_str()).expect("generations have plain names");
    durable::replace(&dir.join(CURRENT), format!("{name}\n").as_bytes())
}

/// Whether a start would use the generation `state`.
pub(super) fn is_current(dir: &Path, state: &Path) -> io::Result<bool> {
    let name = durable::read(&dir.join(CURRENT))?.unwrap_or_default();
    Ok(dir.join(String::from_utf8_lossy(&name).trim_end()) == state)
}

/// A planted fault: [`switch_to`] without its syncs.
///
/// On ext4, a missing sync of a directory rarely shows, because any later commit of the journal
/// includes the names. The content of a new file stays in the page cache until it is written back.
#[cfg(feature = "planted")]
pub(super) fn switch_without_sync(dir: &Path, state: &Path) -> io::Result<()> {
    let name = state.file_name().and_then(|n| n.to_str()).expect("generations have plain names");
    fs::write(dir.join(CURRENT), format!("{name}\n"))
}

fn next_state(dir: &Path) -> io::Result<PathBuf> {
    let last = numbered(dir, STATE_PREFIX)?.last().map_or(0, |(n, _)| *n);
    Ok(dir.join(format!("{STATE_PREFIX}{}", last + 1)))
}

/// An unused path for a directory that is removed with its lease, or else by the next start.
#[must_use]
pub fn scratch(dir: &Path) -> DirLease {
    let name = format!("scratch-{}", uuid::Uuid::new_v4());
    let lease = DirLease::new(dir.join(SNAPSHOTS).join(name));
    lease.retire();
    lease
}

/// Renames the closed store in `new` to the next generation, which is not in use yet.
///
/// # Errors
/// I/O errors. The next start removes what is left.
pub fn adopt_state(dir: &Path, new: &Path) -> io::Result<PathBuf> {
    let next = next_state(dir)?;
    fs::rename(new, &next)?;
    sync_dir(&next)?;
    sync_dir(dir)?;
    Ok(next)
}

/// Builds the next generation from a snapshot, with hard links for data files. Other files are
/// copied, because RocksDB appends to its manifest.
///
/// # Errors
/// I/O errors. The next start removes the incomplete generation.
pub fn prepare_next(dir: &Path, snapshot: &SnapshotDir) -> io::Result<PathBuf> {
    let next = next_state(dir)?;
    duplicate(snapshot.path(), &next)?;
    sync_dir(dir)?;
    Ok(next)
}

/// Creates `copy` with the files of the store in `original`, to which nothing may be written.
///
/// # Errors
/// I/O errors.
pub fn duplicate(original: &Path, copy: &Path) -> io::Result<()> {
    fs::create_dir(copy)?;
    for item in fs::read_dir(original)? {
        let item = item?;
        let to = copy.join(item.file_name());
        if is_data_file(&item.file_name().to_string_lossy()) {
            fs::hard_link(item.path(), &to)?;
        } else {
            fs::copy(item.path(), &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    sync_dir(copy)
}

/// Makes `to` the directory of a group with the state that `dir` has, and returns the new state directory. It can be
/// written to without any change to `dir`, which must not change either.
///
/// Data files are symbolic links. Unlike hard links, these work across volumes, and keep no disk space if they are
/// left behind.
///
/// # Errors
/// I/O errors, also if `dir` has no state.
pub fn shadow(dir: &Path, to: &Path) -> io::Result<PathBuf> {
    let about = |path: &Path| {
        let path = path.display().to_string();
        move |error: io::Error| io::Error::new(error.kind(), format!("{path}: {error}"))
    };
    let name = fs::read_to_string(dir.join(CURRENT)).map_err(about(&dir.join(CURRENT)))?;
    let original = std::path::absolute(dir.join(name.trim_end()))?;
    let copy = current(to)?;
    for item in fs::read_dir(&original).map_err(about(&original))? {
        let item = item?;
        let (from, to) = (item.path(), copy.join(item.file_name()));
        if is_data_file(&item.file_name().to_string_lossy()) {
            symlink(&from, &to)?;
        } else {
            // Not `fs::copy`, which would keep the permissions of a read-only backup.
            let mut from = File::open(&from).map_err(about(&from))?;
            io::copy(&mut from, &mut File::create_new(&to)?)?;
        }
    }
    Ok(copy)
}

/// The path for a new snapshot. RocksDB creates the directory itself.
pub fn new_snapshot_dir(dir: &Path) -> io::Result<PathBuf> {
    let all = dir.join(SNAPSHOTS);
    let last = numbered(&all, "")?.last().map_or(0, |(n, _)| *n);
    Ok(all.join((last + 1).to_string()))
}

pub(super) fn meta_path(snapshot: &Path) -> PathBuf {
    snapshot.with_extension("meta")
}

/// Declares the snapshot in `path` complete.
///
/// # Errors
/// I/O errors. The snapshot stays incomplete.
pub fn seal_snapshot(path: &Path, meta: &[u8]) -> io::Result<SnapshotDir> {
    let dir = SnapshotDir::open(path)?;
    sync_dir(path)?;
    durable::replace(&meta_path(path), meta)?;
    Ok(dir)
}

/// Moves a received snapshot to the group's own snapshots, and seals it. Does nothing if it is one
/// of them, which openraft may install again at a start.
pub fn adopt_snapshot(dir: &Path, received: &SnapshotDir, meta: &[u8]) -> io::Result<SnapshotDir> {
    if received.path().parent() == Some(&dir.join(SNAPSHOTS)) {
        return Ok(received.clone());
    }
    let target = new_snapshot_dir(dir)?;
    fs::rename(received.path(), &target)?;
    seal_snapshot(&target, meta)
}

/// Marks a snapshot that was replaced as incomplete, and removes it when its last reader is done.
pub fn forget_snapshot(snapshot: &SnapshotDir) {
    if let Err(error) = fs::remove_file(meta_path(snapshot.path())) {
        // This costs disk space until the next start, but does no other harm.
        let path = snapshot.path().display();
        tracing::warn!(%path, %error, "can't remove the .meta file of a snapshot");
    }
    snapshot.retire();
}

/// The newest complete snapshot with its metadata. Removes everything else, including what RocksDB
/// had not finished when the process was killed.
pub fn newest_snapshot(dir: &Path) -> io::Result<Option<(Vec<u8>, SnapshotDir)>> {
    let all = dir.join(SNAPSHOTS);
    let mut newest = None;
    let mut kept = Vec::new();
    for (_, path) in numbered(&all, "")?.into_iter().rev() {
        let meta = meta_path(&path);
        if newest.is_none() && path.is_dir() && meta.is_file() {
            newest = Some((fs::read(&meta)?, SnapshotDir::open(&path)?));
            kept = vec![path, meta];
            continue;
        }
        if meta.exists() {
            fs::remove_file(&meta)?;
        }
        fs::remove_dir_all(&path)?;
    }
    for item in fs::read_dir(&all)? {
        let item = item?;
        if kept.contains(&item.path()) {
            continue;
        }
        if item.file_type()?.is_dir() {
            // A scratch directory may already be in the process of being removed.
            crate::disk::remove::at_once(&item.path());
        } else {
            fs::remove_file(item.path())?;
        }
    }
    Ok(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(dir: &Path, files: &[(&str, &str)]) -> SnapshotDir {
        let path = new_snapshot_dir(dir).unwrap();
        fs::create_dir(&path).unwrap();
        for (name, content) in files {
            fs::write(path.join(name), content).unwrap();
        }
        seal_snapshot(&path, b"meta").unwrap()
    }

    #[test]
    fn leftovers_of_a_crash_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let first = current(dir.path()).unwrap();
        assert!(first.ends_with("state-1"));
        let s = snapshot(dir.path(), &[("1.sst", "data"), ("MANIFEST-1", "m")]);
        // Crash before the switch: the next start uses the old generation and removes the new one.
        let next = prepare_next(dir.path(), &s).unwrap();
        assert!(next.ends_with("state-2") && next.join("1.sst").exists());
        assert_eq!(current(dir.path()).unwrap(), first);
        assert!(!next.exists());
        // After the switch the old generation is removed.
        let next = prepare_next(dir.path(), &s).unwrap();
        switch_to(dir.path(), &next).unwrap();
        assert_eq!(current(dir.path()).unwrap(), next);
        assert!(!first.exists());
    }

    #[test]
    fn only_the_newest_sealed_snapshot_counts() {
        let dir = tempfile::tempdir().unwrap();
        current(dir.path()).unwrap();
        let old = snapshot(dir.path(), &[("1.sst", "old")]);
        let new = snapshot(dir.path(), &[("1.sst", "new")]);
        let unsealed = new_snapshot_dir(dir.path()).unwrap();
        fs::create_dir(&unsealed).unwrap();
        let (meta, found) = newest_snapshot(dir.path()).unwrap().unwrap();
        assert_eq!((meta.as_slice(), found.path()), (b"meta".as_slice(), new.path()));
        assert!(!old.path().exists() && !unsealed.exists());
    }

    /// A node that was killed while it built a snapshot must still be able to install the leader's.
    #[test]
    fn an_unfinished_checkpoint_does_not_block_the_next_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        current(dir.path()).unwrap();
        let sealed = snapshot(dir.path(), &[("1.sst", "old")]);
        // This is what RocksDB leaves.
        let unfinished = dir.path().join(SNAPSHOTS).join("2.tmp");
        fs::create_dir(&unfinished).unwrap();
        fs::write(unfinished.join("1.sst"), "half").unwrap();
        let received = dir.path().join("received");
        fs::create_dir(&received).unwrap();
        fs::write(received.join("3.sst"), "new").unwrap();
        let received = SnapshotDir::open(&received).unwrap();
        let adopted = adopt_snapshot(dir.path(), &received, b"theirs").unwrap();
        assert!(adopted.path().ends_with("2"));

        let (meta, found) = newest_snapshot(dir.path()).unwrap().unwrap();
        assert_eq!((meta.as_slice(), found.path()), (b"theirs".as_slice(), adopted.path()));
        assert!(!unfinished.exists() && !sealed.path().exists());
        assert_eq!(fs::read_dir(dir.path().join(SNAPSHOTS)).unwrap().count(), 2);
    }

    #[test]
    fn a_lost_current_is_not_a_first_start() {
        for (what, refused) in [("state-1", false), ("state-2", true), ("snapshots/4", true)] {
            let dir = tempfile::tempdir().unwrap();
            fs::create_dir_all(dir.path().join(what)).unwrap();
            assert_eq!(current(dir.path()).is_err(), refused, "{what}");
        }
        let dir = tempfile::tempdir().unwrap();
        fs::write(current(dir.path()).unwrap().join("1.sst"), "data").unwrap();
        fs::remove_file(dir.path().join(CURRENT)).unwrap();
        let error = current(dir.path()).unwrap_err();
        assert!(crate::raft::state_machine::is_damaged(&error), "{error}");
        assert!(dir.path().join("state-1/1.sst").exists(), "nothing was changed");
    }

    #[test]
    fn a_current_that_names_nothing_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        current(dir.path()).unwrap();
        fs::write(dir.path().join(CURRENT), "state-9\n").unwrap();
        let error = current(dir.path()).unwrap_err();
        assert!(crate::raft::state_machine::is_damaged(&error), "{error}");
    }
}
