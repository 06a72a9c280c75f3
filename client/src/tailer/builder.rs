//! The settings of a tail, and opening it.

use std::time::Duration;

use futures::future::BoxFuture;
use quorate_proto::v1 as wire;

use super::{HEADER_INTERVAL, OnTrimmed, RESUME_TIMEOUT, Tailer};
#[cfg(doc)]
use crate::{ReadBatch, TailEvent};
use crate::{
    client::Client,
    consistency::Consistency,
    errors::Result,
    feed::{Feed, StreamRequest},
    position::Position,
    read_progress::{ReadProgress, Start, readable},
    session::{Reading, Session},
    stored::packings,
    table::KeyFilter,
    transport::Endpoint,
};

/// A stream counts as broken when this many headers in a row are missing...
const MISSED_HEADERS: u32 = 4;

/// ...but not sooner than this, because a node may be busy for a while.
const MIN_IDLE: Duration = Duration::from_secs(3);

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
    /// `None`: if the log is a partition of a compacted topic.
    compacted: Option<bool>,
}

impl Client {
    /// Follows a log: returns records as they are appended. A topic with several partitions is refused, also
    /// if it gains them later: use
    /// [`Topics::tail`](crate::topic::Topics::tail).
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
            compacted: None,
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

    /// Also returns the records that compaction has kept below the start of a table's log, if the tail starts there or
    /// falls behind. Their offsets have gaps. It can't be combined with a [filter](Self::filter), and is otherwise the
    /// default for a compacted topic.
    pub fn compacted(mut self) -> Self {
        self.compacted = Some(true);
        self
    }

    /// Leaves out a topic's compacted records, so that the offsets have no gaps.
    pub fn uncompacted(mut self) -> Self {
        self.compacted = Some(false);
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
    /// client can have 16,384 shared tails at each node. If the node has to relay the tail, the
    /// tail gets a stream of its own.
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
                compacted: self.compacted == Some(true),
            };
            let may_add_compacted =
                self.compacted.is_none() && request.filter.is_none() && !request.offsets_only;
            let mut reading = Reading::new(self.session.as_ref(), &self.log, &self.consistency);
            let (feed, header, first) = loop {
                let required = reading.required();
                let requested = Some(required.to_wire());
                let asked = wire::TailRequest { consistency: requested, ..request.clone() };
                let ask = StreamRequest::Tail { request: asked, shared: self.shared };
                let client = &self.client;
                let log = &self.log;
                let opened =
                    Feed::open(client, log, required, &ask, idle, self.resume_timeout).await;
                let compacts = match &opened {
                    Ok((_, header, _)) => header.compacts,
                    Err(error) => error.is_about_compacted(),
                };
                if compacts && may_add_compacted && !request.compacted {
                    request.compacted = true;
                    continue;
                }
                match opened {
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
            self.client.check_whole(&self.log, &header)?;
            let start =
                self.start.resolve(&readable(&header, request.compacted), header.next_offset);
            let progress =
                ReadProgress::new(start, self.verify).compacted(request.compacted, &header);
            let mut tailer = Tailer {
                header_since: feed.came_after(),
                feed,
                client: self.client.detached(),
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
