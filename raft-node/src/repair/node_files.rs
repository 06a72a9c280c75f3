//! The directories and the small files that a node needs for its next start.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    disk::{GROUPS_DIR, open_files},
    durable::Kept,
    membership::{
        identity::{self, NodeIdentity},
        past, place, remembered, start,
    },
    peer::{book, known_starts},
};

const FILES: [&str; 10] = [
    // Before the identity: with that alone, a start would accept an empty Raft log.
    identity::LOG_BEGUN,
    start::FILE,
    start::COPY,
    book::FILE,
    book::COPY,
    known_starts::FILE,
    past::FILE,
    place::FILE,
    remembered::FILE,
    identity::FILE,
];

pub struct NodeFiles {
    data_dir: PathBuf,
    /// The data directory as the start has found it.
    opened: File,
    /// Parents come first. The Raft log makes its own.
    directories: Vec<PathBuf>,
    files: Vec<Arc<Kept>>,
    lock: Arc<File>,
}

impl NodeFiles {
    /// Reads the files. It must be called before any task that writes them is started.
    ///
    /// # Errors
    /// The file system's.
    pub fn keep(data_dir: &Path, identity: &NodeIdentity, groups: u32) -> io::Result<Self> {
        let groups = (0..groups).map(|group| data_dir.join(identity::group_dir(group)));
        let files = FILES.iter().map(|name| Kept::new(data_dir.join(name)));
        Ok(Self {
            data_dir: data_dir.to_owned(),
            opened: File::open(data_dir)?,
            directories: [data_dir.join(GROUPS_DIR)].into_iter().chain(groups).collect(),
            files: files.collect::<io::Result<_>>()?,
            lock: identity.lock.clone(),
        })
    }

    /// The first one that is missing, or was replaced.
    pub(super) fn lost(&self) -> io::Result<Option<PathBuf>> {
        let lock = self.data_dir.join(identity::LOCK);
        if !open_files::is_at(&self.lock, &lock)? {
            return Ok(Some(lock));
        }
        for file in &self.files {
            if file.is_lost()? {
                return Ok(Some(file.path().to_owned()));
            }
        }
        Ok(self.directories.iter().find(|dir| !dir.is_dir()).cloned())
    }

    pub(super) fn put_back(&mut self) -> io::Result<()> {
        open_files::remake_dir(&self.data_dir, &self.opened)?;
        if !open_files::is_at(&self.lock, &self.data_dir.join(identity::LOCK))? {
            self.lock = Arc::new(identity::lock(&self.data_dir).map_err(io::Error::other)?);
        }
        self.directories.iter().try_for_each(|dir| open_files::make_dir(dir))?;
        for file in &self.files {
            if file.is_lost()? {
                file.put_back()?;
            }
        }
        Ok(())
    }
}
