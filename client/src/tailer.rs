//! Following a log: existing records first, then new ones. Continues after broken streams, without gaps or duplicates.

mod builder;

use std::time::Duration;

use quorate_proto::v1::{self as wire, ReadHeader, ReadResponse};

pub use self::builder::Tail;
use crate::{
    bookmark::Bookmark,
    client::Client,
    consistency::Consistency,
    errors::{Error, Result},
    feed::{Feed, StreamRequest},
    logs::present,
    position::Position,
    read_progress::{ReadProgress, Start},
    runtime::Moment,
    session::Session,
    shared_tails::Renewal,
    stored::ReadBatch,
    table::Row,
    transport::Endpoint,
};

/// Default of [`Tail::header_interval`].
pub(crate) const HEADER_INTERVAL: Duration = Duration::from_secs(1);

/// Default of [`Tail::resume_timeout`].
pub(crate) const RESUME_TIMEOUT: Duration = Duration::from_secs(60);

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
    client: Client,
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
                    if let Some(header) = &message.header {
                        self.client.check_whole(&self.request.log, header)?;
                    }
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
            self.progress.push(message);
            return Ok(());
        }
        let filtered_to = present(message.filtered_to, "filtered_to");
        let filtered_to = filtered_to.map_err(|error| error.at(self.feed.endpoint().as_str()))?;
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
