//! The disk: how much is free, and how a node behaves when it is full or hangs.
//!
//! - `volume`: the free space of a file system, and allocation of files.
//! - `reserve`: space that is set aside so that a full node can still flush, trim and vote.
//! - `full`: when appends are refused, and what the operator is told.
//! - `activity`: shows whether a write is under way; `health`: whose disks complete their writes.
//! - `open_files`: puts a deleted file back from a descriptor that is still open.
//! - `private`: keeps other users out of the data directory.
//! - `remove`: frees large files without stalling the log's writes.

pub mod activity;
pub mod full;
pub mod health;
pub mod open_files;
pub mod private;
pub mod remove;
pub mod reserve;
pub mod volume;

/// The Raft log's directory inside the data directory.
pub const LOG_DIR: &str = "log";

/// Contains a directory for the state of each group.
pub const GROUPS_DIR: &str = "groups";
