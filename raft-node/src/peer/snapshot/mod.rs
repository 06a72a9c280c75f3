//! Copies a group's snapshot to another node.
//!
//! - `source`: the files that the leader reads; `send`: its side of a transfer.
//! - `receive`: the other side; `files`: what that writes; `pace`: how far it has come.
//! - `verify`: checks a complete copy before it replaces the state.

pub mod files;
mod pace;
pub mod receive;
pub(super) mod send;
mod source;
mod verify;
