//! Fault tests on real processes: clusters of `quorate-node`, clients that put load on them, injected faults,
//! and a verdict by the checkers of `quorate-jepsen-core`.
//!
//! A run is one [`plan`]. Read in this order:
//! - [`world`]: sites, services, their machines, and the network.
//! - [`past`]: the data with which the first site can begin.
//! - [`workload`]: the clients, which use [`direct`] requests or an [`sdk`].
//! - [`record`]: the history that they write. [`readback`] adds the final state of all replicas.
//! - [`nemesis`]: faults, as data and as functions.
//! - [`operations`]: what an operator does, while a fault may strike.
//! - [`checks`]: promises that the history doesn't show. A broken one is a [`finding`], unless it
//!   is [`known`]. The [`scene`] tells them what is being played.
//! - [`verdict`], [`report`]: the results of a run, and its page.
//! - [`suite`]: the `jepsen` program, with the driver, the presets and the mutants.
//! - [`run`]: a cluster with clients, for the tests of this crate.
//!
//! Nothing here links the server: its real binary is tested.

pub mod checks;
pub mod direct;
pub mod finding;
pub mod known;
pub mod nemesis;
pub mod operations;
pub mod past;
pub mod plan;
pub mod readback;
pub mod record;
pub mod report;
pub mod run;
pub mod say;
pub mod scene;
pub mod sdk;
pub mod suite;
pub mod verdict;
pub mod wait;
pub mod wire;
pub mod workload;
pub mod world;
