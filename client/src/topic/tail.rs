//! Following all partitions of a topic, including those that are added.

use std::{fmt, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};

use super::{
    REFRESH_INTERVAL, TopicError, Topics,
    start::{TopicStart, in_partition},
};
use crate::{
    Bookmark, Consistency, Error, LogInfo, OnTrimmed, Result, TailEvent, Tailer, runtime,
    tailer::RESUME_TIMEOUT,
};

/// What has happened in one partition; from [`TopicTailer::next`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PartitionEvent {
    /// The partition.
    pub partition: u32,
    /// Records, a gap or a header. Each partition begins with a header.
    pub event: TailEvent,
}

/// Describes how to follow a topic; from [`Topics::tail`]. Without further settings it starts at the end.
#[derive(Clone, Debug)]
#[must_use = "nothing is followed before `open`"]
pub struct TopicTail {
    topics: Topics,
    name: String,
    start: TopicStart,
    consistency: Consistency,
    on_trimmed: OnTrimmed,
    resume_timeout: Option<Duration>,
}

impl Topics {
    /// Follows all partitions of a topic. Each partition's records come in order, and partitions that are added are
    /// read from their start. It includes the records that compaction has kept, so offsets may have gaps.
    ///
    /// ```no_run
    /// # use quorate_client::{Client, TailEvent};
    /// # async fn follow(client: Client) -> Result<(), quorate_client::Error> {
    /// let mut tailer = client.topics().tail("orders").from_oldest().open().await?;
    /// loop {
    ///     let next = tailer.next().await?;
    ///     if let TailEvent::Batch(batch) = next.event {
    ///         println!("partition {}: {:?}", next.partition, batch.offsets());
    ///     }
    /// }
    /// # }
    /// ```
    pub fn tail(&self, name: &str) -> TopicTail {
        TopicTail {
            topics: self.clone(),
            name: name.to_owned(),
            start: TopicStart::Last(0),
            consistency: Consistency::of_log(),
            on_trimmed: OnTrimmed::Fail,
            resume_timeout: Some(RESUME_TIMEOUT),
        }
    }
}

impl TopicTail {
    /// Starts at the oldest record of each partition.
    pub fn from_oldest(mut self) -> Self {
        self.start = TopicStart::OLDEST;
        self
    }

    /// Starts at the first record with this timestamp or a later one.
    pub fn from_timestamp_ms(mut self, timestamp_ms: u64) -> Self {
        self.start = TopicStart::TimestampMs(timestamp_ms);
        self
    }

    /// Starts with the last `n` offsets of each partition.
    pub fn last(mut self, n: u64) -> Self {
        self.start = TopicStart::Last(n);
        self
    }

    /// Continues at [`TopicTailer::bookmarks`]. Partitions past the end of the list begin at their oldest record.
    pub fn from_bookmarks(mut self, bookmarks: Vec<Bookmark>) -> Self {
        self.start = TopicStart::Bookmarks(bookmarks);
        self
    }

    /// As [`Tail::consistency`](crate::Tail::consistency), for each partition. A bookmark in it is ignored.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency.without_bookmark();
        self
    }

    /// As [`Tail::on_trimmed`](crate::Tail::on_trimmed).
    pub fn on_trimmed(mut self, what: OnTrimmed) -> Self {
        self.on_trimmed = what;
        self
    }

    /// As [`Tail::resume_timeout`](crate::Tail::resume_timeout), for each partition.
    pub fn resume_timeout(mut self, resume_timeout: Option<Duration>) -> Self {
        self.resume_timeout = resume_timeout;
        self
    }

    /// Starts to follow all partitions.
    ///
    /// # Errors
    /// There is no such topic, or a partition is lost or can't be reached. The message names it.
    pub fn open(self) -> BoxFuture<'static, Result<TopicTailer>> {
        Box::pin(async move {
            let whole = self.topics.whole(&self.name, &self.consistency).await?;
            let starts = self.start.resolve(&whole, &self.consistency).await?;
            let start = |index: u32| starts.get(index as usize).copied();
            let tailers = whole.each(|index, log| self.follow(log, start(index))).await?;
            let mut tailer = TopicTailer {
                settings: Arc::new(self),
                first_incarnation: whole.topic.log.incarnation,
                bookmarks: Vec::new(),
                steps: FuturesUnordered::new(),
                check: None,
                next_check: runtime::now() + REFRESH_INTERVAL,
                announced: 0,
                failed: None,
            };
            tailers.into_iter().for_each(|opened| tailer.add(opened));
            Ok(tailer)
        })
    }

    /// Opens the tail of a partition, at a bookmark or at its oldest record.
    fn follow(&self, log: &LogInfo, start: Option<Bookmark>) -> BoxFuture<'static, Result<Tailer>> {
        let tail = self.topics.client.tail(&log.name).compacted().shared();
        let tail = tail.on_trimmed(self.on_trimmed).resume_timeout(self.resume_timeout);
        let consistency = self.consistency.clone();
        let tail = match start {
            Some(bookmark) => tail
                .incarnation(bookmark.incarnation)
                .from_offset(bookmark.next_offset)
                .consistency(consistency.bookmark(bookmark)),
            None => tail.incarnation(log.incarnation).last(u64::MAX).consistency(consistency),
        };
        Box::pin(tail.open())
    }

    /// Opens the partitions from `known` on, if the topic has any. It returns those that it could open in a row.
    async fn follow_added(self: Arc<Self>, first_incarnation: u64, known: u32) -> Added {
        let mut added = Added { tailers: Vec::new(), failure: None };
        // If the topic is gone or unavailable, the tail of partition 0 reports that.
        let Ok(topic) = self.topics.find_available(&self.name).await else { return added };
        if topic.log.incarnation != first_incarnation {
            return added;
        }
        for index in known..topic.partitions {
            let opened = match self.topics.inspect(&topic, index).await {
                Ok(log) => self.follow(&log, None).await,
                // It has no records before it is created.
                Err(TopicError::NotReady(_)) => break,
                Err(error) => Err(error.into_error()),
            };
            match opened {
                Ok(tailer) => added.tailers.push(tailer),
                Err(error) => {
                    added.failure = Some(in_partition(&self.name, index, error));
                    break;
                }
            }
        }
        added
    }
}

