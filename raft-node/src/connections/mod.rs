//! Incoming connections at all ports, and their limits.
//!
//! Each connection needs a file descriptor, and a node without free descriptors can open neither
//! its log nor its state. So the limit of open files determines how many connections there may be
//! (`descriptors`). A connection without a request is closed after a while, or earlier if another
//! one needs its slot (`incoming`). After a failed accept, a listener pauses and continues
//! (`accept`). So a client that leaks connections harms no other client, and the log mentions it
//! (`report`).
//!
//! `secure` adds TLS, `peer` tells calls who is at the other end, and `dial` opens the node's own connections to others.
//!
//! `client` makes the connections of clients cheaper: it merges small frames (`merge`) and small
//! writes (`quorate_tls::net::coalesce`).
mod accept;
mod client;
pub mod descriptors;
pub mod dial;
mod incoming;
mod merge;
mod peer;
mod report;
pub mod secure;

pub use self::{
    accept::Acceptor,
    client::{Backlog, CLIENT_KEEPALIVE, ClientConnection, ClientInfo, Closer, TailSlots},
    incoming::{IncomingConnection, Protocol},
};

/// The largest request of a call that needs no credentials. A few certificates fit into it.
pub const MAX_ANONYMOUS_BYTES: usize = 64 << 10;
