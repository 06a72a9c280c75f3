//! What the command line, the services and the benchmarks share.
//!
//! | module | holds |
//! |---|---|
//! | [`options`], [`endpoints`], [`profile`], [`other_sites`] | which cluster to use, and with which credentials |
//! | [`startup`] | what a program does around a command: parsing, the runtime, the exit code |
//! | [`sdk`] | the client SDK, set up from those options |
//! | [`service`] | the runtime of services: log, metrics, probes, a graceful stop |
//! | [`exit`], [`detail`] | exit codes and error messages, for people and for programs |
//! | [`listing`] | the logs of the groups that are available |
//! | [`access`] | changing principals, and copying them between clusters |
//! | [`findings`] | the report of a drill |
//! | [`overdue`] | what would expire at once by its dates |
//! | [`transactions`] | the Kafka transactions that a restore or a promotion may have torn |
//! | [`input`] | from bytes to batches of records |
//! | [`output`] | tables, records, units, the progress bar |
//! | [`views`] | logs, retention and cursors as JSON |
//! | [`consistency`] | read levels as text |
//! | [`confirm`] | the question before something is deleted |
//! | [`local_config`] | configuration files for a cluster on this machine |
//! | [`shell`], [`target`] | quoting and the cluster's options, for commands that users copy |
//!
//! A service is a crate next to this one. It exports its arguments and a `run` function, which
//! `quorate` calls, and reaches the cluster only through the SDK.

pub mod access;
pub mod confirm;
pub mod consistency;
pub mod detail;
pub mod endpoints;
pub mod exit;
pub mod findings;
pub mod input;
pub mod listing;
pub mod local_config;
pub mod options;
pub mod other_sites;
pub mod output;
pub mod overdue;
pub mod profile;
pub mod sdk;
pub mod service;
pub mod shell;
pub mod startup;
pub mod target;
pub mod transactions;
pub mod ttl;
pub mod views;

pub use quorate_tls::net::listen;
