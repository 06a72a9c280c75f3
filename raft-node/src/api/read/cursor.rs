//! How far a read has got in its log, and which batches go into the next message.

use std::ops::Range;

use quorate_proto::v1 as wire;
use quorate_state_machine::{read::StoredBatch, types::Offset};

use super::{MAX_ANSWER_BYTES, Packings, source::Source};
use crate::{
    api::{
        answers::{Allowance, Held},
        errors::ApiError,
    },
    observe::metrics::Name,
};

/// Plain bytes of batches in one message: large enough to stream at full rate, small enough to interleave
/// with other streams of the connection.
pub(super) const MESSAGE_BYTES: usize = 1024 * 1024;

/// Records, and so batches, that one message starts with at most. With one or two records in each
/// batch, the fields around a batch are much larger than the batch itself.
const MESSAGE_RECORDS: u64 = 16_384;

/// The most bytes around a batch on the wire: all numbers of `StoredBatch`, its producer, their
/// tags and lengths.
const AROUND_A_BATCH: usize = 150;

const _: () = assert!(
    MESSAGE_BYTES + MESSAGE_RECORDS as usize * AROUND_A_BATCH < MAX_ANSWER_BYTES,
    "clients must be able to accept an answer"
);

/// The memory of a message with these batches.
pub(super) fn size_of_batches(batches: &[wire::StoredBatch]) -> usize {
    batches.iter().map(prost::Message::encoded_len).sum()
}

/// What remains of a read.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    pub next: Offset,
    /// Exclusive.
    pub end: Offset,
    pub records_left: u64,
    /// Counts plain bytes.
    pub bytes_left: u64,
    pub packings: Packings,
    /// Below the log's start, it continues among the compacted records.
    pub compacted: bool,
}

/// A limit of 0 means none.
pub(super) fn or_unlimited(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}

impl Cursor {
    pub(super) fn done(&self) -> bool {
        self.next >= self.end || self.records_left == 0 || self.bytes_left == 0
    }

    /// Whether the next message has compacted records, in a log that begins at `start`. Such a message may have no
    /// batches, and reports how far it has got.
    pub(super) fn is_among_rows(&self, start: Offset) -> bool {
        self.compacted && self.next < start
    }

    /// Reads the batches of the next message; none at the end. `None`: the source does not have them.
    pub(super) fn step(
        &mut self,
        source: Source<'_>,
    ) -> Result<Option<Vec<wire::StoredBatch>>, ApiError> {
        let visible = self.visible(source);
        self.take(source)?.map(|batches| self.on_wire(batches, visible, source)).transpose()
    }

    /// The same, but it first waits until the message fits into the node's budget for answers.
    pub(super) async fn step_within(
        &mut self,
        allowance: &Allowance,
        source: Source<'_>,
    ) -> Result<Option<(Vec<wire::StoredBatch>, Held)>, ApiError> {
        let before = *self;
        let step = || {
            *self = before;
            std::future::ready(self.step(source))
        };
        let size = |batches: &Option<Vec<_>>| batches.as_deref().map_or(0, size_of_batches);
        let (batches, held) = allowance.make(step, size).await?;
        Ok(batches.map(|batches| (batches, held)))
    }

    /// The same as [`Self::step`], but also `None` if another message would follow. Nothing is unpacked then.
    pub(super) fn last_step(
        &mut self,
        source: Source<'_>,
    ) -> Result<Option<Vec<wire::StoredBatch>>, ApiError> {
        let visible = self.visible(source);
        let batches = self.take(source)?.filter(|_| self.done());
        batches.map(|batches| self.on_wire(batches, visible, source)).transpose()
    }

    /// The offsets that the next message may show.
    fn visible(&self, source: Source<'_>) -> Range<Offset> {
        match self.is_among_rows(source.start_offset) {
            true => self.next..self.end,
            false => self.next..self.next_message().end,
        }
    }

    fn take_rows(&mut self, source: Source<'_>) -> Result<Option<Vec<StoredBatch>>, ApiError> {
        let offsets = self.next..self.end.min(source.start_offset);
        let max_records = self.records_left.min(MESSAGE_RECORDS) as usize;
        let max_bytes = self.next_message().bytes;
        let Some(page) = source.compacted(offsets, max_records, max_bytes)? else {
            return Ok(None);
        };
        assert!(page.next > self.next, "a page of rows advances the read");
        for batch in &page.batches {
            self.records_left = self.records_left.saturating_sub(batch.count.into());
            self.bytes_left = self.bytes_left.saturating_sub(batch.body.plain_len() as u64);
        }
        self.next = page.next;
        Ok(Some(page.batches))
    }

    fn take(&mut self, source: Source<'_>) -> Result<Option<Vec<StoredBatch>>, ApiError> {
        if self.done() {
            return Ok(Some(Vec::new()));
        }
        if self.is_among_rows(source.start_offset) {
            return self.take_rows(source);
        }
        let Next { to, end, bytes } = self.next_message();
        let Some(batches) = source.batches(self.next, to, bytes)? else { return Ok(None) };
        let last = batches.last().expect("a step has a batch");
        let bytes = batches.iter().map(|batch| batch.body.plain_len()).sum();
        self.advance(last.next_offset().min(end), bytes);
        Ok(Some(batches))
    }