/// The result of a check for new partitions.
struct Added {
    tailers: Vec<Tailer>,
    /// Why the next partition could not be opened.
    failure: Option<Error>,
}

/// One event of a partition. The tailer moves into the future that waits for the next one.
struct Step {
    partition: u32,
    tailer: Box<Tailer>,
    event: Result<TailEvent>,
}

/// Follows a topic; from [`TopicTail::open`].
pub struct TopicTailer {
    settings: Arc<TopicTail>,
    first_incarnation: u64,
    bookmarks: Vec<Bookmark>,
    /// One for each partition.
    steps: FuturesUnordered<BoxFuture<'static, Step>>,
    check: Option<BoxFuture<'static, Added>>,
    /// A header may announce a partition before it exists, so the check is repeated.
    next_check: runtime::Instant,
    /// The highest number of partitions in a header.
    announced: u32,
    failed: Option<Error>,
}

impl TopicTailer {
    /// Returns the number of partitions that it follows.
    #[must_use]
    pub fn partitions(&self) -> u32 {
        self.bookmarks.len() as u32
    }

    /// Returns where each partition continues after the events so far, for [`TopicTail::from_bookmarks`].
    #[must_use]
    pub fn bookmarks(&self) -> &[Bookmark] {
        &self.bookmarks
    }

    /// Waits for the next event of any partition. This method is cancel safe.
    ///
    /// # Errors
    /// Those of [`Tailer::next`], with the partition in the message. Later calls return the same error.
    pub async fn next(&mut self) -> Result<PartitionEvent> {
        loop {
            if let Some(error) = &self.failed {
                return Err(error.clone());
            }
            if self.check.is_none() && runtime::now() >= self.next_check {
                let check =
                    self.settings.clone().follow_added(self.first_incarnation, self.partitions());
                self.check = Some(Box::pin(check));
            }
            // Each partition sends a header every second, so the next check needs no timer.
            tokio::select! {
                biased;
                added = finished(&mut self.check) => self.checked(added),
                step = self.steps.select_next_some() => {
                    if let Some(event) = self.take(step) {
                        return Ok(event);
                    }
                }
            }
        }
    }

    fn checked(&mut self, added: Added) {
        self.check = None;
        self.next_check = runtime::now() + REFRESH_INTERVAL;
        added.tailers.into_iter().for_each(|tailer| self.add(tailer));
        // Without a limit, an outage is waited out, as it is in the other partitions.
        let waits = self.settings.resume_timeout.is_none();
        self.failed = added.failure.filter(|error| !(waits && error.is_retryable()));
    }

    /// Begins to follow the next partition.
    fn add(&mut self, tailer: Tailer) {
        let partition = self.partitions();
        let next_offset = tailer.next_offset().expect("the tail did not start at a time");
        self.bookmarks.push(Bookmark { incarnation: tailer.header().incarnation, next_offset });
        self.wait_for(partition, Box::new(tailer));
    }

    fn wait_for(&mut self, partition: u32, mut tailer: Box<Tailer>) {
        self.steps.push(Box::pin(async move {
            let event = tailer.next().await;
            Step { partition, tailer, event }
        }));
    }

    /// Returns the event of a step, if it is for the caller.
    fn take(&mut self, Step { partition, tailer, event }: Step) -> Option<PartitionEvent> {
        let event = match event {
            Ok(event) => event,
            Err(error) => {
                self.failed = Some(in_partition(&self.settings.name, partition, error));
                return None;
            }
        };
        if let Some(next_offset) = tailer.next_offset() {
            self.bookmarks[partition as usize].next_offset = next_offset;
        }
        if tailer.header().partitions > self.announced.max(self.partitions()) {
            self.announced = tailer.header().partitions;
            self.next_check = runtime::now();
        }
        self.wait_for(partition, tailer);
        match (&event, &self.settings.start) {
            // The time may have been in the future.
            (TailEvent::Batch(batch), TopicStart::TimestampMs(ms))
                if batch.timestamp_ms() < *ms =>
            {
                None
            }
            _ => Some(PartitionEvent { partition, event }),
        }
    }
}

/// Waits for the check, or forever if there is none.
async fn finished(check: &mut Option<BoxFuture<'static, Added>>) -> Added {
    match check {
        Some(check) => check.await,
        None => std::future::pending().await,
    }
}

impl fmt::Debug for TopicTailer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TopicTailer").field("bookmarks", &self.bookmarks).finish_non_exhaustive()
    }
}
