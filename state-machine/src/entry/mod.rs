//! The bytes of a Raft entry: many commands, one timestamp, and every batch as the client sent it.
//!
//! ```text
//! entry   = version u8 | timestamp_ms u64 | commands u16 | [leader] | command...
//! leader  = term u64 | tenure_ms u64                          (version 2)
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
mod cursors;
mod part;
mod view;

#[cfg(test)]
pub(crate) use self::view::decode_command;
pub use self::{
    build::EntryBuilder,
    part::{MAX_PART_HEADER_BYTES, PartHeader},
    view::{AccessView, CommandView, Commands, EntryError, EntryView, PartView},
};
pub(crate) use self::{kind::RAISE, view::inner};

/// Versions of the entry format: its first byte. The group's level decides which may be used
/// ([`crate::level`]).
mod version {
    pub const FIRST: u8 = 1;
    /// With the leader's tenure.
    pub const TENURE: u8 = 2;
}

/// Bytes before the first command of an entry of the first version.
const HEADER_BYTES: usize = 1 + 8 + 2;

/// Bytes that the second version adds to them.
const TENURE_BYTES: usize = 8 + 8;

/// Most bytes of an entry that carries one append, besides its parts.
pub const ENTRY_OVERHEAD: usize = HEADER_BYTES + TENURE_BYTES + 4 + 1 + 1;

/// Most bytes that a part of an append takes in an entry besides its batch.
pub const MAX_PART_OVERHEAD: usize =
    1 + crate::limits::MAX_LOG_NAME_BYTES + 4 + MAX_PART_HEADER_BYTES;

/// Options of a command that creates a log. The other bits are unused.
mod creation {
    pub const IF_ABSENT: u8 = 1;
    /// A read level follows.
    pub const READ_LEVEL: u8 = 2;
}

/// The kinds of commands. Numbers are never reused. [`crate::level::SINCE`] lists them too.
mod kind {
    pub const APPEND: u8 = 1;
    pub const CREATE: u8 = 2;
    pub const DELETE: u8 = 3;
    pub const TRIM: u8 = 4;
    pub const FENCE: u8 = 5;
    pub const MARK: u8 = 6;
    pub const READ_LEVEL: u8 = 7;
    pub const RAISE: u8 = 8;
    pub const END_PRODUCER: u8 = 9;
    pub const AS: u8 = 10;
    pub const SET_ACCESS: u8 = 11;
    /// [`CREATE`], and retention after it.
    pub const CREATE_RETAINED: u8 = 12;
    pub const SET_RETENTION: u8 = 13;
    pub const RETAIN: u8 = 14;
    /// [`SET_ACCESS`], with limits on what principals store.
    pub const SET_ACCESS_STORED: u8 = 15;
    pub const CLAIM: u8 = 16;
    pub const ACK: u8 = 17;
    pub const SET_CURSOR: u8 = 18;
    pub const DELETE_CURSOR: u8 = 19;
    pub const STEP: u8 = 20;
    /// [`CLAIM`], and a limit on deliveries after it.
    pub const CLAIM_LIMITED: u8 = 21;
    pub const RELEASE: u8 = 22;
    pub const SEAL: u8 = 23;
    /// [`CREATE_RETAINED`] and [`SET_RETENTION`], with retention that trims acknowledged records.
    pub const CREATE_QUEUE: u8 = 24;
    pub const SET_QUEUE_RETENTION: u8 = 25;
    /// [`STEP`], with the name of a dead-letter log, or an empty one, after each acknowledgement.
    pub const STEP_DEAD_LETTERS: u8 = 26;
}
