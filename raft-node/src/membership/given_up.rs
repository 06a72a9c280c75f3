//! Clears the data directory of a node that is being rebuilt: the old data is moved next to the
//! directory, or deleted.

use std::{
    collections::BTreeSet,
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
};

use super::{
    identity::{self, GROUPS_DIR, IdentityError, LOG_DIR},
    place::Place,
};
use crate::{
    config::Config,
    disk::{
        reserve,
        volume::{free_bytes, is_lost_and_found},
    },
    durable::{staged, sync_dir},
};

/// What happens to the old data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is moved next to the data directory.
    Keep,
    /// It is deleted.
    Delete,
}

/// Why the directory can't be cleared. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum Stuck {
    /// It is not this node's, or is in use.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// It can't be moved.
    #[error(
        "the old data can't be kept next to {}: {why}. Copy what you want to keep, and repeat this with \
         --delete-old-data",
        dir.display()
    )]
    NoSpace {
        /// The data directory.
        dir: PathBuf,
        why: String,
    },
}

/// Other processes are kept out until this is dropped.
#[derive(Debug)]
pub struct GivenUp {
    /// Without symbolic links.
    dir: PathBuf,
    owner: Metadata,
    has_data: bool,
    /// Replaces the directory when that is moved.
    new: Option<PathBuf>,
    /// What the old data occupies.
    pub bytes: u64,
    _lock: File,
}

impl GivenUp {
    /// Prepares everything, so that only a failing disk can prevent clearing the directory.
    pub fn open(config: &Config, fate: Fate) -> Result<Self, Stuck> {
        let io = |source| IdentityError::Io { path: config.data_dir.clone(), source };
        make(&config.data_dir).map_err(io)?;
        let dir = fs::canonicalize(&config.data_dir).map_err(io)?;
        let owner = fs::metadata(&dir).map_err(io)?;
        let (lock, has_data) = identity::give_up(config)?;
        give(&dir.join(identity::LOCK), &owner).map_err(io)?;
        // It holds no data, and the next start recreates it.
        reserve::remove(&dir.join(reserve::FILE)).map_err(io)?;
        let bytes = if has_data { size(&dir) } else { 0 };
        let mut this = Self { dir, owner, has_data, new: None, bytes, _lock: lock };
        if has_data && fate == Fate::Keep {
            this.prepare_move().map_err(|why| Stuck::NoSpace { dir: this.dir.clone(), why })?;
        }
        Ok(this)
    }

    fn prepare_move(&mut self) -> Result<(), String> {
        let parent = self.dir.parent().ok_or("it is the root of the file system")?;
        let device = |path: &Path| fs::metadata(path).map(|found| found.dev());
        let text = |error: io::Error| error.to_string();
        let mut inside = vec![self.dir.join(LOG_DIR), self.dir.join(GROUPS_DIR)];
        if let Ok(groups) = fs::read_dir(self.dir.join(GROUPS_DIR)) {
            inside.extend(groups.flatten().map(|group| group.path()));
        }
        let inside = inside.into_iter().filter(|path| path.exists());
        for path in [parent.to_owned()].into_iter().chain(inside) {
            if device(&path).map_err(text)? != self.owner.dev() {
                let mounted = if path == parent { &self.dir } else { &path };
                return Err(format!("{} is a separate file system", mounted.display()));
            }
        }
        let free = free_bytes(&self.dir).map_err(text)?;
        if free < self.bytes {
            return Err(format!(
                "it has {} MiB, and only {} MiB are free for the data from the other nodes",
                self.bytes >> 20,
                free >> 20
            ));
        }
        let new = sibling(&self.dir, "rebuilding");
        discard(&new).map_err(|error| format!("{}: {error}", new.display()))?;
        fs::create_dir(&new).map_err(|error| format!("{}: {error}", new.display()))?;
        self.new = Some(new.clone());
        fs::set_permissions(&new, self.owner.permissions()).map_err(text)?;
        give(&new, &self.owner).map_err(text)
    }

