//! Following a log: existing records first, then new ones. Continues after broken streams, without gaps or duplicates.

use std::time::Duration;

use futures::future::BoxFuture;
use quorate_proto::v1::{self as wire, ReadHeader, ReadResponse};

use crate::{
    bookmark::Bookmark,
    client::Client,
    consistency::Consistency,
    errors::{Error, Result},
    feed::{Feed, StreamRequest},
    position::Position,
    read_progress::{ReadProgress, Start},
    runtime::Moment,
    session::{Reading, Session},
    shared_tails::Renewal,
    stored::{ReadBatch, packings},
    table::{KeyFilter, Row},
    transport::Endpoint,
};

/// Default of [`Tail::header_interval`].
pub(crate) const HEADER_INTERVAL: Duration = Duration::from_secs(1);

/// A stream counts as broken when this many headers in a row are missing...
const MISSED_HEADERS: u32 = 4;

/// ...but not sooner than this, because a node may be busy for a while.
const MIN_IDLE: Duration = Duration::from_secs(3);

/// Default of [`Tail::resume_timeout`].
pub(crate) const RESUME_TIMEOUT: Duration = Duration::from_secs(60);

/// Describes how to follow a log; from [`Client::tail`]. Without further settings it starts at the
/// end of the log. [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is followed before `open`"]
pub struct Tail {
    client: Client,
    log: String,
    start: Start,
    consistency: Consistency,
    incarnation: Option<u64>,
    session: Option<Session>,
    header_interval: Duration,
    resume_timeout: Option<Duration>,
    verify: bool,
    keep_kafka_batches: bool,
    on_trimmed: OnTrimmed,
    filter: Option<KeyFilter>,
    offsets_only: bool,
    shared: bool,
    accepts_proofs: bool,
}

impl Client {
    /// Follows a log: returns records as they are appended.
    ///
    /// ```no_run
    /// # use quorate_client::{Client, TailEvent};
    /// # async fn follow(client: Client) -> Result<(), quorate_client::Error> {
    /// let mut tailer = client.tail("orders").from_offset(0).open().await?;
    /// loop {
    ///     if let TailEvent::Batch(batch) = tailer.next().await? {
    ///         for record in batch.records() {
    ///             println!("{:?}", record?.record.value);
    ///         }
    ///     }
    /// }
    /// # }
    /// ```
    pub fn tail(&self, log: &str) -> Tail {
        Tail {
            client: self.clone(),
            log: log.to_owned(),
            start: Start::Default,
            consistency: Consistency::of_log(),
            incarnation: None,
            session: None,
            header_interval: HEADER_INTERVAL,
            resume_timeout: Some(RESUME_TIMEOUT),
            verify: true,
            keep_kafka_batches: false,
            on_trimmed: OnTrimmed::Fail,
            filter: None,
            offsets_only: false,
            shared: false,
            accepts_proofs: false,
        }
    }
}

impl Tail {
    /// Starts at this offset.
    pub fn from_offset(mut self, offset: u64) -> Self {
        self.start = Start::Offset(offset);
        self
    }

    /// Starts at the first record with this timestamp or a later one.
    pub fn from_timestamp_ms(mut self, timestamp_ms: u64) -> Self {
        self.start = Start::TimestampMs(timestamp_ms);
        self
    }

    /// Starts with the last `n` records.
    pub fn last(mut self, n: u64) -> Self {
        self.start = Start::Last(n);
        self
    }

    /// Sets how fresh the tail must be, as proven by its headers. Default: the log's own level, or
    /// linearizable if it has none. The records themselves are sent as soon as the replica has
    /// applied them, at every level.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Follows only this incarnation of the log.
    pub fn incarnation(mut self, incarnation: u64) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// Sets the longest time between two headers, also while nothing is appended. Default: 1 s.
    pub fn header_interval(mut self, interval: Duration) -> Self {
        self.header_interval = interval;
        self
    }

    /// Sets how long to try to resume a broken stream before [`Tailer::next`] returns an error.
    /// `None`: without a limit. Default: 60 s.
    pub fn resume_timeout(mut self, resume_timeout: Option<Duration>) -> Self {
        self.resume_timeout = resume_timeout;
        self
    }

    /// An alias of [`Self::resume_timeout`].
    pub fn patience(self, resume_timeout: Option<Duration>) -> Self {
        self.resume_timeout(resume_timeout)
    }

