//! The commands in Raft entries. An entry carries many commands, because the proposer merges
//! waiting requests, and one leader timestamp for all of them.

use crate::{
    access::{Principal, PrincipalName},
    cursor::{Ack, Ask, CursorName, Hold, Mode, Start},
    level::Level,
    retention::Retention,
    types::{
        AccessRevision, Batch, Incarnation, LogName, Offset, ProducerId, ReadLevel, Sequence,
        WriterEpoch,
    },
};

/// One client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Append one batch to each of one or more logs; all or nothing.
    Append(Vec<AppendPart>),
    /// Create a log.
    CreateLog {
        /// Its name.
        name: LogName,
        /// Return an existing log instead of refusing.
        if_absent: bool,
        /// The level of reads that don't ask for one; `None` for the cluster's default.
        read_level: Option<ReadLevel>,
        /// The records that it gives up by itself; `None`: none.
        retention: Option<Retention>,
    },
    /// Delete a log.
    DeleteLog {
        /// Its name.
        name: LogName,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// Make records below an offset unreadable.
    TrimLog {
        /// The log.
        name: LogName,
        /// First offset to keep.
        before: Offset,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// Raise the writer epoch.
    Fence {
        /// The log.
        name: LogName,
        /// The new epoch is at least this.
        min_epoch: Option<WriterEpoch>,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// Set the level of reads that don't ask for one.
    SetReadLevel {
        /// The log.
        name: LogName,
        /// `None` for the cluster's default.
        read_level: Option<ReadLevel>,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// Set which records a log gives up by itself.
    SetRetention {
        /// The log.
        name: LogName,
        /// `None`: none.
        retention: Option<Retention>,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// Look at a log: what its retention does not keep goes. The leader proposes this when a log is due.
    Retain {
        /// The log.
        name: LogName,
        /// The incarnation that is due.
        incarnation: Incarnation,
    },
    /// Record the digests at this log index, for comparison between replicas.
    MarkDigest,
    /// Changes nothing. It says that the entries up to this index are committed, so a replica that has it on disk
    /// applies them at its next start without a leader.
    Seal(crate::types::LogIndex),
    /// Raise the group's format level ([`crate::level`]). Every member must be able to apply the
    /// new level: one that can't stops at this command.
    RaiseLevel {
        /// The new level.
        level: Level,
        /// The first version that can apply it; at most [`crate::limits::MAX_VERSION_BYTES`].
        version: String,
    },
    /// Forget a producer.
    EndProducer {
        /// The log.
        name: LogName,
        /// The producer.
        producer: ProducerId,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// Another command, on behalf of a principal: refused unless the principal may do it.
    As {
        /// Who asks for it.
        principal: PrincipalName,
        /// What is asked for; never an `As`.
        command: Box<Command>,
    },
    /// Change the table of principals.
    SetAccess(AccessChange),
    /// Do something with a cursor.
    Cursor(CursorId, CursorCommand),
    /// Append, and acknowledge in the same step; all or nothing. If the append is a repetition, nothing
    /// is acknowledged again.
    Step {
        /// See [`Command::Append`]; at least one.
        parts: Vec<AppendPart>,
        /// For a cursor each.
        acks: Vec<(CursorId, Ack)>,
    },
}

/// Which cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CursorId {
    /// The log.
    pub log: LogName,
    /// Refuse if the log's name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
    /// The cursor's name.
    pub name: CursorName,
}

/// What is done with a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CursorCommand {
    /// Get records to work on.
    Claim(Ask),
    /// Say what was done with them.
    Ack(Ack),
    /// Give back what is left of a claim, and end it.
    Release {
        /// Its number.
        claim: u64,
        /// It does not count as a delivery of the records from here on.
        untried_from: Offset,
    },
    /// Make it, move it, or change what it keeps.
    Set {
        /// The mode of a new one. An existing one keeps its own.
        mode: Mode,
        /// Where it moves, or begins; `None`: an existing one stays, a new one begins at the oldest
        /// record.
        to: Option<Start>,
        /// What it keeps; `None`: as it was.
        hold: Option<Hold>,
    },
    /// Delete it.
    Delete,
}

/// A change of the table of principals.
///
/// Changes are made in group 0, which gives each the revision of its own log index. The leaders of the
/// other groups copy them, with the revision that they had there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessChange {
    /// The table that the change was made for. Refused if it has another revision meanwhile.
    pub expected: AccessRevision,
    /// The revision of the copied table, at least `expected`; `None` for a new one.
    pub revision: Option<AccessRevision>,
    /// Whether commands without a principal are refused from then on.
    pub enforced: bool,
    /// Random bytes, which become [`crate::access::AccessMeta::node_secret`] if there is none.
    pub node_secret: [u8; 32],
    /// New rows; `None` removes a principal.
    pub changes: Vec<(PrincipalName, Option<Principal>)>,
    /// Appended to [`crate::access::AUDIT_LOG`] in the same step.
    pub audit: Option<Batch>,
}

/// The part of an [`Command::Append`] for one log. Every condition that is set must hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendPart {
    /// The log.
    pub log: LogName,
    /// Must equal the log's next offset.
    pub expected_offset: Option<Offset>,
    /// Must equal the log's writer epoch; required once the log is fenced.
    pub writer_epoch: Option<WriterEpoch>,
    /// Deduplication.
    pub producer: Option<(ProducerId, Sequence)>,
    /// Must equal the log's incarnation.
    pub incarnation: Option<Incarnation>,
    /// The records.
    pub batch: Batch,
}
