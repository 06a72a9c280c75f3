//! The outcome of a command: a pure function of the state and the entry, and so the same on every
//! replica. A refusal is an outcome. Errors are local failures, and stop apply.

use bytes::Bytes;

use crate::{
    access::Action,
    attributes::Attributes,
    cursor::{Claimed, Cursor, CursorName},
    level::FormatLevel,
    lineage::Lineage,
    mirror::{Link, LinkName, Mirroring},
    retention::Retention,
    split::Share,
    table::{ANY_ROW, Table},
    types::{
        AccessRevision, Incarnation, LogIndex, LogName, LogPoint, Offset, ReadLevel, Sequence,
        TimestampMs, WriterEpoch,
    },
};

/// The answer to a command, and the entry that decided it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Term and index of the entry.
    pub at: LogPoint,
    /// The log's next offset after the command; 0 if there is no such log. For an append, that of
    /// the refused part, or of the first one.
    pub next_offset: Offset,
    /// The log's writer epoch after the command, if it was ever fenced.
    pub writer_epoch: Option<WriterEpoch>,
    /// The log's incarnation for clients, if that is not the one in the answer.
    pub shown: Option<Incarnation>,
    pub result: Result<Accepted, Refused>,
}

/// What an accepted command did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// One per part, in order.
    Appended(Vec<Appended>),
    /// The log, and whether it was created by this command.
    Created(LogDescription, bool),
    /// The incarnation of the deleted log, and that of the empty schedule that was deleted with it.
    Deleted(Incarnation, Option<Incarnation>),
    /// The log's first readable offset.
    Trimmed(Incarnation, Offset),
    /// The log that has got a batch of placeholders.
    GivenUp(Incarnation),
    /// A log's retention was enforced.
    Retained {
        incarnation: Incarnation,
        /// Its first readable offset.
        start: Offset,
        /// Records that this command removed.
        records: u64,
        /// Bytes of their batches.
        bytes: u64,
    },
    /// The new epoch.
    Fenced(Incarnation, WriterEpoch),
    /// The log after the change.
    ReadLevelSet(LogDescription),
    /// The log after the change.
    RetentionSet(LogDescription),
    /// The log after the change.
    TableLimitsSet(LogDescription),
    /// The log after the change, and the deletions of the rows that had expired before it.
    TableLimitsChanged(LogDescription, Option<Appended>),
    /// A step of compaction, and whether another one can follow at once.
    Compacted(Incarnation, bool),
    /// A step of expiry, or of a deletion by prefix.
    RowsRemoved(RemovedRows),
    /// The log after the change.
    AttributesSet(LogDescription),
    /// The log index at which digests were recorded.
    Marked(LogIndex),
    /// A seal, which changes nothing.
    Sealed,
    /// The group's level after the command.
    Raised(FormatLevel),
    /// The group's clock after the command.
    TimeAccepted(TimestampMs),
    /// The fork's first entry.
    Forked(LogIndex),
    /// The log, and whether it knew the producer.
    ProducerEnded(Incarnation, bool),
    /// The number of expired producers whose rows were removed.
    ProducersExpired(u64),
    /// The revision of the table of principals that is in force, and where the audit record went, if
    /// there is one.
    AccessSet(AccessRevision, Vec<Appended>),
    /// What a worker got.
    Claimed(Incarnation, Box<Claimed>),
    /// The cursor's position.
    Acknowledged(Incarnation, Offset),
    /// The cursor after the change.
    CursorSet(Incarnation, Box<Cursor>),
    /// The cursor's log.
    CursorCommitted(Incarnation),
    /// Whether there was such a cursor.
    CursorDeleted(Incarnation, bool),
    /// The batches that were new, in order, and the empty logs that were replaced.
    Copied(Vec<Appended>, Vec<Incarnation>),
    /// Whether the archive had reported before.
    ArchiveReported(bool),
    /// The log after the change.
    ArchiveReadsSet(LogDescription),
    /// The link after the change, and the logs that now show another incarnation.
    /// The last field is what was appended to the audit log.
    LinkChanged(Option<Box<Link>>, Vec<Incarnation>, Vec<Appended>),
    /// What a mirror has changed.
    Mirrored(Mirrored),
    /// The group's share after a step of a split.
    Split(Box<Share>),
    /// The revision of the new placement map.
    PlacementSet(u64),
    /// The number of facts about other groups or sites that the command has brought.
    Noted(usize),
}

