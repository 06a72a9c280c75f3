//! A call, its answer, and the three kinds of outcome.

use serde::{Deserialize, Serialize};

use crate::{
    ids::{Epoch, Incarnation, Moment, Node, Offset, OpId, Process, RecordId, Stamp},
    table::{Keyed, Query, Row},
    work::{Ack, Ask, Grant, Input},
};

/// What a client asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Call {
    /// An atomic append of these records, in this order.
    Append(Append),
    /// Create a log, or find the one that has the name.
    Create { log: String },
    /// Delete a log.
    Delete { log: String },
    /// Raise the writer epoch.
    Fence { log: String },
    /// Make a log begin at an offset.
    Trim {
        log: String,
        /// Everything before it is removed.
        before: Offset,
    },
    /// Read a log from an offset to its end.
    Read {
        log: String,
        /// The first offset asked for.
        from: Offset,
        /// True for a linearizable read: it must show everything acknowledged before it was sent.
        linearizable: bool,
    },
    /// Read rows of a table.
    Rows {
        log: String,
        query: Query,
        /// As for [`Call::Read`].
        linearizable: bool,
    },
    /// Claim records of a cursor.
    Claim(Ask),
    /// Acknowledge records, or give them back.
    Acknowledge(Ack),
}

impl Call {
    /// The log the call is about.
    #[must_use]
    pub fn log(&self) -> &str {
        match self {
            Self::Append(append) => &append.log,
            Self::Create { log }
            | Self::Delete { log }
            | Self::Fence { log }
            | Self::Trim { log, .. }
            | Self::Read { log, .. }
            | Self::Rows { log, .. } => log,
            Self::Claim(ask) => &ask.log,
            Self::Acknowledge(ack) => &ack.log,
        }
    }

    /// For a read of records or rows, whether it is linearizable.
    #[must_use]
    pub fn linearizable(&self) -> Option<bool> {
        match self {
            Self::Read { linearizable, .. } | Self::Rows { linearizable, .. } => {
                Some(*linearizable)
            }
            _ => None,
        }
    }

    /// The acknowledgement in the call. With an append, it is of another log.
    #[must_use]
    pub fn ack(&self) -> Option<&Ack> {
        match self {
            Self::Acknowledge(ack) => Some(ack),
            Self::Append(append) => append.input.as_ref().map(|input| &input.ack),
            _ => None,
        }
    }
}

/// An append's request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    pub log: String,
    /// The records, in order.
    pub records: Vec<RecordId>,
    /// Append only if this is the log's next offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_offset: Option<Offset>,
    /// Append only under this writer epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer_epoch: Option<Epoch>,
    /// The exactly-once producer that sent it; what one producer sends is ordered by invocation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<String>,
    /// The records are results of others, which are acknowledged in the same step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<Input>,
    /// The log is a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyed: Option<Keyed>,
}

