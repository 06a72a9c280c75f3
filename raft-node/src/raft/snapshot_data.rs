//! A snapshot is a directory of files: a RocksDB checkpoint, and the segments that hold its large
//! batches. What it needs of them never changes. It is never in memory as a whole.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
};

use quorate_state_machine::store::SEGMENT_SUFFIX;

use crate::disk::remove;

/// One file of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// Plain file name, no separators.
    pub name: String,
    /// Its size, bytes.
    pub size: u64,
}

impl SnapshotFile {
    /// Whether a state and its snapshots share this file by hard links.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        is_data_file(&self.name)
    }
}

/// Whether the file of this name holds a state's data. A store only reads and removes such a file once it is complete.
pub(super) fn is_data_file(name: &str) -> bool {
    [".sst", ".blob", SEGMENT_SUFFIX].iter().any(|suffix| name.ends_with(suffix))
}

/// A directory with a complete snapshot. Cheap to clone. Clones share one lease on the directory,
/// so a snapshot that was replaced is removed only when its last reader is done, such as a transfer
/// to a slow follower.
#[derive(Clone, Debug)]
pub struct SnapshotDir {
    lease: Arc<DirLease>,
    /// All files of the snapshot, sorted by name.
    pub files: Vec<SnapshotFile>,
}

/// A lease on a directory. If the directory is obsolete when the lease is dropped, it is removed.
#[derive(Debug)]
pub struct DirLease {
    path: PathBuf,
    /// One of the constants below.
    obsolete: AtomicU8,
}

const KEPT: u8 = 0;
/// Removed at once, when the lease is dropped.
const DISCARDED: u8 = 1;
/// Removed later, by [`remove`].
const RETIRED: u8 = 2;

impl DirLease {
    /// A lease on `path`, which is not obsolete.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self { path, obsolete: AtomicU8::new(KEPT) }
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the directory when the lease is dropped. After that its name may be used again.
    pub fn discard(&self) {
        self.obsolete.store(DISCARDED, Ordering::Release);
    }

    /// Removes the directory some time after the lease is dropped, without blocking. For large
    /// directories with names that are never used again.
    pub fn retire(&self) {
        self.obsolete.store(RETIRED, Ordering::Release);
    }
}

impl Drop for DirLease {
    fn drop(&mut self) {
        // This may run on any thread, including those of consensus and of clients' calls.
        match self.obsolete.load(Ordering::Acquire) {
            RETIRED => remove::directory(std::mem::take(&mut self.path)),
            DISCARDED => remove::at_once(&self.path),
            _ => {}
        }
    }
}

impl SnapshotDir {
    /// Opens the directory at `path` as a snapshot, and lists its files.
    ///
    /// # Errors
    /// I/O errors, or `InvalidData` if it contains anything but plain files.
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut files = Vec::new();
        for item in fs::read_dir(path)? {
            let item = item?;
            let (meta, name) = (item.metadata()?, item.file_name());
            let Some(name) = name.to_str().filter(|_| meta.is_file()) else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("{} is not a plain file of a snapshot", item.path().display()),
                ));
            };
            files.push(SnapshotFile { name: name.to_owned(), size: meta.len() });
        }
        files.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Self { lease: Arc::new(DirLease::new(path.to_owned())), files })
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.lease.path
    }

    /// Size of all files, bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|f| f.size).sum()
    }

    /// See [`DirLease::discard`].
    pub fn discard(&self) {
        self.lease.discard();
    }

    /// See [`DirLease::retire`].
    pub fn retire(&self) {
        self.lease.retire();
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn a_discarded_snapshot_lives_as_long_as_its_last_reader() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("b"), b"22").unwrap();
        fs::write(path.join("a"), b"1").unwrap();
        let snapshot = SnapshotDir::open(&path).unwrap();
        assert_eq!(snapshot.bytes(), 3);
        assert_eq!(snapshot.files[0].name, "a");
        let reader = snapshot.clone();
        snapshot.discard();
        drop(snapshot);
        assert!(path.exists());
        drop(reader);
        assert!(!path.exists(), "its name can be used again");
    }

    #[test]
    fn a_retired_snapshot_is_removed_later() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("a"), b"1").unwrap();
        SnapshotDir::open(&path).unwrap().retire();
        let end = Instant::now() + Duration::from_secs(30);
        while path.exists() {
            assert!(Instant::now() < end, "it is removed");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn anything_but_plain_files_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("sub")).unwrap();
        assert_eq!(SnapshotDir::open(dir.path()).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