/// What a mirror's command has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mirrored {
    /// Logs that were deleted or replaced.
    pub deleted: Vec<Incarnation>,
    /// Logs that were trimmed, or now show another incarnation.
    pub changed: Vec<Incarnation>,
    /// Logs that were cut, or got batches before their start.
    pub reshaped: Vec<Incarnation>,
    /// The batches that were new, in order.
    pub batches: Vec<Appended>,
}

/// What a step of expiry or of a deletion by prefix has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedRows {
    /// The batch with one deletion for each row. Its range is empty if no row was removed.
    pub deletions: Appended,
    /// For a schedule, the batch that its target has got after that.
    pub delivered: Option<Appended>,
    /// Another step has more to do at once.
    pub has_more: bool,
    /// Where the next step of a deletion by prefix begins.
    pub next_key: Option<Bytes>,
}

/// Where one part of an append went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of the batch's first record.
    pub first_offset: Offset,
    /// One past the batch's last record.
    pub next_offset: Offset,
    pub timestamp: TimestampMs,
    /// It was appended by an earlier attempt with the same producer and sequence.
    pub deduplicated: bool,
    pub incarnation: Incarnation,
    /// The incarnation for clients, if it is another.
    pub shown: Option<Incarnation>,
}

impl Appended {
    /// The number of its records. Without any, no batch was stored.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.next_offset.0 - self.first_offset.0
    }
}

/// A log, without its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDescription {
    pub name: LogName,
    /// The number under which it is stored. Clients see [`Self::shown`].
    pub incarnation: Incarnation,
    /// First readable offset.
    pub start_offset: Offset,
    /// One past the last record.
    pub next_offset: Offset,
    /// Current writer epoch; `None` until first fenced.
    pub writer_epoch: Option<WriterEpoch>,
    /// When it was created.
    pub created: TimestampMs,
    /// Timestamp of the newest record (0: none yet).
    pub last_timestamp: TimestampMs,
    /// Plain bytes of the batches that are not entirely trimmed.
    pub stored_bytes: u64,
    /// The same batches as they were sent, if the log's retention counts that size.
    pub sent_bytes: Option<u64>,
    /// Kafka's producers have saved over a quarter of all its bytes by compression.
    pub sent_compressed: bool,
    /// Number of producers that it remembers.
    pub producers: u64,
    /// The level of reads that don't ask for one; `None` for the cluster's default.
    pub read_level: Option<ReadLevel>,
    /// `None` keeps all records.
    pub retention: Option<Retention>,
    /// Reads below the start offset are served from the archive.
    pub archive_reads: bool,
    /// The highest offset that a trim has asked for since [`crate::level::FormatLevel::V0_8`]. Records below it are
    /// not read from an archive either.
    pub trimmed_on_request: Offset,
    /// The label of a copy that is not finished, and so is read-only.
    pub copying: Option<Box<str>>,
    pub mirroring: Mirroring,
    /// `None` for an ordinary log.
    pub table: Option<Box<Table>>,
    /// Its rows stay past their time to live.
    pub expiry_off: bool,
    /// 0: it never had attributes.
    pub attributes_version: u64,
    /// The incarnations that it continues.
    pub lineage: Lineage,
    /// They are in another row. Answers to commands have them; for reads, see
    /// [`crate::read::Reader::with_attributes`].
    pub attributes: Option<Attributes>,
    /// The log is the first of so many partitions. It is 0 until a reader adds
    /// [`crate::read::Reader::partitions`].
    pub partitions: u32,
}

impl LogDescription {
    /// Where a reader of compacted records begins. It is the start offset if there can be none.
    #[must_use]
    pub fn rows_from(&self) -> Offset {
        Table::rows_from(self.table.as_deref(), self.start_offset)
    }

