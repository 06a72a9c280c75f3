//! Cursors that hold the committed offsets of Kafka's consumer groups.

use bytes::Bytes;
use quorate_proto::v1 as wire;

use crate::{client::Client, errors::Result, position::Position};

/// Only cursors whose names begin with this can be committed. The permission `read` is enough to
/// commit and to delete those that no other principal owns.
pub const KAFKA_CURSOR_PREFIX: &str = quorate_proto::reserved::KAFKA_CURSOR_PREFIX;

/// What [`Client::commit_cursor`] stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commit {
    /// The next record to process. It may be outside the log.
    pub offset: u64,
    /// From this commit on, commits with a lower epoch are refused.
    pub epoch: u64,
    /// Replaces the cursor's state. At most 4 KiB.
    pub state: Bytes,
    /// Commit only on this incarnation of the log.
    pub incarnation: Option<u64>,
    /// For a Kafka gateway: the group's owner, who becomes the cursor's, or the empty name if the group has none.
    /// `None`: the caller takes a cursor that has no owner.
    pub owner: Option<String>,
}

impl Client {
    /// Creates a cursor, or moves it in either direction. [`Self::cursor`] returns the offset in
    /// [`CursorInfo::commit`](crate::CursorInfo::commit).
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) if another principal owns the cursor
    /// - [`ClaimLost`](crate::ErrorKind::ClaimLost) if the last commit had a higher epoch
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the name lacks [`KAFKA_CURSOR_PREFIX`], or if the
    ///   log has too many cursors
    pub async fn commit_cursor(
        &self,
        log: &str,
        cursor: &str,
        commit: &Commit,
    ) -> Result<Position> {
        self.commit_as(log, cursor, commit, None).await
    }

    /// For a Kafka gateway: like [`Self::commit_cursor`], for an offset of a transaction whose commit is decided. With
    /// the permission `delegate`, only a higher epoch than the commit's refuses it, unless that is `replaces_epoch`.
    ///
    /// # Errors
    /// Those of [`Self::commit_cursor`].
    #[doc(hidden)]
    pub async fn commit_decided(
        &self,
        log: &str,
        cursor: &str,
        commit: &Commit,
        replaces_epoch: Option<u64>,
    ) -> Result<Position> {
        self.commit_as(log, cursor, commit, Some(wire::DecidedCommit { replaces_epoch })).await
    }

    async fn commit_as(
        &self,
        log: &str,
        cursor: &str,
        commit: &Commit,
        decided: Option<wire::DecidedCommit>,
    ) -> Result<Position> {
        let request = wire::CommitCursorRequest {
            log: log.to_owned(),
            cursor: cursor.to_owned(),
            incarnation: commit.incarnation,
            commit: Some(wire::CursorCommit { offset: commit.offset, epoch: commit.epoch }),
            state: commit.state.clone(),
            decided,
            owner: commit.owner.clone(),
        };
        let (answer, endpoint) = self.send_commit(log, request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        Ok(Position::from_bytes(answer.position))
    }
}
