//! The batches of a log, read back and checked.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::Reader;
use crate::{
    batch::Body,
    entry::PartHeader,
    keys::{self, BATCH, BatchKey},
    planted,
    store::{Pointer, SegmentFiles},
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
    /// Its records as they are stored, verified against the checksum of that form.
    pub body: Body,
    /// CRC32C of the plain batch.
    pub crc32c: u32,
    /// See [`crate::types::Batch::sent_bytes`].
    pub sent_bytes: Option<u32>,
    /// The epoch it was appended with.
    pub writer_epoch: Option<WriterEpoch>,
    /// The producer and sequence it was appended with.
    pub producer: Option<(ProducerId, Sequence)>,
    /// The producer's epoch, if its sequence counts records.
    pub producer_epoch: Option<u32>,
}

impl StoredBatch {
    /// `bytes` are those after `header`.
    pub(super) fn new(
        first_offset: Offset,
        timestamp: TimestampMs,
        header: &PartHeader,
        bytes: Bytes,
    ) -> Self {
        Self {
            first_offset,
            count: header.count,
            timestamp,
            body: header.body(bytes),
            crc32c: header.crc32c,
            sent_bytes: header.sent_bytes,
            writer_epoch: header.writer_epoch,
            producer: header.producer,
            producer_epoch: header.counting.map(|counting| counting.epoch),
        }
    }

    /// The serialized `RecordBatch`. A packed one is unpacked and verified.
    ///
    /// # Errors
    /// It does not unpack to the batch that was appended.
    pub fn plain(&self) -> Result<Bytes, ViewError> {
        let packed = match &self.body {
            Body::Plain(bytes) => return Ok(bytes.clone()),
            Body::Packed(packed) => packed,
        };
        let damaged = |why: String| {
            ViewError::corrupt(format!("the packed batch at offset {}", self.first_offset), why)
        };
        let plain = packed.unpack().map_err(|why| damaged(why.to_string()))?;
        if crc32c::crc32c(&plain) != self.crc32c {
            return Err(damaged("its records don't have their checksum".to_owned()));
        }
        Ok(plain)
    }

    /// The checksum that its stored bytes must have.
    fn stored_crc32c(&self) -> u32 {
        match &self.body {
            Body::Plain(_) => self.crc32c,
            Body::Packed(packed) => packed.crc32c,
        }
    }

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
        let first_offset = Offset(next.checked_sub(u64::from(header.count)).expect(OURS));
        Some((key.incarnation, Self::new(first_offset, key.timestamp, &header, value.slice(at..))))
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
    /// Of the stored bytes. For a packed batch it is the plain checksum, changed by any error in the
    /// packed one. So replicas agree even if one has got the plain batch from an archive.
    pub computed_crc32c: u32,
    /// As stated by the producer.
    pub stored_crc32c: u32,
}

/// Batches that were looked up. Those in segments are not read yet, and none is verified.
struct FoundBatches<'a> {
    incarnation: Incarnation,
    /// Those in segments have no bytes yet.
    batches: Vec<StoredBatch>,
    pointers: Vec<Pointer>,
    files: Option<&'a SegmentFiles>,
}

impl FoundBatches<'_> {
    /// Reads and verifies them.
    fn read(self) -> Result<Vec<StoredBatch>, ViewError> {
        let incarnation = self.incarnation;
        let batches = self.unverified()?;
        for batch in &batches {
            let first_offset = batch.first_offset;
            let stored = batch.stored_crc32c();
            let actual = crc32c::crc32c(batch.body.stored());
            if actual != stored && !planted::is("no_checksum_check") {
                return Err(ViewError::corrupt(
                    format!("the batch at offset {first_offset} of incarnation {incarnation}"),
                    format!("its CRC32C is {actual:#010x}, not {stored:#010x}"),
                ));
            }
        }
        Ok(batches)
    }

    fn unverified(mut self) -> Result<Vec<StoredBatch>, ViewError> {
        if !self.pointers.is_empty() {
            let files = self.files.ok_or_else(|| {
                ViewError::corrupt("a batch's row", "it points into a segment, and there are none")
            })?;
            let unread = self.batches.iter_mut().filter(|batch| batch.body.stored_len() == 0);
            for (batch, read) in unread.zip(files.read(&self.pointers)?) {
                match &mut batch.body {
                    Body::Plain(bytes) => *bytes = read,
                    Body::Packed(packed) => packed.bytes = read,
                }
            }
        }
        Ok(self.batches)
    }
}

impl<V: View> Reader<V> {
    /// The batches with the offsets from `from` (inclusive) to `to` (exclusive): as many as fit
    /// into `max_bytes` when plain, but at least one if there is any. The first and the last one may have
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
        self.find_batches(incarnation, from, to, max_bytes)?.read()
    }

    /// The first half of [`Self::batches`].
    fn find_batches(
        &self,
        incarnation: Incarnation,
        from: Offset,
        to: Offset,
        max_bytes: usize,
    ) -> Result<FoundBatches<'_>, ViewError> {
        let (mut batches, mut pointers, mut bytes) = (Vec::new(), Vec::new(), 0);
        self.walk(incarnation, from, to, &mut |key, header, first_offset, pointer, inline| {
            let stored_len = pointer.map_or(inline.len(), |pointer| pointer.length as usize);
            bytes += header.plain_len(stored_len);
            if !batches.is_empty() && bytes > max_bytes {
                return ControlFlow::Break(());
            }
            pointers.extend(pointer);
            let inline = Bytes::copy_from_slice(inline);
            batches.push(StoredBatch::new(first_offset, key.timestamp, &header, inline));
            ControlFlow::Continue(())
        })?;
        Ok(FoundBatches { incarnation, batches, pointers, files: self.view.segment_files() })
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
        let batches = self.find_batches(incarnation, from, to, max_bytes)?.unverified()?;
        let checksum = |batch: &StoredBatch| BatchChecksum {
            first_offset: batch.first_offset,
            count: batch.count,
            timestamp: batch.timestamp,
            computed_crc32c: batch.crc32c
                ^ batch.stored_crc32c()
                ^ crc32c::crc32c(batch.body.stored()),
            stored_crc32c: batch.crc32c,
        };
        Ok(batches.iter().map(checksum).collect())
    }

    /// Visits the batches of a range in order; a gap between them is an error.
    fn walk(
        &self,
        incarnation: Incarnation,
        from: Offset,
        to: Offset,
        visit: &mut dyn FnMut(
            BatchKey,
            PartHeader,
            Offset,
            Option<Pointer>,
            &[u8],
        ) -> ControlFlow<()>,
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
            let (pointer, part) =
                Pointer::split(value).map_err(|e| ViewError::corrupt(what(), e.0))?;
            let (header, at) =
                PartHeader::parse(part).map_err(|e| ViewError::corrupt(what(), e.0))?;
            if pointer.is_some() != (at == part.len()) {
                return Err(ViewError::corrupt(what(), "its row needs either bytes or a pointer"));
            }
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
            let flow = visit(key, header, first, pointer, &part[at..]);
            Ok(if next >= to { ControlFlow::Break(()) } else { flow })
        };
        let mut failed = None;
        self.view.scan(
            &self.batches_from(incarnation, from)?,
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
