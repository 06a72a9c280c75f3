//! Dividing the records of a Kafka batch into *pieces*, each of which a log accepts as one batch. Nearly all batches
//! have one piece. A record that exceeds the limit of a batch is a piece of its own.
//!
//! A log recognises a retry piece by piece, so **all gateways of all releases must divide a batch at the same
//! records**, whatever the topic's settings are. Each piece is as long as it can be with the records' own timestamps.

use std::mem;

use prost::encoding::encoded_len_varint;
use quorate_client::{Batch, BatchBuilder, Error, MAX_BATCH_BYTES, MAX_BATCH_RECORDS};
use quorate_packing::Record;

/// A stored record is at most twice as long as in Kafka's format, plus this.
const MAX_GROWTH_BYTES: usize = 16;

/// A stored record is usually a few bytes longer, mostly because its time is not relative.
const USUAL_GROWTH_BYTES: usize = 10;

pub(super) struct Splitter {
    finished: Vec<Batch>,
    current: BatchBuilder,
    /// The size of the current piece with timestamps. `None` if the whole batch is sure to fit.
    current_bytes: Option<usize>,
    keeps_times: bool,
    /// The expected size of a piece.
    capacity: usize,
}

impl Splitter {
    /// For this many records, which have `kafka_bytes` in Kafka's format.
    pub fn new(records: usize, kafka_bytes: usize, keeps_times: bool) -> Self {
        let most_bytes = 2 * kafka_bytes + MAX_GROWTH_BYTES * records;
        let may_split = most_bytes > MAX_BATCH_BYTES || records > MAX_BATCH_RECORDS;
        let least_pieces = records.div_ceil(MAX_BATCH_RECORDS).max(1);
        let capacity = (kafka_bytes + USUAL_GROWTH_BYTES * records) / least_pieces;
        Self {
            finished: Vec::with_capacity(1),
            current: BatchBuilder::with_capacity(capacity),
            current_bytes: may_split.then_some(0),
            keeps_times,
            capacity,
        }
    }

    /// Fails if the record exceeds a limit.
    pub fn push(&mut self, record: &Record<'_>) -> Result<(), Error> {
        if let Some(current_bytes) = &mut self.current_bytes {
            let length = record.encoded_len();
            let framed = 1 + encoded_len_varint(length as u64) + length;
            let is_full = *current_bytes + framed > MAX_BATCH_BYTES
                || self.current.record_count() as usize == MAX_BATCH_RECORDS;
            if is_full && !self.current.is_empty() {
                let next = BatchBuilder::with_capacity(self.capacity);
                self.finished.push(mem::replace(&mut self.current, next).build()?);
                *current_bytes = 0;
            }
            *current_bytes += framed;
        }
        let timestamp_ms = record.timestamp_ms.filter(|_| self.keeps_times);
        self.current.push_nullable(record.key, record.value, record.headers, timestamp_ms)
    }

    /// At least one record has been pushed.
    pub fn finish(mut self) -> Vec<Batch> {
        self.finished.push(self.current.build().expect("a piece begins with a record"));
        self.finished
    }
}
