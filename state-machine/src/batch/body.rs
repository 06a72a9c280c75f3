//! The bytes of a batch as they are replicated and stored.
//!
//! A batch means its plain `RecordBatch`. Limits and deduplication use the plain size and checksum,
//! so no outcome depends on how a batch was packed. Apply never unpacks.

use bytes::Bytes;

use super::Packed;
use crate::types::Batch;

/// The records of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// The serialized `RecordBatch`, exactly as the producer encoded it.
    Plain(Bytes),
    Packed(Packed),
}

impl Body {
    /// The size of the serialized `RecordBatch`.
    #[must_use]
    pub fn plain_len(&self) -> usize {
        match self {
            Self::Plain(bytes) => bytes.len(),
            Self::Packed(packed) => packed.plain_bytes as usize,
        }
    }

    /// The size in an entry and on the disk.
    #[must_use]
    pub fn stored_len(&self) -> usize {
        self.stored().len()
    }

    /// The serialized `RecordBatch`, unless it is packed.
    #[must_use]
    pub fn as_plain(&self) -> Option<&Bytes> {
        match self {
            Self::Plain(bytes) => Some(bytes),
            Self::Packed(_) => None,
        }
    }

    /// Whether it is plain, like every batch for a table, and every record deletes its key.
    #[must_use]
    pub fn only_deletes(&self) -> bool {
        self.as_plain().is_some_and(|batch| super::only_deletes(batch))
    }

    /// The bytes to write after a header. They must not be read as records.
    pub(crate) fn stored(&self) -> &[u8] {
        match self {
            Self::Plain(bytes) => bytes,
            Self::Packed(packed) => &packed.bytes,
        }
    }
}

impl Batch {
    /// The same batch in a packed form, which the caller has made or unpacked. A group needs
    /// [`crate::level::FormatLevel::V0_9`] to hold it.
    ///
    /// # Panics
    /// If `packed` states another plain size.
    #[must_use]
    pub fn packed_as(self, packed: Packed) -> Self {
        let body = Body::Packed(packed);
        assert_eq!(body.plain_len(), self.body.plain_len(), "packing keeps a batch's plain size");
        Self { body, ..self }
    }

    /// Records the size in which a Kafka producer sent the batch, if that is below its plain size.
    /// A group needs [`crate::level::FormatLevel::V0_9`] to hold it.
    #[must_use]
    pub fn sent_as(self, sent_bytes: Option<u32>) -> Self {
        let smaller = 1..self.body.plain_len();
        Self { sent_bytes: sent_bytes.filter(|sent| smaller.contains(&(*sent as usize))), ..self }
    }
}
