//! Reads the records that wait.

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::{Schedule, Scheduled, tables::CONCURRENCY};
use crate::{
    Consistency,
    errors::Result,
    topic::{PartitionRow, TopicScanner},
};

/// A page ends with the record that takes it over this size.
const PAGE_BYTES: usize = 4 << 20;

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
    /// Returns all waiting records, sorted by id. It has every change that was acknowledged before the
    /// call, but is not from one state. It needs the permission `read` on the log.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound), or a partition can't be read.
    pub async fn list(&self) -> Result<Vec<Scheduled>> {
        let rows = self.scan(Bytes::new(), 0).boxed().await?.collect().await?;
        Ok(rows.into_iter().map(|found| Scheduled::of(found.row, found.partition)).collect())
    }

    /// Like [`Self::list`], for the first `limit` ids from `from_id` on. An empty id is before all
    /// others. A `limit` of 0 counts as 1. A page of large records ends earlier, at about 4 MiB.
    ///
    /// # Errors
    /// The same as [`Self::list`].
    pub async fn list_from(
        &self,
        from_id: impl Into<Bytes>,
        limit: usize,
    ) -> Result<ScheduledPage> {
        let limit = limit.max(1);
        let mut rows = self.scan(from_id.into(), (limit as u64).saturating_add(1)).boxed().await?;
        let mut page = ScheduledPage::default();
        let mut bytes = 0;
        while let Some(PartitionRow { partition, row }) = rows.next().await? {
            if page.records.len() == limit || bytes >= PAGE_BYTES {
                page.next_id = Some(row.key);
                break;
            }
            let headers = row.headers.iter().map(|(name, value)| name.len() + value.len());
            bytes += row.key.len() + row.value.len() + headers.sum::<usize>();
            page.records.push(Scheduled::of(row, partition));
        }
        Ok(page)
    }

    /// With `max_rows` 0, there is no limit.
    async fn scan(&self, from_id: Bytes, max_rows: u64) -> Result<TopicScanner> {
        let find = |partition| async move {
            self.find(partition).await.map_err(|error| self.about(partition, error))
        };
        let tables = stream::iter(0..self.partitions().await?).map(find).buffered(CONCURRENCY);
        let tables = tables.try_collect().await?;
        let scan = self.client.topics().scan(&self.log).from_key(from_id).max_rows(max_rows);
        // A replacement deletes the old record after it has written the new one.
        scan.consistency(Consistency::linearizable()).merge(tables, false).await
    }
}
