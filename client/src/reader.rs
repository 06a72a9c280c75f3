//! Reading the records that a log has now. Continues after broken streams.

use std::time::Duration;

use futures::Stream;
use quorate_proto::v1::{self as wire, ReadHeader};

use crate::{
    bookmark::Bookmark,
    client::Client,
    consistency::Consistency,
    errors::{Error, Result},
    feed::{Feed, StreamRequest},
    position::Position,
    read_progress::{ReadProgress, Start, readable},
    session::{Reading, Session},
    stored::{ReadBatch, ReadRecord, packings},
    transport::Endpoint,
};

/// A stream that is silent for this long counts as broken, because nodes send as fast as they can.
const IDLE: Duration = Duration::from_secs(10);

/// Describes a read; from [`Client::read`]. Without further settings it covers the whole log.
/// [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is read before `open`"]
pub struct Read {
    client: Client,
    log: String,
    start: Start,
    to_offset: Option<u64>,
    max_records: u64,
    max_bytes: u64,
    consistency: Consistency,
    incarnation: Option<u64>,
    session: Option<Session>,
    verify: bool,
    keep_kafka_batches: bool,
    /// `None`: if the log is a partition of a compacted topic.
    compacted: Option<bool>,
}

impl Client {
    /// Reads the records that a log has now. To follow a log, use [`Client::tail`]. A topic with several partitions is
    /// refused: use [`Topics::read`](crate::topic::Topics::read).
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # async fn read(client: Client) -> Result<(), quorate_client::Error> {
    /// let mut reader = client.read("orders").from_offset(7).open().await?;
    /// while let Some(batch) = reader.next_batch().await? {
    ///     for record in batch.records() {
    ///         let record = record?;
    ///         println!("{} {:?}", record.offset, record.record.value);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn read(&self, log: &str) -> Read {
        Read {
            client: self.clone(),
            log: log.to_owned(),
            start: Start::Default,
            to_offset: None,
            max_records: 0,
            max_bytes: 0,
            consistency: Consistency::of_log(),
            incarnation: None,
            session: None,
            verify: true,
            keep_kafka_batches: false,
            compacted: None,
        }
    }
}

impl Read {
    /// Starts at this offset instead of the first one that can be read.
    pub fn from_offset(mut self, offset: u64) -> Self {
        self.start = Start::Offset(offset);
        self
    }

    /// Starts at the first record with this timestamp or a later one.
    pub fn from_timestamp_ms(mut self, timestamp_ms: u64) -> Self {
        self.start = Start::TimestampMs(timestamp_ms);
        self
    }

    /// Starts at the first record whose [own timestamp](crate::RecordDetails::timestamp_ms) is this
    /// or a later one. A record without one has that of its batch. An archive is not searched.
    pub fn from_record_timestamp_ms(mut self, timestamp_ms: i64) -> Self {
        self.start = Start::RecordTimestampMs(timestamp_ms);
        self
    }

    /// Reads only the last `n` records.
    pub fn last(mut self, n: u64) -> Self {
        self.start = Start::Last(n);
        self
    }

    /// Also reads the records that compaction has kept below the start of a table's log. Their offsets have gaps.
    /// This is the default for a compacted topic, and has no effect on logs that are no tables.
    pub fn compacted(mut self) -> Self {
        self.compacted = Some(true);
        self
    }

    /// Leaves out a topic's compacted records, so that the offsets have no gaps.
    pub fn uncompacted(mut self) -> Self {
        self.compacted = Some(false);
        self
    }

    /// Stops before this offset instead of at the end of the log.
    pub fn to_offset(mut self, offset: u64) -> Self {
        self.to_offset = Some(offset);
        self
    }

    /// Stops after this many records. 0: no limit.
    pub fn max_records(mut self, records: u64) -> Self {
        self.max_records = records;
        self
    }

    /// Stops after the batch with which this many bytes are reached. 0: no limit.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Sets how fresh the answer must be. Default: the log's own level, or linearizable if it has
    /// none.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Reads only this incarnation of the log.
    pub fn incarnation(mut self, incarnation: u64) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// Reads from this node only. The read then does not continue after a broken stream.
    pub fn at(mut self, endpoint: &Endpoint) -> Self {
        self.client = self.client.pinned_to(endpoint);
        self
    }

