//! The sizes of batches that may be packed.

use crate::v1::{AppendPart, StoredBatch};

impl StoredBatch {
    /// The size of the plain batch, which is what limits count.
    #[must_use]
    pub fn plain_bytes(&self) -> usize {
        self.packed.as_ref().map_or(self.batch.len(), |packed| packed.plain_bytes as usize)
    }

    /// How many bytes fewer the batch has than if it were plain.
    #[must_use]
    pub fn saved_bytes(&self) -> usize {
        let Some(packed) = &self.packed else { return 0 };
        (packed.plain_bytes as usize).saturating_sub(packed.bytes.len())
    }
}

impl AppendPart {
    /// How many bytes fewer the batch has than if it were plain, according to its sender.
    #[must_use]
    pub fn saved_bytes(&self) -> usize {
        let Some(packed) = &self.packed else { return 0 };
        (packed.plain_bytes as usize).saturating_sub(packed.bytes.len())
    }
}
