//! The fixed part of a record batch, as in the section "Message Format" of Kafka's documentation.

use bytes::{Buf, BufMut};

use crate::UnpackError;

pub const HEADER_BYTES: usize = 61;
/// The batch's length counts the bytes from here on.
pub const LENGTH_FROM: usize = 12;
/// The same in all formats.
const FORMAT_AT: usize = 16;
pub const FORMAT: u8 = 2;
pub const CHECKSUM_AT: usize = 17;
/// The checksum covers the bytes from here on.
pub const CHECKSUM_FROM: usize = 21;

/// Bits of the attributes.
pub const COMPRESSION: u16 = 0x07;
pub const LOG_APPEND_TIME: u16 = 0x08;
pub const TRANSACTIONAL: u16 = 0x10;
pub const CONTROL: u16 = 0x20;

/// The values of [`COMPRESSION`].
pub const UNCOMPRESSED: u16 = 0;
pub const GZIP: u16 = 1;
pub const SNAPPY: u16 = 2;
pub const LZ4: u16 = 3;
pub const ZSTD: u16 = 4;

/// What a batch claims. Only [`Records`](super::Records) checks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub base_offset: i64,
    pub length: i32,
    pub leader_epoch: i32,
    pub checksum: u32,
    pub attributes: u16,
    pub last_offset_delta: i32,
    pub base_timestamp_ms: i64,
    pub max_timestamp_ms: i64,
    /// Negative if the producer is not idempotent.
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub records: i32,
}

impl Header {
    /// A header without records and without a producer.
    pub const EMPTY: Self = Self {
        base_offset: 0,
        length: 0,
        leader_epoch: 0,
        checksum: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp_ms: -1,
        max_timestamp_ms: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        records: 0,
    };

    /// Reads the header at the start of `batch`.
    ///
    /// # Errors
    /// If the batch has another format, or is too short.
    pub fn of(batch: &[u8]) -> Result<Self, UnpackError> {
        if let Some(format) = batch.get(FORMAT_AT).filter(|format| **format != FORMAT) {
            return Err(UnpackError::UnknownFormat(*format));
        }
        let Some(mut header) = batch.get(..HEADER_BYTES) else {
            let message = format!(
                "{} bytes are no record batch: its header alone has {HEADER_BYTES}",
                batch.len()
            );
            return Err(UnpackError::Malformed(message));
        };
        let base_offset = header.get_i64();
        let length = header.get_i32();
        let leader_epoch = header.get_i32();
        let _format = header.get_u8();
        Ok(Self {
            base_offset,
            length,
            leader_epoch,
            checksum: header.get_u32(),
            attributes: header.get_u16(),
            last_offset_delta: header.get_i32(),
            base_timestamp_ms: header.get_i64(),
            max_timestamp_ms: header.get_i64(),
            producer_id: header.get_i64(),
            producer_epoch: header.get_i16(),
            base_sequence: header.get_i32(),
            records: header.get_i32(),
        })
    }

    /// Returns how the records are compressed.
    #[must_use]
    pub fn codec(&self) -> u16 {
        self.attributes & COMPRESSION
    }

    /// Overwrites the first [`HEADER_BYTES`] of `batch`.
    pub fn write(&self, batch: &mut [u8]) {
        let mut header = &mut batch[..HEADER_BYTES];
        header.put_i64(self.base_offset);
        header.put_i32(self.length);
        header.put_i32(self.leader_epoch);
        header.put_u8(FORMAT);
        header.put_u32(self.checksum);
        header.put_u16(self.attributes);
        header.put_i32(self.last_offset_delta);
        header.put_i64(self.base_timestamp_ms);
        header.put_i64(self.max_timestamp_ms);
        header.put_i64(self.producer_id);
        header.put_i16(self.producer_epoch);
        header.put_i32(self.base_sequence);
        header.put_i32(self.records);
    }

    /// Like [`Self::write`], with the true length and checksum of `batch`.
    pub fn seal(&self, batch: &mut [u8]) {
        Self { length: (batch.len() - LENGTH_FROM) as i32, ..*self }.write(batch);
        let checksum = crc32c::crc32c(&batch[CHECKSUM_FROM..]);
        batch[CHECKSUM_AT..CHECKSUM_FROM].copy_from_slice(&checksum.to_be_bytes());
    }

    /// Checks this header of `batch`, as far as that is possible without the records.
    pub(super) fn check(&self, batch: &[u8]) -> Result<(), UnpackError> {
        let Self { length, records, last_offset_delta, .. } = *self;
        let actual = batch.len() - LENGTH_FROM;
        if usize::try_from(length) != Ok(actual) {
            return Err(UnpackError::Malformed(format!(
                "the batch claims {length} bytes, but {actual} follow; send exactly one batch for each partition"
            )));
        }
        if crc32c::crc32c(&batch[CHECKSUM_FROM..]) != self.checksum {
            return Err(UnpackError::Checksum);
        }
        if records < 1 || last_offset_delta != records - 1 {
            return Err(UnpackError::Malformed(format!(
                "the batch claims {records} records and a last offset of {last_offset_delta}; it needs at least one \
                 record, and offsets without gaps"
            )));
        }
        Ok(())
    }
}

/// Splits batches that follow each other. Each slice includes its header. The iteration ends after an error.
pub fn batches(mut rest: &[u8]) -> impl Iterator<Item = Result<(Header, &[u8]), UnpackError>> {
    std::iter::from_fn(move || {
        let all = std::mem::take(&mut rest);
        if all.is_empty() {
            return None;
        }
        let first = first_batch(all);
        if let Ok((_, batch)) = &first {
            rest = &all[batch.len()..];
        }
        Some(first)
    })
}

fn first_batch(batches: &[u8]) -> Result<(Header, &[u8]), UnpackError> {
    let header = Header::of(batches)?;
    let end = LENGTH_FROM + header.length.max(0) as usize;
    if !(HEADER_BYTES..=batches.len()).contains(&end) {
        let actual = batches.len() - LENGTH_FROM;
        let message = format!("a batch claims {} bytes, but {actual} follow", header.length);
        return Err(UnpackError::Malformed(message));
    }
    Ok((header, &batches[..end]))
}
