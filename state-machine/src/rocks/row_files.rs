//! Lists the files that have rows of tables, so that a node can keep them in the page cache.

use super::{Store, StoreError, error};
use crate::{keys::ROW, store::RowFile};

impl Store {
    /// A number that changes whenever the set of files does.
    ///
    /// # Errors
    /// RocksDB's.
    pub fn files_version(&self) -> Result<u64, StoreError> {
        self.number("rocksdb.current-super-version-number")
    }

    /// The files in which the row of a key may have to be looked up. The levels that a lookup tries first come first.
    ///
    /// # Errors
    /// RocksDB's.
    pub fn row_files(&self) -> Result<Vec<RowFile>, StoreError> {
        let mut files = self.db.live_files().map_err(error::rocks(&self.dir))?;
        files.retain(|file| {
            let first = file.start_key.as_ref().and_then(|key| key.first());
            let last = file.end_key.as_ref().and_then(|key| key.first());
            first.is_some_and(|first| *first <= ROW) && last.is_some_and(|last| *last >= ROW)
        });
        files.sort_by_key(|file| file.level);
        let described = files.into_iter().map(|file| RowFile {
            path: self.dir.join(file.name.trim_start_matches('/')),
            bytes: file.size as u64,
        });
        Ok(described.collect())
    }
}
