//! Reading the rows of all partitions of a topic, merged by key.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};

use super::{Topics, keys::precedence, scan_pages::Pages, start::in_partition};
use crate::{
    Consistency, LogInfo, Result,
    table::{Row, Scan, Table},
};

/// More first pages at once would share a slow line until all of them time out.
const STARTS_AT_ONCE: usize = 8;

/// A row, and the partition that has it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionRow {
    /// The partition.
    pub partition: u32,
    /// The row.
    pub row: Row,
}

/// Describes a scan of a topic; from [`Topics::scan`]. Without further settings it covers all rows.
#[derive(Clone, Debug)]
#[must_use = "nothing is read before `open`"]
pub struct TopicScan {
    topics: Topics,
    name: String,
    prefix: Bytes,
    from_key: Bytes,
    to_key: Option<Bytes>,
    keys_only: bool,
    reverse: bool,
    max_rows: u64,
    consistency: Consistency,
}

impl Topics {
    /// Reads the rows of all partitions, sorted by the bytes of their keys. If several partitions have a key, it returns
    /// the row that a [get](Table::get) would: the one that was written last. It reads each partition in pages, so
    /// the rows are not from one state.
    ///
    /// ```no_run
    /// # async fn list(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let mut scanner = client.topics().scan("users").prefix("a").open().await?;
    /// while let Some(found) = scanner.next().await? {
    ///     println!("{:?} is in partition {}", found.row.key, found.partition);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan(&self, name: &str) -> TopicScan {
        TopicScan {
            topics: self.clone(),
            name: name.to_owned(),
            prefix: Bytes::new(),
            from_key: Bytes::new(),
            to_key: None,
            keys_only: false,
            reverse: false,
            max_rows: 0,
            consistency: Consistency::of_log(),
        }
    }
}

impl TopicScan {
    /// Reads only keys that start with `prefix`.
    pub fn prefix(mut self, prefix: impl Into<Bytes>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Starts at this key, or at the first one after it.
    pub fn from_key(mut self, key: impl Into<Bytes>) -> Self {
        self.from_key = key.into();
        self
    }

    /// Stops before this key.
    pub fn to_key(mut self, key: impl Into<Bytes>) -> Self {
        self.to_key = Some(key.into());
        self
    }

    /// Leaves out values and headers.
    pub fn keys_only(mut self) -> Self {
        self.keys_only = true;
        self
    }

    /// Reads the same range from its last key to its first.
    pub fn reverse(mut self) -> Self {
        self.reverse = true;
        self
    }

    /// Stops after this many rows. 0: no limit.
    pub fn max_rows(mut self, rows: u64) -> Self {
        self.max_rows = rows;
        self
    }

    /// Sets how fresh each partition's answer must be. Default: its own level. A bookmark in it is ignored.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency.without_bookmark();
        self
    }

    /// Starts the scans of all partitions.
    ///
    /// # Errors
    /// There is no such topic, its partitions are not tables, or one is lost or can't be reached. The message names it.
    pub fn open(self) -> BoxFuture<'static, Result<TopicScanner>> {
        Box::pin(async move {
            let whole = self.topics.whole(&self.name, &self.consistency).await?;
            let table = |log: &LogInfo| whole.client.table(&log.name).incarnation(log.incarnation);
            let tables = whole.logs.iter().map(|log| Some(table(log))).collect();
            self.merge(tables, whole.logs.len() > 1).await
        })
    }

    /// Merges the rows of these tables, which are given by partition. With `heeds_deletions`, a deletion hides the
    /// older rows of its key in the other tables.
    pub(crate) async fn merge(
        self,
        tables: Vec<Option<Table>>,
        heeds_deletions: bool,
    ) -> Result<TopicScanner> {
        let partitions = tables.len() as u32;
        let mut scans: Vec<_> =
            tables.iter().map(|it| it.as_ref().map(|it| self.of_table(it))).collect();
        if heeds_deletions {
            // A limit of rows would make the pages of deletions tiny.
            let deletions = |scan: Scan| scan.deletions().max_rows(0);
            scans.extend(scans.clone().into_iter().map(|scan| scan.map(deletions)));
        }
        let sources = scans.len() as u32;
        let mut starts: Vec<BoxFuture<'static, Result<Pages>>> = Vec::new();
        for (partition, scan) in (0..partitions).cycle().zip(scans) {
            let pages = Pages::new(scan, self.reverse, sources);
            let name = self.name.clone();
            starts.push(Box::pin(async move {
                pages.started().await.map_err(|error| in_partition(&name, partition, error))
            }));
        }
        Ok(TopicScanner {
            pages: stream::iter(starts).buffered(STARTS_AT_ONCE).try_collect().await?,
            heads: BTreeMap::new(),
            taken: (0..sources).collect(),
            partitions,
            rows_left: (self.max_rows > 0).then_some(self.max_rows),
            reverse: self.reverse,
            name: self.name,
        })
    }

    fn of_table(&self, table: &Table) -> Scan {
        let mut scan = table.scan().prefix(self.prefix.clone()).from_key(self.from_key.clone());
        if let Some(key) = &self.to_key {
            scan = scan.to_key(key.clone());
        }
        if self.keys_only {
            scan = scan.keys_only();
        }
        if self.reverse {
            scan = scan.reverse();
        }
        scan.max_rows(self.max_rows).consistency(self.consistency.clone())
    }
}

/// A scan of a topic in progress; from [`TopicScan::open`].
pub struct TopicScanner {
    name: String,
    partitions: u32,
    /// The sources: the rows of each partition, and then possibly the deletions of each.
    pages: Vec<Pages>,
    /// The next row of each source that has one, by key.
    heads: BTreeMap<Bytes, Vec<(u32, Row)>>,
    /// The sources whose next row has yet to be put into `heads`.
    taken: Vec<u32>,
    rows_left: Option<u64>,
    reverse: bool,
}

impl TopicScanner {
    /// Returns the next row, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    /// A partition can't be read. The message names it, and the next call tries it again.
    pub async fn next(&mut self) -> Result<Option<PartitionRow>> {
        while self.rows_left != Some(0) {
            while let Some(&source) = self.taken.last() {
                let next = self.pages[source as usize].next().await;
                let failed = |error| in_partition(&self.name, source % self.partitions, error);
                if let Some(row) = next.map_err(failed)? {
                    self.heads.entry(row.key.clone()).or_default().push((source, row));
                }
                self.taken.pop();
            }
            let first = if self.reverse { self.heads.pop_last() } else { self.heads.pop_first() };
            let Some((_, rows)) = first else { break };
            self.taken.extend(rows.iter().map(|(source, _)| *source));
            let newest = rows.into_iter().min_by_key(|(source, row)| precedence(row, *source));
            if let Some((partition, row)) = newest.filter(|(_, row)| !row.deleted) {
                self.rows_left = self.rows_left.map(|left| left - 1);
                return Ok(Some(PartitionRow { partition, row }));
            }
        }
        Ok(None)
    }

    /// Returns all remaining rows at once. They have to fit into memory.
    ///
    /// # Errors
    /// The same as [`Self::next`].
    pub async fn collect(mut self) -> Result<Vec<PartitionRow>> {
        let mut all = Vec::new();
        while let Some(row) = self.next().await? {
            all.push(row);
        }
        Ok(all)
    }
}

impl fmt::Debug for TopicScanner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicScanner").field("name", &self.name).finish_non_exhaustive()
    }
}
