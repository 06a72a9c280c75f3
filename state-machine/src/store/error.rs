//! Errors of a store. Each names the store's directory.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::FORMAT;
use crate::{level::Newer, view::ViewError};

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
    /// RocksDB failed for another reason, such as a full or failing disk.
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
}

impl From<StoreError> for ViewError {
    /// The same error, as a failure to read.
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Damaged { dir, why } => {
                Self::corrupt(format!("the state in {}", dir.display()), why)
            }
            StoreError::Newer { newer, .. } => newer.into(),
            other => Self::Storage(other.to_string()),
        }
    }
}

/// A view's error, about the store in `dir`.
pub(crate) fn view(dir: &Path) -> impl Fn(ViewError) -> StoreError {
    move |error| match error {
        ViewError::Corrupt { what, why } => {
            StoreError::Damaged { dir: dir.to_owned(), why: format!("{what}: {why}") }
        }
        ViewError::Storage(why) => StoreError::Failed { dir: dir.to_owned(), why },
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
