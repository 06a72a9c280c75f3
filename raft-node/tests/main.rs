//! The tests of the server.
//!
//! They are one program, because linking takes longer than most of them do.

mod checksums;
mod conformance;
mod join;
mod no_planted_faults;
mod observe;
mod process;
mod raft_settings;
mod sdk;
mod service;
