//! Small files and names that survive a crash. Those that are [`Kept`] also survive their deletion.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

/// The kept files, by path. Every write of this module updates them.
static KEPT: Mutex<BTreeMap<PathBuf, Weak<Kept>>> = Mutex::new(BTreeMap::new());

/// A file whose content is also in memory. Only this process may write it, and only through this module.
pub struct Kept {
    path: PathBuf,
    /// `None` until the file exists. Locked while the file is written.
    content: Mutex<Option<Vec<u8>>>,
}

impl Kept {
    /// Begins to keep a file. No write of it may be under way.
    pub fn new(path: PathBuf) -> io::Result<Arc<Self>> {
        let this = Arc::new(Self { content: Mutex::new(read(&path)?), path });
        KEPT.lock().insert(this.path.clone(), Arc::downgrade(&this));
        Ok(this)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file is missing, or has other content.
    pub fn is_lost(&self) -> io::Result<bool> {
        let content = self.content.lock();
        Ok(content.is_some() && read(&self.path)? != *content)
    }

    pub fn put_back(&self) -> io::Result<()> {
        if let Some(content) = &*self.content.lock() {
            stage_and_rename(&self.path, content)?;
        }
        sync_dir(parent(&self.path))
    }
}

/// The content of a file; `None` if it does not exist.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Calls `write`, and remembers the content if the file is kept.
fn keeping(
    path: &Path,
    content: &[u8],
    write: fn(&Path, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let kept = KEPT.lock().get(path).and_then(Weak::upgrade);
    let Some(kept) = kept else { return write(path, content) };
    let mut remembered = kept.content.lock();
    write(path, content)?;
    *remembered = Some(content.to_vec());
    Ok(())
}

/// Makes the names in `dir` durable.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Where the next content of a file is written before it replaces the file.
#[must_use]
pub fn staged(path: &Path) -> PathBuf {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    new.into()
}

/// Replaces a file: a crash leaves the old content or the new one, never a part of either. Durable on
/// return.
///
/// # Errors
/// The file system's. The old content stays, unless it was the directory's sync that failed.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    keeping(path, content, stage_and_rename)?;
    sync_dir(parent(path))
}

fn stage_and_rename(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = staged(path);
    let replaced = write_and_sync(&new, content).and_then(|()| fs::rename(&new, path));
    if let Err(error) = replaced {
        // The first error is the one to report. A leftover is overwritten by the next call.
        let _ = fs::remove_file(&new);
        return Err(error);
    }
    Ok(())
}

/// Writes over an existing file that is no longer than `content`, which needs no free space. Durable on return.
pub fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    keeping(path, content, |path, content| {
        let mut file = File::options().write(true).open(path)?;
        file.write_all(content)?;
        file.sync_all()
    })
}

/// Writes a file in place; durable on return. For files whose existence is the message: on a full
/// disk there is often still space for the name.
///
/// # Errors
/// The file system's. The file may exist then, with a part of the content.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    keeping(path, content, write_and_sync)?;
    sync_dir(parent(path))
}

fn write_and_sync(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(content)?;
    file.sync_all()
}

fn parent(path: &Path) -> &Path {
    path.parent().expect("a file is in a directory")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_that_fails_leaves_the_old_content_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.json");
        replace(&path, b"old").unwrap();
        replace(&path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        // A file can't replace a directory.
        let taken = dir.path().join("taken");
        fs::create_dir(&taken).unwrap();
        replace(&taken, b"new").unwrap_err();
        assert!(taken.is_dir());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