    /// Whether it is a topic's partition that may have compacted records.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.is_compacted(self.start_offset))
    }

    /// Whether it is a table of a topic, whose readers expect the compacted records too.
    #[must_use]
    pub fn compacts(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.is_topic())
    }

    /// The incarnation that clients see.
    #[must_use]
    pub fn shown(&self) -> Incarnation {
        self.mirroring.shown.unwrap_or(self.incarnation)
    }
}

/// Why a command was refused. It changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// No log of that name.
    #[error("no log is named {0:?}")]
    LogNotFound(LogName),
    /// The name is taken.
    #[error("a log named {:?} exists", .0.name)]
    LogExists(Box<LogDescription>),
    /// The name belongs to another incarnation.
    #[error("log {name:?} was deleted and created again: incarnation is {actual}, not {asked}")]
    LogRecreated {
        name: LogName,
        asked: Incarnation,
        /// The one that has the name.
        actual: Incarnation,
    },
    /// The expected offset is not the next offset.
    #[error("expected offset {expected}, but the next offset of {log:?} is {actual}")]
    OffsetMismatch { log: LogName, expected: Offset, actual: Offset },
    /// A lower epoch, or none on a fenced log.
    #[error("log {log:?} is fenced at writer epoch {current}")]
    Fenced { log: LogName, current: WriterEpoch },
    /// The epoch was never granted.
    #[error("writer epoch {asked} of log {log:?} was never granted")]
    EpochNotGranted {
        log: LogName,
        asked: WriterEpoch,
        /// Current epoch, if any.
        current: Option<WriterEpoch>,
    },
    /// The sequence is higher than the next one.
    #[error("producer sequence {got} of log {log:?} leaves a gap: {expected} is next")]
    SequenceGap {
        log: LogName,
        got: Sequence,
        /// The next one to come.
        expected: Sequence,
    },
    /// The sequence was appended, but its offsets are forgotten.
    #[error(
        "producer sequence {got} of log {log:?} was appended, but its offsets are forgotten (next is {expected})"
    )]
    SequenceStale {
        log: LogName,
        got: Sequence,
        /// The next one to come.
        expected: Sequence,
    },
    /// The sequence was appended with other bytes.
    #[error("producer sequence {got} of log {log:?} was appended with other content")]
    SequenceReused { log: LogName, got: Sequence },
    /// The log doesn't know the producer, and the sequence is not 0.
    #[error(
        "log {log:?} does not know this producer (never seen, or expired), so sequence {got} can't be checked"
    )]
    ProducerUnknown { log: LogName, got: Sequence },
    /// The producer has appended with a higher epoch of its own.
    #[error("this producer has appended to log {log:?} with the higher epoch {current}")]
    ProducerFenced { log: LogName, current: u32 },
    /// Only the outcome of entries of the first level ([`crate::producers::limited`]).
    #[error("log {log:?} remembers {limit} live producers, which is the limit")]
    TooManyProducers { log: LogName, limit: u64 },
    /// The trim offset is past the log's end.
    #[error("trim offset {asked} of log {log:?} is beyond its end {next_offset}")]
    TrimBeyondEnd {
        log: LogName,
        asked: Offset,
        /// The log's end.
        next_offset: Offset,
    },
    /// These records can't be replaced by placeholders.
    #[error("the records of log {log:?} were not given up: {why}")]
    NotGivenUp { log: LogName, why: &'static str },
    /// The group holds as many logs as it may.
    #[error("the group holds {limit} logs, which is the limit")]
    TooManyLogs { limit: u64 },
    /// A multi-append has two parts for the same log.
    #[error("log {0:?} appears twice in one append")]
    DuplicateLog(LogName),
    /// A counter of the log would overflow.
    #[error("{what} of log {log:?} would exceed its range")]
    Overflow {
        log: LogName,
        /// Which counter.
        what: &'static str,
    },
    /// The command's bytes are damaged, or of a higher level than the group's.
    #[error("the command could not be decoded: {0}")]
    Undecodable(String),
    /// The log is at a retention limit, and is set to refuse appends instead of trimming.
    #[error("log {log:?} is full: {limit}{}", held_by(*.oldest_job))]
    LogFull {
        log: LogName,
        limit: crate::retention::Full,
        /// In a log that trims acknowledged records: the first that some cursor has not acknowledged.
        oldest_job: Option<Offset>,
    },
    /// No rule allows it.
    #[error("{}", not_allowed(.principal.as_deref(), *.action, .log.as_deref()))]
    NotAllowed {
        /// The caller; `None` if it has no principal although access is enforced.
        principal: Option<String>,
        /// What was asked for.
        action: Action,
        /// On which log; `None` for what concerns the cluster.
        log: Option<String>,
    },
    /// Only a rule about a topic would allow it, and the log is merely named like a partition.
    #[error(
        "no rule allows {principal:?} to {action} on log {log:?}, which is named like a partition \
         but is not one, so the rule about the topic leaves it out; the rule for it is {action}:{log}"
    )]
    NoPartition { principal: String, action: Action, log: String },
    /// The cursor has another owner, and no rule shares it.
    #[error(
        "the cursor {cursor} of log {log} belongs to {owner:?}, so {principal:?} may not use it. \
         Choose another name, or share the log's cursors with the rule own:{log}"
    )]
    ForeignCursor { principal: Box<str>, log: LogName, cursor: CursorName, owner: Box<str> },
    /// The table of principals was changed concurrently.
    #[error(
        "the table of principals has revision {actual}, not {expected}: it was changed meanwhile"
    )]
    AccessChanged {
        /// The revision that the change was made for.
        expected: AccessRevision,
        /// The one in force.
        actual: AccessRevision,
    },
    /// No administrator would be left.
    #[error("this would leave no administrator (action admin on *)")]
    LastAdministrator,
    /// The cluster has as many principals as it may have.
    #[error("the cluster has {limit} principals, which is the limit")]
    TooManyPrincipals { limit: u64 },
    /// The log has no cursor of that name.
    #[error("log {log:?} has no cursor {:?}", .cursor.as_str())]
    CursorNotFound { log: LogName, cursor: CursorName },
    /// Another worker took the claim over, or it never existed.
    #[error("{}", claim_lost(.cursor, *.claim, .holder.as_deref()))]
    ClaimLost {
        cursor: CursorName,
        claim: u64,
        /// The worker that holds its records, if any.
        holder: Option<String>,
    },
    /// What was to be done together with an append was acknowledged before.
    #[error(
        "these records of cursor {:?} were acknowledged before, so nothing is appended for them again",
        .0.as_str()
    )]
    AckRepeated(CursorName),
    /// The cursor can't be used like this.
    #[error("cursor {:?}: {why}", .cursor.as_str())]
    CursorUse {
        cursor: CursorName,
        /// What is wrong, and what is right.
        why: String,
    },
    /// A number of cursors, or of their parts, would exceed its limit.
    #[error("log {log:?} would have more than {limit} {what}, which is the limit")]
    TooManyCursors {
        log: LogName,
        /// Of what there would be too many.
        what: &'static str,
        limit: u64,
    },
    /// The log's owner has reached its storage quota.
    #[error(
        "{owner:?} stores {stored_bytes} bytes in the logs that it is charged for, and may store \
         {limit}: {}",
        remedy_for_quota(*.oversized_bytes)
    )]
    NoRoom {
        /// The principal that created the log, or one of its sponsors.
        owner: String,
        /// Bytes of the batches, rows and producers in all its logs.
        stored_bytes: u64,
        limit: u64,
        /// What the command would add, if that alone exceeds the limit.
        oversized_bytes: Option<u64>,
    },
    /// The log is kept by the cluster itself.
    #[error("log {log:?} is kept by the cluster: {why}")]
    Protected {
        log: LogName,
        /// What is possible instead.
        why: &'static str,
    },
    /// The log is a copy that is not finished.
    #[error(
        "log {0:?} is being restored, and is read-only until that is finished. If the restore was interrupted, \
         run it again"
    )]
    ReadOnly(LogName),
    /// The steps of a copy contradict each other, or the log.
    #[error("log {log:?} can't be copied: {why}")]
    BadCopy { log: LogName, why: &'static str },
    /// As many archives report to the cluster as it can know.
    #[error(
        "{limit} archives report to this cluster, which is the limit: if one is retired, remove it with `quorate archive forget`"
    )]
    TooManyArchives { limit: u64 },
    /// The name belongs to a link whose other site writes.
    #[error(
        "log {log:?} is read-only here, because link {:?} mirrors it from another site. Write at that site, or \
         make this one the source with `quorate mirror switch LINK --from SOURCE_PROFILE`",
        .link.as_str()
    )]
    Mirrored { log: LogName, link: LinkName },
    /// The cursor is a copy.
    #[error(
        "cursor {:?} is read-only here, because link {:?} mirrors it from another site. Use it at that site, or \
         use a cursor with another name",
        .cursor.as_str(), .link.as_str()
    )]
    CursorMirrored { cursor: CursorName, link: LinkName },
    /// The link's bound on loss is reached.
    #[error(
        "the mirror of link {:?} is not confirmed to be current ({}), and --max-loss is \
         {limit_ms} ms, so nothing was appended. Appends resume when the mirror has caught up; \
         `quorate mirror set --max-loss 0 -- {}` can lift the bound",
        .link.as_str(),
        crate::mirror::loss::describe_lag(*.behind_ms),
        .link.as_str()
    )]
    MirrorBehind { link: LinkName, behind_ms: u64, limit_ms: u64 },
    /// The command doesn't fit the state of its link.
    #[error("link {:?}: {why}", .link.as_str())]
    LinkState { link: LinkName, why: String },
    /// The cluster has as many links as it may have.
    #[error(
        "this cluster has {limit} links, which is the limit: remove one with `quorate mirror delete --keep-copies LINK`"
    )]
    TooManyLinks { limit: u64 },
    /// The log's attributes were changed concurrently.
    #[error(
        "the attributes of log {log:?} have version {actual}, not {expected}: read them again, and repeat the \
         change"
    )]
    AttributesChanged { log: LogName, expected: u64, actual: u64 },
    /// A later coordinator has committed the cursor.
    #[error(
        "cursor {:?} was committed in epoch {current}, so a commit in epoch {epoch} is refused: another \
         coordinator has taken over",
        .cursor.as_str()
    )]
    CommitFenced { cursor: CursorName, epoch: u64, current: u64 },
    /// The command is for a table.
    #[error(
        "log {0:?} is not a table. A log must be created as one: quorate log create NAME --table"
    )]
    NoTable(LogName),
    /// A whole retention lacks a limit that the log has.
    #[error(
        "the change of log {0:?} leaves out a limit that is set. To keep the limit, repeat it. To \
         remove it, name it in `unset`"
    )]
    LimitLeftOut(LogName),
    /// A longer default time to live would make rows readable again that have expired.
    #[error(
        "table {0:?} has expired rows that are not deleted yet, and this change would bring them \
         back. Repeat it when they are deleted, which needs the table's expiry on. To bring them back, \
         use `quorate log table-limits` with --revive"
    )]
    RevivesRows(LogName),
    /// The table's policy deletes rows, which its followers and caches would not notice.
    #[error(
        "log {0:?} can't be used by key in this way, because its topic's cleanup.policy deletes \
         records. With compact,delete you can get and write single keys, but not scan, cache or \
         delete ranges of them. Read its records, or set cleanup.policy=compact"
    )]
    NoKeyAccess(LogName),
    /// The append is meant for a whole topic.
    #[error(
        "log {log:?} is a topic with {partitions} partitions, and this append can't choose among \
         them, so nothing was appended. Use a producer for topics, or name the partition"
    )]
    Partitioned { log: LogName, partitions: u32 },
    /// The table's rows lag behind a change of its policy.
    #[error(
        "the rows of table {0:?} are still being built from its records. The request had no effect; \
         try again shortly"
    )]
    RowsNotReady(LogName),
    /// A record has a time to live, but its log has no rows.
    #[error(
        "a record has a time to live, but log {0:?} is not a table. Leave it out, and limit the age \
         of all records with `quorate log retention`"
    )]
    TtlWithoutTable(LogName),
    /// Apply needs the records of a table's batch, and never unpacks.
    #[error("log {0:?} became a table while this request was in flight; send it again")]
    PackedForTable(LogName),
    /// A record of the batch has no key, or one that is too long for a table.
    #[error("{}", bad_key(.log, *.record, *.key_bytes))]
    BadKey {
        log: LogName,
        /// Its position in the batch.
        record: u64,
        key_bytes: Option<usize>,
    },
    /// A key's row is not the expected one. `None` stands for no row.
    #[error("{}", key_mismatch(.log, .key, *.expected, *.actual))]
    KeyMismatch { log: LogName, key: Bytes, expected: Option<Offset>, actual: Option<Offset> },
    /// The table would grow past a limit.
    #[error(
        "table {log:?} is full: the append would take it to {after}, over the limit {limit} = {max}. {}",
        remedy_for_table(.limit, *.never_fits)
    )]
    TableFull { log: LogName, limit: &'static str, after: u64, max: u64, never_fits: bool },
    /// The command breaks a rule about schedules.
    #[error("{0}")]
    Schedule(crate::schedule::Refusal),
    /// A split has given the log to another group.
    #[error("log {0:?} has just moved to a new group. The request had no effect; send it again")]
    Moved(LogName),
    /// The group is not where this step of a split expects it.
    #[error("another split of this group is in progress, or has just ended. Try again in a moment")]
    SplitOutOfTurn,
    /// Programs may rely on these logs being in one group.
    #[error(
        "logs {0:?} and {1:?} were changed in one atomic step within the last 7 days, at format level 13. That level \
         records only the latest step on logs without a common {{tag}}, so a split may separate these or others, and \
         such steps would be refused from then on. Use logs with a common tag, or accept that with --force"
    )]
    JointLogs(LogName, LogName),
    /// The placement map is not the one that the new one was made from.
    #[error("the placement has changed meanwhile. Try again")]
    PlacementChanged,
}

