//! Following a table: a scan, then a filtered tail from the scan's offset. If either can't continue,
//! another scan is compared with what the caller has.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    time::Duration,
};

use bytes::Bytes;
use quorate_proto::v1::ReadHeader;

use super::{KeyFilter, Row, Scanner, Table};
use crate::{
    bookmark::Bookmark,
    call,
    consistency::Consistency,
    errors::{Effect, Error, ErrorKind, Result},
    runtime::{self, Instant, Moment},
    tailer::{HEADER_INTERVAL, RESUME_TIMEOUT, TailEvent, Tailer},
};

/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Describes how to follow a table; from [`Table::follow`]. [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is followed before `open`"]
pub struct Follow {
    table: Table,
    prefix: Bytes,
    consistency: Consistency,
    header_interval: Duration,
    resume_timeout: Option<Duration>,
}

impl Table {
    /// Returns all rows whose keys start with `prefix`, and then each change to them.
    ///
    /// ```no_run
    /// # use quorate_client::table::{FollowEvent, Table};
    /// # async fn follow(settings: Table) -> Result<(), quorate_client::Error> {
    /// let mut copy = std::collections::BTreeMap::new();
    /// let mut follower = settings.follow("eu/").open().await?;
    /// loop {
    ///     match follower.next().await? {
    ///         FollowEvent::Put(row) => drop(copy.insert(row.key, row.value)),
    ///         FollowEvent::Deleted { key, .. } => drop(copy.remove(&key)),
    ///         FollowEvent::Synced(_) => println!("complete, with {} rows", copy.len()),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    pub fn follow(&self, prefix: impl Into<Bytes>) -> Follow {
        Follow {
            table: self.clone(),
            prefix: prefix.into(),
            consistency: self.default_consistency(),
            header_interval: HEADER_INTERVAL,
            resume_timeout: Some(RESUME_TIMEOUT),
        }
    }
}

impl Follow {
    /// Sets how fresh the scans and the headers must be. The default is that of a
    /// [scan](super::Scan::consistency).
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Sets the longest time between two headers, also while nothing changes. Default: 1 s.
    pub fn header_interval(mut self, interval: Duration) -> Self {
        self.header_interval = interval;
        self
    }

    /// Sets how long to try to continue after a failure before [`Follower::next`] returns an error.
    /// `None`: without a limit. Default: 60 s.
    pub fn resume_timeout(mut self, resume_timeout: Option<Duration>) -> Self {
        self.resume_timeout = resume_timeout;
        self
    }

    /// Starts to follow the table, and returns when the first scan has begun.
    ///
    /// # Errors
    /// The same as [`Table::get`].
    pub async fn open(mut self) -> Result<Follower> {
        let (scanner, proof) = self.scan(self.consistency.clone()).await?;
        self.table.incarnation = Some(proof.header.incarnation);
        Ok(Follower {
            follow: self,
            header: proof.header.clone(),
            reached: scanner.bookmark(),
            stage: Stage::Scanning(Box::new((scanner, proof))),
            known: HashMap::new(),
            scans: 0,
            events: VecDeque::new(),
            next_offset: None,
            proofs: VecDeque::new(),
            proven: None,
            failing_since: None,
        })
    }

    async fn scan(&self, consistency: Consistency) -> Result<(Scanner, Proof)> {
        let at = Moment::now();
        let scan = self.table.scan().prefix(self.prefix.clone());
        let scanner = scan.consistency(consistency).open().await?;
        let header = scanner.header().clone();
        Ok((scanner, Proof { age: header.age_ms.map(Duration::from_millis), header, at }))
    }

    async fn tail(&self, from: Bookmark) -> Result<Tailer> {
        let mut tail = self.table.client.tail(self.table.name());
        if let Some(session) = &self.table.session {
            tail = tail.within(session);
        }
        tail.filter(KeyFilter::prefix(self.prefix.clone()))
            .from_offset(from.next_offset)
            .incarnation(from.incarnation)
            .consistency(self.consistency.clone().bookmark(from))
            .header_interval(self.header_interval)
            .resume_timeout(self.resume_timeout)
            .open()
            .await
    }
}