    /// Replaces the old data with the new place. Returns the old data's new path; `None` if it is
    /// gone. `today` becomes part of that path.
    ///
    /// # Errors
    /// The file system's. The command can be repeated.
    pub fn replace_with(
        mut self,
        place: &Place,
        today: &str,
    ) -> Result<Option<PathBuf>, IdentityError> {
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| IdentityError::Io { path, source }
        };
        let Some(new) = self.new.take() else {
            if self.has_data {
                empty(&self.dir).map_err(io(&self.dir))?;
            }
            keep(place, &self.dir, &self.owner)?;
            return Ok(None);
        };
        keep(place, &new, &self.owner)?;
        let mut names = (1..).map(|n| match n {
            1 => format!("old-{today}"),
            n => format!("old-{today}-{n}"),
        });
        let old =
            names.find_map(|name| Some(sibling(&self.dir, &name)).filter(|old| !old.exists()));
        let old = old.expect("there are enough names");
        fs::rename(&self.dir, &old).map_err(io(&self.dir))?;
        fs::rename(&new, &self.dir).map_err(io(&new))?;
        let parent = self.dir.parent().expect("invariant: it has siblings");
        sync_dir(parent).map_err(io(parent))?;
        Ok(Some(old))
    }
}

impl Drop for GivenUp {
    fn drop(&mut self) {
        // A leftover is removed by the next attempt.
        if let Some(new) = &self.new {
            let _ = discard(new);
        }
    }
}

/// The directory's name with a suffix.
fn sibling(dir: &Path, end: &str) -> PathBuf {
    let mut name = dir.as_os_str().to_owned();
    name.push(format!(".{end}"));
    name.into()
}

/// Makes the data directory if its disk was replaced. An administrator may do so for a node that runs as
/// another user.
fn make(dir: &Path) -> io::Result<()> {
    if dir.exists() {
        return Ok(());
    }
    fs::create_dir_all(dir)?;
    give(dir, &fs::metadata(dir.join(".."))?)
}

/// Gives this path to the owner of the data directory.
fn give(path: &Path, owner: &Metadata) -> io::Result<()> {
    let now = fs::metadata(path)?;
    if (now.uid(), now.gid()) == (owner.uid(), owner.gid()) {
        return Ok(());
    }
    chown(path, Some(owner.uid()), Some(owner.gid()))
}

fn keep(place: &Place, dir: &Path, owner: &Metadata) -> Result<(), IdentityError> {
    place.keep(dir)?;
    let path = dir.join(super::place::FILE);
    give(&path, owner).map_err(|source| IdentityError::Io { path, source })
}

/// Removes a prepared directory, of this attempt or an earlier one. It contains at most a place file.
fn discard(dir: &Path) -> io::Result<()> {
    let missing = |removed: io::Result<()>| match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    };
    let place = dir.join(super::place::FILE);
    missing(fs::remove_file(staged(&place)))?;
    missing(fs::remove_file(place))?;
    missing(fs::remove_dir(dir))
}

/// Deletes everything in `dir` but its lock and its place, the identity last: without it, an interrupted deletion would look
/// like somebody else's data. File systems that are mounted inside stay, and are empty.
fn empty(dir: &Path) -> io::Result<()> {
    let mut last = None;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_name().to_str() {
            Some(identity::LOCK | super::place::FILE) => {}
            Some(identity::FILE) => last = Some(entry.path()),
            _ => delete(&entry)?,
        }
    }
    last.map_or(Ok(()), fs::remove_file)?;
    sync_dir(dir)
}

fn delete(entry: &fs::DirEntry) -> io::Result<()> {
    if !entry.file_type()?.is_dir() {
        return fs::remove_file(entry.path());
    }
    if is_lost_and_found(entry)? {
        return Ok(());
    }
    for inner in fs::read_dir(entry.path())? {
        delete(&inner?)?;
    }
    match fs::remove_dir(entry.path()) {
        // A mount point, or one that has a lost+found.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::ResourceBusy | io::ErrorKind::DirectoryNotEmpty
            ) =>
        {
            Ok(())
        }
        removed => removed,
    }
}

/// Bytes on the disk. Snapshots are hard links, which count once. Unreadable files count as zero.
fn size(dir: &Path) -> u64 {
    fn add(dir: &Path, seen: &mut BTreeSet<(u64, u64)>) -> u64 {
        let Ok(entries) = fs::read_dir(dir) else { return 0 };
        let found =
            entries.flatten().filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)));
        let bytes = found.map(|(path, found)| match found.is_dir() {
            true => add(&path, seen),
            false if seen.insert((found.dev(), found.ino())) => found.blocks() * 512,
            false => 0,
        });
        bytes.sum()
    }
    add(dir, &mut BTreeSet::new())
}

#[cfg(test)]
#[path = "given_up_tests.rs"]
mod tests;
