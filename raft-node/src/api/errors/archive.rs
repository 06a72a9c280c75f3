//! Failures of reads from the archive. None of them is `TRIMMED`, because readers may skip what is trimmed.
//!
//! The SDK and the command line tell them from failures of the cluster by the words " the archive, ".

use std::{fmt::Display, time::Duration};

use quorate_proto::v1::ErrorKind;

use super::ApiError;

impl ApiError {
    /// A log has archive reads, but this node has no archive.
    pub fn no_archive(name: &str, start: u64) -> Self {
        let message = format!(
            "log {name:?} serves the records before offset {start} from the archive, but this node \
             has no archive.url. Set it on every node, or turn the log's archive reads off"
        );
        Self::of(ErrorKind::Unavailable, message)
    }

    /// The archive's store failed.
    pub fn archive_failed(why: &impl Display) -> Self {
        let message = format!(
            "these records are only in the archive, and this node can't read it. Try again later, \
             or check the node's archive.* settings: {why}"
        );
        Self::of(ErrorKind::Unavailable, message)
    }

    /// The archive's store is slow, or other reads keep it busy.
    pub fn archive_slow(waited: Duration) -> Self {
        let message = format!(
            "these records are only in the archive, which did not deliver them within {} ms. Try \
             again; if this persists, check the store, and the node's log for the reason",
            waited.as_millis()
        );
        Self::of(ErrorKind::Unavailable, message)
    }

    /// An object of the archive is missing or damaged.
    pub fn archive_damaged(why: &impl Display) -> Self {
        Self::corrupt(format!("these records are only in the archive, which is damaged: {why}"))
    }
}
