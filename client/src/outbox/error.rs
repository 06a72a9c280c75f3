//! The errors of an outbox.

use std::{io, ops::Range, path::PathBuf, sync::Arc};

use crate::errors::Error;

/// Why an [`Outbox`](crate::Outbox) can't be opened, can't stage, or has stopped delivering. No error drops a
/// staged record.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OutboxError {
    /// Another outbox has the folder open, in this process or another.
    #[error("the outbox is in use; wait until it is closed, or use another folder")]
    Locked,
    /// The folder belongs to another log, or has a format that this release can't read.
    #[error("{0}")]
    Unusable(String),
    /// The batch would exceed the size limit. It was not staged.
    #[error("the outbox is full: a batch of {bytes} bytes would exceed its limit of {limit}")]
    Full {
        /// The batch's size on disk.
        bytes: u64,
        /// See [`OutboxBuilder::max_bytes`](crate::OutboxBuilder::max_bytes).
        limit: u64,
    },
    /// A file is missing or damaged in a way that no crash explains. It was left as it is.
    #[error("the outbox is damaged: {file:?} at byte {at}: {why}")]
    Damaged {
        /// The file.
        file: PathBuf,
        /// The file is intact before this byte.
        at: u64,
        /// What is wrong.
        why: &'static str,
    },
    /// A file operation failed. After a failed sync, the batch may be staged, and the outbox must be reopened.
    #[error("can't use the outbox's files: {0}")]
    Io(Arc<io::Error>),
    /// The cluster has refused the next batch permanently. Remove the cause, and reopen the outbox.
    #[error(transparent)]
    Refused(#[from] Error),
    /// A copy of the folder has delivered records that this one does not have.
    #[error(
        "the log has other records from this outbox: the folder was copied, or restored from a backup"
    )]
    Diverged,
    /// The log no longer says what was delivered.
    #[error(
        "the log does not know what this outbox has delivered: its cursor was deleted, a promotion has lost it or its latest changes, the log was recreated, or this is another cluster"
    )]
    ProgressLost,
    /// The log has lost delivered records in a forced promotion or a restore, and the folder no longer has them.
    #[error("the log has lost records {} to {} of this outbox (counted from 0), which are no longer on disk", .records.start, .records.end - 1)]
    Lost {
        /// Their numbers, as in [`Staged::records`](crate::Staged::records).
        records: Range<u64>,
    },
    /// The log has refused records, and delivery continues without them. See
    /// [`OutboxFolder::set_aside`](crate::OutboxFolder::set_aside).
    #[error("the outbox has set aside {records} of the records, which the log refuses: {reason}")]
    SetAside {
        /// How many.
        records: u64,
        /// Why the latest one was refused.
        reason: String,
    },
    /// The outbox was closed. Staged records are delivered when it is opened again.
    #[error("the outbox was closed")]
    Closed,
}

impl From<io::Error> for OutboxError {
    fn from(error: io::Error) -> Self {
        Self::Io(Arc::new(error))
    }
}

pub(super) type Result<T, E = OutboxError> = std::result::Result<T, E>;