    /// Sets what happens when records were trimmed before this tail got to them, for example because
    /// of the log's [retention](crate::Retention). Default: [`OnTrimmed::Fail`].
    pub fn on_trimmed(mut self, what: OnTrimmed) -> Self {
        self.on_trimmed = what;
        self
    }

    /// Follows only some keys of a table. The tail returns [`TailEvent::Rows`] instead of batches.
    /// Its [next offset](Tailer::next_offset) also advances while nothing matches.
    pub fn filter(mut self, filter: KeyFilter) -> Self {
        self.filter = Some(filter);
        self
    }

    /// Receives no records. The tail returns [`TailEvent::Advanced`] instead of batches, so it costs
    /// little to wait for many logs, and to read only what is needed.
    pub fn offsets_only(mut self) -> Self {
        self.offsets_only = true;
        self.on_trimmed(OnTrimmed::Skip)
    }

    /// Shares one stream with the client's other shared tails at the same node. Use it to follow
    /// many logs: records that are applied together arrive in one message.
    ///
    /// Events, errors and guarantees stay the same, and a tail that isn't read delays no other. A
    /// client can have 16,384 shared tails at each node. If the node is older than 0.9.0, or has
    /// to relay the tail, the tail gets a stream of its own.
    pub fn shared(mut self) -> Self {
        self.shared = true;
        self
    }

    /// Like [`Self::shared`], but a linearizable tail may return no headers while its log doesn't change.
    /// One proof for all such tails of a Raft group then keeps [`Tailer::age`] low, so idle logs cost
    /// almost nothing.
    pub fn shared_with_proofs(mut self) -> Self {
        self.accepts_proofs = true;
        self.shared()
    }

    /// Reads from this node only. A broken stream is then an error.
    pub fn at(mut self, endpoint: &Endpoint) -> Self {
        self.client = self.client.pinned_to(endpoint);
        self
    }

    /// Sets how long it may take to start. Default: the client's [timeout](Client::timeout).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.client = self.client.with_timeout(timeout);
        self
    }

    /// Makes the tail part of a session. Other reads of the session may be ahead of the tail.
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

    /// Starts to follow the log, and returns when the first header arrives.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Trimmed`](crate::ErrorKind::Trimmed) if the first offset was trimmed
    /// - [`OutOfRange`](crate::ErrorKind::OutOfRange) if it is beyond the end of the log
    /// - [`Deadline`](crate::ErrorKind::Deadline) or [`TooStale`](crate::ErrorKind::TooStale) if
    ///   the consistency could not be met
    pub async fn open(self) -> Result<Tailer> {
        self.open_boxed().await
    }

    fn open_boxed(mut self) -> BoxFuture<'static, Result<Tailer>> {
        Box::pin(async move {
            let interval_ms = u64::try_from(self.header_interval.as_millis()).unwrap_or(u64::MAX);
            let idle = self.header_interval.saturating_mul(MISSED_HEADERS).max(MIN_IDLE);
            let mut gap = None;
            let mut request = wire::TailRequest {
                log: self.log.clone(),
                from: self.start.to_wire(),
                consistency: None,
                incarnation: self.incarnation,
                // 0 would mean the node's default.
                header_interval_ms: interval_ms.max(1),
                filter: self.filter.take().map(KeyFilter::into_wire),
                offsets_only: self.offsets_only,
                packings: packings(self.keep_kafka_batches),
                accepts_proofs: self.accepts_proofs,
            };
            let mut reading = Reading::new(self.session.as_ref(), &self.log, &self.consistency);
            let (feed, header, first) = loop {
                let required = reading.required();
                let requested = Some(required.to_wire());
                let asked = wire::TailRequest { consistency: requested, ..request.clone() };
                let ask = StreamRequest::Tail { request: asked, shared: self.shared };
                let (client, log) = (&self.client, &self.log);
                match Feed::open(client, log, required, &ask, idle, self.resume_timeout).await {
                    Ok(began) => break began,
                    Err(error) => match (self.start, error.first_left(self.on_trimmed)) {
                        (Start::Offset(offset), Some(first)) => {
                            let missed = gap.map_or(offset, |gap: std::ops::Range<u64>| gap.start);
                            gap = Some(missed..first);
                            self.start = Start::Offset(first);
                            request.from = self.start.to_wire();
                        }
                        _ => reading.refused(error).await?,
                    },
                }
            };
            reading.answered(&header);
            let progress =
                ReadProgress::new(self.start.resolve(&header, header.next_offset), self.verify);
            let mut tailer = Tailer {
                header_since: feed.came_after(),
                feed,
                progress,
                request,
                consistency: self.consistency,
                session: self.session,
                shared: self.shared,
                on_trimmed: self.on_trimmed,
                gap,
                reached: Position::from_bytes(header.position.clone()),
                unread_header: Some(header.clone()),
                header,
                failed: None,
                unread_rows: None,
                unread_end: None,
            };
            tailer.receive(first)?;
            Ok(tailer)
        })
    }
}

