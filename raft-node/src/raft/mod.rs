//! Consensus, with openraft.
//!
//! - `types` and `settings` configure openraft; `log_storage` and `state_machine` give it our log
//!   and state.
//! - `generations` and `snapshot_data` are the directories of states and snapshots; `open_snapshot`
//!   protects a snapshot from deletion.
//! - `group` is one Raft group for the rest of the crate, and `members` changes its members.
//! - `compaction` and `catching_up` decide when to take snapshots and to purge the log.
//! - `backlog` bounds the log of a replica that waits for a repair.
//! - `space` and `early_purge` free disk space; `stall` answers callers while the disk hangs.
//! - `suspicion` holds commands and decides pre-votes while a leader may be gone.
//! - `tail_cache` keeps the newest batches in memory, and `log_matches_state` checks a start.
//! - `touched` tells exports which logs have changed.
//! - `replay` applies the whole log of a stopped node, without consensus; `fork` makes the first
//!   state of a restored group.

mod backlog;
pub mod catching_up;
pub mod compaction;
pub mod early_purge;
pub mod fork;
pub mod generations;
pub mod group;
pub mod inspection;
pub mod log_matches_state;
pub mod log_storage;
pub mod members;
pub mod open_snapshot;
pub mod replay;
mod seals;
pub mod settings;
pub mod snapshot_data;
pub mod space;
pub mod stall;
pub mod state_machine;
pub mod suspicion;
pub mod tail_cache;
pub mod touched;
pub mod types;
