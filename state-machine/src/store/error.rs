//! Errors of a store. Each names the store's directory.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::FORMAT;
use crate::{
    level::Newer,
    view::{FileKind, ViewError},
};

/// The store failed, and nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// There are files, but no complete store: a part of it is missing, or the path is wrong. With
    /// a new store there, the replica would have lost everything that the group has acknowledged.
    #[error("{} is not empty and holds no complete store; nothing was changed", dir.display())]
    NotAStore { dir: PathBuf },
    /// Written by another version.
    #[error(
        "the state in {} has format {found}, but this build knows format {FORMAT}; start it with \
         the version that wrote it",
        dir.display()
    )]
    Format { dir: PathBuf, found: String },
    /// Only a later build can read this state, or apply this entry. Nothing is damaged.
    #[error("the state in {}: {newer}", dir.display())]
    Newer {
        dir: PathBuf,
        /// What it is, and which version to install.
        newer: Newer,
    },
    /// The stored state is damaged. It is never served, and has to come from another copy.
    #[error("the state in {} is damaged: {why}", dir.display())]
    Damaged { dir: PathBuf, why: String },
    /// RocksDB is out of disk space. It accepts writes again when there is some.
    #[error("the state in {} failed: {why}", dir.display())]
    DiskFull {
        dir: PathBuf,
        /// RocksDB's message.
        why: String,
    },
    /// The disk has answered with `EIO`.
    #[error("the state in {} failed: {why}", dir.display())]
    BadSector { dir: PathBuf, why: String },
    /// RocksDB failed for another reason.
    #[error("the state in {} failed: {why}", dir.display())]
    Failed {
        dir: PathBuf,
        /// RocksDB's message.
        why: String,
    },
    /// There is something at the destination of a checkpoint.
    #[error("{} exists, so no checkpoint can be made there", dir.display())]
    Exists { dir: PathBuf },
    /// A store that was opened for reading applies nothing.
    #[error("the state in {} was opened for reading only", dir.display())]
    ReadOnly { dir: PathBuf },
    /// The file system failed.
    #[error("{}: {source}", dir.display())]
    Io { dir: PathBuf, source: io::Error },
}

impl StoreError {
    /// The version to install, if only a later build can continue.
    #[must_use]
    pub fn newer(&self) -> Option<&Newer> {
        match self {
            Self::Newer { newer, .. } => Some(newer),
            _ => None,
        }
    }

    fn is_bad_sector(&self) -> bool {
        match self {
            Self::BadSector { .. } => true,
            Self::Io { source, .. } => is_bad_sector(source),
            _ => false,
        }
    }

    /// Whether the cause is a full disk, or a quota that is used up.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::DiskFull { .. } => true,
            Self::Io { source, .. } => is_disk_full(source),
            _ => false,
        }
    }
}

/// Whether the cause is a full disk, or a quota that is used up: by the error's number, or by the
/// type of the store's error inside it.
#[must_use]
pub fn is_disk_full(error: &io::Error) -> bool {
    if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return true;
    }
    let Some(inner) = error.get_ref() else { return false };
    inner.downcast_ref::<StoreError>().is_some_and(StoreError::is_disk_full)
        || matches!(inner.downcast_ref::<ViewError>(), Some(ViewError::DiskFull(_)))
}

/// Whether it is the error with which a disk answers the read of a bad sector.
pub(crate) fn is_bad_sector(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    error.raw_os_error() == Some(EIO)
}

/// Whether a message reports a full disk. This is only for errors that have no number and no type,
/// as those of RocksDB and openraft.
#[must_use]
pub fn reports_full_disk(message: &str) -> bool {
    // strerror(3) of ENOSPC and EDQUOT.
    let texts = ["No space left on device", "Disk quota exceeded"];
    texts.iter().any(|text| message.contains(text))
}

impl From<StoreError> for ViewError {
    /// The same error, as a failure to read.
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Damaged { dir, why } => {
                Self::corrupt(format!("the state in {}", dir.display()), why)
            }
            StoreError::Newer { newer, .. } => newer.into(),
            other if other.is_disk_full() => Self::DiskFull(other.to_string()),
            other if other.is_bad_sector() => {
                Self::BadSector { why: other.to_string(), file: FileKind::Other }
            }
            other => Self::Storage(other.to_string()),
        }
    }
}

/// A view's error, about the store in `dir`.
pub(crate) fn view(dir: &Path) -> impl Fn(ViewError) -> StoreError {
    move |error| match error {
        ViewError::Corrupt { what, why, .. } => {
            StoreError::Damaged { dir: dir.to_owned(), why: format!("{what}: {why}") }
        }
        ViewError::BadSector { why, .. } => StoreError::BadSector { dir: dir.to_owned(), why },
        ViewError::Storage(why) => StoreError::Failed { dir: dir.to_owned(), why },
        ViewError::DiskFull(why) => StoreError::DiskFull { dir: dir.to_owned(), why },
        ViewError::Newer(newer) => StoreError::Newer { dir: dir.to_owned(), newer },
    }
}

/// The file system's error, about `dir`.
pub(crate) fn io(dir: &Path) -> impl Fn(io::Error) -> StoreError {
    move |source| StoreError::Io { dir: dir.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_known_by_its_type_through_every_wrapper() {
        let dir = Path::new("/d");
        let full = || {
            [
                StoreError::DiskFull { dir: dir.to_owned(), why: "in other words".to_owned() },
                io(dir)(io::ErrorKind::StorageFull.into()),
                io(dir)(io::ErrorKind::QuotaExceeded.into()),
            ]
        };
        for error in full() {
            assert!(is_disk_full(&io::Error::other(error)));
        }
        for error in full() {
            assert!(is_disk_full(&io::Error::other(ViewError::from(error))));
        }
        for error in full() {
            assert!(view(dir)(error.into()).is_disk_full());
        }
        let named_alike = io(Path::new("/No space left on device"))(io::ErrorKind::NotFound.into());
        assert!(!is_disk_full(&io::Error::other(named_alike)));
    }

    #[test]
    fn a_failure_to_read_is_damage_only_where_the_store_is_damaged() {
        let dir = || PathBuf::from("/d");
        let why = || "block checksum mismatch".to_owned();
        let damaged = StoreError::Damaged { dir: dir(), why: why() };
        let said = ViewError::from(damaged);
        assert_eq!(said, ViewError::corrupt("the state in /d", why()));
        for other in [
            StoreError::Failed { dir: dir(), why: "IO error".to_owned() },
            StoreError::Io { dir: dir(), source: io::Error::other("IO error") },
        ] {
            let said = ViewError::from(other);
            assert!(matches!(&said, ViewError::Storage(why) if why.contains("IO error")), "{said}");
        }
    }
}