fn bad_key(log: &LogName, record: u64, key_bytes: Option<usize>) -> String {
    let has = key_bytes.map_or("no key".to_owned(), |bytes| format!("a key of {bytes} bytes"));
    format!(
        "record {record} of the batch has {has}, but log {log:?} is a table: each record needs a key of at \
         most {} bytes",
        crate::limits::MAX_TABLE_KEY_BYTES
    )
}

fn key_mismatch(
    log: &LogName,
    key: &[u8],
    expected: Option<Offset>,
    actual: Option<Offset>,
) -> String {
    // Messages travel in a trailer, whose size is limited.
    const SHOWN_BYTES: usize = 100;
    let (shown, rest) = key.split_at(key.len().min(SHOWN_BYTES));
    let key =
        format!("{:?}{}", String::from_utf8_lossy(shown), if rest.is_empty() { "" } else { "…" });
    let row = |at: Option<Offset>| match at {
        None => "no row".to_owned(),
        Some(ANY_ROW) => "a row".to_owned(),
        Some(at) => format!("the row at offset {at}"),
    };
    format!("key {key} of table {log:?} has {}, but {} was expected", row(actual), row(expected))
}

fn claim_lost(cursor: &CursorName, claim: u64, holder: Option<&str>) -> String {
    let cursor = cursor.as_str();
    match holder {
        Some(holder) => format!("claim {claim} of cursor {cursor:?} is lost: {holder:?} took over"),
        None => format!("claim {claim} of cursor {cursor:?} is not in force any more"),
    }
}

