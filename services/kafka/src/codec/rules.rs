//! What a topic's settings require of a batch and its records.

use std::{
    ops::RangeInclusive,
    time::{SystemTime, UNIX_EPOCH},
};

use kafka_protocol::ResponseError;
use quorate_client::{
    table::MAX_TABLE_KEY_BYTES,
    topic::settings::{
        COMPRESSION_TYPE, MAX_DECOMPRESSED_BYTES, MAX_MESSAGE_BYTES, Settings,
        TIMESTAMP_AFTER_MAX_MS, TIMESTAMP_BEFORE_MAX_MS, TIMESTAMP_TYPE,
    },
};
use quorate_packing::{
    MAX_RECORD_BYTES, Record,
    kafka::{GZIP, Header, LZ4, SNAPPY, UNCOMPRESSED, ZSTD},
};

use crate::refusal::Refusal;

/// The timestamp of a record that has none. No bound applies to it.
const NO_TIMESTAMP: i64 = -1;

/// What the topic requires of records. The default is that of a topic without settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// Each record needs a key.
    pub compacted: bool,
    /// Each record needs a key that a table accepts.
    pub table: bool,
    /// The records' own times are dropped, so readers get the time of the append.
    pub log_append_time: bool,
    /// The largest batch, as it was sent.
    pub max_message_bytes: usize,
    /// The largest record in a compressed batch.
    pub max_decompressed_bytes: usize,
    /// How far a record's time may be before the gateway's.
    pub max_before_ms: i64,
    /// How far it may be after the gateway's.
    pub max_after_ms: i64,
    /// The codec for consumers. `None`: the producer's.
    pub codec: Option<u16>,
}

impl Default for Rules {
    fn default() -> Self {
        Self::of(&Settings::default())
    }
}

impl Rules {
    /// [`Self::table`] is not set, because it depends on the partition's log.
    pub fn of(settings: &Settings) -> Self {
        let size = |name| usize::try_from(settings.number(name)).unwrap_or(0);
        let codec = match settings.value(COMPRESSION_TYPE) {
            "uncompressed" => Some(UNCOMPRESSED),
            "gzip" => Some(GZIP),
            "snappy" => Some(SNAPPY),
            "lz4" => Some(LZ4),
            "zstd" => Some(ZSTD),
            _ => None,
        };
        Self {
            compacted: settings.compacts(),
            table: false,
            log_append_time: settings.value(TIMESTAMP_TYPE) == "LogAppendTime",
            max_message_bytes: size(MAX_MESSAGE_BYTES),
            max_decompressed_bytes: size(MAX_DECOMPRESSED_BYTES),
            max_before_ms: settings.timestamp_bound_ms(TIMESTAMP_BEFORE_MAX_MS),
            max_after_ms: settings.timestamp_bound_ms(TIMESTAMP_AFTER_MAX_MS),
            codec,
        }
    }

    /// The codec in which the records of this batch are stored for consumers. Tables store plain batches, and so do
    /// records without their producer's times.
    pub(super) fn stored_codec(&self, header: &Header) -> u16 {
        match self.table || self.log_append_time {
            true => UNCOMPRESSED,
            false => self.codec.unwrap_or(header.codec()),
        }
    }

    /// Whether the gateway has to compress this batch, whatever its size.
    pub fn recompresses(&self, header: &Header) -> bool {
        ![UNCOMPRESSED, header.codec()].contains(&self.stored_codec(header))
    }

    pub fn check_size(&self, batch: &[u8]) -> Result<(), Refusal> {
        let bytes = batch.len();
        let limit = self.max_message_bytes;
        if bytes <= limit {
            return Ok(());
        }
        let message = format!(
            "the batch has {bytes} bytes, over the topic's max.message.bytes = {limit}; send smaller batches, or \
             raise the setting"
        );
        Err(Refusal::new(ResponseError::MessageTooLarge, message))
    }

    /// The checks for the records of a batch that arrives at this moment.
    pub(super) fn checks_for(&self, header: &Header) -> RecordChecks {
        let has_bounds = self.max_before_ms.min(self.max_after_ms) < i64::MAX;
        let now_ms = (has_bounds && !self.log_append_time).then(|| {
            SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
        });
        let times = now_ms.map(|now_ms| {
            now_ms.saturating_sub(self.max_before_ms)..=now_ms.saturating_add(self.max_after_ms)
        });
        let is_lowered = self.max_decompressed_bytes < MAX_RECORD_BYTES;
        let is_compressed = header.codec() != UNCOMPRESSED;
        RecordChecks {
            needs_key: self.compacted || self.table,
            table: self.table,
            times,
            max_bytes: (is_lowered && is_compressed).then_some(self.max_decompressed_bytes),
        }
    }
}

/// What each record of one batch has to satisfy, in addition to the limits of every log.
pub(super) struct RecordChecks {
    needs_key: bool,
    table: bool,
    times: Option<RangeInclusive<i64>>,
    max_bytes: Option<usize>,
}

impl RecordChecks {
    /// `number` is the record's position in its batch.
    pub fn check(&self, number: usize, record: &Record<'_>) -> Result<(), Refusal> {
        let refuse = |code, why: &str| Err(Refusal::new(code, format!("record {number}: {why}")));
        match record.key.map(<[u8]>::len) {
            None if self.needs_key => {
                let why = "a compacted topic accepts only records with a key";
                return refuse(ResponseError::InvalidRecord, why);
            }
            Some(length) if self.table && length > MAX_TABLE_KEY_BYTES => {
                let why = format!(
                    "the key has {length} bytes, but a compacted topic allows at most MAX_TABLE_KEY_BYTES = \
                     {MAX_TABLE_KEY_BYTES}"
                );
                return refuse(ResponseError::InvalidRecord, &why);
            }
            _ => {}
        }
        if let Some(times) = &self.times
            && let Some(time) = record.timestamp_ms
            && time != NO_TIMESTAMP
            && !times.contains(&time)
        {
            let (setting, bound) = match time < *times.start() {
                true => (TIMESTAMP_BEFORE_MAX_MS, times.start()),
                false => (TIMESTAMP_AFTER_MAX_MS, times.end()),
            };
            let why = format!(
                "its timestamp {time} is beyond {bound}, the bound that the topic's {setting} sets; check the \
                 producer's clock, or raise the setting"
            );
            return refuse(ResponseError::InvalidTimestamp, &why);
        }
        if let Some(limit) = self.max_bytes
            && content_bytes(record) > limit
        {
            let bytes = content_bytes(record);
            let why = format!(
                "it has {bytes} bytes, over the topic's {MAX_DECOMPRESSED_BYTES} = {limit}"
            );
            return refuse(ResponseError::InvalidRecord, &why);
        }
        Ok(())
    }
}

fn content_bytes(record: &Record<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + length(*value));
    length(record.key) + length(record.value) + headers.sum::<usize>()
}
