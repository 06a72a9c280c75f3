//! What a log means: the replicated state machine.
//!
//! [`apply`](mod@apply) maps a view of the state and committed entries to writes and outcomes. It
//! uses no clock, no randomness, no async and no hash-order iteration, so every replica computes
//! the same.
//!
//! | modules | what they hold |
//! |---|---|
//! | `types`, `limits`, `level` | the domain's types; every limit; which formats a group may use |
//! | `command`, `outcome` | what a client asks for, and the answer |
//! | `access` | who may do what |
//! | `retention`, `ages` | which records a log gives up by itself; how old they are |
//! | `cursor` | named positions in a log, and who works on what follows |
//! | `batch`, `entry` | the bytes of a batch of records, and of a Raft entry |
//! | `keys`, `values`, `dedupe`, `digest`, `clock` | the stored state |
//! | `apply`, `change`, `read` | how entries change the state, and how it is read |
//! | `view`, `memory`, `rocks`, `image`, `store` | where the state is kept |
//! | `planted` | faults that tests switch on |
pub mod access;
pub mod ages;
pub mod apply;
pub mod batch;
pub mod change;
pub mod clock;
mod codec;
pub mod command;
pub mod cursor;
pub mod dedupe;
pub mod digest;
pub mod entry;
pub mod image;
pub mod keys;
pub mod level;
pub mod limits;
pub mod memory;
pub mod outcome;
pub mod planted;
pub mod read;
pub mod retention;
#[cfg(feature = "rocksdb")]
pub mod rocks;
pub mod store;
pub mod types;
pub mod values;
pub mod view;

pub use codec::Malformed;