/// What [`Follower::next`] returns.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum FollowEvent {
    /// The key has this row.
    Put(Row),
    /// The key had a row, which was deleted.
    Deleted {
        /// The key.
        key: Bytes,
        /// The offset of the deletion. `None` if a scan found that the row is gone.
        offset: Option<u64>,
    },
    /// A scan is complete: the events so far give the table as of the header's `next_offset`.
    /// Changes follow in the order of their offsets.
    Synced(ReadHeader),
    /// Changes were trimmed before the follower got to them, or a scan broke. The differences to a
    /// new scan follow, and then [`Self::Synced`]. Until then, the events give a mix of two states.
    Rescan,
    /// How fresh the replica is, as in [`TailEvent::Header`]. See [`Follower::age`].
    Header(ReadHeader),
}

/// A header and its age at a moment. It holds for whatever has the changes below its `next_offset`.
#[derive(Clone, Debug)]
pub(super) struct Proof {
    pub(super) header: ReadHeader,
    age: Option<Duration>,
    at: Moment,
}

impl Proof {
    pub(super) fn age(&self) -> Option<Duration> {
        Some(self.age?.saturating_add(self.at.until(&Moment::now())))
    }
}

enum Stage {
    NeedsScan,
    Scanning(Box<(Scanner, Proof)>),
    NeedsTail,
    Tailing(Box<Tailer>),
    Failed(Error),
}

/// Follows a table; from [`Follow::open`]. It keeps each key and its offset in memory, but no
/// values.
pub struct Follower {
    follow: Follow,
    stage: Stage,
    /// For each row of the events so far: its offset, and the last scan that it was seen in or after.
    known: HashMap<Bytes, (u64, u64)>,
    /// The number of the current scan.
    scans: u64,
    /// Events to return, each with the value of `next_offset` after it.
    events: VecDeque<(FollowEvent, Option<u64>)>,
    next_offset: Option<u64>,
    /// No event is from a later state. The follower never goes back from here.
    reached: Bookmark,
    header: ReadHeader,
    /// Proofs that `next_offset` has not reached, oldest first.
    proofs: VecDeque<Proof>,
    proven: Option<Proof>,
    failing_since: Option<Instant>,
}

impl Follower {
    /// Returns the newest header.
    #[must_use]
    pub fn header(&self) -> &ReadHeader {
        &self.header
    }

    /// Returns the offset as of which the events so far give the table. `None` during a scan.
    #[must_use]
    pub fn next_offset(&self) -> Option<u64> {
        self.next_offset
    }

