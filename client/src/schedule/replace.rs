//! Keeps one record for each id in a topic, although another key or a growth sends the new record to another partition.
//!
//! Each caller writes its row, then reads the id in all partitions, and cancels every row but the latest. Of two
//! concurrent callers, at least one sees both rows. All callers agree on which is the latest, so that one stays.

use std::{cmp::Reverse, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    Schedule,
    tables::{CONCURRENCY, is_gone},
};
use crate::{
    Batch, Consistency,
    errors::{Effect, Error, ErrorKind, Result},
    runtime,
    table::Table,
    topic::Topic,
};

/// The order of the rows of one id. As in a scan, the lowest partition wins a tie.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    timestamp_ms: u64,
    partition: Reverse<u32>,
    offset: u64,
}

/// A row that waits.
struct Found {
    version: Version,
    table: Table,
}

impl Schedule {
    /// Writes the row for `id` to `partition`, and cancels those that it replaces.
    pub(super) async fn replace(
        &self,
        topic: &Topic,
        partition: u32,
        id: &Bytes,
        row: Batch,
    ) -> Result<()> {
        let earlier = self.find_everywhere(topic, id).await?;
        let written = self.write(topic, partition, row.clone()).await?;
        let mut own = Version {
            timestamp_ms: written.timestamp_ms,
            partition: Reverse(partition),
            offset: written.first_offset,
        };
        let settle = async {
            // A repeated call must not win over what was scheduled since its first attempt.
            if let Some(latest) = earlier.last().filter(|_| !written.deduplicated) {
                while own < latest.version {
                    let Some(again) = self.write_again(own, latest.version, id, &row).await? else {
                        break;
                    };
                    own = again;
                }
            }
            let mut waiting = self.find_everywhere(topic, id).await?;
            // The own row may have been delivered already, and has replaced the earlier ones all the same.
            let latest = waiting.last().map_or(own, |found| found.version.max(own));
            waiting.retain(|found| found.version < latest);
            for Found { version, table } in waiting {
                unless_changed(
                    table
                        .write()
                        .if_offset(id.clone(), version.offset)
                        .delete(id.clone())
                        .commit()
                        .await,
                )?;
            }
            Ok::<(), Error>(())
        };
        settle.await.map_err(|error| {
            let message = format!(
                "the record was scheduled, but an earlier one with its id may still wait: {}",
                error.message()
            );
            error.with_message(message).with_effect(Effect::Applied)
        })
    }

    /// The clocks of two groups differ a little, so a row can get an earlier time than the one that it replaces. This
    /// waits for that time, and writes the row again. `None`: the row was delivered or replaced meanwhile.
    async fn write_again(
        &self,
        own: Version,
        replaced: Version,
        id: &Bytes,
        row: &Batch,
    ) -> Result<Option<Version>> {
        let behind = Duration::from_millis(replaced.timestamp_ms - own.timestamp_ms + 1);
        if behind > self.client.timeout() {
            let message = format!("the dates in partition {} are ahead", replaced.partition.0);
            return Err(Error::of(ErrorKind::Unavailable, message));
        }
        runtime::sleep(behind).await;
        let Some(table) = self.find(own.partition.0).await? else { return Ok(None) };
        let write = table.write().batch(row.clone()).if_offset(id.clone(), own.offset);
        let written = unless_changed(write.commit().await)?;
        Ok(written.map(|it| Version {
            timestamp_ms: it.timestamp_ms,
            offset: it.first_offset,
            ..own
        }))
    }

    /// The rows of an id, the latest last.
    async fn find_everywhere(&self, topic: &Topic, id: &Bytes) -> Result<Vec<Found>> {
        let find = |partition| async move {
            let found = self.find_row(partition, id).await;
            found.map_err(|error| self.about(partition, error))
        };
        let found: Vec<Option<Found>> = stream::iter(0..topic.partitions)
            .map(find)
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await?;
        let mut found: Vec<Found> = found.into_iter().flatten().collect();
        found.sort_by_key(|found| found.version);
        Ok(found)
    }

    async fn find_row(&self, partition: u32, id: &Bytes) -> Result<Option<Found>> {
        let Some(table) = self.find(partition).await? else { return Ok(None) };
        let found = unless_changed(table.get(id.clone(), &Consistency::linearizable()).await)?;
        Ok(found.and_then(|found| found.row).map(|row| Found {
            version: Version {
                timestamp_ms: row.timestamp_ms,
                partition: Reverse(partition),
                offset: row.offset,
            },
            table,
        }))
    }
}

/// `None` if the row has changed since it was read, or its schedule is gone.
fn unless_changed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::KeyMismatch || is_gone(&error) => Ok(None),
        result => result.map(Some),
    }
}