impl Error {
    /// The first offset from which a tail can continue, if records were trimmed and it may skip them.
    fn first_left(&self, on_trimmed: OnTrimmed) -> Option<u64> {
        let skips = on_trimmed == OnTrimmed::Skip && self.kind() == crate::ErrorKind::Trimmed;
        self.start_offset().filter(|_| skips)
    }
}

/// What a tail does when records that it has not returned yet were trimmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnTrimmed {
    /// It ends with [`Trimmed`](crate::ErrorKind::Trimmed).
    #[default]
    Fail,
    /// It returns a [`TailEvent::Gap`] and continues with the first available record.
    Skip,
}

/// What [`Tailer::next`] returns.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum TailEvent {
    /// The next records.
    Batch(ReadBatch),
    /// How fresh the tail is. A header comes at least once in each
    /// [header interval](Tail::header_interval), also when there are no new records, so you can
    /// tell a quiet log from a lost connection.
    Header(ReadHeader),
    /// The records with these offsets were trimmed before this tail got to them. Only with
    /// [`OnTrimmed::Skip`].
    Gap(std::ops::Range<u64>),
    /// The next records that match [`Tail::filter`], deletions included: at least one.
    Rows(Vec<Row>),
    /// The log has grown, and this is its next offset. Only with [`Tail::offsets_only`].
    Advanced(u64),
}

/// Follows a log; from [`Tail::open`].
///
/// Returns every record once and in order, whatever happens to connections and nodes. To continue
/// after a restart of your program, store [`Self::next_offset`] with your results, and pass it to
/// [`Tail::from_offset`].
pub struct Tailer {
    feed: Feed,
    progress: ReadProgress,
    request: wire::TailRequest,
    shared: bool,
    consistency: Consistency,
    session: Option<Session>,
    header: ReadHeader,
    /// The header was true at this moment or later.
    header_since: Moment,
    /// Position that includes everything received so far.
    reached: Position,
    unread_header: Option<ReadHeader>,
    on_trimmed: OnTrimmed,
    /// A gap that has not been reported yet.
    gap: Option<std::ops::Range<u64>>,
    failed: Option<Error>,
    /// With a filter: rows that have not been returned yet, and the next offset after them.
    unread_rows: Option<(Vec<Row>, u64)>,
    /// Without records: an end of the log that has not been reported yet.
    unread_end: Option<u64>,
}

impl Tailer {
    /// Returns the newest header.
    #[must_use]
    pub fn header(&self) -> &ReadHeader {
        &self.header
    }

