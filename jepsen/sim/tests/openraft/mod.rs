//! The bugs of openraft 0.10.0-alpha.37 that this project works around, each reproduced with openraft
//! alone: three nodes in one thread, a store and a network in memory, no code of Quorate.
//!
//! A test passes as long as openraft has the bug. When one fails after an upgrade, its message names the
//! workaround to remove or to review.

mod cluster;
mod leader_restore;
mod lease_after_restart;
mod network;
mod old_answer;
mod store;
