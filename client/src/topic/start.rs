//! What the calls on all partitions share: finding the partitions, and where to begin in each.

use futures::future::BoxFuture;

use super::{Topic, TopicError, Topics, logs};
use crate::{
    Bookmark, Client, Consistency, Error, Level, LogInfo, Result,
    read_progress::{Start, readable},
};

/// Where a read or a tail of a topic begins.
#[derive(Clone, Debug)]
pub(super) enum TopicStart {
    /// By partition. The partitions past the end of the list begin at their oldest record.
    Bookmarks(Vec<Bookmark>),
    /// So many offsets before the end of each partition.
    Last(u64),
    TimestampMs(u64),
}

impl TopicStart {
    pub(super) const OLDEST: Self = Self::Bookmarks(Vec::new());

    /// The bookmarks of the first partitions. The others begin at their oldest record.
    pub(super) async fn resolve(
        &self,
        whole: &WholeTopic,
        consistency: &Consistency,
    ) -> Result<Vec<Bookmark>> {
        let start = match self {
            Self::Bookmarks(bookmarks) if bookmarks.len() > whole.logs.len() => {
                return Err(Error::invalid(format!(
                    "there are {} bookmarks, but the topic {:?} has only {} partitions",
                    bookmarks.len(),
                    whole.topic.name(),
                    whole.logs.len()
                )));
            }
            Self::Bookmarks(bookmarks) => return Ok(bookmarks.clone()),
            Self::Last(n) => Start::Last(*n),
            Self::TimestampMs(ms) => Start::TimestampMs(*ms),
        };
        whole.each(|_, log| find_bookmark(&whole.client, log, start, consistency)).await
    }
}

/// Where `start` is in a log. A time after its last record is its end.
pub(super) fn find_bookmark<'a>(
    client: &'a Client,
    log: &'a LogInfo,
    start: Start,
    consistency: &'a Consistency,
) -> BoxFuture<'a, Result<Bookmark>> {
    Box::pin(async move {
        let read = client.read(&log.name).incarnation(log.incarnation).compacted();
        let read = match start {
            Start::TimestampMs(ms) => read.from_timestamp_ms(ms).max_records(1),
            _ => read.last(0),
        };
        let mut reader = read.consistency(consistency.clone()).open().await?;
        let first = reader.next_batch().await?.map(|batch| batch.offsets().start);
        let offsets = readable(reader.header(), true);
        let next_offset = start.resolve(&offsets, offsets.start).or(first).unwrap_or(offsets.end);
        Ok(Bookmark { incarnation: log.incarnation, next_offset })
    })
}

/// A topic whose partitions all exist.
#[derive(Clone, Debug)]
pub(super) struct WholeTopic {
    pub client: Client,
    pub topic: Topic,
    /// By partition.
    pub logs: Vec<LogInfo>,
}

impl WholeTopic {
    /// Calls `call` for all partitions at once, and returns the results by partition.
    pub(super) async fn each<'a, T>(
        &'a self,
        call: impl Fn(u32, &'a LogInfo) -> BoxFuture<'a, Result<T>>,
    ) -> Result<Vec<T>> {
        let one = |index: u32| call(index, &self.logs[index as usize]);
        let results = logs::read_each(self.topic.partitions, one).await;
        let named = |(index, result): (u32, Result<T>)| {
            result.map_err(|error| in_partition(self.topic.name(), index, error))
        };
        (0..).zip(results).map(named).collect()
    }
}

impl Topics {
    /// Finds a topic and all its partitions. If the `consistency` accepts an old answer, that needs no majority.
    pub(super) fn whole<'a>(
        &'a self,
        name: &'a str,
        consistency: &'a Consistency,
    ) -> BoxFuture<'a, Result<WholeTopic>> {
        Box::pin(async move {
            let found = match consistency.level() {
                Level::Eventual => self.find_available(name).await,
                _ => self.find(name).await,
            };
            if let Err(TopicError::Unknown(_)) = found {
                self.check_not_lost(name).await.map_err(TopicError::into_error)?;
            }
            let topic = found.map_err(TopicError::into_error)?;
            let describe = |index| self.existing_partition(&topic, index);
            let logs = logs::read_each(topic.partitions, describe).await;
            let logs = logs.into_iter().collect::<Result<_>>()?;
            Ok(WholeTopic { client: self.client.clone(), topic, logs })
        })
    }

    /// A partition's log. Any replica may show it, but only a current one may report it as missing.
    async fn existing_partition(&self, topic: &Topic, index: u32) -> Result<LogInfo> {
        if index > 0 {
            match self.client.describe_log(&topic.log_name(index), &Consistency::eventual()).await {
                Ok((log, _)) if topic.owns(&log) => return Ok(log),
                Err(error) if !logs::is_gone(&error) => {
                    return Err(in_partition(topic.name(), index, error));
                }
                _ => {}
            }
        }
        self.inspect(topic, index).await.map_err(|error| match error {
            TopicError::Cluster(error) => in_partition(topic.name(), index, error),
            error => error.into_error(),
        })
    }
}

/// Names the partition in the error of a call on its log.
pub(super) fn in_partition(topic: &str, index: u32, error: Error) -> Error {
    let message = format!("partition {index} of {topic:?}: {}", error.message());
    error.with_message(message)
}
