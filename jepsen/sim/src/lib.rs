//! Whole clusters in one thread, from one seed.
//!
//! A run has three or five nodes with several groups, their clients, and a schedule of faults, all drawn
//! from one number. The nodes run the server's own code: openraft, apply, the proposer, the read path with
//! its proofs of age, deduplication, fencing, snapshots, compaction, the peer protocol down to its frames,
//! the service for clients. Four things are simulated: the network, the disk under the Raft log, the
//! clocks, and the time of the async runtime.
//!
//! Read in this order:
//! - [`world`]: time and the network; [`dice`]: randomness; [`trace`]: what happened.
//! - [`host`]: a runtime and a clock for each host; [`disk`]: what a crash loses.
//! - [`transport`], [`node`]: the seams of `raft-node`, filled in; [`cluster`]: the hosts of a run.
//! - [`rpc`], [`workload`], [`record`]: clients, and the history of what they did and saw.
//! - [`schedule`], [`nemesis`]: faults, drawn and carried out; [`operator`]: changes of members.
//! - [`sites`]: runs with three chained clusters.
//! - [`settle`], [`invariants`], [`run`]: recovery, the checks, a run from start to end.
//! - [`many`], [`shrink`], [`mutants`]: many runs, fewer faults, planted faults.
//!
//! No run may depend on a real clock, on another thread, or on the order of a hash map. `sim meta` runs
//! seeds in two processes and compares what happened.
//!
//! README.md lists what is not simulated.
pub mod cluster;
pub mod dice;
pub mod disk;
mod early_ack;
pub mod goals;
pub mod host;
pub mod invariants;
pub mod many;
pub mod mutants;
pub mod nemesis;
pub mod node;
pub mod operator;
pub mod placement;
pub mod record;
pub mod rpc;
pub mod run;
pub mod schedule;
pub mod settle;
pub mod shrink;
pub mod sites;
pub mod splits;
pub mod trace;
pub mod transport;
pub mod workload;
pub mod world;
