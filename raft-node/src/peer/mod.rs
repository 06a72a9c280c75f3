//! Calls between nodes: three lanes to each peer, so that bulk data never delays heartbeats.
//!
//! ```text
//! calling side: openraft ─ network ─┬─ append_stream ─┬─ client ─ transport
//!                                   ├─ (control) ─────┤
//!                                   └─ snapshot::send ┘
//! called side:  endpoint ─┬─ append_lane ──────┬─ handler ─ openraft
//!                         ├─ control_lane ─────┤
//!                         └─ snapshot::receive ┘
//! ```
//! `transport` is a trait, so that simulations can connect the two sides without a network. Only
//! `grpc` (with `lane`, `append_pipe` and `channel`) and `service` (with `accepted`), which connect them over HTTP/2,
//! depend on tonic.
//!
//! Invariants:
//! - No frame and no reply is used unless its identity is right: this cluster, this node, an
//!   existing group, and a sender with the disk that was pinned for its id (`identity`, `book`) and
//!   its newest start (`known_starts`, `start_check`).
//! - Nothing waits forever: every request has a deadline or a limit for stalls, and a broken
//!   connection fails all requests on it at once.
//! - Memory is bounded: in bytes for each peer and group on the append lane and for each snapshot
//!   transfer, by the number of requests on the control lane.
//! - A message that would make openraft panic is rejected first (`wire`).
//!
//! Reading order: `options`, `identity`, `transport`, `handler`, `wire`, `client`, `network`,
//! `append_stream`, `commit_coalescing`, `confirmed`, `endpoint`, `append_lane`, `apply_batching`,
//! `lane`, `append_pipe`, `snapshot`, `rows`, `hang_up`.

mod accepted;
mod append_lane;
mod append_pipe;
mod append_stream;
mod apply_batching;
pub mod book;
pub mod builds;
mod channel;
pub mod client;
mod commit_coalescing;
mod confirmed;
pub mod contact;
mod control_lane;
pub mod endpoint;
pub mod facts;
pub mod gate;
pub mod grpc;
pub mod handler;
pub mod hang_up;
pub mod host;
pub mod identity;
pub mod known_starts;
mod lane;
pub mod leaders;
pub mod network;
pub mod options;
pub mod probe;
mod raft_handler;
pub mod refusals;
pub mod restores;
mod routes;
pub mod rows;
pub mod service;
pub mod snapshot;
mod start_check;
pub mod stats;
pub mod transport;
mod unreachable;
pub mod wire;
