//! From the batch that a Kafka client sent to the one that the log stores.

use kafka_protocol::ResponseError;
use quorate_client::{
    Batch, BatchBuilder, Error, MAX_BATCH_RECORDS, MAX_HEADERS, table::MAX_TABLE_KEY_BYTES,
};

use super::{
    decompress::{Failure, decompress},
    header::{
        CHECKSUM_FROM, COMPRESSION, CONTROL, HEADER_BYTES, Header, LENGTH_FROM, TRANSACTIONAL,
    },
    input::Input,
};
use crate::refusal::Refusal;

/// What the topic requires of records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    /// Each record needs a key.
    pub compacted: bool,
    /// Each record needs a key that a table accepts.
    pub table: bool,
    /// The records' own times are dropped, so readers get the time of the append.
    pub log_append_time: bool,
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::InvalidRecord, message)
}

/// Checks and converts a batch. `scratch` takes the decompressed records: if they need more, the batch is refused with
/// `MESSAGE_TOO_LARGE`.
pub(crate) fn decode(batch: &[u8], rules: Rules, scratch: &mut [u8]) -> Result<Batch, Refusal> {
    let header = Header::of(batch)?;
    check(batch, &header)?;
    let limit = scratch.len();
    let records = decompress(header.attributes & COMPRESSION, &batch[HEADER_BYTES..], scratch);
    let mut records = Input(records.map_err(|failure| not_decompressed(failure, limit))?);

    // A stored record is a few bytes longer, mostly because its time is not relative.
    let count = header.records as usize;
    let mut builder = BatchBuilder::with_capacity(records.0.len() + 10 * count);
    let mut headers = Vec::new();
    for number in 0..count {
        let (key, value, timestamp_delta) = record(&mut records, &mut headers)
            .ok_or_else(|| invalid(format!("record {number} of the batch is malformed")))?;
        check_key(key, rules).map_err(|why| invalid(format!("record {number}: {why}")))?;
        let timestamp_ms = header.base_timestamp_ms.wrapping_add(timestamp_delta);
        builder
            .push_nullable(key, value, &headers, (!rules.log_append_time).then_some(timestamp_ms))
            .map_err(|error| over_limit(number, &error))?;
    }
    if !records.is_empty() {
        return Err(invalid(format!("the batch has more than the {count} records that it claims")));
    }
    builder.build().map_err(|error| invalid(error.message()))
}

fn check(batch: &[u8], header: &Header) -> Result<(), Refusal> {
    let (claimed, actual) = (header.length, batch.len() - LENGTH_FROM);
    if usize::try_from(claimed) != Ok(actual) {
        return Err(invalid(format!(
            "the batch claims {claimed} bytes, but {actual} follow; send exactly one batch for each partition"
        )));
    }
    if crc32c::crc32c(&batch[CHECKSUM_FROM..]) != header.checksum {
        let message = "the batch was damaged on its way: its checksum does not match";
        return Err(Refusal::new(ResponseError::CorruptMessage, message));
    }
    if header.attributes & CONTROL != 0 {
        return Err(invalid("clients can't write control batches"));
    }
    if header.attributes & TRANSACTIONAL != 0 {
        let code = ResponseError::TransactionalIdAuthorizationFailed;
        return Err(Refusal::new(code, "transactions are not supported"));
    }
    if header.producer_id >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
        return Err(invalid("a batch with a producer id needs an epoch and a sequence"));
    }
    let Header { records, last_offset_delta, .. } = *header;
    if records < 1 || last_offset_delta != records - 1 {
        return Err(invalid(format!(
            "the batch claims {records} records and a last offset of {last_offset_delta}; it needs at least one \
             record, and offsets without gaps"
        )));
    }
    if records as usize > MAX_BATCH_RECORDS {
        let message = format!(
            "the batch has {records} records, over the limit MAX_BATCH_RECORDS = {MAX_BATCH_RECORDS}; send smaller \
             batches"
        );
        return Err(Refusal::new(ResponseError::MessageTooLarge, message));
    }
    Ok(())
}

fn not_decompressed(failure: Failure, limit: usize) -> Refusal {
    match failure {
        Failure::TooLarge => Refusal::new(
            ResponseError::MessageTooLarge,
            format!(
                "the batch has more than {limit} bytes when decompressed; send smaller batches"
            ),
        ),
        Failure::Damaged(why) => invalid(format!("the batch can't be decompressed: {why}")),
        Failure::UnknownCodec => Refusal::new(
            ResponseError::UnsupportedCompressionType,
            "the batch's compression is unknown; use gzip, snappy, lz4 or zstd",
        ),
    }
}

/// Reads the next record. Returns its key, its value, and its time relative to the batch's.
fn record<'a>(
    records: &mut Input<'a>,
    headers: &mut Vec<(&'a str, Option<&'a [u8]>)>,
) -> Option<(Option<&'a [u8]>, Option<&'a [u8]>, i64)> {
    let mut record = Input(records.nullable()??);
    let _attributes = record.take(1)?;
    let (timestamp_delta, _offset_delta) = (record.signed()?, record.signed()?);
    let (key, value) = (record.nullable()?, record.nullable()?);
    headers.clear();
    for _ in 0..usize::try_from(record.signed()?).ok()? {
        let header = (std::str::from_utf8(record.nullable()??).ok()?, record.nullable()?);
        // One too many is enough for the builder to refuse the record.
        if headers.len() <= MAX_HEADERS {
            headers.push(header);
        }
    }
    record.is_empty().then_some((key, value, timestamp_delta))
}

fn check_key(key: Option<&[u8]>, rules: Rules) -> Result<(), String> {
    match key.map(<[u8]>::len) {
        None if rules.compacted || rules.table => {
            Err("a compacted topic accepts only records with a key".to_owned())
        }
        Some(length) if rules.table && length > MAX_TABLE_KEY_BYTES => Err(format!(
            "the key has {length} bytes, but a compacted topic allows at most MAX_TABLE_KEY_BYTES = {MAX_TABLE_KEY_BYTES}"
        )),
        _ => Ok(()),
    }
}

fn over_limit(number: usize, error: &Error) -> Refusal {
    let code = match error.limit() {
        Some(("MAX_RECORD_BYTES" | "MAX_BATCH_BYTES", _)) => ResponseError::MessageTooLarge,
        _ => ResponseError::InvalidRecord,
    };
    Refusal::new(code, format!("record {number}: {}", error.message()))
}
