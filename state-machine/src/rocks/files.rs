//! Checks that a store's files are still in its directory. RocksDB keeps using a deleted file that
//! it has open, so only the next start would notice.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use super::{Store, StoreError, error, open::ROOT};
use crate::store::segment_files::path_in;

/// Precedes the number of each blob file in the property `rocksdb.sstables`. The library has no other
/// list of them.
const BLOB_NUMBER: &str = "blob_file_number: ";

/// A checkpoint needs this file. RocksDB replaces it by one with a higher number.
const OPTIONS: &str = "OPTIONS-";

/// How often a loss must be seen in a row. Once proves nothing, because files come and go.
const LOOKS: usize = 3;

/// What the last check has found.
#[derive(Default)]
pub(super) struct KnownFiles {
    files: BTreeMap<PathBuf, Seen>,
    /// The number of the newest file with options.
    options: Option<u64>,
}

/// A store's file keeps its inode, and never shrinks.
#[derive(Clone, Copy)]
struct Seen {
    inode: u64,
    length: u64,
}

/// `None` if a part of the path is missing.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

impl KnownFiles {
    /// Returns the files that are missing or replaced, among `needed` and the small files in `dir`.
    fn look(&mut self, dir: &Path, mut needed: BTreeSet<PathBuf>) -> io::Result<BTreeSet<PathBuf>> {
        let Some(entries) = found(fs::read_dir(dir))? else { return Ok([dir.to_owned()].into()) };
        let names = entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        let mut lost = BTreeSet::new();
        let numbers =
            names.iter().filter_map(|name| name.to_str()?.strip_prefix(OPTIONS)?.parse().ok());
        self.options = self.options.max(numbers.max());
        needed.extend(self.options.map(|number| dir.join(format!("{OPTIONS}{number:06}"))));
        let root = found(fs::read(dir.join(ROOT)))?.unwrap_or_default();
        let manifest = String::from_utf8_lossy(&root);
        match manifest.strip_suffix('\n').filter(|name| names.iter().any(|known| known == name)) {
            Some(name) => needed.insert(dir.join(name)),
            None => lost.insert(dir.join(ROOT)),
        };
        self.files.retain(|path, _| needed.contains(path));
        for path in needed {
            let now = found(fs::metadata(&path))?
                .map(|file| Seen { inode: file.ino(), length: file.len() });
            let before = self.files.get(&path).copied();
            let is_same = |now: &Seen| {
                before.is_none_or(|before| before.inode == now.inode && before.length <= now.length)
            };
            if let Some(now) = now.filter(is_same) {
                self.files.insert(path, now);
            } else {
                lost.insert(path);
            }
        }
        Ok(lost)
    }
}

impl Store {
    /// Looks for a file that the next start would need, and that was deleted or replaced. A store that
    /// has lost one can't be relied on again, so it keeps returning that file.
    ///
    /// # Errors
    /// RocksDB's, or the file system's.
    pub fn check_files(&self) -> Result<Option<&Path>, StoreError> {
        let mut known = self.known_files.lock();
        let mut look = || known.look(&self.dir, self.data_files()?).map_err(error::io(&self.dir));
        let mut lost = look()?;
        for _ in 1..LOOKS {
            if !lost.is_empty() {
                lost = &lost & &look()?;
            }
        }
        if let Some(path) = lost.pop_first() {
            self.lost_file.get_or_init(|| path);
        }
        Ok(self.lost_file())
    }

    /// What [`Self::check_files`] has found. Reads nothing.
    #[must_use]
    pub fn lost_file(&self) -> Option<&Path> {
        self.lost_file.get().map(PathBuf::as_path)
    }

    fn data_files(&self) -> Result<BTreeSet<PathBuf>, StoreError> {
        let tables = self.db.live_files().map_err(error::rocks(&self.dir))?;
        let tables = tables.iter().map(|table| self.dir.join(table.name.trim_start_matches('/')));
        let version =
            self.db.property_value("rocksdb.sstables").map_err(error::rocks(&self.dir))?;
        let blobs = version.iter().flat_map(|text| text.lines()).filter_map(|line| {
            let (number, _) = line.strip_prefix(BLOB_NUMBER)?.split_once(' ')?;
            Some(self.dir.join(format!("{number:0>6}.blob")))
        });
        let segments = self.segments.lock().names();
        let segments = segments.into_iter().map(|name| path_in(&self.dir, name));
        Ok(tables.chain(blobs).chain(segments).collect())
    }
}
