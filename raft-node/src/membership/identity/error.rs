//! Why a data directory is refused.

use std::{io, path::PathBuf};

use super::{FILE, FORMAT};
use crate::observe::exit::ExitCode;

/// Why a data directory is refused.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A file can't be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        source: io::Error,
    },
    /// Another process uses it.
    #[error(
        "{} is in use by another process: is this node running already? Two nodes must never share \
         a data directory",
        dir.display()
    )]
    InUse { dir: PathBuf },
    /// The file exists but is invalid.
    #[error(
        "{} can't be used ({why}): it was changed, or the disk has damaged it. Restore the file \
         from a copy. If there is none, `quorate-node rebuild` copies all data from the others",
        path.display()
    )]
    Damaged {
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// Written by a newer version.
    #[error(
        "{} has format {found}, but this build knows format {FORMAT}; start the version that wrote \
         it",
        path.display()
    )]
    Newer { path: PathBuf, found: u32 },
    /// Data without an identity.
    #[error(
        "{} contains data ({what}) but no {FILE}: either it is not a data directory, or the file \
         was lost. Point data_dir at an empty directory, or restore the file",
        dir.display()
    )]
    Foreign {
        dir: PathBuf,
        /// A file or directory in it.
        what: String,
    },
    /// A copy or an old backup: a peer knows a newer start.
    #[error("{} keeps this node out of service: {why}", path.display())]
    Barred {
        /// The file that marks it.
        path: PathBuf,
        why: String,
    },
    /// An identity without its data.
    #[error(
        "{} is the directory of a node, but {what} in it is missing: data that this node has \
         acknowledged is lost, so it must not come back under its old id. Restore the whole \
         directory. If that is impossible, `quorate-node rebuild` copies all data from the \
         others, under a new id",
        dir.display()
    )]
    Incomplete {
        dir: PathBuf,
        /// What is missing.
        what: String,
    },
    /// Of another cluster or node, or with another number of groups.
    #[error(
        "{} belongs to {key} {stored}, but the configuration says {configured}. {what_to_do}",
        dir.display()
    )]
    Mismatch {
        dir: PathBuf,
        key: &'static str,
        /// On disk.
        stored: String,
        configured: String,
        /// Advice for the operator.
        what_to_do: &'static str,
    },
}

impl IdentityError {
    /// The exit code of the process. A failing disk needs a different response from a wrong path.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
        match self {
            Self::Io { source, .. } => match source.kind() {
                NotADirectory | NotFound | PermissionDenied | ReadOnlyFilesystem => {
                    ExitCode::Config
                }
                _ => ExitCode::Io,
            },
            // The previous process may be about to exit.
            Self::InUse { .. } => ExitCode::NotYet,
            _ => ExitCode::Config,
        }
    }
}
