//! Deleting rows by the prefix of their keys.

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_proto::{topics::partition_count, v1 as wire};

use super::Table;
use crate::{
    append::Appended,
    bookmark::Bookmark,
    call::Call,
    consistency::Consistency,
    errors::{Effect, Error, Result},
    logs::LogInfo,
    position::Position,
    retry::Safety,
    topic::PrefixDeletion,
};

/// The result of [`Table::delete_prefix`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct DeletedRows {
    /// How many rows were deleted. It lacks those of a step whose answer was lost.
    pub rows: u64,
    /// A read with it ([`Consistency::at_least`]) reflects all deletions.
    pub position: Position,
    /// The same for any site ([`Consistency::bookmark`]).
    pub bookmark: Bookmark,
}

impl Table {
    /// Deletes the rows whose keys start with `prefix`; the empty prefix deletes all. Rows that are
    /// written during the call may stay. It takes atomic steps of up to 1000 keys, and appends a
    /// deletion for each row. It needs the permissions `append` and `read`. In a topic, it covers one
    /// partition after the other.
    ///
    /// # Errors
    /// The same as [`Write::commit`](super::Write::commit). If some rows were deleted, the
    /// effect is unknown: call it again for the others.
    pub async fn delete_prefix(&self, prefix: impl Into<Bytes>) -> Result<DeletedRows> {
        self.delete_in_topic(prefix.into(), None).await
    }

    /// Like [`Self::delete_prefix`], for a table that was [fenced](crate::Client::fence).
    ///
    /// # Errors
    /// The same as [`Self::delete_prefix`].
    pub async fn delete_prefix_fenced(
        &self,
        prefix: impl Into<Bytes>,
        writer_epoch: u64,
    ) -> Result<DeletedRows> {
        self.delete_in_topic(prefix.into(), Some(writer_epoch)).await
    }

    fn delete_in_topic(
        &self,
        prefix: Bytes,
        writer_epoch: Option<u64>,
    ) -> BoxFuture<'_, Result<DeletedRows>> {
        Box::pin(async move {
            let log = self.describe().await?;
            if self.client.names_single_logs() || partition_count(&log).is_none_or(|n| n == 1) {
                return self.delete_rows_of(log, prefix, writer_epoch).await;
            }
            let deletion = PrefixDeletion {
                prefix,
                partition: None,
                incarnation: self.incarnation,
                writer_epoch,
            };
            self.topics().delete_prefix(self.name(), &deletion).await
        })
    }

    async fn describe(&self) -> Result<LogInfo> {
        Ok(self.client.describe_log(self.name(), &Consistency::linearizable()).await?.0)
    }

    /// Deletes the rows in this one log.
    pub(crate) async fn delete_rows(
        &self,
        prefix: Bytes,
        writer_epoch: Option<u64>,
    ) -> Result<DeletedRows> {
        self.delete_rows_of(self.describe().await?, prefix, writer_epoch).await
    }

    fn delete_rows_of(
        &self,
        log: LogInfo,
        prefix: Bytes,
        writer_epoch: Option<u64>,
    ) -> BoxFuture<'_, Result<DeletedRows>> {
        Box::pin(async move {
            let mut request = wire::DeleteRowsRequest {
                log: log.name,
                prefix,
                from_key: Bytes::new(),
                before_offset: Some(log.next_offset),
                incarnation: self.incarnation.or(Some(log.incarnation)),
                writer_epoch,
                ack: self.client.acknowledgement().to_wire(),
            };
            let mut rows = 0;
            loop {
                let step = self.delete_step(request.clone()).await;
                let (deletions, next_key) = step.map_err(|error| interrupted(error, rows))?;
                rows += deletions.next_offset - deletions.first_offset;
                let Some(next_key) = next_key else {
                    let bookmark = deletions.bookmark();
                    return Ok(DeletedRows { rows, position: deletions.position, bookmark });
                };
                request.from_key = next_key;
            }
        })
    }

    /// Returns the step's deletions, and where the next step begins.
    async fn delete_step(
        &self,
        request: wire::DeleteRowsRequest,
    ) -> Result<(Appended, Option<Bytes>)> {
        let call = Call::write("DeleteRows", self.name(), Safety::Repeatable);
        let (answer, endpoint) = self.client.send(call, &request).await?;
        self.client.confirm(self.name(), &endpoint, answer.stamp.as_ref());
        let deletions = Appended {
            first_offset: answer.next_offset.saturating_sub(answer.deleted),
            next_offset: answer.next_offset,
            timestamp_ms: 0,
            deduplicated: false,
            incarnation: answer.incarnation,
            position: Position::from_bytes(answer.position),
            stamp: answer.stamp,
        };
        if let Some(session) = &self.session {
            session.observe(self.name(), &deletions);
        }
        Ok((deletions, answer.next_key))
    }
}

fn interrupted(error: Error, rows: u64) -> Error {
    if rows == 0 && error.effect() == Effect::None {
        return error;
    }
    let message = format!(
        "{}. At least {rows} rows were deleted; repeat the call for the others",
        error.message()
    );
    error.with_message(message).with_effect(Effect::Unknown)
}
