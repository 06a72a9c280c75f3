//! Classifies RocksDB's errors. Its C interface passes on only a message, and no other code looks into that.

use std::path::Path;

use rocksdb::ErrorKind;

pub use crate::store::StoreError;
pub(super) use crate::store::error::{io, view};
use crate::{
    store::reports_full_disk,
    view::{FileKind, ViewError},
};

/// RocksDB's error, as a failure to read.
pub(super) fn storage(error: rocksdb::Error) -> ViewError {
    classify(error.kind() == ErrorKind::Corruption, error.into_string())
}

/// RocksDB's error, about the store in `dir`.
pub(super) fn rocks(dir: &Path) -> impl Fn(rocksdb::Error) -> StoreError {
    move |error| match storage(error) {
        ViewError::Corrupt { why, .. } => StoreError::Damaged { dir: dir.to_owned(), why },
        other => view(dir)(other),
    }
}

fn classify(is_corruption: bool, why: String) -> ViewError {
    // strerror(3) of EIO, in glibc and in musl.
    const BAD_SECTOR: [&str; 2] = ["Input/output error", "I/O error"];
    let file = file_in(&why);
    if is_corruption || why.contains("No such file or directory") {
        ViewError::Corrupt { what: "a stored file".to_owned(), why, file }
    } else if reports_full_disk(&why) {
        ViewError::DiskFull(why)
    } else if BAD_SECTOR.iter().any(|text| why.contains(text)) {
        ViewError::BadSector { why, file }
    } else {
        ViewError::Storage(why)
    }
}

/// Messages about a table name its file. Those about a blob may name none.
fn file_in(message: &str) -> FileKind {
    // The names of directories are the operator's choice.
    let words = || message.split_whitespace().filter_map(|word| word.rsplit('/').next());
    if words().any(|word| word.contains(".sst")) {
        FileKind::Table
    } else if words().any(|word| word.to_lowercase().contains("blob")) {
        FileKind::Blob
    } else {
        FileKind::Other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_classified_by_its_file_and_not_by_its_directory() {
        use FileKind::{Blob, Other, Table};
        for (message, file) in [
            ("Corruption: block checksum mismatch in /blobs/7.sst offset 0", Some(Table)),
            ("Corruption: Blob CRC mismatch", Some(Blob)),
            ("Corruption: bad record length in /blobs/MANIFEST-5", Some(Other)),
            ("IO error: While open: /a.sst/8.blob: No such file or directory", Some(Blob)),
            ("IO error: While pread: /d/7.sst: Input/output error", Some(Table)),
            ("IO error: While open: /d/7.sst: Too many open files", None),
            ("IO error: While appending: /d/7.sst: No space left on device", None),
        ] {
            let error = classify(message.starts_with("Corruption"), message.to_owned());
            assert_eq!(error.damaged_file(), file, "{message}");
        }
    }
}
