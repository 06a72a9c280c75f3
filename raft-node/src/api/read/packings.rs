//! The form in which a caller gets stored batches: packed if it accepts that packing, or else plain.

use bytes::Bytes;
use quorate_packing::{Packed, Packing};
use quorate_proto::v1 as wire;
use quorate_state_machine::{batch::Body, read::StoredBatch, view::ViewError};

use crate::api::intake::{run_codec, unpacking_work};

/// The packings that a caller accepts.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct Packings {
    zstd: bool,
    kafka: bool,
}

impl Packings {
    pub(in crate::api) const NONE: Self = Self { zstd: false, kafka: false };

    /// Ignores the packings of later releases.
    pub(in crate::api) fn of(accepted: &[i32]) -> Self {
        let has = |packing: wire::Packing| accepted.contains(&i32::from(packing));
        Self { zstd: has(wire::Packing::Zstd), kafka: has(wire::Packing::Kafka) }
    }

    fn accepts(self, packed: &Packed) -> bool {
        match packed.packing {
            Packing::Zstd => self.zstd,
            Packing::Kafka => self.kafka,
        }
    }

    /// The plain size of the batches that have to be unpacked for this caller.
    pub(super) fn bytes_to_unpack(self, batches: &[StoredBatch]) -> usize {
        self.unaccepted(batches).map(|packed| packed.plain_bytes as usize).sum()
    }

    fn unaccepted(self, batches: &[StoredBatch]) -> impl Iterator<Item = &Packed> {
        batches.iter().filter_map(move |batch| match &batch.body {
            Body::Packed(packed) if !self.accepts(packed) => Some(packed),
            _ => None,
        })
    }

    /// Batches on the wire, without the range that a reader may see. Those that are unpacked are
    /// verified against their plain checksums.
    pub(in crate::api) fn whole_batches(
        self,
        batches: Vec<StoredBatch>,
    ) -> Result<Vec<wire::StoredBatch>, ViewError> {
        let work: usize = self.unaccepted(&batches).map(unpacking_work).sum();
        run_codec(work, || {
            let mut whole = Vec::with_capacity(batches.len());
            for batch in batches {
                let mut sent = without_records(&batch);
                match batch.body {
                    Body::Plain(plain) => sent.batch = plain,
                    Body::Packed(packed) if self.accepts(&packed) => {
                        sent.packed = Some(packed.into())
                    }
                    Body::Packed(_) => sent.batch = batch.plain()?,
                }
                whole.push(sent);
            }
            Ok(whole)
        })
    }
}

/// The description of a batch on the wire.
pub(in crate::api) fn without_records(batch: &StoredBatch) -> wire::StoredBatch {
    wire::StoredBatch {
        visible_from: 0,
        visible_to: 0,
        first_offset: batch.first_offset.0,
        count: batch.count,
        timestamp_ms: batch.timestamp.0,
        batch: Bytes::new(),
        packed: None,
        batch_crc32c: batch.crc32c,
        sent_bytes: batch.sent_bytes,
        writer_epoch: batch.writer_epoch.map(|epoch| epoch.0),
        producer: batch.producer.map(|(id, sequence)| wire::Producer {
            id: Bytes::copy_from_slice(&id.0),
            sequence: sequence.0,
            counts_records: batch
                .producer_epoch
                .map(|epoch| wire::RecordSequence { epoch, may_resume: false }),
        }),
    }
}