fn held_by(oldest_job: Option<Offset>) -> String {
    oldest_job.map_or_else(String::new, |offset| {
        format!(
            ". Later records are trimmed only when every cursor has acknowledged offset {offset}"
        )
    })
}

fn remedy_for_quota(oversized_bytes: Option<u64>) -> String {
    match oversized_bytes {
        Some(bytes) => format!("this alone needs {bytes} bytes, so only a higher limit helps"),
        None => "trim or delete some, or have its limit raised".to_owned(),
    }
}

fn remedy_for_table(limit: &str, never_fits: bool) -> &'static str {
    match limit {
        _ if never_fits => "Its rows would not fit into the empty table either",
        "max_table_bytes" => "Delete rows, or raise the limit",
        _ => "Delete rows",
    }
}

fn not_allowed(principal: Option<&str>, action: Action, log: Option<&str>) -> String {
    let what = match log {
        Some(log) => format!("{action} on log {log:?}"),
        None => format!("{action}"),
    };
    match principal {
        Some(principal) => format!("no rule allows {principal:?} to {what}"),
        None => format!("{what} needs a principal: show a certificate or a token"),
    }
}

impl Refused {
    /// Whether the command alone exceeds a whole limit, so that waiting for space is in vain.
    #[must_use]
    pub fn never_fits(&self) -> bool {
        match self {
            Self::LogFull { limit, .. } => limit.never_fits(),
            Self::NoRoom { oversized_bytes, .. } => oversized_bytes.is_some(),
            Self::TableFull { never_fits, .. } => *never_fits,
            _ => false,
        }
    }

