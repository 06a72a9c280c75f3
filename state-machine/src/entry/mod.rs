//! The bytes of a Raft entry: many commands, one timestamp, and every batch as the client sent it.
//!
//! ```text
//! entry   = version u8 | timestamp_ms u64 | commands u16 | [leader] | [agreed] | command...
//! leader  = term u64 | tenure_ms u64                          (versions 2 and 3)
//! agreed  = grant_ms u64                                      (version 3)
//! command = length u32 | kind u8 | content
//! append  = parts u8 | { name length u8 | name | part length u32 | part }...
//! part    = header (conditions, count, checksums) | serialized RecordBatch
//! ```
//!
//! Integers are little-endian. Apply stores `part` as a slice of the entry, without copying it.
//! What apply decides about it, its offset and its timestamp, is in the key.
//!
//! Damage has different effects in the frame, which separates the commands, and in a command. An
//! entry with a damaged frame is undecodable as a whole and has one outcome. A damaged command is
//! undecodable alone, and the others are not affected. Either result depends only on the entry's
//! bytes, so it is the same on every replica.

mod build;
mod view;

pub use self::{
    build::EntryBuilder,
    view::{Commands, EntryError, EntryView},
};
pub use crate::{
    append::header::{MAX_PART_HEADER_BYTES, PackedHeader, PartHeader},
    command::{CommandView, PartView},
};

/// Versions of the entry format: its first byte. The group's level decides which may be used
/// ([`crate::level`]).
mod version {
    pub const FIRST: u8 = 1;
    /// With the leader's tenure.
    pub const TENURE: u8 = 2;
    /// With the tenure, and a timestamp on which a majority of the nodes agree.
    pub const AGREED: u8 = 3;
}

/// Bytes before the first command of an entry of the first version.
const HEADER_BYTES: usize = 1 + 8 + 2;

/// Bytes that the second version adds to them.
const TENURE_BYTES: usize = 8 + 8;

/// Bytes that the third version adds to those.
const TRUST_BYTES: usize = 8;

/// Most bytes of an entry that carries one append, excluding its parts.
pub const ENTRY_OVERHEAD: usize = HEADER_BYTES + TENURE_BYTES + TRUST_BYTES + 4 + 1 + 1;

/// Most bytes that a part of an append takes in an entry in addition to its batch.
pub const MAX_PART_OVERHEAD: usize =
    1 + crate::limits::MAX_LOG_NAME_BYTES + 4 + MAX_PART_HEADER_BYTES;
