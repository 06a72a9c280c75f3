//! Reading the records that all partitions of a topic have.

use std::fmt;

use futures::future::BoxFuture;

use super::{
    Topics,
    start::{TopicStart, WholeTopic, in_partition},
};
use crate::{Bookmark, Consistency, ReadBatch, Reader, Result, read_progress::readable};

/// Records of one partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PartitionBatch {
    /// The partition.
    pub partition: u32,
    /// The records.
    pub batch: ReadBatch,
}

/// Describes a read of a topic; from [`Topics::read`]. Without further settings it covers all records.
#[derive(Clone, Debug)]
#[must_use = "nothing is read before `open`"]
pub struct TopicRead {
    topics: Topics,
    name: String,
    start: TopicStart,
    to_timestamp_ms: Option<u64>,
    max_records: Option<u64>,
    consistency: Consistency,
}

impl Topics {
    /// Reads one partition after the other, each at its own moment. It includes the records that compaction has kept,
    /// so offsets may have gaps.
    ///
    /// ```no_run
    /// # async fn print(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let mut reader = client.topics().read("orders").open().await?;
    /// while let Some(read) = reader.next_batch().await? {
    ///     for record in read.batch.records() {
    ///         println!("partition {}: {:?}", read.partition, record?.record.value);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn read(&self, name: &str) -> TopicRead {
        TopicRead {
            topics: self.clone(),
            name: name.to_owned(),
            start: TopicStart::OLDEST,
            to_timestamp_ms: None,
            max_records: None,
            consistency: Consistency::of_log(),
        }
    }
}

impl TopicRead {
    /// Starts at the first record with this timestamp or a later one.
    pub fn from_timestamp_ms(mut self, timestamp_ms: u64) -> Self {
        self.start = TopicStart::TimestampMs(timestamp_ms);
        self
    }

    /// Reads only the last `n` offsets of each partition.
    pub fn last(mut self, n: u64) -> Self {
        self.start = TopicStart::Last(n);
        self
    }

    /// Continues at [`TopicReader::bookmarks`]. Partitions past the end of the list begin at their oldest record.
    pub fn from_bookmarks(mut self, bookmarks: Vec<Bookmark>) -> Self {
        self.start = TopicStart::Bookmarks(bookmarks);
        self
    }

    /// Stops each partition before its first record with this timestamp or a later one.
    pub fn to_timestamp_ms(mut self, timestamp_ms: u64) -> Self {
        self.to_timestamp_ms = Some(timestamp_ms);
        self
    }

    /// Stops after this many records in all. 0: no limit.
    pub fn max_records(mut self, records: u64) -> Self {
        self.max_records = (records > 0).then_some(records);
        self
    }

    /// Sets how fresh each partition's answer must be. Default: its own level. A bookmark in it is ignored.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency.without_bookmark();
        self
    }

    /// Finds the partitions, and where to begin in each.
    ///
    /// # Errors
    /// There is no such topic, or a partition is lost or can't be reached. The message names it.
    pub fn open(self) -> BoxFuture<'static, Result<TopicReader>> {
        Box::pin(async move {
            let whole = self.topics.whole(&self.name, &self.consistency).await?;
            let bookmarks = self.start.resolve(&whole, &self.consistency).await?;
            Ok(TopicReader {
                whole,
                bookmarks,
                partition: 0,
                reader: None,
                to_timestamp_ms: self.to_timestamp_ms,
                records_left: self.max_records,
                consistency: self.consistency,
            })
        })
    }
}

/// A read of a topic in progress; from [`TopicRead::open`].
pub struct TopicReader {
    whole: WholeTopic,
    /// It has an entry for each partition before `partition`, and for that one while there is a `reader`.
    bookmarks: Vec<Bookmark>,
    partition: u32,
    reader: Option<Reader>,
    to_timestamp_ms: Option<u64>,
    records_left: Option<u64>,
    consistency: Consistency,
}

impl TopicReader {
    /// Returns the number of partitions that the read covers.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        self.whole.topic.partitions
    }

    /// Returns where each partition continues after the records so far, for [`TopicRead::from_bookmarks`] or
    /// [`TopicTail::from_bookmarks`](super::TopicTail::from_bookmarks). It may leave out the last partitions, if they
    /// are still to be read from their oldest record.
    #[must_use]
    pub fn bookmarks(&self) -> &[Bookmark] {
        &self.bookmarks
    }

    /// Returns the next records, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    /// Those of [`Read::open`](crate::Read::open) and [`Reader::next_batch`], with the partition in the message. The
    /// next call tries that partition again.
    pub async fn next_batch(&mut self) -> Result<Option<PartitionBatch>> {
        while self.partition < self.partitions() && self.records_left != Some(0) {
            let partition = self.partition;
            match Box::pin(self.next_in_partition()).await {
                Ok(Some(batch)) => return Ok(Some(PartitionBatch { partition, batch })),
                Ok(None) => {
                    self.reader = None;
                    self.partition += 1;
                }
                Err(error) => {
                    self.reader = None;
                    return Err(in_partition(self.whole.topic.name(), partition, error));
                }
            }
        }
        Ok(None)
    }

    async fn next_in_partition(&mut self) -> Result<Option<ReadBatch>> {
        if self.reader.is_none() {
            self.reader = Some(self.open_partition().await?);
        }
        let reader = self.reader.as_mut().expect("the partition is open");
        let bookmark = &mut self.bookmarks[self.partition as usize];
        let Some(batch) = reader.next_batch().await? else {
            bookmark.next_offset = reader.header().next_offset;
            return Ok(None);
        };
        if self.to_timestamp_ms.is_some_and(|end| batch.timestamp_ms() >= end) {
            return Ok(None);
        }
        let offsets = batch.offsets();
        bookmark.next_offset = offsets.end;
        self.records_left = self.records_left.map(|left| left - (offsets.end - offsets.start));
        Ok(Some(batch))
    }

    async fn open_partition(&mut self) -> Result<Reader> {
        let index = self.partition as usize;
        let log = &self.whole.logs[index];
        let consistency = self.consistency.clone();
        let read = self.whole.client.read(&log.name).compacted();
        let read = read.max_records(self.records_left.unwrap_or(0));
        if let Some(&bookmark) = self.bookmarks.get(index) {
            let read = read.incarnation(bookmark.incarnation).from_offset(bookmark.next_offset);
            return read.consistency(consistency.bookmark(bookmark)).open().await;
        }
        let reader = read.incarnation(log.incarnation).consistency(consistency).open().await?;
        let next_offset = readable(reader.header(), true).start;
        self.bookmarks.push(Bookmark { incarnation: log.incarnation, next_offset });
        Ok(reader)
    }
}

impl fmt::Debug for TopicReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicReader").field("bookmarks", &self.bookmarks).finish_non_exhaustive()
    }
}
