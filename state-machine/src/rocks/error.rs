//! Converts RocksDB's errors.

use std::path::Path;

use rocksdb::ErrorKind;

pub use crate::store::StoreError;
pub(super) use crate::store::error::{io, view};
use crate::store::reports_full_disk;

/// RocksDB's error, about the store in `dir`.
pub(super) fn rocks(dir: &Path) -> impl Fn(rocksdb::Error) -> StoreError {
    move |error| match error.kind() {
        ErrorKind::Corruption => {
            StoreError::Damaged { dir: dir.to_owned(), why: error.into_string() }
        }
        // RocksDB's C interface passes on no error number.
        _ if reports_full_disk(error.as_ref()) => {
            StoreError::DiskFull { dir: dir.to_owned(), why: error.into_string() }
        }
        _ => StoreError::Failed { dir: dir.to_owned(), why: error.into_string() },
    }
}
