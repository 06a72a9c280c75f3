//! The server: it replicates logs to a quorum of nodes and answers clients.
//!
//! What an entry of the log *means* is decided in `quorate_state_machine`. This crate brings the same
//! entries in the same order to every node, and makes them durable there.
//!
//! A module uses only modules in rows below its own; a test enforces this.
//!
//! | modules | what they are for |
//! |---|---|
//! | `program` | the process, from its arguments to its exit code |
//! | `cli` | the command line |
//! | `node` | puts a node together, runs it and stops it |
//! | `api` | the services for clients and operators |
//! | `placement` | which nodes should have each group, and the moves that get it there |
//! | `repair` | finds damaged data, and repairs it from other copies |
//! | `replicas` | which groups run on this node |
//! | `read`, `write` | how fresh an answer is, and what proves it; how a command gets into the log |
//! | `alarms` | alarms, the last 15 minutes, changes of leader |
//! | `hand_over` | moves the leadership of a group to a voter that can win |
//! | `join`, `peer` | how a node becomes part of a cluster; calls between nodes |
//! | `raft` | consensus, with openraft: log entries, state, snapshots, members |
//! | `membership` | the identity of a data directory; the rules for the first and later members |
//! | `certificates`, `listen` | TLS at the node's ports; binding them |
//! | `config`, `shutdown` | the settings; signals, and a timeout for each step of a shutdown |
//! | `observe` | metrics, log lines, exit codes, and the HTTP port |
//! | `connections`, `log_store` | incoming connections and their limits; the Raft log on disk |
//! | `fitness` | which nodes are fit to lead |
//! | `clock`, `disk` | the time on which the nodes agree; free space, the reserve, and what happens when a disk is full |
//! | `advice`, `backoff`, `budget`, `crash`, `durable`, `layout`, `member`, `runtime` | what many modules need |
mod advice;
pub mod alarms;
pub mod api;
mod backoff;
mod budget;
mod certificates;
pub mod cli;
pub mod clock;
pub mod config;
mod connections;
pub mod crash;
pub mod disk;
mod durable;
pub mod fitness;
pub mod hand_over;
pub mod join;
#[cfg(test)]
mod layers;
pub mod layout;
mod listen;
pub mod log_store;
pub mod member;
pub mod membership;
pub mod node;
pub mod observe;
pub mod peer;
pub mod placement;
pub mod program;
pub mod raft;
pub mod read;
#[cfg(test)]
mod reference;
pub mod repair;
pub mod replicas;
pub mod runtime;
pub mod shutdown;
pub mod write;
