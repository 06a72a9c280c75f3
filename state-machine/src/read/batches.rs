//! The batches of a log, read back and checked.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::Reader;
use crate::{
    entry::PartHeader,
    keys::{self, BATCH, BatchKey},
    planted,
    types::{Incarnation, Offset, ProducerId, Sequence, TimestampMs, WriterEpoch},
    view::{View, ViewError, Write},
};

/// A batch as stored, with what apply decided about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Number of its records.
    pub count: u32,
    pub timestamp: TimestampMs,
    /// The serialized `RecordBatch`, as the producer encoded it.
    pub bytes: Bytes,
    /// CRC32C of `bytes`, verified.
    pub crc32c: u32,
    /// The epoch it was appended with.
    pub writer_epoch: Option<WriterEpoch>,
    /// The producer and sequence it was appended with.
    pub producer: Option<(ProducerId, Sequence)>,
}

impl StoredBatch {
    /// The batch that `write` stores, and its log; `None` if it stores none. Copies nothing: the
    /// bytes are those of the entry, and apply has verified their checksum.
    ///
    /// # Panics
    /// If apply did not make the write.
    pub(crate) fn of_write(write: &Write) -> Option<(Incarnation, Self)> {
        const OURS: &str = "apply writes batches in the form that it reads";
        let Write::Put(key, value) = write else { return None };
        if key.first() != Some(&BATCH) {
            return None;
        }
        let key = BatchKey::parse(key).expect(OURS);
        let (header, at) = PartHeader::parse(value).expect(OURS);
        let next = key.last_offset.0.checked_add(1).expect(OURS);
        let batch = Self {
            first_offset: Offset(next.checked_sub(u64::from(header.count)).expect(OURS)),
            count: header.count,
            timestamp: key.timestamp,
            bytes: value.slice(at..),
            crc32c: header.crc32c,
            writer_epoch: header.writer_epoch,
            producer: header.producer,
        };
        Some((key.incarnation, batch))
    }

    /// One past the offset of its last record.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        Offset(self.first_offset.0 + u64::from(self.count))
    }
}

/// The checksum that a stored batch has, and the one that it should have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchChecksum {
    /// Offset of the batch's first record.
    pub first_offset: Offset,
    /// Number of its records.
    pub count: u32,
    pub timestamp: TimestampMs,
    /// Of the stored bytes.
    pub computed_crc32c: u32,
    /// As stated by the producer.
    pub stored_crc32c: u32,
}

impl<V: View> Reader<V> {
    /// The batches with the offsets from `from` (inclusive) to `to` (exclusive): as many as fit
    /// into `max_bytes`, but at least one if there is any. The first and the last one may have
    /// records outside the range.
    ///
    /// # Errors
    /// [`ViewError`]; also if a batch is damaged, or missing between two others.
    pub fn batches(
        &self,
        incarnation: Incarnation,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<Vec<StoredBatch>, ViewError> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        self.walk(incarnation, from, to, &mut |key, header, first_offset, batch| {
            if !batches.is_empty() && bytes + batch.len() > max_bytes {
                return Ok(ControlFlow::Break(()));
            }
            let actual = crc32c::crc32c(batch);
            if actual != header.crc32c && !planted::is("no_checksum_check") {
                return Err(ViewError::corrupt(
                    format!("the batch at offset {first_offset} of incarnation {incarnation}"),
                    format!("its CRC32C is {actual:#010x}, not {:#010x}", header.crc32c),
                ));
            }
            bytes += batch.len();
            batches.push(StoredBatch {
                first_offset,
                count: header.count,
                timestamp: key.timestamp,
                bytes: Bytes::copy_from_slice(batch),
                crc32c: header.crc32c,
                writer_epoch: header.writer_epoch,
                producer: header.producer,
            });
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(batches)
    }

    /// The checksums of the batches that [`Self::batches`] returns, right or wrong.
    ///
    /// # Errors
    /// [`ViewError`]; a wrong checksum is not an error here.
    pub fn checksums(
        &self,
        incarnation: Incarnation,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<Vec<BatchChecksum>, ViewError> {
        let mut batches = Vec::new();
        let mut bytes = 0;
        self.walk(incarnation, from, to, &mut |key, header, first_offset, batch| {
            if !batches.is_empty() && bytes + batch.len() > max_bytes {
                return Ok(ControlFlow::Break(()));
            }
            bytes += batch.len();
            batches.push(BatchChecksum {
                first_offset,
                count: header.count,
                timestamp: key.timestamp,
                computed_crc32c: crc32c::crc32c(batch),
                stored_crc32c: header.crc32c,
            });
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(batches)
    }

    /// Visits the batches of a range in order; a gap between them is an error.
    #[expect(clippy::type_complexity, reason = "used twice, right above")]
    fn walk(
        &self,
        incarnation: Incarnation,
        from: Offset,
        to: Offset,
        visit: &mut dyn FnMut(
            BatchKey,
            PartHeader,
            Offset,
            &[u8],
        ) -> Result<ControlFlow<()>, ViewError>,
    ) -> Result<(), ViewError> {
        if from >= to {
            return Ok(());
        }
        let mut next = from;
        let mut step = |key: &[u8], value: &[u8]| -> Result<ControlFlow<()>, ViewError> {
            let key = BatchKey::parse(key).map_err(ViewError::damaged("a batch's key"))?;
            let what = || {
                format!(
                    "the batch that ends at offset {} of incarnation {incarnation}",
                    key.last_offset
                )
            };
            let (header, at) =
                PartHeader::parse(value).map_err(|e| ViewError::corrupt(what(), e.0))?;
            let after = key
                .last_offset
                .0
                .checked_add(1)
                .map(Offset)
                .ok_or_else(|| ViewError::corrupt(what(), "no record has that offset"))?;
            let first =
                after.0.checked_sub(u64::from(header.count)).map(Offset).ok_or_else(|| {
                    ViewError::corrupt(what(), "it has more records than offsets")
                })?;
            if first > next || (next > from && first < next) {
                return Err(ViewError::corrupt(
                    what(),
                    format!("it begins at offset {first}, but {next} is the next one"),
                ));
            }
            if first >= to {
                return Ok(ControlFlow::Break(()));
            }
            next = after;
            let flow = visit(key, header, first, &value[at..])?;
            Ok(if next >= to { ControlFlow::Break(()) } else { flow })
        };
        let mut failed = None;
        self.view.scan(
            &keys::batches_from(incarnation, from),
            &keys::after_incarnation(BATCH, incarnation),
            &mut |key, value| match step(key, value) {
                Ok(flow) => flow,
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            },
        )?;
        failed.map_or(Ok(()), Err)
    }
}
