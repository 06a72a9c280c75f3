//! Batches that may be packed.

use quorate_packing::{Packed, Packing, UnpackError};

use crate::v1::{self, AppendPart, StoredBatch};

impl From<Packed> for v1::Packed {
    fn from(Packed { packing, bytes, crc32c, plain_bytes }: Packed) -> Self {
        Self { packing: packing.code().into(), bytes, crc32c, plain_bytes }
    }
}

impl TryFrom<v1::Packed> for Packed {
    type Error = UnpackError;

    fn try_from(packed: v1::Packed) -> Result<Self, UnpackError> {
        let v1::Packed { packing, bytes, crc32c, plain_bytes } = packed;
        let known = u8::try_from(packing).ok().and_then(Packing::from_code);
        let packing = known.ok_or(UnpackError::UnknownPacking(packing))?;
        Ok(Self { packing, bytes, crc32c, plain_bytes })
    }
}

impl StoredBatch {
    /// Makes the batch plain. This does not check `batch_crc32c`.
    ///
    /// # Errors
    /// Those of [`Packed::unpack`]. The batch is unchanged then.
    pub fn unpack(&mut self) -> Result<(), UnpackError> {
        if let Some(packed) = &self.packed {
            self.batch = Packed::try_from(packed.clone())?.unpack()?;
            self.packed = None;
        }
        Ok(())
    }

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
