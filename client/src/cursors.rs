//! Cursors: named positions in a log. [`Client::consume`](crate::Client::consume) uses them for you; these
//! are the single calls.

mod manage;

use std::{ops::Range, time::Duration};

use bytes::Bytes;
use quorate_proto::v1 as wire;

pub use quorate_proto::v1::{CursorClaim, CursorInfo, CursorJobs};

use crate::{
    append::{AppendPart, Appended, Receipt},
    client::Client,
    errors::{Error, Result},
    position::Position,
};

/// How a cursor's records are delivered to workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CursorMode {
    /// One worker at a time gets everything, in order.
    #[default]
    Ordered,
    /// Many workers divide the records among them.
    Shared,
}

impl CursorMode {
    fn to_wire(self) -> i32 {
        match self {
            Self::Ordered => wire::CursorMode::Ordered.into(),
            Self::Shared => wire::CursorMode::Shared.into(),
        }
    }

    /// The mode in [`CursorInfo::mode`].
    #[must_use]
    pub fn of(cursor: &CursorInfo) -> Self {
        match cursor.mode() {
            wire::CursorMode::Shared => Self::Shared,
            wire::CursorMode::Unspecified | wire::CursorMode::Ordered => Self::Ordered,
        }
    }
}

/// A point in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CursorPlace {
    /// The oldest record that the log has.
    #[default]
    Oldest,
    /// After the newest record.
    End,
    /// This offset.
    Offset(u64),
}

impl CursorPlace {
    fn to_wire(self) -> wire::CursorPlace {
        use wire::cursor_place::Place;
        let place = match self {
            Self::Oldest => Place::Oldest(true),
            Self::End => Place::End(true),
            Self::Offset(offset) => Place::Offset(offset),
        };
        wire::CursorPlace { place: Some(place) }
    }
}

/// How much a cursor holds back from its log's [retention](crate::Retention). With no limit set, it holds nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CursorHold {
    /// It keeps records as long as the batches from the cursor on have at most this size.
    pub max_bytes: Option<u64>,
    /// It keeps records as long as they are younger than this.
    pub max_age: Option<Duration>,
}

/// A change of a cursor. What it doesn't name stays as it is.
#[derive(Clone, Debug, Default)]
pub struct CursorChange {
    /// The mode of a new cursor. An existing one must have the same.
    pub mode: CursorMode,
    /// Where to move the cursor. A move revokes all claims.
    pub to: Option<CursorPlace>,
    /// The limits to set in its hold. Without any limit, and without `unset`, it removes the hold.
    pub hold: Option<CursorHold>,
    /// The limits to remove from its hold.
    pub unset: Vec<crate::LimitKind>,
}

/// How to claim records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimOptions {
    /// Chosen by the worker. A retry with the same id gets the same claim.
    pub attempt: [u8; 16],
    /// A human-readable name for the worker. At most 64 bytes.
    pub worker: String,
    /// How long the claim is protected from takeover.
    pub lease: Duration,
    /// Maximum number of records, for a shared cursor.
    pub max_records: u32,
    /// Create the cursor if there is none.
    pub create: Option<(CursorMode, CursorPlace)>,
}

impl Default for ClaimOptions {
    fn default() -> Self {
        Self {
            attempt: *uuid::Uuid::new_v4().as_bytes(),
            worker: String::new(),
            lease: Duration::from_secs(30),
            max_records: 1000,
            create: None,
        }
    }
}

/// Records that a worker has claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handed {
    /// The first.
    pub from_offset: u64,
    /// One more than the last. `None`: everything from `from_offset` on, including future records.
    pub to_offset: Option<u64>,
    /// How often they were delivered, including this time.
    pub deliveries: u32,
}

/// Records that were trimmed, explicitly or by retention, before they were acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missed {
    /// Their offsets. Others in between may have been acknowledged.
    pub offsets: Range<u64>,
    /// Their number.
    pub records: u64,
}

impl Missed {
    /// Combines two reports into one.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let from = self.offsets.start.min(other.offsets.start);
        let to = self.offsets.end.max(other.offsets.end);
        Self { offsets: from..to, records: (self.records + other.records).min(to - from) }
    }
}

/// The answer to [`Client::claim`].
#[derive(Clone, Debug)]
pub struct Claimed {
    /// `None`: there is nothing for this worker now.
    pub claim: Option<u64>,
    /// What to work on.
    pub handed: Vec<Handed>,
    /// The worker that holds this cursor's records, if this worker gets none.
    pub holder: Option<String>,
    /// Even without new records, there may be something after this time.
    pub retry_after: Option<Duration>,
    /// New records for this cursor will begin at this offset.
    pub next_offset: u64,
    /// The state that was last stored with an acknowledgement.
    pub state: Bytes,
    /// Records that were trimmed before any worker processed them.
    pub missed: Option<Missed>,
    /// The log's incarnation.
    pub incarnation: u64,
    /// Pass it to the reads of these records.
    pub position: Position,
}

