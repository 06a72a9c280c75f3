//! From a validated command to its outcome.
//!
//! - `admission`: limits the bytes of commands in flight, and refuses appends while disks are full.
//! - `proposer`: merges waiting commands into Raft entries.
//! - `stamps`: what a leader's entries say about the time.
//! - `floor`: raises a new or an old group to the format level at which it serves.
//! - `levels`: raises that level further, once all its members support the new format.
//! - `chores`: submits, logs and counts the steps that the following modules propose.
//! - `retention`: proposes checks of the logs that have records to remove.
//! - `compaction`: proposes the steps that build and remove the rows of compacted topics.
//! - `grace`: makes both wait for topics' settings after an outage.
//! - `expiry`: proposes the deletion of rows whose time to live has passed.
//! - `producers`: proposes the removal of producers and idempotency keys that have expired.
//! - `splits`: deletes the logs that a split has moved to another group.
//!
//! Never here: gRPC and files, validation of requests (`api`), and any decision on whether a
//! command succeeds (the state machine, in apply).
pub mod admission;
mod chores;
pub mod compaction;
pub mod expiry;
pub mod floor;
pub mod grace;
pub mod levels;
pub mod producers;
pub mod proposer;
pub mod retention;
pub mod splits;
pub mod stamps;
