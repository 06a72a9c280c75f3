//! Records without an intact copy, and the placeholders that an operator can put in their place.
//!
//! Only the batch changes. The log's row keeps its digest and its counts of bytes, and producers
//! still get the original offsets for a retry.
//!
//! A placeholder in a damaged block of a table file can't be read until the replica has a new
//! state. So one row lists the group's latest placeholders, from which a repair makes them again.

pub(crate) mod commands;

use std::ops::Range;

use bytes::Bytes;

use crate::{
    batch::{self, Body, RecordRef},
    codec::{Input, Malformed, Output, list, put_sized, put_varint, sized},
    keys::BatchKey,
    limits::MAX_BATCH_RECORDS,
    read::{StoredBatch, StoredRow, Sums},
    types::{Incarnation, Offset, TimestampMs},
    view::ViewError,
};

/// The only header of a placeholder. Restores write the same records.
const HEADER: &str = "quorate-lost";

const ROW_FORMAT: u8 = 1;

/// The length of the list.
const MAX_LISTED: usize = 1024;

/// One batch of placeholders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placeholders {
    /// The log's incarnation for clients. After a fork, these offsets may have other records.
    pub shown: Incarnation,
    /// Where a batch or the log begins.
    pub first_offset: Offset,
    /// The key of the lost batch. If that is lost too, it has the time and the sums of the next one.
    pub key: BatchKey,
}

impl Placeholders {
    #[must_use]
    pub fn offsets(&self) -> Range<Offset> {
        self.first_offset..Offset(self.key.last_offset.0 + 1)
    }

    /// The row that apply writes.
    #[must_use]
    pub fn row(&self) -> StoredRow {
        let batch = StoredBatch::of_placeholders(self.offsets(), self.key.timestamp);
        StoredRow::of_batch(self.key.incarnation, Sums::before(&self.key), &batch)
    }

    fn encode(&self, out: &mut impl Output) {
        put_varint(out, self.shown.0);
        put_varint(out, self.first_offset.0);
        put_sized(out, &self.key.key());
    }

    fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let shown = Incarnation(input.varint()?);
        let first_offset = Offset(input.varint()?);
        let key = BatchKey::parse(sized(input)?)?;
        let possible = first_offset.0..first_offset.0.saturating_add(MAX_BATCH_RECORDS as u64);
        if !possible.contains(&key.last_offset.0) {
            return Err(Malformed("a number of records that no batch has"));
        }
        Ok(Self { shown, first_offset, key })
    }
}

fn records(count: usize) -> Bytes {
    let record = RecordRef { headers: vec![(HEADER, &[][..])], ..RecordRef::default() };
    batch::encode([record]).repeat(count).into()
}

impl StoredBatch {
    /// The placeholders for `offsets`, which must fit into one batch.
    #[must_use]
    pub fn of_placeholders(offsets: Range<Offset>, timestamp: TimestampMs) -> Self {
        let count = (offsets.end.0 - offsets.start.0) as usize;
        assert!((1..=MAX_BATCH_RECORDS).contains(&count), "placeholders form a valid batch");
        let records = records(count);
        Self {
            first_offset: offsets.start,
            count: count as u32,
            timestamp,
            crc32c: crc32c::crc32c(&records),
            body: Body::Plain(records),
            sent_bytes: None,
            writer_epoch: None,
            producer: None,
            producer_epoch: None,
        }
    }

    /// Whether all its records are placeholders.
    #[must_use]
    pub fn is_given_up(&self) -> bool {
        let one = records(1);
        let plain = self.body.as_plain().filter(|_| self.producer.is_none());
        plain.is_some_and(|all| all.chunks(one.len()).all(|record| *record == one[..]))
    }
}

/// The list in its row, the oldest first.
pub(crate) fn decode(row: Option<&[u8]>) -> Result<Vec<Placeholders>, ViewError> {
    let Some(row) = row else { return Ok(Vec::new()) };
    let read = |mut input: Input<'_>| {
        input.version(ROW_FORMAT)?;
        let all = list(&mut input, Placeholders::read)?;
        input.end().map(|()| all)
    };
    read(Input(row)).map_err(ViewError::damaged("the list of placeholders"))
}

/// The row with the latest of these.
fn encode(all: &[Placeholders]) -> Bytes {
    let latest = &all[all.len().saturating_sub(MAX_LISTED)..];
    let mut row = vec![ROW_FORMAT];
    put_varint(&mut row, latest.len() as u64);
    latest.iter().for_each(|placeholders| placeholders.encode(&mut row));
    row.into()
}
