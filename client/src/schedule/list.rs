//! Reads the records that wait.

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::{Schedule, Scheduled, tables::CONCURRENCY};
use crate::{Consistency, errors::Result};

/// A part of the waiting records; from [`Schedule::list_from`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScheduledPage {
    /// Sorted by id.
    pub records: Vec<Scheduled>,
    /// Where the next page begins. `None` on the last page.
    pub next_id: Option<Bytes>,
}

impl Schedule {
    /// Returns all waiting records, sorted by id. Each partition is read linearizably, at its own
    /// moment. It needs the permission `read` on the schedules.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound), or a partition can't be read.
    pub async fn list(&self) -> Result<Vec<Scheduled>> {
        self.read(Bytes::new(), None).boxed().await
    }

    /// Like [`Self::list`], for the first `limit` ids from `from_id` on. An empty id is before all
    /// others. A `limit` of 0 counts as 1.
    ///
    /// # Errors
    /// The same as [`Self::list`].
    pub async fn list_from(
        &self,
        from_id: impl Into<Bytes>,
        limit: usize,
    ) -> Result<ScheduledPage> {
        let limit = limit.max(1);
        let max_rows = (limit as u64).saturating_add(1);
        let mut records = self.read(from_id.into(), Some(max_rows)).boxed().await?;
        // While a record is being replaced, two partitions have its id.
        let next_id =
            records.chunk_by(|a, b| a.id == b.id).nth(limit).map(|same| same[0].id.clone());
        records.retain(|record| next_id.as_ref().is_none_or(|next| record.id < *next));
        Ok(ScheduledPage { records, next_id })
    }

    /// Takes up to `max_rows` from each partition.
    async fn read(&self, from_id: Bytes, max_rows: Option<u64>) -> Result<Vec<Scheduled>> {
        let from_id = &from_id;
        let read = |partition| async move {
            let records = self.read_partition(partition, from_id, max_rows).await;
            records.map_err(|error| self.about(partition, error))
        };
        let parts = stream::iter(0..self.partitions().await?).map(read).buffered(CONCURRENCY);
        let mut records: Vec<Scheduled> = parts.try_concat().await?;
        records.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(records)
    }

    async fn read_partition(
        &self,
        partition: u32,
        from_id: &Bytes,
        max_rows: Option<u64>,
    ) -> Result<Vec<Scheduled>> {
        let Some(table) = self.find(partition).await? else { return Ok(Vec::new()) };
        let mut scan = table.scan().from_key(from_id.clone());
        if let Some(rows) = max_rows {
            scan = scan.max_rows(rows);
        }
        let rows = scan.consistency(Consistency::linearizable()).open().await?.collect().await?;
        Ok(rows.into_iter().map(|row| Scheduled::of(row, partition)).collect())
    }
}
