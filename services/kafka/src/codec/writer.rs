//! Writing records as uncompressed batches without a producer.

use bytes::BufMut;
use prost::encoding::encoded_len_varint;
use quorate_packing::{
    input::to_zigzag,
    kafka::{HEADER_BYTES, Header, LOG_APPEND_TIME},
};

use super::stored::StoredRecord;

/// The time that consumers see for a record, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Time {
    /// The writer gave it.
    Created(i64),
    /// The record was stored without a time, so it has that of its append.
    Appended(i64),
}

impl Time {
    /// It depends only on what is stored, so a change of `message.timestamp.type` affects no earlier record.
    pub fn of(own_ms: Option<i64>, appended_ms: u64) -> Self {
        match own_ms {
            Some(own_ms) => Self::Created(own_ms),
            None => Self::Appended(i64::try_from(appended_ms).unwrap_or(i64::MAX)),
        }
    }

    pub fn ms(self) -> i64 {
        let (Self::Created(ms) | Self::Appended(ms)) = self;
        ms
    }
}

/// Writes one batch, or several where Kafka's format requires it. The output is complete only after `finish` or
/// `finish_at`.
pub(crate) struct BatchWriter<'a> {
    out: &'a mut Vec<u8>,
    /// Whether the records of the current batch have [`Time::Appended`].
    log_append_time: bool,
    /// For the batches that are completed from here on.
    pub leader_epoch: i32,
    /// Where the current batch starts in `out`. Its header is reserved with the first record.
    start: usize,
    base_offset: i64,
    last_offset: i64,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
    records: i32,
}

impl<'a> BatchWriter<'a> {
    pub fn new(out: &'a mut Vec<u8>, base_offset: i64) -> Self {
        Self {
            start: out.len(),
            out,
            log_append_time: false,
            leader_epoch: 0,
            base_offset,
            last_offset: base_offset,
            base_timestamp_ms: -1,
            max_timestamp_ms: -1,
            records: 0,
        }
    }

    /// The length of the output, including what it held before.
    pub fn len(&self) -> usize {
        self.out.len()
    }

    pub fn push_stored(&mut self, offset: i64, time: Time, record: &StoredRecord<'_>) {
        self.push(offset, time, record.key, record.value, record.headers());
    }

    /// Adds a record. Offsets must ascend from the base offset, and may have gaps.
    pub fn push<'h>(
        &mut self,
        offset: i64,
        time: Time,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'h [u8], Option<&'h [u8]>)> + Clone,
    ) {
        let timestamp_ms = time.ms();
        let is_append_time = matches!(time, Time::Appended(_));
        // With the time of the append, clients give all records of a batch the same time.
        let time_fits = match timestamp_ms.checked_sub(self.base_timestamp_ms) {
            Some(delta) => {
                is_append_time == self.log_append_time && (delta == 0 || !is_append_time)
            }
            None => false,
        };
        if !self.reaches(offset) || (self.records > 0 && !time_fits) {
            self.continue_at(offset);
        }
        if self.records == 0 {
            self.out.put_bytes(0, HEADER_BYTES);
            self.log_append_time = is_append_time;
            (self.base_timestamp_ms, self.max_timestamp_ms) = (timestamp_ms, timestamp_ms);
        }
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        self.last_offset = offset;
        self.records += 1;

        let deltas = [timestamp_ms - self.base_timestamp_ms, offset - self.base_offset];
        let (count, header_bytes) =
            headers.clone().fold((0, 0), |(count, bytes), (name, value)| {
                (count + 1, bytes + nullable_len(Some(name)) + nullable_len(value))
            });
        let length = 1
            + (signed_len(deltas[0]) + signed_len(deltas[1]))
            + (nullable_len(key) + nullable_len(value))
            + (signed_len(count) + header_bytes);
        let out = &mut *self.out;
        put_signed(out, length as i64);
        out.push(0);
        deltas.into_iter().for_each(|delta| put_signed(out, delta));
        put_nullable(out, key);
        put_nullable(out, value);
        put_signed(out, count);
        for (name, value) in headers {
            put_nullable(out, Some(name));
            put_nullable(out, value);
        }
    }

    /// Writes nothing if there is no record.
    pub fn finish(mut self) {
        if self.records > 0 {
            self.write_header();
        }
    }

    /// Ends the batch at `last_offset`, even without a record there or without any. Consumers continue after it.
    pub fn finish_at(mut self, last_offset: i64) {
        if !self.reaches(last_offset) {
            self.continue_at(last_offset);
        }
        if self.records == 0 {
            self.out.put_bytes(0, HEADER_BYTES);
        }
        self.last_offset = self.last_offset.max(last_offset);
        self.write_header();
    }

    /// Offsets in a batch are relative, and have 32 bits.
    fn reaches(&self, offset: i64) -> bool {
        offset - self.base_offset <= i64::from(i32::MAX)
    }

    fn continue_at(&mut self, offset: i64) {
        if self.records > 0 {
            self.write_header();
        }
        (self.start, self.records) = (self.out.len(), 0);
        (self.base_offset, self.last_offset) = (offset, offset);
    }

    fn write_header(&mut self) {
        let header = Header {
            base_offset: self.base_offset,
            leader_epoch: self.leader_epoch,
            attributes: if self.log_append_time { LOG_APPEND_TIME } else { 0 },
            last_offset_delta: (self.last_offset - self.base_offset) as i32,
            base_timestamp_ms: self.base_timestamp_ms,
            max_timestamp_ms: self.max_timestamp_ms,
            records: self.records,
            ..Header::EMPTY
        };
        header.seal(&mut self.out[self.start..]);
    }
}

fn signed_len(value: i64) -> usize {
    encoded_len_varint(to_zigzag(value))
}

/// Not with `BufMut`, which calls `memcpy` for each byte.
#[inline]
fn put_signed(out: &mut Vec<u8>, value: i64) {
    let mut rest = to_zigzag(value);
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn nullable_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| signed_len(bytes.len() as i64) + bytes.len())
}

#[inline]
fn put_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_signed(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    if let Some(bytes) = bytes {
        out.extend_from_slice(bytes);
    }
}
