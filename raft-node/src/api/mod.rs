//! The gRPC edge: one RPC family a file. Requests are validated here, and nowhere else; errors are
//! mapped in `errors`, and nowhere else.
//!
//! - `service`, `admin`, `health`: the gRPC services; each method calls a function of this folder.
//! - `cluster_check`, `entrance`, `append_limit`, `answers`, `context`: what every call passes through.
//! - `submitted`: the wait for a command's outcome.
//! - `append`, `append_stream`, `logs`, `attributes`, `retention`, `cursors`, `cursor_list`, `idle_claims`, `read`: the calls of clients; `append::copies`
//!   waits for more than a quorum, and `receipts` names the copies;
//!   `relay` passes calls on to the node that can serve them.
//! - `status`, `recent`, `digests`, `members`, `goals`, `levels`, `leadership`, `drain`, `splits`, `placement`: the operators' calls; `join`: that of a new node.
//! - `presence`: which gateways, archivers and mirrors have reported to this node.
//! - `intake`: checks, unpacks and packs the batches of appends and copies.
//! - `topic_shares`, `kafka_gateways`: what `recent` reports about topics and Kafka gateways.
//! - `copy`: the service for archivers, restores and mirrors; `links`: its calls about links.
//! - `assignments`: which worker should claim a partition; `rosters`: the workers that have asked.
//! - `topics`: the service for topics, and the calls about a log that name one.
//! - `split_guard`: which logs a split must not separate.
//! - `salvage`: what a salvaged node refuses; `disk_space` and `storage_quota`: what a full disk and a full quota do.
//! - `errors`: what callers see of a failure; `metadata` and `position`: parts of answers.
//!
//! Never here: any decision about a log's content (state-machine) or about leadership (raft).
pub mod access;
pub mod admin;
pub mod answers;
pub mod append;
pub mod append_limit;
pub mod append_stream;
mod assignments;
mod attributes;
mod cleanup;
mod clock;
pub mod cluster_check;
pub mod context;
pub mod copy;
mod cursor_list;
mod cursors;
mod digests;
mod disk_space;
pub mod drain;
pub mod entrance;
pub mod errors;
mod goals;
pub mod health;
mod idle_claims;
mod intake;
pub mod join;
mod kafka_gateways;
mod kept_views;
pub mod leadership;
mod levels;
mod limit_edits;
pub mod links;
pub mod logs;
mod lost_records;
mod members;
mod metadata;
mod placement;
pub mod position;
pub mod presence;
pub mod read;
pub mod receipts;
mod recent;
mod refill;
pub mod relay;
mod request_limit;
mod request_stream;
mod restore_group;
mod retention;
pub mod rosters;
pub mod salvage;
pub mod service;
mod sites;
mod small_calls;
mod split_guard;
mod splits;
mod status;
mod storage_quota;
pub mod submitted;
mod tables;
mod tick;
pub mod topic_shares;
pub mod topics;
#[cfg(feature = "planted")]
mod torn_batch;
