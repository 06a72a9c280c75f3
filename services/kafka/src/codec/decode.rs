//! From the batch that a Kafka client sent to the ones that the log stores.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use quorate_client::{Batch, Error, MAX_BATCH_BYTES};
use quorate_packing::{
    UnpackError,
    kafka::{self, CONTROL, Form, Header, Records, UNCOMPRESSED},
};

use super::{BatchWriter, Rules, Time, invalid::InvalidRecords, split::Splitter, stored_records};
use crate::refusal::Refusal;

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::InvalidRecord, message)
}

/// Checks a whole batch, and converts it into one or more [pieces](super::split). `scratch` takes the decompressed
/// records: if they need more, the batch is refused with `MESSAGE_TOO_LARGE`. A compressed batch also keeps its
/// compressed form, if consumers can get that verbatim. Otherwise its pieces are compressed again.
pub(crate) fn decode(
    batch: &[u8],
    rules: Rules,
    scratch: &mut [u8],
) -> Result<Vec<Batch>, Refusal> {
    let header = Header::of(batch)?;
    let verbatim = header.codec() != UNCOMPRESSED && rules.stored_codec(&header) == header.codec();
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
) -> Result<Result<Vec<Batch>, Refusal>, UnpackError> {
    let mut records = Records::of(batch, form, scratch)?;
    if let Err(refusal) = check(header) {
        return Ok(Err(refusal));
    }
    let kafka_bytes = records.decompressed_bytes();
    // The header's count is only a claim.
    let count = (header.records as usize).min(kafka_bytes);
    let mut splitter = Splitter::new(count, kafka_bytes, !rules.log_append_time);
    let checks = rules.checks_for(header);
    let mut invalid_records = InvalidRecords::default();
    let mut number = 0;
    while !invalid_records.is_complete()
        && let Some(record) = records.read()?
    {
        let pushed = checks
            .check(number, &record)
            .and_then(|()| splitter.push(&record).map_err(|error| over_limit(number, &error)));
        if let Err(refusal) = pushed {
            invalid_records.add(number, refusal);
        }
        number += 1;
    }
    if let Some(refusal) = invalid_records.into_refusal() {
        return Ok(Err(refusal));
    }
    let mut pieces = splitter.finish();
    let is_whole = pieces.len() == 1 && kafka_bytes <= MAX_BATCH_BYTES;
    if is_whole && form == Form::Regular {
        let whole = pieces.remove(0).sent_as(batch.len(), Some(records.normalized().into()));
        pieces.push(whole);
        return Ok(Ok(pieces));
    }
    let codec = rules.stored_codec(header);
    if codec != UNCOMPRESSED {
        let plain_bytes = plain_bytes(&pieces);
        let stored = |piece: Batch| match piece.bytes().len() > MAX_BATCH_BYTES {
            // No reader unpacks that much.
            true => Ok(with_share(piece, batch.len(), plain_bytes)),
            false => compressed(piece, codec),
        };
        return Ok(pieces.into_iter().map(stored).collect());
    }
    if header.codec() == UNCOMPRESSED || rules.codec == Some(UNCOMPRESSED) {
        return Ok(Ok(pieces));
    }
    Ok(Ok(with_sent_size(pieces, batch.len())))
}

/// Gives a piece the form in which consumers get it. It stays plain if that would be too large for a node.
fn compressed(piece: Batch, codec: u16) -> Result<Batch, Refusal> {
    let mut uncompressed = Vec::with_capacity(piece.bytes().len());
    let mut writer = BatchWriter::new(&mut uncompressed, 0);
    for (record, offset) in stored_records(piece.bytes()).zip(0..) {
        let record = record?;
        let time = record.timestamp_ms.expect("only records with their own times are compressed");
        writer.push_stored(offset, Time::Created(time), &record);
    }
    writer.finish();
    Ok(match kafka::compress(&uncompressed, codec) {
        Some(batches) => piece.sent_as(batches.len(), Some(Bytes::from(batches))),
        None => piece,
    })
}

/// Lets retention count the pieces together as `sent_bytes`.
fn with_sent_size(pieces: Vec<Batch>, sent_bytes: usize) -> Vec<Batch> {
    let plain_bytes = plain_bytes(&pieces);
    pieces.into_iter().map(|piece| with_share(piece, sent_bytes, plain_bytes)).collect()
}

fn plain_bytes(pieces: &[Batch]) -> u64 {
    pieces.iter().map(|piece| piece.bytes().len() as u64).sum()
}

/// Gives a piece its part of `sent_bytes`, which is the size of all pieces with `plain_bytes` as they were sent.
fn with_share(piece: Batch, sent_bytes: usize, plain_bytes: u64) -> Batch {
    let share = (sent_bytes as u64 * piece.bytes().len() as u64).div_ceil(plain_bytes);
    piece.sent_as(share as usize, None)
}

fn check(header: &Header) -> Result<(), Refusal> {
    if header.attributes & CONTROL != 0 {
        return Err(invalid("clients can't write control batches"));
    }
    if header.producer_id >= 0 && (header.producer_epoch < 0 || header.base_sequence < 0) {
        return Err(invalid("a batch with a producer id needs an epoch and a sequence"));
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

fn over_limit(number: usize, error: &Error) -> Refusal {
    let code = match error.limit() {
        Some(("MAX_RECORD_BYTES" | "MAX_BATCH_BYTES" | "MAX_LARGE_BATCH_BYTES", _)) => {
            ResponseError::MessageTooLarge
        }
        _ => ResponseError::InvalidRecord,
    };
    Refusal::new(code, format!("record {number}: {}", error.message()))
}
