//! The description of a log.

use std::num::NonZeroU64;

use quorate_client::{Attributes, LogInfo, attributes_of};
use quorate_proto::v1 as wire;
use serde::Serialize;

use super::retention;

/// A log as `--output json` shows it.
#[derive(Serialize)]
pub struct LogView<'a> {
    name: &'a str,
    group: u32,
    incarnation: u64,
    start_offset: u64,
    next_offset: u64,
    records: u64,
    writer_epoch: Option<u64>,
    created_ms: u64,
    last_timestamp_ms: u64,
    stored_bytes: u64,
    /// The compressed size that retention limits instead, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_bytes: Option<u64>,
    producers: u64,
    /// As on the command line; null if the log has no level of its own.
    read_level: Option<String>,
    /// Null if the log has no retention limits.
    retention: Option<retention::View>,
    /// Whether reads before `start_offset` are served from the archive.
    archive_reads: bool,
    /// The label of the unfinished copy that keeps the log read-only; null for an ordinary log.
    copying: Option<&'a str>,
    /// The link through which the log is a read-only copy of a log at another site; null for an ordinary log.
    mirror: Option<&'a str>,
    /// The copy is catching up: it may have only a part of an atomic append, and its cursors may lag.
    partial: bool,
    /// Null unless the log is a table.
    table: Option<TableView>,
    /// Values by name. Left out if the log has none.
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    attributes: Attributes,
    /// The incarnations that it continues, oldest first. Left out if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lineage: Vec<AncestorView>,
}

/// The log has the records of that incarnation below `next_offset`.
#[derive(Serialize)]
struct AncestorView {
    incarnation: u64,
    next_offset: u64,
    fork_number: u32,
}

/// The size and the limits of a table.
#[derive(Serialize)]
pub struct TableView {
    pub keys: u64,
    pub bytes: u64,
    /// The replaced values that a topic still stores. Left out if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_bytes: Option<NonZeroU64>,
    /// Null if there is no limit.
    pub max_bytes: Option<u64>,
    pub keep_deletions_ms: Option<u64>,
    /// Left out if only rows with a time to live of their own expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_ttl_ms: Option<u64>,
    /// The rows that have a time to live of their own. Left out if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_with_ttl: Option<NonZeroU64>,
    /// Rows stay past their time to live. Left out unless they do.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub expiry_off: bool,
    /// Its rows are appended to another log when they are due. Left out unless they are.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub schedule: bool,
    /// The table is a copy that still lacks rows, and can't be read by key.
    pub incomplete: bool,
}

impl TableView {
    /// `None` unless the log is a table.
    pub fn of(log: &LogInfo) -> Option<Self> {
        let table = log.table.as_ref()?;
        let limits = table.limits.as_ref();
        Some(Self {
            keys: table.keys,
            bytes: table.bytes,
            replaced_bytes: NonZeroU64::new(table.replaced_bytes),
            max_bytes: limits.and_then(|limits| limits.max_bytes),
            keep_deletions_ms: limits.and_then(|limits| limits.keep_deletions_ms),
            default_ttl_ms: log.default_ttl_ms(),
            keys_with_ttl: NonZeroU64::new(table.keys_with_ttl),
            expiry_off: table.expiry_off,
            schedule: log.schedule_target().is_some(),
            incomplete: table.incomplete,
        })
    }
}

impl<'a> LogView<'a> {
    pub fn of(log: &'a LogInfo) -> Self {
        let ancestor =
            |&wire::Ancestor { incarnation, next_offset, fork_number }: &wire::Ancestor| {
                AncestorView { incarnation, next_offset, fork_number }
            };
        Self {
            name: &log.name,
            group: log.group,
            incarnation: log.incarnation,
            start_offset: log.start_offset,
            next_offset: log.next_offset,
            records: records(log),
            writer_epoch: log.writer_epoch,
            created_ms: log.created_ms,
            last_timestamp_ms: log.last_timestamp_ms,
            stored_bytes: log.stored_bytes,
            sent_bytes: log.sent_bytes,
            producers: log.producers,
            read_level: log.read_level.as_ref().map(level),
            retention: retention::View::of(log),
            archive_reads: log.archive_reads,
            copying: copying(log),
            mirror: mirror(log),
            partial: log.partial,
            table: TableView::of(log),
            attributes: attributes_of(log).0,
            lineage: log.lineage.iter().map(ancestor).collect(),
        }
    }
}

/// A level as on the command line.
pub fn level(level: &wire::ReadLevel) -> String {
    match (level.level(), level.max_staleness_ms) {
        (wire::Level::Bounded, Some(ms)) => format!("bounded:{ms}ms"),
        (wire::Level::Eventual, _) => "eventual".into(),
        (wire::Level::Linearizable, _) => "linearizable".into(),
        (wire::Level::Bounded | wire::Level::Unspecified, _) => "unknown".into(),
    }
}

/// The label of the copy that is writing the log, if it is not finished.
pub fn copying(log: &LogInfo) -> Option<&str> {
    Some(log.copying.as_str()).filter(|label| !label.is_empty())
}

/// The name of the link, if the log is a mirror's copy.
pub fn mirror(log: &LogInfo) -> Option<&str> {
    Some(log.mirror.as_str()).filter(|link| !link.is_empty())
}

/// How many records can be read.
pub fn records(log: &LogInfo) -> u64 {
    log.next_offset.saturating_sub(log.start_offset)
}
