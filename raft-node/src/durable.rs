//! Small files and names that survive a crash.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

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
    let new = staged(path);
    let replaced = write_and_sync(&new, content).and_then(|()| fs::rename(&new, path));
    if let Err(error) = replaced {
        // The first error is the one to report. A leftover is overwritten by the next call.
        let _ = fs::remove_file(&new);
        return Err(error);
    }
    sync_dir(parent(path))
}

/// Writes a file in place; durable on return. For files whose existence is the message: on a full
/// disk there is often still space for the name.
///
/// # Errors
/// The file system's. The file may exist then, with a part of the content.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    write_and_sync(path, content)?;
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
