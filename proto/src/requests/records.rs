//! Decodes an append whose records would take too much memory together.
//!
//! Millions of tiny records or headers are within the limits of an append. A node only encodes
//! `records` into a batch, so that is done here, with one record in memory at a time.

use std::any::Any;

use prost::{Message, encoding};

use super::{
    Shaped, Undecoded, fields,
    shape::{Budget, Shape},
};
use crate::v1::{AppendMultiRequest, AppendPart, AppendRequest, AppendStreamRequest, Record};

const RECORDS: &str = "AppendPart.records";

/// The number of `RecordBatch.records`.
const IN_BATCH: u32 = 1;

/// The fields that lead to a request's only part, and to each of several.
const TO_PART: [&str; 2] = ["AppendStreamRequest.append", "AppendRequest.part"];
const PARTS: &str = "AppendMultiRequest.parts";

/// The parts of a request; `None` if it is no append.
fn parts(request: &mut dyn Any) -> Option<&mut [AppendPart]> {
    if request.is::<AppendMultiRequest>() {
        Some(&mut request.downcast_mut::<AppendMultiRequest>()?.parts)
    } else if request.is::<AppendRequest>() {
        Some(request.downcast_mut::<AppendRequest>()?.part.as_mut_slice())
    } else {
        let append = request.downcast_mut::<AppendStreamRequest>()?.append.as_mut();
        Some(append.map(|append| append.part.as_mut_slice()).unwrap_or_default())
    }
}

/// The request with `batch` in place of `records`; `None` if it is no append.
pub(super) fn decode<Q: Shaped>(message: &[u8], limit: usize) -> Option<Result<Q, Undecoded>> {
    parts(&mut Q::default()).is_some().then(|| {
        Budget::new(limit).except(RECORDS).charge(Q::SHAPE, message)?;
        let mut batches = Batches { limit, complete: Vec::new(), current: Vec::new() };
        let mut request = Q::decode(batches.take_from(Q::SHAPE, message)?.as_slice())?;
        batches.put_into(parts(&mut request).expect("it is an append"));
        Ok(request)
    })
}

/// The encoded records of each part.
struct Batches {
    limit: usize,
    complete: Vec<Vec<u8>>,
    /// A request's only part may occur several times. The occurrences are merged.
    current: Vec<u8>,
}

impl Batches {
    /// Returns the message without its records.
    fn take_from(&mut self, shape: Shape, mut message: &[u8]) -> Result<Vec<u8>, Undecoded> {
        let mut rest = Vec::new();
        while let Some(found) = fields::next(&mut message)? {
            let field = shape.iter().find(|field| field.number == found.number);
            match field.zip(found.content) {
                Some((field, record)) if field.name == RECORDS => {
                    Budget::new(self.limit).charge(field.inner, record)?;
                    encoding::message::encode(
                        IN_BATCH,
                        &Record::decode(record)?,
                        &mut self.current,
                    );
                }
                Some((field, inner)) if field.name == PARTS || TO_PART.contains(&field.name) => {
                    let inner = self.take_from(field.inner, inner)?;
                    encoding::bytes::encode(field.number, &inner, &mut rest);
                    if field.name == PARTS {
                        self.complete.push(std::mem::take(&mut self.current));
                    }
                }
                _ => rest.extend_from_slice(found.whole),
            }
        }
        Ok(rest)
    }

    fn put_into(self, parts: &mut [AppendPart]) {
        let batches = self.complete.into_iter().chain([self.current]);
        for (part, batch) in parts.iter_mut().zip(batches).filter(|(_, batch)| !batch.is_empty()) {
            if part.batch.is_empty() {
                part.batch = batch.into();
                // It is ignored next to `records`.
                part.batch_crc32c = None;
            } else {
                // The handler refuses a part that has both.
                part.records.push(Record::default());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{Header, RecordBatch};

    fn with_records(values: &[&'static str]) -> AppendPart {
        let record = |value: &&'static str| Record {
            value: (*value).into(),
            headers: vec![Header::default()],
            ..Record::default()
        };
        let records = values.iter().map(record).collect();
        AppendPart { log: "a".to_owned(), records, batch_crc32c: Some(7), ..AppendPart::default() }
    }

    fn with_batch(values: &[&'static str]) -> AppendPart {
        let batch = RecordBatch { records: with_records(values).records }.encode_to_vec().into();
        AppendPart { log: "a".to_owned(), batch, ..AppendPart::default() }
    }

    fn decoded<Q: Shaped>(message: &[u8]) -> Q {
        decode(message, usize::MAX).expect("it is an append").expect("it is valid")
    }

    #[test]
    fn each_part_gets_its_own_records() {
        let both = AppendPart { batch: "x".into(), ..with_records(&["5"]) };
        let parts = vec![with_records(&["1", "2"]), with_batch(&["3"]), with_records(&["4"]), both];
        let sent = AppendMultiRequest { parts, receipt: true, ..Default::default() };
        let mut request: AppendMultiRequest = decoded(&sent.encode_to_vec());
        let both = request.parts.pop().expect("four parts");
        assert!(both.batch == "x" && !both.records.is_empty());
        let parts = vec![with_batch(&["1", "2"]), with_batch(&["3"]), with_batch(&["4"])];
        assert_eq!(request, AppendMultiRequest { parts, ..sent });
    }

    #[test]
    fn a_part_that_is_sent_in_pieces_keeps_all_its_records() {
        let request = |part| {
            let append = AppendRequest { part: Some(part), ..Default::default() };
            AppendStreamRequest { tag: 3, append: Some(append), redirect: false }
        };
        let pieces = ["1", "2"].map(|value| request(with_records(&[value])).encode_to_vec());
        assert_eq!(request(with_batch(&["1", "2"])), decoded(&pieces.concat()));
    }
}
