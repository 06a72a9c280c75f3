//! Large batches stay where the Raft log wrote them, and their rows point there (docs/adr/0023).
//!
//! ```text
//! row = 0xff | segment u64 | position u32 | length u32 | header of the part
//! ```
//!
//! The header has the batch's checksum, so a pointer that leads to other bytes is detected. Whether a
//! row holds a batch or a pointer is local to a node: apply reads only the keys of batches.

use std::{path::Path, sync::Arc};

use bytes::Bytes;

use crate::codec::{Input, Malformed};

/// The batches of an entry with fewer bytes in batches are copied into the store. The log pads each write
/// to 4 KiB, so with a lower threshold a segment could be mostly padding.
pub const MIN_BULK_BYTES: usize = 16 << 10;

/// Smaller batches are copied even from a [bulk entry](crate::entry::EntryView::is_bulk). A bulk load has
/// small batches once it is spread over partitions, or compressed.
pub const MIN_POINTED_BYTES: usize = 1 << 10;

/// File names of segments in a store end with this.
pub const SEGMENT_SUFFIX: &str = ".seg";

/// No part begins with this byte.
const MARK: u8 = 0xff;

/// A file of the Raft log. The log neither overwrites nor reuses it while a handle or a second hard link exists.
pub trait LogSegment: Send + Sync {
    /// Random, so that the segments of different nodes can share a directory.
    fn name(&self) -> u64;
    fn path(&self) -> &Path;
    /// Whether the log has moved on to a later segment.
    fn is_sealed(&self) -> bool;
}

/// An entry that is durable in the Raft log.
#[derive(Clone)]
pub struct Logged {
    /// The buffer that is applied, not a copy: batches are located by their addresses in it.
    pub payload: Bytes,
    pub segment: Arc<dyn LogSegment>,
    /// Position of the payload in the segment.
    pub at: u32,
}

impl Logged {
    /// The location of `batch`, if it is a slice of this entry.
    #[must_use]
    pub fn locate(&self, batch: &[u8]) -> Option<Pointer> {
        let within = batch.as_ptr().addr().checked_sub(self.payload.as_ptr().addr())?;
        (within.checked_add(batch.len())? <= self.payload.len()).then(|| Pointer {
            segment: self.segment.name(),
            at: self.at + within as u32,
            length: batch.len() as u32,
        })
    }
}

/// Where the bytes of a batch are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// See [`LogSegment::name`].
    pub segment: u64,
    pub at: u32,
    pub length: u32,
}

impl Pointer {
    /// Whether a header with its batch is large enough to stay in the Raft log.
    #[must_use]
    pub fn is_worthwhile(part: &[u8]) -> bool {
        part.len() >= MIN_POINTED_BYTES
    }

    /// The position after the batch.
    #[must_use]
    pub fn end(&self) -> u64 {
        u64::from(self.at) + u64::from(self.length)
    }

    /// The row for a batch with this encoded header.
    #[must_use]
    pub fn row(&self, header: &[u8]) -> Vec<u8> {
        let Self { segment, at, length } = self;
        [&[MARK][..], &segment.to_le_bytes(), &at.to_le_bytes(), &length.to_le_bytes(), header]
            .concat()
    }

    /// Splits the row of a batch into its pointer, if it has one, and its part.
    ///
    /// # Errors
    /// [`Malformed`] if the row is cut short.
    pub fn split(row: &[u8]) -> Result<(Option<Self>, &[u8]), Malformed> {
        let Some((&MARK, rest)) = row.split_first() else { return Ok((None, row)) };
        let mut input = Input(rest);
        let pointer = Self { segment: input.u64()?, at: input.u32()?, length: input.u32()? };
        Ok((Some(pointer), input.0))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rows_come_back_and_short_ones_are_refused(segment: u64, at: u32, length: u32, header: Vec<u8>) {
            let pointer = Pointer { segment, at, length };
            let row = pointer.row(&header);
            prop_assert_eq!(Pointer::split(&row), Ok((Some(pointer), &header[..])));
            for cut in 1..row.len() - header.len() {
                prop_assert!(Pointer::split(&row[..cut]).is_err());
            }
        }
    }
}