/// What came back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// Appended at these offsets.
    Appended {
        /// Offset of the first record.
        first_offset: Offset,
        /// One past the last record.
        next_offset: Offset,
        /// It is a retry, and an earlier attempt was stored: the offsets are the original ones, the
        /// stamp is the retry's.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        deduplicated: bool,
        /// Where it was decided, if the answer said so.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// The log exists.
    Created {
        /// True if this call created it.
        created: bool,
        next_offset: Offset,
        /// Where it was decided.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// The log is gone.
    Deleted {
        /// Where it was decided.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// The epoch was raised.
    Fenced {
        /// The new epoch.
        epoch: Epoch,
        /// The log's end at that moment: nothing of a lower epoch is stored from there on.
        next_offset: Offset,
        /// Where it was decided.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// The log begins at an offset: after a trim, or because what a read asked for is gone.
    Trimmed {
        /// Its first offset.
        start: Offset,
        /// Where it was decided.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// What a read showed.
    Read {
        /// Whole or cut batches, in the order received.
        batches: Vec<Batch>,
        /// The log's end as of the state that was read.
        next_offset: Offset,
        /// The state that was read.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// The rows that a get, a scan or a follower showed.
    Rows {
        /// In the order received.
        rows: Vec<Row>,
        /// The log's end as of the state that was read.
        next_offset: Offset,
        /// The state that was read.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// The claim, or that there is none.
    Claimed(Grant),
    /// The acknowledgement holds.
    Acknowledged {
        /// Everything below is finished.
        position: Offset,
        /// Where it was decided.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// Failed and certainly changed nothing (effect NONE).
    Refused {
        /// The kind of error, in the protocol's words.
        kind: String,
        /// The log's next offset, if the refusal stated it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        next_offset: Option<Offset>,
        /// Where it was decided, if the replicated state machine did.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stamp: Option<Stamp>,
    },
    /// It took effect, but the service does not know the offsets (effect APPLIED).
    AppliedUnplaced {
        /// The kind of error.
        kind: String,
    },
    /// It may have taken effect, or may still (effect UNKNOWN).
    Unknown {
        /// The kind of error.
        kind: String,
    },
}

impl Answer {
    /// For records or rows, the end of the log that they show.
    #[must_use]
    pub fn shown_end(&self) -> Option<Offset> {
        match self {
            Self::Read { next_offset, .. } | Self::Rows { next_offset, .. } => Some(*next_offset),
            _ => None,
        }
    }

    /// Where it was decided, if it says so.
    #[must_use]
    pub fn stamp(&self) -> Option<Stamp> {
        match self {
            Self::Appended { stamp, .. }
            | Self::Created { stamp, .. }
            | Self::Deleted { stamp }
            | Self::Fenced { stamp, .. }
            | Self::Trimmed { stamp, .. }
            | Self::Read { stamp, .. }
            | Self::Rows { stamp, .. }
            | Self::Acknowledged { stamp, .. }
            | Self::Refused { stamp, .. } => *stamp,
            Self::Claimed(grant) => grant.stamp,
            Self::AppliedUnplaced { .. } | Self::Unknown { .. } => None,
        }
    }

    pub(crate) fn stamp_mut(&mut self) -> Option<&mut Stamp> {
        match self {
            Self::Appended { stamp, .. }
            | Self::Created { stamp, .. }
            | Self::Deleted { stamp }
            | Self::Fenced { stamp, .. }
            | Self::Trimmed { stamp, .. }
            | Self::Read { stamp, .. }
            | Self::Rows { stamp, .. }
            | Self::Acknowledged { stamp, .. }
            | Self::Refused { stamp, .. } => stamp.as_mut(),
            Self::Claimed(grant) => grant.stamp.as_mut(),
            Self::AppliedUnplaced { .. } | Self::Unknown { .. } => None,
        }
    }
}

/// Separates the id and the epoch of a producer whose sequences count records, as Kafka's do.
pub const EPOCH_MARK: char = '@';

/// Records that were stored together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Offset of the first record in `records`.
    pub first_offset: Offset,
    /// The ids in the records; `None` for bytes that are not an intact payload of this test.
    pub records: Vec<Option<RecordId>>,
    /// The timestamp stamped by the leader, milliseconds.
    pub timestamp_ms: u64,
    /// CRC32C of the batch's bytes as received.
    pub crc32c: u32,
    /// The epoch it was written under.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer_epoch: Option<Epoch>,
    /// Its producer (id in hex, and any epoch after [`EPOCH_MARK`]) and sequence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub producer: Option<(String, u64)>,
}

impl Batch {
    /// One past the last record.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.first_offset.plus(self.records.len())
    }
}

/// A call with its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// Its id in the history.
    pub id: OpId,
    /// The client that called.
    pub process: Process,
    /// When the call was made.
    pub invoked: Moment,
    /// When the answer came; `None` if there was none before the history ended.
    pub returned: Option<Moment>,
    /// What was asked.
    pub call: Call,
    /// The answer; a call without one is `Unknown`.
    pub answer: Answer,
}

/// Which incarnation of a log a call was meant for, and which one answered. Only for logs that are
/// deleted in a run: a name without any of these stands for one log.
///
/// An append that may be sent again must name its incarnation. Otherwise it may be stored once in each
/// of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The call.
    pub op: OpId,
    /// The only one that the call was meant for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<Incarnation>,
    /// The one that answered. A deletion's answer names none; there, `asked` counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered: Option<Incarnation>,
}

/// Which node a read was sent to, and what the read demanded. Of a failed read, nothing else is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// The read.
    pub op: OpId,
    /// The node that was asked; another one may have answered.
    pub node: Node,
    /// The largest age that the answer may have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound_ms: Option<u64>,
    /// Whether the node had to fail at once if it could not, rather than wait or ask another one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub or_fail: bool,
}

/// What a read was asked to promise beyond its call, and what it promised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The read.
    pub op: OpId,
    /// The node that answered.
    pub node: Node,
    /// The bound: the read must show everything acknowledged longer than this before it was sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound_ms: Option<u64>,
    /// The stated age: the read shows everything acknowledged longer than this before the answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// When the node made the answer, if that is known on the history's clock. It is later than the
    /// call, so that the stated age demands more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served: Option<Moment>,
    /// The client had seen the log up to here, and demanded to see at least that much.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<Offset>,
}

/// How far a voter's Raft log reached, by its own account, after an append was acknowledged as stored by all voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterLog {
    /// The append.
    pub op: OpId,
    /// The voter.
    pub node: Node,
    /// Its last log index in the append's group.
    pub last_log_index: u64,
}

/// Everything one replica serves of one log after the run, read back record by record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLog {
    /// The replica's node.
    pub node: Node,
    /// Which log.
    pub log: String,
    /// Its incarnation, if the log is deleted in the run; `None`, and no records, if it is gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<Incarnation>,
    /// First readable offset (the trim point).
    pub start_offset: Offset,
    /// The end of the log on this replica.
    pub next_offset: Offset,
    /// Everything between, in the order received.
    pub batches: Vec<Batch>,
}

/// A replica's digest over everything it applied up to a log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDigest {
    /// The replica's node.
    pub node: Node,
    /// The Raft group.
    pub group: u32,
    /// Up to which log index.
    pub log_index: u64,
    /// In hex.
    pub digest: String,
}