    /// Sets how long it may take to start the read, and to resume it after each broken stream.
    /// Default: the client's [timeout](Client::timeout).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.client = self.client.with_timeout(timeout);
        self
    }

    /// Makes the read part of a session.
    pub(crate) fn within(mut self, session: &Session) -> Self {
        self.session = Some(session.clone());
        self
    }

    /// For the Kafka gateway: see [`ReadBatch::kafka_batches`].
    #[doc(hidden)]
    pub fn keep_kafka_batches(mut self) -> Self {
        self.keep_kafka_batches = true;
        self
    }

    /// Sets whether to check each batch against its CRC32C. Default: `true`.
    pub fn verify_checksums(mut self, verify: bool) -> Self {
        self.verify = verify;
        self
    }

    /// Starts the read, and returns when the first part of the answer arrives.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Trimmed`](crate::ErrorKind::Trimmed) if the first offset was trimmed
    /// - [`OutOfRange`](crate::ErrorKind::OutOfRange) if it is beyond the end of the log
    /// - [`Deadline`](crate::ErrorKind::Deadline) or [`TooStale`](crate::ErrorKind::TooStale) if
    ///   the consistency could not be met
    pub async fn open(mut self) -> Result<Reader> {
        let mut reading = Reading::new(self.session.as_ref(), &self.log, &self.consistency);
        let (feed, header, first) = loop {
            match self.begin(reading.required()).await {
                Ok((_, header, _)) if self.compacted.is_none() && header.skips_compacted => {
                    self.compacted = Some(true);
                }
                Ok(began) => break began,
                Err(error) if self.compacted.is_none() && error.is_about_compacted() => {
                    self.compacted = Some(true);
                }
                Err(error) => reading.refused(error).await?,
            }
        };
        reading.answered(&header);
        self.client.check_whole(&self.log, &header)?;
        let compacted = self.compacted == Some(true);
        let readable = readable(&header, compacted);
        let start = self.start.resolve(&readable, readable.start);
        let end = self.to_offset.unwrap_or(u64::MAX).min(header.next_offset);
        let mut progress = ReadProgress::new(start, self.verify).compacted(compacted, &header);
        progress.push(first);
        Ok(Reader {
            compacted,
            keep_kafka_batches: self.keep_kafka_batches,
            feed,
            progress,
            end,
            records_left: (self.max_records > 0).then_some(self.max_records),
            bytes_left: (self.max_bytes > 0).then_some(self.max_bytes),
            start: self.start,
            log: self.log,
            header,
            ended: false,
        })
    }

    async fn begin(
        &self,
        required: &Consistency,
    ) -> Result<(Feed, ReadHeader, wire::ReadResponse)> {
        let request = wire::ReadRequest {
            log: self.log.clone(),
            from: self.start.to_wire(),
            to_offset: self.to_offset,
            max_records: self.max_records,
            max_bytes: self.max_bytes,
            consistency: Some(required.to_wire()),
            incarnation: self.incarnation,
            packings: packings(self.keep_kafka_batches),
            compacted: self.compacted == Some(true),
        };
        let resume_timeout = Some(self.client.timeout());
        Feed::open(
            &self.client,
            &self.log,
            required,
            &StreamRequest::Read(request),
            IDLE,
            resume_timeout,
        )
        .await
    }
}

/// A read in progress; from [`Read::open`].
///
/// Which records it returns was fixed when it started. If a stream breaks, the reader requests the
/// remaining records from another node.
pub struct Reader {
    feed: Feed,
    progress: ReadProgress,
    keep_kafka_batches: bool,
    compacted: bool,
    end: u64,
    /// `None`: no limit.
    records_left: Option<u64>,
    bytes_left: Option<u64>,
    start: Start,
    log: String,
    header: ReadHeader,
    ended: bool,
}

impl Reader {
    /// Returns which state of the log the answer shows, how old it may be, and which node sent it.
    #[must_use]
    pub fn header(&self) -> &ReadHeader {
        &self.header
    }

    /// Returns the position of that state. Pass it to a later read ([`Consistency::at_least`]), so
    /// that the later read does not go back in time.
    #[must_use]
    pub fn position(&self) -> Position {
        Position::from_bytes(self.header.position.clone())
    }

