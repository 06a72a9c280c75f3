//! What workers send to a cursor, and what it answers.

use bytes::Bytes;

use super::{Handed, Missed, Mode, Offset, Span};
use crate::types::LogName;

/// What a worker asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// See [`super::Claim::attempt`].
    pub attempt: [u8; 16],
    /// See [`super::Claim::worker`].
    pub worker: Box<str>,
    /// How long no other worker may take over.
    pub lease_ms: u64,
    /// Shared: most records.
    pub max_records: u32,
    /// Shared: the maximum number of deliveries of a record.
    pub max_deliveries: Option<u32>,
    /// Ordered: the worker also reads compacted records.
    pub compacted: bool,
    /// The cursor is made with this if there is none.
    pub create: Option<(Mode, Start)>,
}

/// Where a new cursor begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// At the oldest record.
    Oldest,
    /// After the newest record.
    End,
    At(Offset),
}

/// The answer to a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    pub mode: Mode,
    /// `None`: there is nothing for this worker now.
    pub claim: Option<u64>,
    /// What it has to do.
    pub handed: Vec<Handed>,
    /// The worker that holds it instead, if any.
    pub holder: Option<Box<str>>,
    /// Without new records, there will be something at the earliest after this time.
    pub retry_ms: Option<u64>,
    /// New records will begin here.
    pub next: Offset,
    /// See [`super::Cursor::state`].
    pub state: Bytes,
    /// See [`super::Cursor::missed`].
    pub missed: Option<Missed>,
    /// The log is the first of so many partitions. Otherwise 0.
    pub partitions: u32,
    /// The cursor has passed over compacted records that [`Ask::compacted`] would deliver.
    pub skips_compacted: bool,
}

/// What a worker has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ack {
    pub claim: u64,
    /// Done. For an ordered cursor, everything up to the last end.
    pub done: Vec<Span>,
    /// Given back: others may have it after the delay.
    pub back: Vec<Span>,
    /// The claim does not count as a delivery of the records in `back`.
    pub untried: bool,
    /// Gives back all that is left, and ends the claim.
    pub release: bool,
    /// Before what is given back is handed out again.
    pub delay_ms: u64,
    /// Renews the lease.
    pub lease_ms: Option<u64>,
    /// Replaces [`super::Cursor::state`].
    pub state: Option<Bytes>,
    /// The records in `done` are moved to this log, in the same step or by an earlier append.
    pub dead_letter_log: Option<LogName>,
}

/// Why an acknowledgement has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AckRefused {
    /// The claim was taken over; names the current holder, if any.
    Lost(Option<Box<str>>),
    /// All of it was acknowledged before. Only when an append depends on it.
    Repeated,
    /// It has no records, and a state that its claim has stored that way and replaced since.
    StateReplaced,
    /// These records were never handed out.
    NotHanded(Span),
    /// There would be more than [`crate::limits::MAX_CURSOR_PIECES`] separate spans.
    TooScattered,
}