    /// Returns the greatest age that the result of the events so far can have, if it is known.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.proven.as_ref()?.age()
    }

    /// Waits for the next event. This method is cancel safe.
    ///
    /// # Errors
    /// All errors are final, and later calls return the same error:
    /// - [`LogNotFound`](ErrorKind::LogNotFound) or [`LogRecreated`](ErrorKind::LogRecreated) if
    ///   the table was deleted
    /// - another kind if the follower could not continue in time ([`Follow::resume_timeout`])
    pub async fn next(&mut self) -> Result<FollowEvent> {
        loop {
            if let Some((event, next_offset)) = self.events.pop_front() {
                self.next_offset = next_offset;
                let holds = |proof: &Proof| Some(proof.header.next_offset) <= next_offset;
                while self.proofs.front().is_some_and(holds) {
                    self.proven = self.proofs.pop_front();
                }
                return Ok(event);
            }
            if let Stage::Failed(error) = &self.stage {
                return Err(error.clone());
            }
            if let Err(error) = self.step().await {
                self.recover(error);
            }
        }
    }

    /// Takes the newest proof that holds for the events so far.
    pub(super) fn take_proof(&mut self) -> Option<Proof> {
        self.proven.take()
    }

    /// Hides the changes after the first scan from the table's session.
    pub(super) fn leave_session(&mut self) {
        self.follow.table.session = None;
    }

    /// Continues with this consistency, on a new tail if there is one.
    pub(super) fn reconnect(&mut self, consistency: Consistency) {
        self.follow.consistency = consistency;
        if matches!(self.stage, Stage::Tailing(_)) {
            self.stage = Stage::NeedsTail;
        }
    }

    async fn step(&mut self) -> Result<()> {
        if self.failing_since.is_some() && matches!(self.stage, Stage::NeedsScan | Stage::NeedsTail)
        {
            runtime::sleep(RETRY_PAUSE).await;
        }
        match &mut self.stage {
            Stage::NeedsScan => {
                let consistency = self.follow.consistency.clone().bookmark(self.reached);
                let (scanner, proof) = self.follow.scan(consistency).await?;
                // Possible with `OnUnmet::ServeAndMark`.
                if proof.header.next_offset < self.reached.next_offset {
                    return Err(Error::broken(Effect::None, "the replica is behind the follower"));
                }
                (self.header, self.reached) = (proof.header.clone(), scanner.bookmark());
                self.scans += 1;
                self.stage = Stage::Scanning(Box::new((scanner, proof)));
            }
            Stage::Scanning(scanning) => match scanning.0.next_rows().await? {
                Some(rows) => rows.into_iter().for_each(|row| self.found(row, None)),
                None => {
                    self.proofs.push_back(scanning.1.clone());
                    self.finish_scan();
                }
            },
            Stage::NeedsTail => {
                self.stage = Stage::Tailing(Box::new(self.follow.tail(self.reached).await?));
                self.failing_since = None;
            }
            Stage::Tailing(tailer) => {
                let event = tailer.next().await?;
                let (at, age, end) = (Moment::now(), tailer.age(), tailer.next_offset());
                self.reached.next_offset = end.expect("the tail started at an offset");
                match event {
                    TailEvent::Rows(rows) => {
                        for row in rows {
                            let next_offset = row.offset + 1;
                            self.found(row, Some(next_offset));
                        }
                        if let Some((_, next_offset)) = self.events.back_mut() {
                            *next_offset = end;
                        }
                    }
                    TailEvent::Header(header) => {
                        self.header = header.clone();
                        self.proofs.push_back(Proof { header: header.clone(), age, at });
                        self.events.push_back((FollowEvent::Header(header), end));
                    }
                    TailEvent::Batch(_) | TailEvent::Gap(_) | TailEvent::Advanced(_) => {
                        unreachable!("the tail has a filter, and fails instead of skipping records")
                    }
                }
            }
            Stage::Failed(_) => unreachable!("a follower that has failed takes no steps"),
        }
        Ok(())
    }

    /// Queues the event for a row, unless it changes nothing.
    fn found(&mut self, row: Row, next_offset: Option<u64>) {
        if row.deleted {
            if self.known.remove(&row.key).is_some() {
                let event = FollowEvent::Deleted { key: row.key, offset: Some(row.offset) };
                self.events.push_back((event, next_offset));
            }
            return;
        }
        let seen = (row.offset, self.scans);
        let before = match self.known.get_mut(&row.key) {
            Some(known) => Some(std::mem::replace(known, seen)),
            // A copy, or the key would keep its whole message in memory.
            None => self.known.insert(Bytes::copy_from_slice(&row.key), seen),
        };
        if before.is_none_or(|(offset, _)| offset != row.offset) {
            self.failing_since = None;
            self.events.push_back((FollowEvent::Put(row), next_offset));
        }
    }

    fn finish_scan(&mut self) {
        let scans = self.scans;
        let gone = self.known.extract_if(|_, (_, scan)| *scan != scans);
        let mut gone: Vec<_> = gone.map(|(key, _)| key).collect();
        gone.sort_unstable();
        let deleted = |key| (FollowEvent::Deleted { key, offset: None }, None);
        self.events.extend(gone.into_iter().map(deleted));
        let synced = FollowEvent::Synced(self.header.clone());
        self.events.push_back((synced, Some(self.reached.next_offset)));
        (self.stage, self.failing_since) = (Stage::NeedsTail, None);
    }

    /// Chooses the stage after a failure.
    fn recover(&mut self, error: Error) {
        let Follow { table, consistency, resume_timeout, .. } = &self.follow;
        let since = self.failing_since.get_or_insert_with(runtime::now).elapsed();
        let trimmed = error.kind() == ErrorKind::Trimmed;
        let passing = matches!(error.kind(), ErrorKind::Deadline | ErrorKind::OutOfRange)
            || error.is_retryable() && !call::is_final(consistency, &error);
        // A tail has already tried for as long as it may.
        let may_retry = !matches!(self.stage, Stage::Tailing(_))
            && table.client.pinned().is_none()
            && resume_timeout.is_none_or(|limit| since < limit);
        if !(trimmed || passing && may_retry) {
            self.stage = Stage::Failed(error);
            return;
        }
        tracing::debug!(table = table.name(), %error, "a follower tries again");
        if trimmed || matches!(self.stage, Stage::Scanning(_)) {
            self.proofs.clear();
            self.events.push_back((FollowEvent::Rescan, None));
            self.stage = Stage::NeedsScan;
        }
    }
}

impl fmt::Debug for Follower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follower").field("next_offset", &self.next_offset).finish_non_exhaustive()
    }
}
