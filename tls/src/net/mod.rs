//! What nodes and the SDK share about connections, with or without TLS.
//!
//! - `listen`: the sockets of servers, for IPv4 and IPv6.
//! - `frames`: finds the frames in the bytes of an HTTP/2 connection.
//! - `line`: tells a slow connection from a dead one.
//! - `coalesce`: sends small writes together.

pub mod coalesce;
pub mod frames;
pub mod line;
pub mod listen;
