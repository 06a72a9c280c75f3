//! From the batch that a Kafka client sent to the one that the log stores.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use quorate_client::{Batch, BatchBuilder, Error, MAX_BATCH_RECORDS, table::MAX_TABLE_KEY_BYTES};
use quorate_packing::{
    Record, UnpackError,
    kafka::{CONTROL, Form, Header, Records, TRANSACTIONAL, UNCOMPRESSED},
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
/// `MESSAGE_TOO_LARGE`. A compressed batch also keeps its compressed form, if consumers can get that verbatim.
pub(crate) fn decode(batch: &[u8], rules: Rules, scratch: &mut [u8]) -> Result<Batch, Refusal> {
    let header = Header::of(batch)?;
    let verbatim = header.codec() != UNCOMPRESSED && !rules.table && !rules.log_append_time;
    if verbatim {
        match convert(batch, &header, rules, Form::Regular, scratch) {
            Err(UnpackError::Irregular(_)) => {}
            converted => return converted?,
        }
    }
    convert(batch, &header, rules, Form::Any, scratch)?
}

/// The outer error means that the batch can't be read in this `form`, and the inner one that it is not allowed.
fn convert(
    batch: &[u8],
    header: &Header,
    rules: Rules,
    form: Form,
    scratch: &mut [u8],
) -> Result<Result<Batch, Refusal>, UnpackError> {
    let mut records = Records::of(batch, form, scratch)?;
    if let Err(refusal) = check(header) {
        return Ok(Err(refusal));
    }
    // A stored record is a few bytes longer, mostly because its time is not relative.
    let capacity = records.decompressed_bytes() + 10 * header.records as usize;
    let mut builder = BatchBuilder::with_capacity(capacity);
    while let Some(record) = records.read()? {
        if let Err(refusal) = push(&mut builder, record, rules) {
            return Ok(Err(refusal));
        }
    }
    let plain = builder.build().expect("a checked header claims a record");
    if header.codec() == UNCOMPRESSED {
        return Ok(Ok(plain));
    }
    let normalized = (form == Form::Regular).then(|| Bytes::from(records.normalized()));
    Ok(Ok(plain.sent_as(batch.len(), normalized)))
}

fn push(builder: &mut BatchBuilder, record: Record<'_>, rules: Rules) -> Result<(), Refusal> {
    let number = builder.record_count() as usize;
    check_key(record.key, rules).map_err(|why| invalid(format!("record {number}: {why}")))?;
    let timestamp_ms = record.timestamp_ms.filter(|_| !rules.log_append_time);
    builder
        .push_nullable(record.key, record.value, record.headers, timestamp_ms)
        .map_err(|error| over_limit(number, &error))
}

fn check(header: &Header) -> Result<(), Refusal> {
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
    let records = header.records;
    if records as usize > MAX_BATCH_RECORDS {
        let message = format!(
            "the batch has {records} records, over the limit MAX_BATCH_RECORDS = {MAX_BATCH_RECORDS}; send smaller \
             batches"
        );
        return Err(Refusal::new(ResponseError::MessageTooLarge, message));
    }
    Ok(())
}

impl From<UnpackError> for Refusal {
    fn from(error: UnpackError) -> Self {
        let (code, advice) = match error {
            UnpackError::Checksum => (ResponseError::CorruptMessage, ""),
            UnpackError::TooLarge { .. } => {
                (ResponseError::MessageTooLarge, "; send smaller batches")
            }
            UnpackError::UnknownCodec => {
                (ResponseError::UnsupportedCompressionType, "; use gzip, snappy, lz4 or zstd")
            }
            UnpackError::UnknownFormat(_) => (
                ResponseError::UnsupportedForMessageFormat,
                "; set the client to Kafka 0.11 or later",
            ),
            _ => (ResponseError::InvalidRecord, ""),
        };
        Self::new(code, format!("{error}{advice}"))
    }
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