/// What the cluster says next to a [`Claimed`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClaimNotes {
    /// The worker gets nothing although there are new records, because the shared cursor is at one of its limits.
    pub is_full: bool,
    /// The log is partition 0 of a topic with so many partitions. Otherwise 0.
    pub partitions: u32,
    /// The cursor passes over compacted records, which [`Client::claim_compacted`] would deliver.
    pub skips_compacted: bool,
}

/// What a worker has done with its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The log.
    pub log: String,
    /// The cursor.
    pub cursor: String,
    /// [`Claimed::claim`].
    pub claim: u64,
    /// [`Claimed::incarnation`]. Without it, the claim may be mistaken for a claim on a recreated log.
    pub incarnation: Option<u64>,
    /// Done. For an ordered cursor, everything up to the last end.
    pub done: Vec<Range<u64>>,
    /// Given back, to be delivered again.
    pub back: Vec<Range<u64>>,
    /// Give back everything that is left, and end the claim.
    pub release: bool,
    /// Delay before the records in `back` are delivered again.
    pub delay: Duration,
    /// Renews the lease.
    pub lease: Option<Duration>,
    /// Kept with the cursor and returned with each claim, for example a position in another source. At
    /// most 4 KiB.
    pub state: Option<Bytes>,
}

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Acknowledgement {
    pub(crate) fn to_wire(&self) -> wire::Acknowledgement {
        let spans = |spans: &[Range<u64>]| {
            let span = |span: &Range<u64>| wire::OffsetSpan {
                from_offset: span.start,
                to_offset: span.end,
            };
            spans.iter().map(span).collect()
        };
        wire::Acknowledgement {
            log: self.log.clone(),
            cursor: self.cursor.clone(),
            incarnation: self.incarnation,
            claim: self.claim,
            done: spans(&self.done),
            back: spans(&self.back),
            release: self.release,
            delay_ms: ms(self.delay),
            lease_ms: self.lease.map(ms),
            state: self.state.clone(),
            untried_from: None,
            untried: false,
            dead_letter_log: String::new(),
        }
    }
}

impl Client {
    /// Claims the next records of a cursor. They don't come with the answer: read them from any replica.
    ///
    /// # Errors
    /// - [`CursorNotFound`](crate::ErrorKind::CursorNotFound) if there is no such cursor, and
    ///   [`ClaimOptions::create`] is not set
    pub async fn claim(&self, log: &str, cursor: &str, options: &ClaimOptions) -> Result<Claimed> {
        self.claim_limited(log, cursor, options, 0).await
    }

    /// Like [`Self::claim`], for a worker that moves a record to a dead-letter log after `max_deliveries` (0: never).
    /// On a shared cursor, a record is alone in its last claim, so it can't fail because of another one.
    ///
    /// # Errors
    /// The same as [`Self::claim`].
    pub async fn claim_limited(
        &self,
        log: &str,
        cursor: &str,
        options: &ClaimOptions,
        max_deliveries: u32,
    ) -> Result<Claimed> {
        Ok(self.claim_with_notes(log, cursor, options, max_deliveries).await?.0)
    }

    /// Like [`Self::claim_limited`], and also returns the cluster's notes.
    ///
    /// # Errors
    /// The same as [`Self::claim`].
    pub async fn claim_with_notes(
        &self,
        log: &str,
        cursor: &str,
        options: &ClaimOptions,
        max_deliveries: u32,
    ) -> Result<(Claimed, ClaimNotes)> {
        self.claim_records(log, cursor, options, max_deliveries, false).await
    }

    /// Like [`Self::claim_with_notes`], for an ordered cursor whose worker reads with
    /// [`Tail::compacted`](crate::Tail::compacted). The cursor then misses no record that compaction has kept.
    ///
    /// # Errors
    /// The same as [`Self::claim`].
    pub async fn claim_compacted(
        &self,
        log: &str,
        cursor: &str,
        options: &ClaimOptions,
    ) -> Result<(Claimed, ClaimNotes)> {
        self.claim_records(log, cursor, options, 0, true).await
    }

