//! Batches as readers get them: checked first, then decoded record by record.

use std::ops::Range;

use bytes::Bytes;
use quorate_packing::{Packed, Packing, UnpackError};
use quorate_proto::v1 as wire;

use crate::{
    batch::{Record, RecordDetails, Records},
    errors::{Error, Result},
    position::ProducerId,
};

/// A record that was read, and its offset in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRecord {
    /// Its number in the log.
    pub offset: u64,
    /// The leader's time when the record was appended, in milliseconds since the Unix epoch.
    pub timestamp_ms: u64,
    /// The record as it was appended. Its value and key are slices of the whole batch, so the batch
    /// stays in memory as long as one of them does. Copy them if you keep only a few.
    pub record: Record,
}

/// A batch that was read, or the requested part of it.
///
/// Nodes store and send whole batches. [`Self::records`] and [`Self::offsets`] cover only the
/// records that were requested; the other methods describe the whole batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatch {
    first_offset: u64,
    count: u32,
    visible: Range<u64>,
    timestamp_ms: u64,
    bytes: Bytes,
    /// The batch, if it has not been unpacked. `bytes` is empty then.
    packed: Option<Box<Packed>>,
    crc32c: u32,
    writer_epoch: Option<u64>,
    producer: Option<(ProducerId, u64)>,
}

/// The packings that a reader asks for.
pub(crate) fn packings(keep_kafka_batches: bool) -> Vec<i32> {
    let kafka = keep_kafka_batches.then_some(wire::Packing::Kafka);
    [wire::Packing::Zstd].into_iter().chain(kafka).map(i32::from).collect()
}

fn not_unpacked(first_offset: u64, error: &UnpackError) -> Error {
    Error::corrupt(format!("the batch at offset {first_offset} can't be unpacked: {error}"))
}

fn verify_checksum(first_offset: u64, bytes: &[u8], crc32c: u32) -> Result<()> {
    if crc32c::crc32c(bytes) == crc32c {
        return Ok(());
    }
    Err(Error::corrupt(format!(
        "the batch at offset {first_offset} is damaged: its checksum does not match"
    )))
}

impl ReadBatch {
    /// Kafka's batches stay packed, because nodes send them only to a reader that wants them so.
    pub(crate) fn from_wire(batch: wire::StoredBatch, verify: bool) -> Result<Self> {
        let first = batch.first_offset;
        let failed = |error: UnpackError| not_unpacked(first, &error);
        let mut packed = batch.packed.map(Packed::try_from).transpose().map_err(failed)?;
        let bytes = match packed.take_if(|packed| packed.packing != Packing::Kafka) {
            Some(packed) => packed.unpack().map_err(failed)?,
            None => batch.batch,
        };
        if verify {
            match &packed {
                Some(packed) => verify_checksum(first, &packed.bytes, packed.crc32c)?,
                None => verify_checksum(first, &bytes, batch.batch_crc32c)?,
            }
        }
        let Some(end) = first.checked_add(batch.count.into()) else {
            return Err(Error::corrupt(format!("a batch at offset {first} has too many records")));
        };
        let visible_to = if batch.visible_to == 0 { end } else { batch.visible_to.min(end) };
        Ok(Self {
            first_offset: first,
            count: batch.count,
            visible: batch.visible_from.max(first)..visible_to,
            timestamp_ms: batch.timestamp_ms,
            bytes,
            packed: packed.map(Box::new),
            crc32c: batch.batch_crc32c,
            writer_epoch: batch.writer_epoch,
            producer: batch
                .producer
                .and_then(|p| Some((ProducerId(p.id.as_ref().try_into().ok()?), p.sequence))),
        })
    }

    /// For the Kafka gateway, after `keep_kafka_batches`: returns the compressed batches of a Kafka producer, if the
    /// batch is stored so. Its bytes and records are then available only from [`Self::unpacked`].
    #[doc(hidden)]
    #[must_use]
    pub fn kafka_batches(&self) -> Option<&Bytes> {
        self.packed.as_ref().map(|packed| &packed.bytes)
    }

    /// Returns the batch without [`Self::kafka_batches`].
    ///
    /// # Errors
    /// [`Corrupt`](crate::ErrorKind::Corrupt) if they don't result in the batch that was appended.
    #[doc(hidden)]
    pub fn unpacked(&self) -> Result<Self> {
        let mut plain = self.clone();
        if let Some(packed) = plain.packed.take() {
            plain.bytes =
                packed.unpack().map_err(|error| not_unpacked(self.first_offset, &error))?;
            verify_checksum(self.first_offset, &plain.bytes, self.crc32c)?;
        }
        Ok(plain)
    }

