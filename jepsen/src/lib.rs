//! Fault tests on real processes: clusters of `quorate-node`, clients that put load on them, injected faults,
//! and a verdict by the checkers of `quorate-jepsen-core`.
//!
//! Read in this order:
//! - [`cluster`]: a cluster of real nodes: start, signal, kill, wait.
//! - [`network`]: links between nodes that can be cut, each direction separately.
//! - [`hosts`]: the user's hosts, through ssh.
//! - [`node_api`]: requests to a single node.
//! - [`endpoints`]: the addresses that clients use while the members change.
//! - [`direct`]: a client without the SDK, which makes single attempts.
//! - [`sdk`]: clients with an SDK of any language.
//! - [`gateways`]: Kafka gateways, and their faults.
//! - [`workload`]: the clients of a run.
//! - [`preload`]: small libraries for wrong clocks and failing disks.
//! - [`disk`]: disks that fail on command, and damage to files.
//! - [`nemesis`]: faults, drawn from a seed and injected into a cluster.
//! - [`installed`]: a secured cluster from `init` and `join`, with an operator's actions as faults; its archive, mirrors and growth.
//! - [`run`]: a cluster with clients and history, for the tests of this crate.
//! - [`record`]: writes the history during the run.
//! - [`readback`]: reads all replicas and their digests after the run.
//! - [`report`]: the page of a run, with charts.
//! - [`suite`]: the `jepsen` program: options, runs, their store and their results.
//!
//! Nothing here links the server: its real binary is tested.

pub mod cluster;
pub mod direct;
pub mod disk;
pub mod endpoints;
pub mod gateways;
pub mod hosts;
pub mod installed;
pub mod nemesis;
pub mod network;
pub mod node_api;
pub mod preload;
pub mod readback;
pub mod record;
pub mod report;
pub mod run;
pub mod sdk;
pub mod suite;
pub mod workload;
