//! Rows, and filters that select them by key.

use bytes::Bytes;
use quorate_proto::v1 as wire;

use crate::{batch::RecordDetails, errors::Result, logs::present};

/// The latest record of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The key.
    pub key: Bytes,
    /// The value. May be empty.
    pub value: Bytes,
    /// The record's headers.
    pub headers: Vec<(String, Bytes)>,
    /// The record's offset in its partition. For a conditional write, use the row's [version](super::RowVersion).
    pub offset: u64,
    /// The leader's time for the record, in milliseconds since the Unix epoch.
    pub timestamp_ms: u64,
    /// The record deletes the key. Only in a filtered tail, and in a scan by offset.
    pub deleted: bool,
    /// The writer's time for the record, in milliseconds since the Unix epoch.
    pub record_timestamp_ms: Option<i64>,
    /// The positions in `headers` of those whose value is null rather than empty.
    pub null_headers: Vec<usize>,
    /// The row expires this many milliseconds after `timestamp_ms`. 0: never. `None`: the table's
    /// default applies.
    pub ttl_ms: Option<u64>,
}

impl Row {
    /// Returns the details of its record.
    #[must_use]
    pub fn details(&self) -> RecordDetails {
        RecordDetails {
            deleted: self.deleted,
            null_value: false,
            timestamp_ms: self.record_timestamp_ms,
            null_headers: self.null_headers.clone(),
            ttl_ms: self.ttl_ms,
        }
    }

    pub(crate) fn all_from_wire(rows: Vec<wire::Row>) -> Result<Vec<Self>> {
        rows.into_iter().map(Self::from_wire).collect()
    }

    fn from_wire(row: wire::Row) -> Result<Self> {
        let record = present(row.record, "record in a row")?;
        let details = RecordDetails::of(&record);
        Ok(Self {
            key: present(record.key, "key in a row")?,
            value: record.value,
            headers: record.headers.into_iter().map(|header| (header.key, header.value)).collect(),
            offset: row.offset,
            timestamp_ms: row.timestamp_ms,
            deleted: record.deleted,
            record_timestamp_ms: details.timestamp_ms,
            null_headers: details.null_headers,
            ttl_ms: details.ttl_ms,
        })
    }

    /// A row's bytes are slices of the message that it came in. A row that is kept gets its own, or
    /// the whole message would stay in memory.
    pub(super) fn detached(mut self) -> Self {
        let headers = self.headers.iter_mut().map(|(_, value)| value);
        for bytes in headers.chain([&mut self.key, &mut self.value]) {
            *bytes = Bytes::copy_from_slice(bytes);
        }
        self
    }
}

/// Selects keys for [`Tail::filter`](crate::Tail::filter). It needs at least one key or prefix, and
/// can have 1000 in all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyFilter {
    /// These keys match.
    pub keys: Vec<Bytes>,
    /// Keys that start with one of these match. The empty prefix matches all keys.
    pub prefixes: Vec<Bytes>,
}

impl KeyFilter {
    /// Matches one key.
    #[must_use]
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self { keys: vec![key.into()], prefixes: Vec::new() }
    }

    /// Matches the keys that start with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self { keys: Vec::new(), prefixes: vec![prefix.into()] }
    }

    pub(crate) fn into_wire(self) -> wire::KeyFilter {
        wire::KeyFilter { keys: self.keys, prefixes: self.prefixes }
    }
}