    /// Returns the greatest age that this view of the log can have now, or `None` if it is unknown.
    ///
    /// It is the age in the newest header, plus the time that the header may have waited on this
    /// machine until it was read. The header's own `age_ms` applies only to the moment when the
    /// node wrote it.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        if let Some(renewed) = self.renewal().and_then(Renewal::age) {
            return Some(renewed);
        }
        let stated = Duration::from_millis(self.header.age_ms?);
        Some(stated.saturating_add(self.header_since.until(&Moment::now())))
    }

    /// Returns what renews the newest header, if the tail has gone [quiet](Tail::shared_with_proofs) with it.
    #[must_use]
    pub fn renewal(&self) -> Option<&Renewal> {
        self.feed.renewal()
    }

    /// Returns the offset of the next record, where a later tail can continue. `None` if the tail
    /// started at a timestamp and there was no record yet.
    #[must_use]
    pub fn next_offset(&self) -> Option<u64> {
        self.progress.next_offset()
    }

    /// Returns a bookmark that includes the newest header and every record returned so far.
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        let next_offset = self.header.next_offset.max(self.next_offset().unwrap_or(0));
        Bookmark { incarnation: self.header.incarnation, next_offset }
    }

    /// Returns the node that sends the records at the moment.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        self.feed.endpoint()
    }

    /// Returns whether the tail is on a [shared](Tail::shared) stream at the moment.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.feed.is_shared()
    }

    /// Waits for the next records or the next header.
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// All errors are final, and later calls return the same error:
    /// - [`Trimmed`](crate::ErrorKind::Trimmed) if records were trimmed before this tail got to
    ///   them, and [`Tail::on_trimmed`] is not [`OnTrimmed::Skip`]
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound) or
    ///   [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log was deleted
    /// - another kind if the stream broke and could not be resumed in time ([`Tail::resume_timeout`])
    pub async fn next(&mut self) -> Result<TailEvent> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let event = self.step().await;
        if let Err(error) = &event {
            self.failed = Some(error.clone());
        }
        event
    }

    async fn step(&mut self) -> Result<TailEvent> {
        loop {
            if let Some(header) = self.unread_header.take() {
                return Ok(TailEvent::Header(header));
            }
            if let Some(gap) = self.gap.take() {
                return Ok(TailEvent::Gap(gap));
            }
            if let Some((rows, next_offset)) = self.unread_rows.take() {
                self.progress.skip_to(next_offset);
                self.feed.progressed();
                return Ok(TailEvent::Rows(rows));
            }
            if let Some(end) = self.unread_end.take() {
                self.progress.skip_to(end);
                self.feed.progressed();
                return Ok(TailEvent::Advanced(end));
            }
            match self.progress.pop() {
                Ok(Some(batch)) => {
                    self.feed.progressed();
                    return Ok(TailEvent::Batch(batch));
                }
                Ok(None) => {}
                Err(error) => self.feed.broke(error.at(self.feed.endpoint().as_str()))?,
            }
            let Self { feed, progress, request, shared, consistency, header, reached, .. } = self;
            let resume = || {
                let mut request = request.clone();
                if let Some(next) = progress.next_offset() {
                    request.from = Start::Offset(next).to_wire();
                }
                if progress.needs_plain() {
                    request.packings.clear();
                }
                // Never go back to an earlier state.
                let required = consistency.clone().at_least(reached.clone());
                request.consistency = Some(required.to_wire());
                request.incarnation = Some(header.incarnation);
                StreamRequest::Tail { request, shared: *shared }
            };
            match feed.next(resume).await {
                Err(error) => match error.first_left(self.on_trimmed) {
                    Some(first) => self.gap = Some(self.progress.skip_to(first)),
                    None => return Err(error),
                },
                Ok(Some(message)) => {
                    self.note(&message);
                    self.receive(message)?;
                }
                Ok(None) => {
                    let error = Error::broken(crate::Effect::None, "the node ended the tail");
                    feed.broke(error.at(feed.endpoint().as_str()))?;
                }
            }
        }
    }

    /// Queues the records of a message.
    fn receive(&mut self, message: ReadResponse) -> Result<()> {
        if self.request.filter.is_none() && !self.request.offsets_only {
            self.progress.push(message.batches);
            return Ok(());
        }
        let Some(filtered_to) = message.filtered_to else {
            let message = match self.request.offsets_only {
                true => "the node sends records: `offsets_only` needs version 0.8.0 on all nodes",
                false => "the node ignored the filter: tables need version 0.8.0 on all nodes",
            };
            let error = Error::of(crate::ErrorKind::Unsupported, message);
            return Err(error.at(self.feed.endpoint().as_str()));
        };
        let next = self.progress.next_offset().unwrap_or(0);
        if self.request.offsets_only {
            self.unread_end = (filtered_to > next).then_some(filtered_to);
            return Ok(());
        }
        let mut rows = Row::all_from_wire(message.rows)?;
        rows.retain(|row| row.offset >= next);
        if !rows.is_empty() {
            self.unread_rows = Some((rows, filtered_to));
        } else if self.progress.next_offset().is_some() {
            // A tail from a time in the future resumes by that time, until it has had a record.
            self.progress.skip_to(filtered_to.max(next));
        }
        Ok(())
    }

    /// Remembers the header or the position of a message before its records are returned: from then
    /// on, the session has seen them.
    fn note(&mut self, message: &ReadResponse) {
        let (log, session) = (&self.request.log, self.session.as_ref());
        match &message.header {
            Some(header) => {
                if let Some(session) = session {
                    session.saw(log, header);
                }
                self.reached = Position::from_bytes(header.position.clone());
                self.header_since = self.feed.came_after();
                self.header = header.clone();
                self.unread_header = Some(header.clone());
            }
            None if !message.position.is_empty() => {
                self.reached = Position::from_bytes(message.position.clone());
                if let Some(session) = session {
                    let at = (message.applied_index, self.reached.clone());
                    session.reached(log, &self.header, at);
                }
            }
            None => {}
        }
    }
}
