//! The kinds of errors, which are the same as in the protocol.

use quorate_proto::v1 as wire;

/// What went wrong. `docs/reference/errors.md` lists for each kind what to do about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request is malformed or exceeds a limit, which [`Error::limit`](super::Error::limit)
    /// names.
    Invalid,
    /// No log has this name.
    LogNotFound,
    /// A log with this name exists.
    LogExists,
    /// The log was deleted, and another one was created under its name.
    LogRecreated,
    /// The log does not end at the expected offset.
    /// [`Error::next_offset`](super::Error::next_offset) is where it ends.
    OffsetMismatch,
    /// The writer epoch is lower than the log's, or is missing although the log was fenced: another
    /// writer has taken over.
    Fenced,
    /// The writer epoch is higher than any that was granted, or the log was never fenced.
    EpochNotGranted,
    /// The producer skipped a sequence. [`Error::next_sequence`](super::Error::next_sequence) is
    /// the one that the log expects.
    SequenceGap,
    /// The batch is in the log, but it was appended so long ago that the log has forgotten its
    /// offsets. [`Error::next_sequence`](super::Error::next_sequence) is the first sequence that
    /// the log does not have.
    SequenceStale,
    /// The producer used this sequence before, for a batch with other bytes.
    SequenceReused,
    /// The log does not know the producer, and the sequence is above 0. Either the producer is new,
    /// or the log has forgotten it.
    ProducerUnknown,
    /// No node sends this: a log remembers any number of producers.
    TooManyProducers,
    /// The offset was trimmed. [`Error::start_offset`](super::Error::start_offset) is the first one
    /// that can be read.
    Trimmed,
    /// The offset is beyond the end of the log, which is
    /// [`Error::next_offset`](super::Error::next_offset).
    OutOfRange,
    /// The logs of an atomic append are not all in the same group.
    CrossGroup,
    /// The node does not lead the log's group. [`Error::leader`](super::Error::leader) is the node
    /// that does, if known.
    NotLeader,
    /// There is no quorum, no node can be reached, or the answer was lost.
    Unavailable,
    /// The node has reached a limit on memory or on concurrent requests.
    ResourceExhausted,
    /// The replica can't meet the requested staleness bound. [`Error::age`](super::Error::age) is
    /// the age that it could offer.
    TooStale,
    /// A position is malformed, or belongs to another cluster, to a deleted log or to a lost
    /// history.
    BadPosition,
    /// The deadline passed before the call was finished.
    Deadline,
    /// The node is stopping or has taken itself out of service.
    ShuttingDown,
    /// A node or this client found damaged data and did not return it.
    Corrupt,
    /// The node does not support this, or the cluster's upgrade is not finished.
    Unsupported,
    /// An internal error of a node or of this client.
    Internal,
    /// The cluster requires authentication, and this client has presented neither a valid certificate
    /// nor a valid token.
    NotAuthenticated,
    /// No rule allows the caller to do this. `quorate access explain` shows why.
    NotAllowed,
    /// Something else changed the same setting concurrently.
    Conflict,
    /// The log holds as much as its [`Retention`](crate::Retention) allows, and is set to refuse appends when full.
    LogFull,
    /// The log has no cursor of this name.
    CursorNotFound,
    /// Another worker has taken over, or the claim has ended.
    ClaimLost,
    /// What an append acknowledges was acknowledged before, so it appended nothing.
    AlreadyAcknowledged,
    /// The principal that created the log has reached its storage quota.
    QuotaExceeded,
    /// The disks of the leader or of too many nodes are nearly full.
    StorageFull,
    /// The log is a mirror's copy, or it is being restored.
    ReadOnly,
    /// The log's mirror is further behind than its link's bound on loss allows. Appends resume when
    /// it has caught up.
    MirrorBehind,
    /// The row of a key is not the expected one. [`Error::key`](super::Error::key) is the key, and
    /// [`Error::key_offset`](super::Error::key_offset) the offset of its row.
    KeyMismatch,
    /// The table has reached its limit of keys or bytes. Writes that don't make it grow still
    /// succeed.
    TableFull,
    /// The producer has appended with a higher [epoch](crate::CountingOptions::epoch) of its own.
    ProducerFenced,
}

/// Conversions to and from the protocol. They don't compile if a kind exists on one side only.
macro_rules! same_as_on_the_wire {
    ($($name:ident)+) => {
        impl ErrorKind {
            /// The same kind in the API.
            #[must_use]
            pub fn to_wire(self) -> wire::ErrorKind {
                match self {
                    $(Self::$name => wire::ErrorKind::$name,)+
                }
            }

            pub(super) fn from_wire(kind: wire::ErrorKind) -> Option<Self> {
                match kind {
                    wire::ErrorKind::Unspecified => None,
                    $(wire::ErrorKind::$name => Some(Self::$name),)+
                }
            }
        }
    };
}

same_as_on_the_wire! {
    Invalid LogNotFound LogExists LogRecreated OffsetMismatch Fenced EpochNotGranted SequenceGap
    SequenceStale SequenceReused ProducerUnknown TooManyProducers Trimmed OutOfRange CrossGroup
    NotLeader Unavailable ResourceExhausted TooStale BadPosition Deadline ShuttingDown Corrupt
    Unsupported Internal NotAuthenticated NotAllowed Conflict LogFull
    CursorNotFound ClaimLost AlreadyAcknowledged QuotaExceeded StorageFull ReadOnly MirrorBehind
    KeyMismatch TableFull ProducerFenced
}

impl ErrorKind {
    /// Returns the kind's name in the protocol without its prefix, such as `NOT_LEADER`.
    #[must_use]
    pub fn name(self) -> &'static str {
        let name = self.to_wire().as_str_name();
        name.strip_prefix("ERROR_KIND_").unwrap_or(name)
    }
}