    /// Returns the end of the log in that state. Pass it to a later read at any site
    /// ([`Consistency::bookmark`]), so that the later read does not go back in time.
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        Bookmark::from(&self.header)
    }

    /// Returns the node that sends the records at the moment.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        self.feed.endpoint()
    }

    /// Returns the next batch, or `None` at the end and after an error.
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// [`Trimmed`](crate::ErrorKind::Trimmed) if the remaining records were trimmed in the
    /// meantime, or the stream broke and could not be resumed in time.
    pub async fn next_batch(&mut self) -> Result<Option<ReadBatch>> {
        if self.ended {
            return Ok(None);
        }
        let result = self.step().await;
        self.ended = !matches!(result, Ok(Some(_)));
        result
    }

    async fn step(&mut self) -> Result<Option<ReadBatch>> {
        loop {
            match self.progress.pop() {
                Ok(Some(batch)) => {
                    self.feed.progressed();
                    let batch = self.account(batch);
                    if batch.is_none() {
                        self.feed.finish().await;
                    }
                    return Ok(batch);
                }
                Ok(None) => {}
                Err(error) => self.feed.broke(error.at(self.feed.endpoint().as_str()))?,
            }
            if self.is_complete() {
                self.feed.finish().await;
                return Ok(None);
            }
            let keep_kafka_batches = self.keep_kafka_batches;
            let compacted = self.compacted;
            let Self { feed, progress, end, records_left, bytes_left, start, log, header, .. } =
                self;
            let rest = || {
                StreamRequest::Read(wire::ReadRequest {
                    log: log.clone(),
                    from: progress.next_offset().map_or(*start, Start::Offset).to_wire(),
                    to_offset: Some(*end),
                    max_records: records_left.unwrap_or(0),
                    max_bytes: bytes_left.unwrap_or(0),
                    // The first answer fixed which records remain, so any replica that has them
                    // will do.
                    consistency: Some(
                        Consistency::eventual()
                            .at_least(Position::from_bytes(header.position.clone()))
                            .to_wire(),
                    ),
                    incarnation: Some(header.incarnation),
                    packings: if progress.needs_plain() {
                        Vec::new()
                    } else {
                        packings(keep_kafka_batches)
                    },
                    compacted,
                })
            };
            match feed.next(rest).await? {
                Some(message) => progress.push(message),
                // There may be no record after the timestamp.
                None if progress.next_offset().is_none() => return Ok(None),
                None => {
                    let message = "the answer ended before its last record";
                    let error = Error::broken(crate::Effect::None, message);
                    feed.broke(error.at(feed.endpoint().as_str()))?;
                }
            }
        }
    }

    fn is_complete(&self) -> bool {
        let at_end = self.progress.next_offset().is_some_and(|next| next >= self.end);
        at_end || self.records_left == Some(0) || self.bytes_left == Some(0)
    }

    /// Applies the limits of the read to a batch. `None` if they exclude all of it.
    fn account(&mut self, mut batch: ReadBatch) -> Option<ReadBatch> {
        let limit = self.records_left.unwrap_or(u64::MAX);
        batch.hide_from(self.end.min(batch.offsets().start.saturating_add(limit)));
        let offsets = batch.offsets();
        if offsets.is_empty() || self.bytes_left == Some(0) {
            return None;
        }
        let bytes = batch.plain_len() as u64;
        self.records_left = self.records_left.map(|left| left - (offsets.end - offsets.start));
        self.bytes_left = self.bytes_left.map(|left| left.saturating_sub(bytes));
        Some(batch)
    }

    /// Turns the reader into a stream of batches. If there is an error, it is the last item.
    pub fn into_batches(self) -> impl Stream<Item = Result<ReadBatch>> + Send + 'static {
        futures::stream::unfold(self, |mut reader| async {
            reader.next_batch().await.transpose().map(|batch| (batch, reader))
        })
    }

    /// Turns the reader into a stream of records. If there is an error, it is the last item.
    pub fn into_records(self) -> impl Stream<Item = Result<ReadRecord>> + Send + 'static {
        use futures::StreamExt;
        self.into_batches().flat_map(|batch| {
            let (records, error) = match batch {
                Ok(batch) => (Some(batch.records()), None),
                Err(error) => (None, Some(Err(error))),
            };
            futures::stream::iter(records.into_iter().flatten().chain(error))
        })
    }

    /// Returns all records at once. They have to fit into memory.
    ///
    /// # Errors
    /// The same as [`Self::next_batch`].
    pub async fn collect(mut self) -> Result<Vec<ReadRecord>> {
        let mut all = Vec::new();
        while let Some(batch) = self.next_batch().await? {
            for record in batch.records() {
                all.push(record?);
            }
        }
        Ok(all)
    }
}