    fn on_wire(
        &self,
        batches: Vec<StoredBatch>,
        visible: Range<Offset>,
        source: Source<'_>,
    ) -> Result<Vec<wire::StoredBatch>, ApiError> {
        let unpacked = self.packings.bytes_to_unpack(&batches);
        if unpacked > 0 {
            source.metrics.add(Name::ReadUnpacked, (), unpacked as u64);
        }
        let mut batches = self.packings.whole_batches(batches)?;
        for batch in &mut batches {
            let next = batch.first_offset + u64::from(batch.count);
            batch.visible_from = visible.start.0.max(batch.first_offset);
            batch.visible_to = if visible.end.0 < next { visible.end.0 } else { 0 };
        }
        Ok(batches)
    }

    /// A step over consecutive plain batches from the archive. The first one holds the next offset.
    pub(super) fn step_over(
        &mut self,
        mut batches: Vec<wire::StoredBatch>,
    ) -> Vec<wire::StoredBatch> {
        if self.done() {
            return Vec::new();
        }
        let (from, Next { to, end, bytes: max_bytes }) = (self.next, self.next_message());
        let (mut taken, mut bytes, mut reached) = (0, 0, from.0);
        for batch in &mut batches {
            if taken > 0 && (batch.first_offset >= to.0 || bytes + batch.batch.len() > max_bytes) {
                break;
            }
            let next = batch.first_offset + u64::from(batch.count);
            assert!((batch.first_offset..next).contains(&reached), "the batches are consecutive");
            batch.visible_from = reached;
            batch.visible_to = if end.0 < next { end.0 } else { 0 };
            (taken, bytes, reached) = (taken + 1, bytes + batch.batch.len(), next);
        }
        batches.truncate(taken);
        self.advance(Offset(reached).min(end), bytes);
        batches
    }

    fn next_message(&self) -> Next {
        let end = Offset(self.end.0.min(self.next.0.saturating_add(self.records_left)));
        let to = Offset(end.0.min(self.next.0.saturating_add(MESSAGE_RECORDS)));
        let bytes = usize::try_from(self.bytes_left).unwrap_or(usize::MAX).min(MESSAGE_BYTES);
        Next { to, end, bytes }
    }

    fn advance(&mut self, reached: Offset, bytes: usize) {
        self.records_left = self.records_left.saturating_sub(reached.0 - self.next.0);
        self.bytes_left = self.bytes_left.saturating_sub(bytes as u64);
        self.next = reached;
    }
}

/// The limits of a cursor's next message.
struct Next {
    /// Its last batch starts below this offset.
    to: Offset,
    /// Records from this offset on are hidden.
    end: Offset,
    /// Only a single batch may be larger.
    bytes: usize,
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use quorate_packing::{Packed, Packing};
    use quorate_state_machine::{
        batch::Body,
        types::{ProducerId, Sequence, TimestampMs, WriterEpoch},
    };

    use super::*;

    #[test]
    fn batches_from_elsewhere_are_cut_to_the_read() {
        let batch = |first_offset| wire::StoredBatch {
            first_offset,
            count: 3,
            batch: vec![0; 10].into(),
            ..Default::default()
        };
        // End, records and bytes of a read from offset 1; what is visible of each batch; the next offset.
        let table: [(_, &[_], _); 6] = [
            ((99, 99, 99), &[(1, 0), (3, 0), (6, 0)], 9),
            ((5, 99, 99), &[(1, 0), (3, 5)], 5),
            ((99, 2, 99), &[(1, 0)], 3),
            ((99, 99, 29), &[(1, 0), (3, 0)], 6),
            ((99, 1, 1), &[(1, 2)], 2),
            ((1, 99, 99), &[], 1),
        ];
        for ((end, records_left, bytes_left), visible, next) in table {
            let mut cursor = Cursor {
                next: Offset(1),
                end: Offset(end),
                records_left,
                bytes_left,
                packings: Packings::NONE,
                compacted: false,
            };
            let sent = cursor.step_over([0, 3, 6].map(batch).into());
            let shown: Vec<_> = sent.iter().map(|b| (b.visible_from, b.visible_to)).collect();
            assert_eq!((&shown[..], cursor.next.0), (visible, next));
        }
    }

    #[test]
    fn the_fields_around_a_batch_fit_into_their_allowance() {
        let batch = |body| StoredBatch {
            first_offset: Offset(u64::MAX - 10),
            count: 2,
            timestamp: TimestampMs(u64::MAX),
            body,
            sent_bytes: Some(u32::MAX),
            crc32c: u32::MAX,
            writer_epoch: Some(WriterEpoch(u64::MAX)),
            producer: Some((ProducerId([9; 16]), Sequence(u64::MAX))),
            producer_epoch: Some(u32::MAX),
        };
        for bytes in [1, 1_000_000] {
            let plain = bytes::Bytes::from(vec![0; bytes]);
            let packed = Packed::new(Packing::Zstd, plain.clone(), u32::MAX);
            let both = vec![batch(Body::Plain(plain)), batch(Body::Packed(packed))];
            let packings = Packings::of(&[wire::Packing::Zstd.into()]);
            for mut stored in packings.whole_batches(both).unwrap() {
                stored.visible_from = u64::MAX;
                stored.visible_to = u64::MAX;
                let all = wire::ReadResponse { batches: vec![stored], ..Default::default() };
                assert!(
                    all.encoded_len() <= bytes + AROUND_A_BATCH,
                    "{}",
                    all.encoded_len() - bytes
                );
            }
        }
    }
}
