//! Records and batches. A batch is encoded here, once; nodes store these bytes and return them to
//! readers.
//!
//! A batch is a serialized `RecordBatch`, which is a sequence of length-prefixed records. Two
//! batches joined together are therefore a batch again. A producer uses that to combine waiting
//! appends.

use bytes::{Buf, Bytes, BytesMut};
use prost::{
    Message,
    encoding::{decode_varint, encode_varint, encoded_len_varint},
};
use quorate_packing::{MAX_LARGE_BATCH_BYTES, MAX_PLAIN_BYTES, Packed, Packing, record_bytes};
use quorate_proto::v1 as wire;

use crate::errors::{Error, Result};

/// Largest size of a record in bytes: value, key and headers together. Each header after the first
/// [`MAX_HEADERS`] counts 8 bytes more than its name and value.
pub const MAX_RECORD_BYTES: usize = 10 * 1024 * 1024;
/// Largest size of a record that does not count as large, in bytes.
pub const MAX_SMALL_RECORD_BYTES: usize = quorate_packing::MAX_SMALL_RECORD_BYTES;
/// Largest size of a serialized batch of several records, in bytes. A larger record has a batch to itself.
pub const MAX_BATCH_BYTES: usize = 4 * 1024 * 1024;
/// Maximum number of records in one batch.
pub const MAX_BATCH_RECORDS: usize = 65_536;
/// Longest key of a record, in bytes.
pub const MAX_KEY_BYTES: usize = 64 * 1024;
/// Maximum number of headers of one record.
pub const MAX_RECORD_HEADERS: usize = quorate_packing::MAX_RECORD_HEADERS;
/// So many headers of a record count only their names and values towards [`MAX_RECORD_BYTES`].
pub const MAX_HEADERS: usize = 64;

const _: () = assert!(MAX_BATCH_BYTES == MAX_PLAIN_BYTES);
const _: () = assert!(MAX_RECORD_BYTES == quorate_packing::MAX_RECORD_BYTES);

/// Tag of a record in a serialized batch: field 1, length-delimited.
const RECORD_TAG: u8 = 0x0a;

/// A record to append. Strings and bytes convert into records without a key:
///
/// ```
/// # use quorate_client::Record;
/// let plain = Record::from("paid");
/// let full = Record::new("paid").with_key("order-7").with_header("trace", "4bf92f35");
/// assert_eq!(plain.value, full.value);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The content. May be empty.
    pub value: Bytes,
    /// What the record is about, for example the id of an order.
    pub key: Option<Bytes>,
    /// Names and values, for example for routing or tracing. They keep their order.
    pub headers: Vec<(String, Bytes)>,
}

impl Record {
    /// Creates a record with a value only.
    #[must_use]
    pub fn new(value: impl Into<Bytes>) -> Self {
        Self { value: value.into(), ..Self::default() }
    }

    /// Sets the key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Returns its size, as [`MAX_RECORD_BYTES`] counts it.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let key = self.key.as_ref().map_or(0, Bytes::len);
        record_bytes(self.value.len() + key + self.header_bytes(), self.headers.len())
    }

    fn check(&self) -> Result<()> {
        let key = self.key.as_ref().map_or(0, Bytes::len);
        check_sizes(self.value.len(), key, self.headers.len(), self.header_bytes())
    }

    fn header_bytes(&self) -> usize {
        self.headers.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    fn into_wire(self) -> wire::Record {
        let header = |(key, value)| wire::Header { key, value, null_value: false };
        wire::Record {
            value: self.value,
            key: self.key,
            headers: self.headers.into_iter().map(header).collect(),
            ..wire::Record::default()
        }
    }

    pub(crate) fn from_wire(record: wire::Record) -> Self {
        let headers = record.headers.into_iter().map(|h| (h.key, h.value)).collect();
        Self { value: record.value, key: record.key, headers }
    }
}

/// What a stored record has in addition to a [`Record`]; from
/// [`ReadBatch::detailed_records`](crate::ReadBatch::detailed_records).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordDetails {
    /// It marks its key as deleted, and has no value.
    pub deleted: bool,
    /// It has no key, and its value is null rather than empty.
    pub null_value: bool,
    /// The writer's time for it, in milliseconds since the Unix epoch.
    pub timestamp_ms: Option<i64>,
    /// The positions of the headers whose value is null rather than empty. A read returns them in
    /// ascending order.
    pub null_headers: Vec<usize>,
    /// Only in a table: see [`Row::ttl_ms`](crate::table::Row::ttl_ms).
    pub ttl_ms: Option<u64>,
}