    /// Returns the size of the [unpacked](Self::unpacked) batch.
    #[doc(hidden)]
    #[must_use]
    pub fn plain_len(&self) -> usize {
        self.packed.as_ref().map_or(self.bytes.len(), |packed| packed.plain_bytes as usize)
    }

    /// Hides the records before `offset`.
    pub(crate) fn hide_before(&mut self, offset: u64) {
        self.visible.start = self.visible.start.max(offset);
    }

    /// Hides the records from `offset` on.
    pub(crate) fn hide_from(&mut self, offset: u64) {
        self.visible.end = self.visible.end.min(offset);
    }

    /// Returns the offsets of the requested records, which [`Self::records`] yields.
    #[must_use]
    pub fn offsets(&self) -> Range<u64> {
        self.visible.clone()
    }

    /// Returns the offset of the batch's first record, which may be before the requested ones.
    #[must_use]
    pub fn first_offset(&self) -> u64 {
        self.first_offset
    }

    /// Returns the number of records in the whole batch.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns the leader's time when the batch was appended, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn timestamp_ms(&self) -> u64 {
        self.timestamp_ms
    }

    /// Returns the whole serialized batch, as it was appended.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the CRC32C of [`Self::bytes`], as computed by the writer.
    #[must_use]
    pub fn crc32c(&self) -> u32 {
        self.crc32c
    }

    /// Returns the writer epoch of the append, if it had one.
    #[must_use]
    pub fn writer_epoch(&self) -> Option<u64> {
        self.writer_epoch
    }

    /// Returns the producer that appended the batch, and the sequence that it gave to the batch.
    #[must_use]
    pub fn producer(&self) -> Option<(ProducerId, u64)> {
        self.producer
    }

    /// Returns the offsets of the requested records that mark their key as deleted
    /// ([`BatchBuilder::push_deletion`](crate::BatchBuilder::push_deletion)). Such records have a
    /// key and no value.
    ///
    /// # Errors
    /// [`Corrupt`](crate::ErrorKind::Corrupt) if the batch can't be decoded.
    pub fn deletions(&self) -> Result<Vec<u64>> {
        let deleted =
            |(read, details): (ReadRecord, RecordDetails)| details.deleted.then_some(read.offset);
        self.detailed_records().filter_map(|record| record.map(deleted).transpose()).collect()
    }

    /// Like [`Self::records`], with everything else that is stored in each record.
    pub fn detailed_records(
        &self,
    ) -> impl Iterator<Item = Result<(ReadRecord, RecordDetails)>> + use<> {
        let mut records = self.records();
        std::iter::from_fn(move || records.next_with(RecordDetails::of))
    }

    /// Returns the requested records. They are decoded one by one, as you take them.
    #[must_use]
    pub fn records(&self) -> ReadRecords {
        ReadRecords {
            records: Records::of(self.bytes.clone()),
            next: self.first_offset,
            end: self.first_offset + u64::from(self.count),
            visible: self.visible.clone(),
            timestamp_ms: self.timestamp_ms,
        }
    }
}

/// The records of a batch; from [`ReadBatch::records`]. If the batch is damaged, the last item is
/// an error.
#[derive(Clone, Debug)]
pub struct ReadRecords {
    records: Records,
    next: u64,
    end: u64,
    visible: Range<u64>,
    timestamp_ms: u64,
}

impl ReadRecords {
    fn fail<T>(&mut self, error: Error) -> Option<Result<T>> {
        self.visible.end = 0;
        Some(Err(error))
    }

    /// The next record, and what `inspect` finds in its stored form.
    fn next_with<T>(
        &mut self,
        inspect: impl FnOnce(&wire::Record) -> T,
    ) -> Option<Result<(ReadRecord, T)>> {
        while self.next < self.visible.start.min(self.visible.end) {
            match self.records.skip_one() {
                Some(Ok(())) => self.next += 1,
                Some(Err(error)) => return self.fail(error),
                None => break,
            }
        }
        if self.next >= self.visible.end {
            return None;
        }
        match self.records.next_wire() {
            Some(Ok(record)) => {
                let offset = self.next;
                self.next += 1;
                let (found, record) = (inspect(&record), Record::from_wire(record));
                Some(Ok((ReadRecord { offset, timestamp_ms: self.timestamp_ms, record }, found)))
            }
            Some(Err(error)) => self.fail(error),
            None => {
                let message =
                    format!("a batch ends at offset {} instead of {}", self.next, self.end);
                self.fail(Error::corrupt(message))
            }
        }
    }
}

