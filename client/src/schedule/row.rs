//! A scheduled record, and its row in the schedule.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_proto::schedules::{self, AT_HEADER, KEY_HEADER};

use crate::{
    batch::{BatchBuilder, MAX_KEY_BYTES, Record, RecordDetails},
    errors::{Error, Result},
    table::{MAX_TABLE_KEY_BYTES, Row},
};

/// When a scheduled record is due, on the cluster's clock. It is rounded up to a millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// This long after the cluster has stored it. An outage counts too.
    After(Duration),
    /// At this time, or at once if that has passed.
    At(SystemTime),
}

/// A record that waits in a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scheduled {
    /// What [`Schedule::cancel`](super::Schedule::cancel) takes.
    pub id: Bytes,
    /// When it is due, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// The partition that gets it; 0 in a plain log.
    pub partition: u32,
    /// The record as the log gets it.
    pub record: Record,
    /// The rest of that record.
    pub details: RecordDetails,
}

fn whole_ms(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

pub(super) fn check_id(id: &[u8]) -> Result<()> {
    if id.is_empty() {
        return Err(Error::invalid("the id of a scheduled record can't be empty"));
    }
    if id.len() > MAX_TABLE_KEY_BYTES {
        let why = format!("an id of {} bytes; the limit is {MAX_TABLE_KEY_BYTES}", id.len());
        return Err(Error::over_limit("table_key_bytes", MAX_TABLE_KEY_BYTES as u64, why));
    }
    Ok(())
}

fn check_record(record: &Record, details: &RecordDetails) -> Result<()> {
    if details.deleted || details.null_value || details.ttl_ms.is_some() {
        return Err(Error::invalid(
            "a scheduled record can't be a deletion, or have a null value or a time to live",
        ));
    }
    if record.headers.iter().any(|(name, _)| name == KEY_HEADER || name == AT_HEADER) {
        return Err(Error::invalid(format!(
            "a scheduled record can't have the headers {KEY_HEADER} and {AT_HEADER}, which its \
             schedule uses; rename them"
        )));
    }
    match record.key.as_ref().map_or(0, Bytes::len) {
        0..=MAX_KEY_BYTES => Ok(()),
        bytes => {
            let why = format!("a key of {bytes} bytes; the limit is {MAX_KEY_BYTES}");
            Err(Error::over_limit("key_bytes", MAX_KEY_BYTES as u64, why))
        }
    }
}

/// Adds the row for a record to a batch.
pub(super) fn push(
    batch: &mut BatchBuilder,
    id: Bytes,
    mut record: Record,
    mut details: RecordDetails,
    when: When,
) -> Result<()> {
    check_id(&id)?;
    check_record(&record, &details)?;
    if let Some(key) = record.key.replace(id) {
        record.headers.push((KEY_HEADER.to_owned(), key));
    }
    match when {
        When::After(delay) => details.ttl_ms = Some(whole_ms(delay)),
        When::At(time) => {
            let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            record.headers.push((AT_HEADER.to_owned(), whole_ms(since_epoch).to_string().into()));
        }
    }
    batch.push_detailed(record, &details)
}

impl Scheduled {
    pub(super) fn of(row: Row, partition: u32) -> Self {
        let header = |wanted: &str| {
            row.headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone())
        };
        let due_ms = schedules::due_ms(row.timestamp_ms, row.ttl_ms, header(AT_HEADER).as_deref());
        let key = header(KEY_HEADER);
        let mut details = RecordDetails { ttl_ms: None, ..row.details() };
        let mut record = Record { value: row.value, key, headers: row.headers };
        details.remove_headers(&mut record, &[KEY_HEADER, AT_HEADER]);
        Self { id: row.key, due_ms, partition, record, details }
    }
}
