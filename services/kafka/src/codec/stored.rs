//! The records of a stored batch, read in place. The SDK's own decoder allocates for each record with headers.
//!
//! The numbers of the fields are those of `RecordBatch`, `Record` and `Header` in `log.proto`.

use kafka_protocol::ResponseError;
use quorate_packing::input::{Input, from_zigzag};

use crate::refusal::Refusal;

/// A record as Kafka's clients see it. `None` is null.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredRecord<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub timestamp_ms: Option<i64>,
    /// The record from its first header on. It has been checked.
    from_headers: Input<'a>,
}

/// Returns all records of a stored batch. The iteration ends after an error.
pub(crate) fn stored_records(
    batch: &[u8],
) -> impl Iterator<Item = Result<StoredRecord<'_>, Refusal>> {
    let mut input = Input(batch);
    std::iter::from_fn(move || {
        if input.is_empty() {
            return None;
        }
        let record = match field(&mut input) {
            Some((1, Value::Bytes(record))) => StoredRecord::of(Input(record)),
            _ => None,
        };
        Some(record.ok_or_else(|| {
            input = Input(&[]);
            Refusal::new(ResponseError::CorruptMessage, "a stored batch can't be decoded")
        }))
    })
}

impl<'a> StoredRecord<'a> {
    fn of(mut input: Input<'a>) -> Option<Self> {
        let (mut key, mut value, mut timestamp_ms) = (None, &[][..], None);
        let (mut deleted, mut null, mut from_headers) = (false, false, None);
        while !input.is_empty() {
            let from_here = input;
            match field(&mut input)? {
                (1, Value::Bytes(bytes)) => value = bytes,
                (2, Value::Bytes(bytes)) => key = Some(bytes),
                (3, Value::Bytes(bytes)) => {
                    header(Input(bytes))?;
                    from_headers.get_or_insert(from_here);
                }
                (4, Value::Number(flag)) => deleted = flag != 0,
                (5, Value::Number(time)) => timestamp_ms = Some(from_zigzag(time)),
                (6, Value::Number(flag)) => null = flag != 0,
                _ => {}
            }
        }
        let value = (!deleted && !null).then_some(value);
        Some(Self { key, value, timestamp_ms, from_headers: from_headers.unwrap_or(input) })
    }

    /// Names and values, in their order.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone + use<'a> {
        let mut input = self.from_headers;
        std::iter::from_fn(move || field(&mut input)).filter_map(|field| match field {
            (3, Value::Bytes(bytes)) => header(Input(bytes)),
            _ => None,
        })
    }
}

fn header(mut input: Input<'_>) -> Option<(&[u8], Option<&[u8]>)> {
    let (mut name, mut value, mut null) = (&[][..], &[][..], false);
    while !input.is_empty() {
        match field(&mut input)? {
            (1, Value::Bytes(bytes)) => name = bytes,
            (2, Value::Bytes(bytes)) => value = bytes,
            (3, Value::Number(flag)) => null = flag != 0,
            _ => {}
        }
    }
    Some((name, (!null).then_some(value)))
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Reads a field of a protobuf message. Nodes store no fields of a fixed width.
fn field<'a>(input: &mut Input<'a>) -> Option<(u64, Value<'a>)> {
    let (tag, number) = (input.unsigned()?, input.unsigned()?);
    let value = match tag & 7 {
        0 => Value::Number(number),
        2 => Value::Bytes(input.take(usize::try_from(number).ok()?)?),
        _ => return None,
    };
    Some((tag >> 3, value))
}