impl RecordDetails {
    pub(crate) fn of(record: &wire::Record) -> Self {
        let wire::Record { deleted, null_value, timestamp_ms, ttl_ms, ref headers, .. } = *record;
        let null_headers = (0..headers.len()).filter(|at| headers[*at].null_value).collect();
        Self { deleted, null_value, timestamp_ms, null_headers, ttl_ms }
    }

    /// Removes the headers with these names from `record`, whose details these are.
    pub fn remove_headers(&mut self, record: &mut Record, names: &[&str]) {
        let mut nulls = std::mem::take(&mut self.null_headers);
        nulls.sort_unstable();
        let headers = std::mem::take(&mut record.headers).into_iter().enumerate();
        for (at, header) in headers.filter(|(_, (name, _))| !names.contains(&name.as_str())) {
            self.null_headers
                .extend(nulls.binary_search(&at).is_ok().then_some(record.headers.len()));
            record.headers.push(header);
        }
    }
}

impl From<Bytes> for Record {
    fn from(value: Bytes) -> Self {
        Self::new(value)
    }
}

impl From<Vec<u8>> for Record {
    fn from(value: Vec<u8>) -> Self {
        Self::new(value)
    }
}

impl From<String> for Record {
    fn from(value: String) -> Self {
        Self::new(value)
    }
}

impl From<&'static str> for Record {
    fn from(value: &'static str) -> Self {
        Self::new(value)
    }
}

impl From<&'static [u8]> for Record {
    fn from(value: &'static [u8]) -> Self {
        Self::new(value)
    }
}

fn check_sizes(value: usize, key: usize, headers: usize, header_bytes: usize) -> Result<()> {
    within_bytes("a record key", key, "MAX_KEY_BYTES", MAX_KEY_BYTES)?;
    within("a header count of", headers, "MAX_RECORD_HEADERS", MAX_RECORD_HEADERS)?;
    let size = record_bytes(value + key + header_bytes, headers);
    within_bytes("a record", size, "MAX_RECORD_BYTES", MAX_RECORD_BYTES)
}

fn within(what: &str, actual: usize, limit: &str, max: usize) -> Result<()> {
    if actual <= max {
        return Ok(());
    }
    Err(over_limit(&format!("{what} {actual}"), limit, max))
}

fn within_bytes(what: &str, bytes: usize, limit: &str, max: usize) -> Result<()> {
    if bytes <= max {
        return Ok(());
    }
    Err(over_limit(&format!("{what} of {bytes} bytes"), limit, max))
}

fn over_limit(what: &str, limit: &str, max: usize) -> Error {
    Error::over_limit(limit, max as u64, format!("{what} is over the limit {limit} = {max}"))
}

/// One or more encoded records, ready to be appended. A batch is appended completely or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    bytes: Bytes,
    crc32c: u32,
    records: u32,
    sent: Option<Box<Sent>>,
}

/// How a Kafka producer sent a batch. It is smaller than the plain batch.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Sent {
    bytes: u32,
    packed: Option<Packed>,
}

impl Batch {
    /// Encodes records.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if there is no record, or if a limit is exceeded,
    /// which [`Error::limit`] names.
    pub fn of<R: Into<Record>>(records: impl IntoIterator<Item = R>) -> Result<Self> {
        let mut builder = BatchBuilder::new();
        for record in records {
            builder.push(record.into())?;
        }
        builder.build()
    }

    /// Returns the serialized records.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the CRC32C of [`Self::bytes`].
    #[must_use]
    pub fn crc32c(&self) -> u32 {
        self.crc32c
    }

    /// Returns the number of records.
    #[must_use]
    pub fn record_count(&self) -> u32 {
        self.records
    }

    /// For the Kafka gateway: notes that a producer sent these records compressed, in `bytes`. Nodes store
    /// `kafka_batches` in their place, which must unpack to exactly this batch. Both are ignored unless they are
    /// smaller than the batch, and when a producer joins it with others. A batch over [`MAX_BATCH_BYTES`] keeps only
    /// the size, because no reader unpacks that much.
    #[doc(hidden)]
    #[must_use]
    pub fn sent_as(mut self, bytes: usize, kafka_batches: Option<Bytes>) -> Self {
        if bytes < self.bytes.len() {
            let plain_bytes = self.bytes.len() as u32;
            let kafka_batches = kafka_batches.filter(|_| self.bytes.len() <= MAX_PLAIN_BYTES);
            let packed = kafka_batches.map(|sent| Packed::new(Packing::Kafka, sent, plain_bytes));
            self.sent = Some(Box::new(Sent { bytes: bytes as u32, packed }));
        }
        self
    }

