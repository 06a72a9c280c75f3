//! The store of a group's state that a node uses: RocksDB, or in a simulation one file with an
//! image of the whole state.

mod disk_waits;
mod dispatch;
pub(crate) mod error;
mod frozen;
mod pointer;
pub(crate) mod segment_files;

pub use self::{
    disk_waits::DiskWaits,
    dispatch::Store,
    error::{StoreError, is_disk_full, reports_full_disk},
    frozen::{Frozen, ReadView},
    pointer::{LogSegment, Logged, MIN_BULK_BYTES, MIN_POINTED_BYTES, Pointer, SEGMENT_SUFFIX},
    segment_files::{SegmentFiles, segment_named},
};
pub use crate::rocks::StoreOptions;

/// Version of the store's format, which is in its first row.
pub(crate) const FORMAT: u8 = 1;

/// The circumstances in which a store frees space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    Busy,
    Idle,
    DiskFull,
}

/// Compression of what is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// Fastest to apply.
    #[default]
    None,
    /// Saves about a third of the disk for text, at half the apply rate.
    Lz4,
    /// Saves more, costs more.
    Zstd,
}

/// What keeps a store's sweeps from freeing more segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Obstacles {
    /// The budget that the next sweep needs for the sparsest segment; 0 if none is sparse.
    pub copy_bytes: u64,
    /// The segment that the Raft log still writes to, if most of its batches are deleted.
    pub unsealed: Option<u64>,
}

/// A file of a store that has rows of tables. It never changes, but a compaction may remove it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowFile {
    pub path: std::path::PathBuf,
    pub bytes: u64,
}
