//! The fixed part of a record batch, as in the section "Message Format" of Kafka's documentation.

use bytes::Buf;
use kafka_protocol::ResponseError;

use crate::refusal::Refusal;

pub(super) const HEADER_BYTES: usize = 61;
/// The batch's length counts the bytes from here on.
pub(super) const LENGTH_FROM: usize = 12;
/// The same in all formats.
const FORMAT_AT: usize = 16;
pub(super) const FORMAT: u8 = 2;
pub(super) const CHECKSUM_AT: usize = 17;
/// The checksum covers the bytes from here on.
pub(super) const CHECKSUM_FROM: usize = 21;

/// Bits of the attributes.
pub(super) const COMPRESSION: u16 = 0x07;
pub(super) const LOG_APPEND_TIME: u16 = 0x08;
pub(super) const TRANSACTIONAL: u16 = 0x10;
pub(super) const CONTROL: u16 = 0x20;

/// What a batch claims. Only [`decode`](super::decode) checks it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(super) length: i32,
    pub(super) checksum: u32,
    pub(super) attributes: u16,
    pub(super) last_offset_delta: i32,
    pub(super) base_timestamp_ms: i64,
    /// Negative if the producer is not idempotent.
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub records: i32,
}

impl Header {
    pub fn of(batch: &[u8]) -> Result<Self, Refusal> {
        if let Some(format) = batch.get(FORMAT_AT).filter(|format| **format != FORMAT) {
            let message = format!(
                "records in message format {format} are not supported; set the client to Kafka 0.11 or later"
            );
            return Err(Refusal::new(ResponseError::UnsupportedForMessageFormat, message));
        }
        let Some(mut header) = batch.get(..HEADER_BYTES) else {
            let message = format!(
                "{} bytes are no record batch: its header alone has {HEADER_BYTES}",
                batch.len()
            );
            return Err(Refusal::new(ResponseError::InvalidRecord, message));
        };
        let _base_offset = header.get_i64();
        let length = header.get_i32();
        let (_leader_epoch, _format) = (header.get_i32(), header.get_u8());
        let (checksum, attributes) = (header.get_u32(), header.get_u16());
        let (last_offset_delta, base_timestamp_ms) = (header.get_i32(), header.get_i64());
        let _max_timestamp_ms = header.get_i64();
        Ok(Self {
            length,
            checksum,
            attributes,
            last_offset_delta,
            base_timestamp_ms,
            producer_id: header.get_i64(),
            producer_epoch: header.get_i16(),
            base_sequence: header.get_i32(),
            records: header.get_i32(),
        })
    }
}