    async fn claim_records(
        &self,
        log: &str,
        cursor: &str,
        options: &ClaimOptions,
        max_deliveries: u32,
        compacted: bool,
    ) -> Result<(Claimed, ClaimNotes)> {
        let create = options.create.map(|(mode, start)| wire::NewCursor {
            mode: mode.to_wire(),
            start: Some(start.to_wire()),
        });
        let request = wire::ClaimRequest {
            log: log.to_owned(),
            cursor: cursor.to_owned(),
            incarnation: None,
            attempt: options.attempt.to_vec().into(),
            worker: options.worker.clone(),
            lease_ms: ms(options.lease).max(1),
            max_records: options.max_records.max(1),
            create,
            max_deliveries,
            compacted,
        };
        let (answer, endpoint) = self.send_claim(log, request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        let handed = answer.handed.iter().map(|span| Handed {
            from_offset: span.from_offset,
            to_offset: span.to_offset,
            deliveries: span.deliveries,
        });
        if answer.partitions > 1 && quorate_proto::reserved::is_consumer(cursor) {
            self.note(
                log,
                "consume",
                crate::NoticeKind::OnePartition { partitions: answer.partitions },
            );
        }
        if answer.skips_compacted {
            self.note(log, "consume", crate::NoticeKind::SkipsCompacted);
        }
        let notes = ClaimNotes {
            is_full: answer.full,
            partitions: answer.partitions,
            skips_compacted: answer.skips_compacted,
        };
        let claimed = Claimed {
            claim: answer.claim,
            handed: handed.collect(),
            holder: Some(answer.holder).filter(|holder| !holder.is_empty()),
            retry_after: answer.retry_after_ms.map(Duration::from_millis),
            next_offset: answer.next_offset,
            state: answer.state,
            missed: answer.missed.map(|missed| Missed {
                offsets: missed.from_offset..missed.to_offset,
                records: missed.records,
            }),
            incarnation: answer.incarnation,
            position: Position::from_bytes(answer.position),
        };
        Ok((claimed, notes))
    }

    /// Acknowledges records, gives them back, or renews a lease. Returns the offset below which
    /// everything is acknowledged. It is idempotent.
    ///
    /// # Errors
    /// [`ClaimLost`](crate::ErrorKind::ClaimLost) if another worker has taken over.
    pub async fn acknowledge(&self, acknowledgement: &Acknowledgement) -> Result<u64> {
        self.acknowledge_untried(acknowledgement, None).await
    }

    /// Like [`Self::acknowledge`]. With `untried_from`, the acknowledgement may only release its claim, and the
    /// claim does not count as a delivery of the records from that offset on.
    ///
    /// # Errors
    /// The same as [`Self::acknowledge`].
    pub async fn acknowledge_untried(
        &self,
        acknowledgement: &Acknowledgement,
        untried_from: Option<u64>,
    ) -> Result<u64> {
        self.send_acknowledgement(wire::Acknowledgement {
            untried_from,
            ..acknowledgement.to_wire()
        })
        .await
    }

    /// Like [`Self::acknowledge`], but the claim does not count as a delivery of the records in `back`.
    ///
    /// # Errors
    /// The same as [`Self::acknowledge`].
    pub async fn acknowledge_postponed(&self, acknowledgement: &Acknowledgement) -> Result<u64> {
        self.send_acknowledgement(wire::Acknowledgement {
            untried: true,
            ..acknowledgement.to_wire()
        })
        .await
    }

    pub(crate) async fn send_acknowledgement(&self, sent: wire::Acknowledgement) -> Result<u64> {
        let log = &sent.log.clone();
        let request = wire::AcknowledgeRequest { acknowledgement: Some(sent) };
        let (answer, endpoint) = self.call_leader(log, &request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        Ok(answer.cursor_offset)
    }

    /// Appends and acknowledges in one atomic step: a worker that has lost its claim appends nothing. All logs must
    /// be in one group; see [`Self::append_multi`].
    ///
    /// Give every part a [producer](crate::AppendOptions::producer): then the call is retried after a
    /// lost answer, and a duplicate has no effect.
    ///
    /// # Errors
    /// The same as [`Self::append_multi`], and:
    /// - [`ClaimLost`](crate::ErrorKind::ClaimLost) if another worker has taken over
    /// - [`AlreadyAcknowledged`](crate::ErrorKind::AlreadyAcknowledged) if the records were acknowledged
    ///   before, probably by an earlier attempt
    pub async fn append_and_acknowledge(
        &self,
        parts: Vec<AppendPart>,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Vec<Appended>> {
        let acks = acknowledgements.iter().map(Acknowledgement::to_wire).collect();
        Ok(self.append_step(parts, acks, false).await?.0)
    }

    /// Like [`Self::append_and_acknowledge`], and also returns which voters have the records on disk.
    ///
    /// # Errors
    /// The same as [`Self::append_and_acknowledge`].
    pub async fn append_and_acknowledge_with_receipt(
        &self,
        parts: Vec<AppendPart>,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(Vec<Appended>, Receipt)> {
        let acks = acknowledgements.iter().map(Acknowledgement::to_wire).collect();
        self.append_step(parts, acks, true).await
    }
}

impl Error {
    /// Whether another worker has taken over a claim's records.
    pub(crate) fn is_lost_claim(&self) -> bool {
        self.kind() == crate::ErrorKind::ClaimLost
    }
}