    /// The number of this kind of refusal in digests. Numbers are never reused.
    #[must_use]
    pub fn code(&self) -> u8 {
        match self {
            Self::LogNotFound(_) => 1,
            Self::LogExists(_) => 2,
            Self::LogRecreated { .. } => 3,
            Self::OffsetMismatch { .. } => 4,
            Self::Fenced { .. } => 5,
            Self::EpochNotGranted { .. } => 6,
            Self::SequenceGap { .. } => 7,
            Self::SequenceStale { .. } => 8,
            Self::SequenceReused { .. } => 9,
            Self::ProducerUnknown { .. } => 10,
            Self::TooManyProducers { .. } => 11,
            Self::TrimBeyondEnd { .. } => 12,
            Self::TooManyLogs { .. } => 13,
            Self::DuplicateLog(_) => 14,
            Self::Overflow { .. } => 15,
            Self::Undecodable(_) => 16,
            Self::NotAllowed { .. } | Self::NoPartition { .. } | Self::ForeignCursor { .. } => 17,
            Self::AccessChanged { .. } => 18,
            Self::LastAdministrator => 19,
            Self::TooManyPrincipals { .. } => 20,
            Self::Protected { .. } => 21,
            Self::LogFull { .. } => 22,
            Self::CursorNotFound { .. } => 23,
            Self::ClaimLost { .. } => 24,
            Self::AckRepeated(_) => 25,
            Self::CursorUse { .. } => 26,
            Self::TooManyCursors { .. } => 27,
            Self::NoRoom { .. } => 28,
            Self::ReadOnly(_) => 29,
            Self::BadCopy { .. } => 30,
            Self::TooManyArchives { .. } => 31,
            Self::Mirrored { .. } => 32,
            Self::CursorMirrored { .. } => 33,
            Self::MirrorBehind { .. } => 34,
            Self::LinkState { .. } => 35,
            Self::TooManyLinks { .. } => 36,
            Self::NoTable(_) => 37,
            Self::LimitLeftOut(_) => 62,
            Self::RevivesRows(_) => 63,
            Self::NoKeyAccess(_) => 51,
            Self::Partitioned { .. } => 61,
            Self::RowsNotReady(_) => 52,
            Self::PackedForTable(_) => 53,
            Self::NotGivenUp { .. } => 54,
            Self::Schedule(_) => 60,
            Self::BadKey { .. } => 38,
            Self::KeyMismatch { .. } => 39,
            Self::TableFull { .. } => 40,
            Self::TtlWithoutTable(_) => 49,
            Self::ProducerFenced { .. } => 41,
            Self::AttributesChanged { .. } => 43,
            Self::CommitFenced { .. } => 44,
            Self::Moved(_) => 45,
            Self::SplitOutOfTurn => 46,
            Self::JointLogs(..) => 47,
            Self::PlacementChanged => 48,
        }
    }
}
