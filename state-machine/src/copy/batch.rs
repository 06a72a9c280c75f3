//! A batch that a restore or a mirror copies.

use bytes::Bytes;

use crate::{
    batch::Body,
    codec::{Input, Malformed, sized},
    entry::PartHeader,
    level::FormatLevel,
    producers::Counting,
    types::{Batch, Offset, ProducerId, Sequence, TimestampMs, WriterEpoch},
};

/// A batch with what apply decided about its original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedBatch {
    pub(crate) first_offset: Offset,
    pub(crate) timestamp: TimestampMs,
    pub(crate) header: PartHeader,
    /// Header and batch: the value to store.
    pub(crate) stored: Bytes,
}

impl CopiedBatch {
    /// `producer_epoch` is present if the producer counts records.
    #[must_use]
    pub fn new(
        first_offset: Offset,
        timestamp: TimestampMs,
        writer_epoch: Option<WriterEpoch>,
        producer: Option<(ProducerId, Sequence)>,
        producer_epoch: Option<u32>,
        batch: &Batch,
    ) -> Self {
        let header = PartHeader {
            writer_epoch,
            producer,
            counting: producer_epoch.map(|epoch| Counting { epoch, may_resume: false }),
            ..PartHeader::of(batch)
        };
        let mut stored = Vec::with_capacity(header.encoded_len() + batch.body.stored_len());
        header.put(&mut stored);
        stored.extend_from_slice(batch.body.stored());
        Self { first_offset, timestamp, header, stored: stored.into() }
    }

    /// The lowest level of a group that may hold it.
    pub(crate) fn level(&self) -> FormatLevel {
        self.header.level()
    }

    fn stored_len(&self) -> usize {
        self.stored.len() - self.header.encoded_len()
    }

    /// The plain size of the batch.
    pub(crate) fn bytes(&self) -> u64 {
        self.header.plain_len(self.stored_len()) as u64
    }

    /// How far its sent size is below its plain size.
    pub(crate) fn saved_bytes(&self) -> u64 {
        self.header.saved_bytes(self.stored_len())
    }

    /// Its records.
    #[must_use]
    pub fn body(&self) -> Body {
        self.header.body(self.stored.slice(self.header.encoded_len()..))
    }

    /// One past its last record.
    pub(crate) fn next_offset(&self) -> Offset {
        Offset(self.first_offset.0.saturating_add(self.header.count.into()))
    }

    pub(crate) fn decode(entry: &Bytes, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let first_offset = Offset(input.varint()?);
        let timestamp = TimestampMs(input.varint()?);
        let stored = sized(input)?;
        let (header, at) = PartHeader::parse(stored)?;
        if at == stored.len() || crc32c::crc32c(&stored[at..]) != header.stored_crc32c() {
            return Err(Malformed("a batch does not have its checksum"));
        }
        Ok(Self { first_offset, timestamp, header, stored: entry.slice_ref(stored) })
    }
}
