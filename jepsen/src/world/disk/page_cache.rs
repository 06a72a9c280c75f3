//! Writes out or drops what the page cache has of a folder.

use std::{
    fs::{self, File},
    io::{ErrorKind, Result},
    path::Path,
};

use rustix::fs::{Advice, fadvise};

/// Makes a folder durable, with everything in it.
pub fn sync_tree(dir: &Path) -> Result<()> {
    visit(dir, File::sync_all)
}

/// Drops the clean pages of all files in a folder.
pub fn evict_tree(dir: &Path) -> Result<()> {
    visit(dir, |file| Ok(fadvise(file, 0, None, Advice::DontNeed)?))
}

fn visit(path: &Path, action: fn(&File) -> Result<()>) -> Result<()> {
    let visited = File::open(path).and_then(|file| {
        if file.metadata()?.is_dir() {
            fs::read_dir(path)?.try_for_each(|entry| visit(&entry?.path(), action))?;
        }
        action(&file)
    });
    match visited {
        // A running node deletes files at any time.
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(()),
        visited => visited,
    }
}