impl Iterator for ReadRecords {
    type Item = Result<ReadRecord>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_with(|_| ())?.map(|(read, ())| read))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, ErrorKind};

    fn stored(values: &[&'static str], first: u64, from: u64, to: u64) -> wire::StoredBatch {
        let batch = Batch::of(values.iter().copied()).unwrap();
        wire::StoredBatch {
            first_offset: first,
            count: batch.record_count(),
            visible_from: from,
            visible_to: to,
            batch: batch.bytes().clone(),
            batch_crc32c: batch.crc32c(),
            ..Default::default()
        }
    }

    fn seen(batch: wire::StoredBatch) -> Vec<(u64, String)> {
        let batch = ReadBatch::from_wire(batch, true).unwrap();
        let read = batch.records().map(|r| r.unwrap());
        read.map(|r| (r.offset, String::from_utf8(r.record.value.to_vec()).unwrap())).collect()
    }

    #[test]
    fn only_requested_records_are_visible() {
        let abc = ["a", "b", "c"];
        // visible_from, visible_to => offsets
        let table: [(u64, u64, &[(u64, &str)]); 7] = [
            (10, 0, &[(10, "a"), (11, "b"), (12, "c")]),
            (0, 0, &[(10, "a"), (11, "b"), (12, "c")]),
            (11, 0, &[(11, "b"), (12, "c")]),
            (10, 12, &[(10, "a"), (11, "b")]),
            (11, 12, &[(11, "b")]),
            (12, 12, &[]),
            (11, 99, &[(11, "b"), (12, "c")]),
        ];
        for (from, to, expected) in table {
            let seen = seen(stored(&abc, 10, from, to));
            let seen: Vec<_> = seen.iter().map(|(o, v)| (*o, v.as_str())).collect();
            assert_eq!(seen, expected, "{from}..{to}");
        }
    }

    #[test]
    fn packed_batches_are_checked_against_both_checksums() {
        let kafka = quorate_packing::kafka::sample(&[&[b'a'; 5000][..]], 1);
        let plain = kafka.unpack().unwrap();
        for packed in [quorate_packing::pack(&plain).unwrap(), kafka] {
            let read = |packed_damage: u32, plain_damage: u32| {
                let packed = Packed { crc32c: packed.crc32c ^ packed_damage, ..packed.clone() };
                let batch = wire::StoredBatch {
                    packed: Some(packed.into()),
                    batch_crc32c: crc32c::crc32c(&plain) ^ plain_damage,
                    ..Default::default()
                };
                ReadBatch::from_wire(batch, true)
            };
            let intact = read(0, 0).unwrap();
            assert_eq!(intact.kafka_batches().is_some(), packed.packing == Packing::Kafka);
            assert_eq!(intact.plain_len(), plain.len());
            assert_eq!(*intact.unpacked().unwrap().bytes(), plain);
            assert_eq!(read(1, 0).unwrap_err().kind(), ErrorKind::Corrupt);
            let error = read(0, 1).and_then(|batch| batch.unpacked()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corrupt);
        }
    }

    #[test]
    fn damage_is_noticed() {
        let mut bad = stored(&["abc"], 0, 0, 0);
        bad.batch_crc32c ^= 1;
        let error = ReadBatch::from_wire(bad.clone(), true).unwrap_err();
        assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::Corrupt, true));
        assert!(ReadBatch::from_wire(bad, false).is_ok(), "checking is optional");

        let mut short = stored(&["a", "b"], 5, 0, 0);
        short.count = 3;
        let records: Vec<_> = ReadBatch::from_wire(short, true).unwrap().records().collect();
        assert_eq!(records.len(), 3);
        assert_eq!(records[2].as_ref().unwrap_err().kind(), ErrorKind::Corrupt);

        let beyond = wire::StoredBatch { first_offset: u64::MAX, ..stored(&["a"], 0, 0, 0) };
        assert_eq!(ReadBatch::from_wire(beyond, true).unwrap_err().kind(), ErrorKind::Corrupt);
    }
}