    /// Returns the size that [`Self::sent_as`] has noted.
    #[doc(hidden)]
    #[must_use]
    pub fn sent_bytes(&self) -> Option<u32> {
        self.sent.as_ref().map(|sent| sent.bytes)
    }

    /// Returns the packed form that [`Self::sent_as`] has noted.
    #[doc(hidden)]
    #[must_use]
    pub fn packed(&self) -> Option<&Packed> {
        self.sent.as_ref()?.packed.as_ref()
    }

    /// For the Kafka gateway: a batch that was encoded earlier.
    #[doc(hidden)]
    #[must_use]
    pub fn encoded(bytes: Bytes, records: u32) -> Self {
        Self { crc32c: crc32c::crc32c(&bytes), bytes, records, sent: None }
    }

    /// Joins batches into one, in order. The caller has to respect the limits.
    pub(crate) fn concat(batches: &[Self]) -> Self {
        if let [only] = batches {
            return only.clone();
        }
        let mut bytes = BytesMut::with_capacity(batches.iter().map(|b| b.bytes.len()).sum());
        batches.iter().for_each(|b| bytes.extend_from_slice(&b.bytes));
        let records = batches.iter().map(|b| b.records).sum();
        assert!(bytes.len() <= MAX_BATCH_BYTES, "joined batches stay within the limit");
        Self { crc32c: crc32c::crc32c(&bytes), bytes: bytes.freeze(), records, sent: None }
    }

    /// A batch for each record.
    pub(crate) fn split(&self) -> Result<Vec<Self>> {
        let mut records = Records::of(self.bytes.clone());
        let mut batches = Vec::new();
        let mut start = 0;
        while records.skip_one().transpose()?.is_some() {
            let end = self.bytes.len() - records.rest.len();
            batches.push(Self::encoded(self.bytes.slice(start..end), 1));
            start = end;
        }
        Ok(batches)
    }

    pub(crate) fn into_part(
        self,
        log: &str,
        conditions: wire::AppendConditions,
    ) -> wire::AppendPart {
        wire::AppendPart {
            log: log.to_owned(),
            // The transport sends either this or `batch`.
            packed: self.packed().cloned().map(wire::Packed::from),
            sent_bytes: self.sent_bytes(),
            batch: self.bytes,
            batch_crc32c: Some(self.crc32c),
            records: Vec::new(),
            conditions: Some(conditions),
        }
    }
}

/// Builds a [`Batch`] record by record, for example up to a certain size.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    bytes: Vec<u8>,
    records: u32,
}

