//! Converts RocksDB's errors.

use std::path::Path;

use rocksdb::ErrorKind;

pub use crate::store::StoreError;
pub(super) use crate::store::error::{io, view};
use crate::store::reports_full_disk;

/// Whether a file is wrong or missing. RocksDB's C interface passes on no error number.
pub(super) fn is_damage(error: &rocksdb::Error) -> bool {
    error.kind() == ErrorKind::Corruption || error.as_ref().contains("No such file or directory")
}

/// RocksDB's error, about the store in `dir`.
pub(super) fn rocks(dir: &Path) -> impl Fn(rocksdb::Error) -> StoreError {
    move |error| {
        let dir = dir.to_owned();
        if is_damage(&error) {
            StoreError::Damaged { dir, why: error.into_string() }
        } else if reports_full_disk(error.as_ref()) {
            StoreError::DiskFull { dir, why: error.into_string() }
        } else {
            StoreError::Failed { dir, why: error.into_string() }
        }
    }
}
