//! Kafka's record batches (format 2).
//!
//! Kafka's consumers get a stored batch verbatim, and all other readers get it unpacked. Both must see the same
//! records, so nodes accept only the [`Form::Regular`], with a [normalized](Records::normalized) header.
//!
//! | module | holds |
//! |---|---|
//! | `header` | the fixed part of a batch, and the walk over several batches |
//! | `decompress`, `lz4` | the codecs, into a buffer of a fixed size |
//! | `compress` | the other direction, for gateways |
//! | `records` | the records of a batch |

mod compress;
mod decompress;
mod header;
mod lz4;
mod records;

pub use self::{
    compress::{compress, compress_answer},
    decompress::SNAPPY_FRAMED,
    header::*,
    records::Records,
};
use crate::{
    MAX_PLAIN_BYTES, Packed, Packing, Record, UnpackError, error::require, input::to_zigzag,
    pool::Pool, record::put_varint, zstd,
};

/// Which batches to accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Only those that Kafka's clients all read alike. Others fail with [`UnpackError::Irregular`].
    Regular,
    /// Also those that have to be converted.
    Any,
}

impl Form {
    fn require(self, followed: bool, rule: &'static str) -> Result<(), UnpackError> {
        require(followed || self == Self::Any, rule)
    }
}

/// The size of the smallest plain record that has a timestamp.
const MIN_RECORD_BYTES: usize = 4;

/// A regular record is at most this much longer than the plain one.
const MAX_RECORD_EXCESS_BYTES: usize = 20;

/// For decompressed records.
static SCRATCH: Pool<Vec<u8>> = Pool::new(Vec::new);

pub(crate) fn unpack(packed: &[u8], limit: usize) -> Result<Vec<u8>, UnpackError> {
    let mut plain = Vec::with_capacity(limit);
    for batch in batches(packed) {
        let (header, batch) = batch?;
        require(header.codec() != UNCOMPRESSED, "a packed Kafka batch is compressed")?;
        let free = limit - plain.len();
        let count = (header.records.max(0) as usize).min(free / MIN_RECORD_BYTES);
        let needed = (free + count * MAX_RECORD_EXCESS_BYTES).min(MAX_PLAIN_BYTES);
        SCRATCH.with(|scratch| {
            if scratch.len() < needed {
                *scratch = vec![0; needed.next_power_of_two()];
            }
            let mut records = Records::of(batch, Form::Regular, &mut scratch[..needed])?;
            while let Some(record) = records.read()? {
                if !record.append_to(&mut plain, limit) {
                    return Err(UnpackError::TooLarge { limit });
                }
            }
            records.check_normalized()
        })?;
    }
    Ok(plain)
}

/// Packs records without keys as a Kafka producer with zstd would, for tests. The result can be unpacked if there is
/// a value, and compression makes the batch smaller.
#[must_use]
pub fn sample(values: &[&[u8]], timestamp_ms: i64) -> Packed {
    let mut plain = Vec::new();
    let mut records = Vec::new();
    for (offset_delta, value) in values.iter().copied().enumerate() {
        let (attributes, timestamp_delta, null_key, headers) = (0, 0, -1, 0);
        let mut record = vec![attributes];
        for number in [timestamp_delta, offset_delta as i64, null_key, value.len() as i64] {
            put_varint(&mut record, to_zigzag(number));
        }
        record.extend_from_slice(value);
        record.push(headers);
        put_varint(&mut records, to_zigzag(record.len() as i64));
        records.extend(record);

        let timestamp_ms = Some(timestamp_ms);
        Record { key: None, value: Some(value), headers: &[], timestamp_ms }
            .append_to(&mut plain, usize::MAX);
    }
    let bound = zstd_safe::compress_bound(records.len());
    let mut batch = vec![0; HEADER_BYTES];
    batch.extend(zstd::compress(&records, bound).expect("any frame fits the bound"));
    let header = Header {
        attributes: ZSTD,
        last_offset_delta: values.len() as i32 - 1,
        base_timestamp_ms: timestamp_ms,
        max_timestamp_ms: timestamp_ms,
        records: values.len() as i32,
        ..Header::EMPTY
    };
    header.seal(&mut batch);
    Packed::new(Packing::Kafka, batch.into(), plain.len() as u32)
}