impl BatchBuilder {
    /// Creates an empty builder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty builder that has memory for a batch of this many bytes.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes.min(MAX_BATCH_BYTES)), records: 0 }
    }

    /// Adds a record. If that fails, the builder stays as it was.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if the record, or the batch with this record, exceeds
    /// a limit, which [`Error::limit`] names.
    pub fn push(&mut self, record: impl Into<Record>) -> Result<()> {
        let record = record.into();
        record.check()?;
        self.push_wire(&record.into_wire())
    }

    /// Adds a record that marks `key` as deleted, for readers that keep only the newest record of
    /// each key. The log itself keeps all records of a key.
    ///
    /// # Errors
    /// The same as [`Self::push`].
    pub fn push_deletion(&mut self, key: impl Into<Bytes>) -> Result<()> {
        self.push_deletion_with_headers(key, Vec::new())
    }

    /// Adds a record that marks `key` as deleted, like [`Self::push_deletion`], with headers.
    ///
    /// # Errors
    /// The same as [`Self::push`].
    pub fn push_deletion_with_headers(
        &mut self,
        key: impl Into<Bytes>,
        headers: Vec<(String, Bytes)>,
    ) -> Result<()> {
        let record = Record { headers, ..Record::default().with_key(key) };
        record.check()?;
        self.push_wire(&wire::Record { deleted: true, ..record.into_wire() })
    }

    /// Adds a record as [`ReadBatch::detailed_records`](crate::ReadBatch::detailed_records) returns it.
    ///
    /// # Errors
    /// The same as [`Self::push`]. If the details contradict the record, the append fails.
    pub fn push_detailed(&mut self, record: Record, details: &RecordDetails) -> Result<()> {
        record.check()?;
        let RecordDetails { deleted, null_value, timestamp_ms, ref null_headers, ttl_ms } =
            *details;
        let mut record =
            wire::Record { deleted, null_value, timestamp_ms, ttl_ms, ..record.into_wire() };
        for at in null_headers {
            if let Some(header) = record.headers.get_mut(*at) {
                header.null_value = true;
            }
        }
        self.push_wire(&record)
    }

    /// Adds a record from borrowed parts, whose values may be null and which may have a timestamp
    /// of its own. A key with a null value is a [deletion](Self::push_deletion).
    ///
    /// # Errors
    /// The same as [`Self::push`].
    pub fn push_nullable(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&str, Option<&[u8]>)],
        timestamp_ms: Option<i64>,
    ) -> Result<()> {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let header_bytes = headers.iter().map(|(name, value)| name.len() + len(*value)).sum();
        check_sizes(len(value), len(key), headers.len(), header_bytes)?;
        let record = quorate_packing::Record { key, value, headers, timestamp_ms };
        self.begin(record.encoded_len())?;
        record.encode(&mut self.bytes);
        Ok(())
    }

    pub(crate) fn push_wire(&mut self, record: &wire::Record) -> Result<()> {
        self.begin(record.encoded_len())?;
        record.encode_raw(&mut self.bytes);
        Ok(())
    }

    /// Begins a record of `length` bytes, which the caller then writes.
    fn begin(&mut self, length: usize) -> Result<()> {
        let more = 1 + encoded_len_varint(length as u64) + length;
        let bytes = self.bytes.len() + more;
        if self.is_empty() {
            within_bytes("a batch", bytes, "MAX_LARGE_BATCH_BYTES", MAX_LARGE_BATCH_BYTES)?;
        } else {
            within_bytes("a batch", bytes, "MAX_BATCH_BYTES", MAX_BATCH_BYTES).map_err(
                |error| {
                    let message =
                        format!("{}; only a single record may be larger", error.message());
                    error.with_message(message)
                },
            )?;
        }
        let records = self.records as usize + 1;
        within("record number", records, "MAX_BATCH_RECORDS", MAX_BATCH_RECORDS)?;
        self.bytes.reserve(more);
        self.bytes.push(RECORD_TAG);
        encode_varint(length as u64, &mut self.bytes);
        self.records += 1;
        Ok(())
    }

    /// Returns the size of the batch so far, in bytes.
    #[must_use]
    pub fn len_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of records so far.
    #[must_use]
    pub fn record_count(&self) -> u32 {
        self.records
    }

    /// Returns whether there is no record yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Finishes the batch.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if there is no record.
    pub fn build(self) -> Result<Batch> {
        if self.is_empty() {
            return Err(Error::invalid("an append needs at least one record"));
        }
        let bytes = Bytes::from(self.bytes);
        Ok(Batch { crc32c: crc32c::crc32c(&bytes), bytes, records: self.records, sent: None })
    }
}

/// Decodes the records of a serialized batch one at a time. Values and keys are slices of the
/// batch, not copies. The iteration ends after an error.
#[derive(Clone, Debug)]
pub(crate) struct Records {
    rest: Bytes,
}

impl Records {
    pub(crate) fn of(batch: Bytes) -> Self {
        Self { rest: batch }
    }

    /// Skips a record without decoding it. `None` at the end.
    pub(crate) fn skip_one(&mut self) -> Option<Result<()>> {
        self.content().map(|content| content.map(drop))
    }

    /// The next record with all of its fields.
    pub(crate) fn next_wire(&mut self) -> Option<Result<wire::Record>> {
        Some(self.content()?.and_then(|content| {
            wire::Record::decode(content).map_err(|error| {
                self.rest.clear();
                Error::corrupt(format!("a record of a stored batch is damaged: {error}"))
            })
        }))
    }

    fn content(&mut self) -> Option<Result<Bytes>> {
        if self.rest.is_empty() {
            return None;
        }
        let mut rest = std::mem::take(&mut self.rest);
        if rest.get_u8() != RECORD_TAG {
            return Some(Err(Error::corrupt(
                "a stored batch contains something other than records",
            )));
        }
        let length = match decode_varint(&mut rest).map(usize::try_from) {
            Ok(Ok(length)) if length <= rest.len() => length,
            _ => return Some(Err(Error::corrupt("a stored batch ends in the middle of a record"))),
        };
        let content = rest.split_to(length);
        self.rest = rest;
        Some(Ok(content))
    }
}

impl Iterator for Records {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_wire()?.map(Record::from_wire))
    }
}

#[cfg(test)]
#[path = "batch_tests.rs"]
mod tests;
