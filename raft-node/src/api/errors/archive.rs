//! Failures of reads from the archive. None of them is `TRIMMED`, because readers may skip what is trimmed.

use std::{fmt::Display, time::Duration};

use quorate_proto::v1::{ArchiveFailure, ErrorKind};

use super::ApiError;

impl ApiError {
    fn of_archive(mut self, failure: ArchiveFailure) -> Self {
        self.0.set_archive_failure(failure);
        self
    }

    /// A log has archive reads, but this node has no archive.
    pub fn no_archive(name: &str, start: u64) -> Self {
        let message = format!(
            "log {name:?} serves the records before offset {start} from the archive, but this node \
             has no archive.url. Set it on every node, or turn the log's archive reads off"
        );
        Self::of(ErrorKind::Unavailable, message).of_archive(ArchiveFailure::NotConfigured)
    }

    /// The archive's store failed.
    pub fn archive_failed(why: &impl Display) -> Self {
        let message = format!(
            "these records are only in the archive, and this node can't read it. Try again later, \
             or check the node's archive.* settings: {why}"
        );
        Self::of(ErrorKind::Unavailable, message).of_archive(ArchiveFailure::Unreadable)
    }

    /// The archive's store is slow, or other reads keep it busy.
    pub fn archive_slow(waited: Duration) -> Self {
        let message = format!(
            "these records are only in the archive, which did not deliver them within {} ms. Try \
             again; if this persists, check the store, and the node's log for the reason",
            waited.as_millis()
        );
        Self::of(ErrorKind::Unavailable, message).of_archive(ArchiveFailure::Slow)
    }

    /// An object of the archive is missing or damaged.
    pub fn archive_damaged(why: &impl Display) -> Self {
        Self::corrupt(format!("these records are only in the archive, which is damaged: {why}"))
            .of_archive(ArchiveFailure::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::Error;

    use super::*;

    #[test]
    fn each_failure_has_its_field() {
        let failures = [
            (ApiError::no_archive("l", 5), ArchiveFailure::NotConfigured),
            (ApiError::archive_failed(&"why"), ArchiveFailure::Unreadable),
            (ApiError::archive_slow(Duration::ZERO), ArchiveFailure::Slow),
            (ApiError::archive_damaged(&"why"), ArchiveFailure::Damaged),
        ];
        for (ApiError(detail), failure) in failures {
            assert_eq!(Error::from_detail(*detail).archive_failure(), Some(failure));
        }
    }
}
