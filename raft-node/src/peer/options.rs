//! Bounds and deadlines of the peer transport.

use std::time::Duration;

use quorate_state_machine::limits::MAX_ENTRY_BYTES;
use quorate_tls::net::line::Keepalive;

use crate::connections::{dial::Dialer, secure::PortSecurity};

/// Largest message that either side accepts. An AppendEntries holds about 2 MiB of entries, or one
/// entry of at most 11 MiB; the rest is reserved for framing.
pub const MAX_MESSAGE_BYTES: usize = 16 * 1024 * 1024;

/// Maximum bytes of entries in an append frame; a larger entry travels alone. The log store returns
/// fewer at a time, so this is an additional safeguard.
pub const MAX_FRAME_ENTRY_BYTES: usize = 8 * 1024 * 1024;

const _: () = assert!(
    // The rest is for the framing of thousands of small entries.
    MAX_FRAME_ENTRY_BYTES + MAX_FRAME_ENTRY_BYTES / 2 < MAX_MESSAGE_BYTES,
    "a full append frame must fit into a message"
);
const _: () = assert!(MAX_ENTRY_BYTES < MAX_MESSAGE_BYTES / 4 * 3, "so must the largest entry");

/// Smallest append window of a group, so that it has several frames in flight even with many groups.
const MIN_GROUP_WINDOW_BYTES: usize = 1024 * 1024;

/// The settings for all peers.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// Bytes of AppendEntries in flight to a peer, divided evenly between the groups. So a group
    /// that is slow on the peer delays no other, and a peer that does not answer takes a bounded
    /// amount of memory.
    pub append_window_bytes: usize,
    /// An AppendEntries fails after this long without an answer, and without progress on a slow
    /// line. It includes the follower's fsync.
    pub append_deadline: Duration,
    /// Maximum connections from other nodes.
    pub connections: usize,
    /// Timeout for connecting and opening a stream, which takes three round trips with TLS.
    pub connect_timeout: Duration,
    /// When a connection counts as dead. Idle ones are checked too.
    pub keepalive: Keepalive,
    /// First and longest pause between attempts to reconnect a lane. It doubles with each failure.
    pub reconnect_backoff: (Duration, Duration),
    /// Maximum requests on the control lane in flight to a peer.
    pub control_in_flight: usize,
    /// Bytes per snapshot chunk.
    pub snapshot_chunk_bytes: usize,
    /// Maximum bytes of a snapshot sent and not yet reported as written.
    pub snapshot_window_bytes: u64,
    /// A transfer without progress or a keep-alive for this long fails. The whole transfer may take hours.
    pub snapshot_stall: Duration,
    /// Disk space that must stay free after a snapshot was received.
    pub snapshot_reserve_bytes: u64,
    /// The rate at which a replica that is being moved here receives its snapshot; 0: any.
    pub move_bytes_per_s: u64,
    /// How this node calls others.
    pub dialer: Dialer,
    /// What this node demands of callers.
    pub security: PortSecurity,
}

impl Default for PeerOptions {
    fn default() -> Self {
        Self {
            append_window_bytes: 8 * 1024 * 1024,
            append_deadline: Duration::from_secs(3),
            connections: 1024,
            connect_timeout: Duration::from_secs(2),
            keepalive: Keepalive {
                interval: Duration::from_secs(1),
                timeout: Duration::from_secs(2),
            },
            reconnect_backoff: (Duration::from_millis(20), Duration::from_millis(500)),
            control_in_flight: 1024,
            snapshot_chunk_bytes: 512 * 1024,
            snapshot_window_bytes: 8 * 1024 * 1024,
            snapshot_stall: Duration::from_secs(30),
            snapshot_reserve_bytes: 256 * 1024 * 1024,
            move_bytes_per_s: 0,
            dialer: Dialer::default(),
            security: PortSecurity::none(),
        }
    }
}

impl PeerOptions {
    /// A group's share of the append window. A larger frame travels alone.
    #[must_use]
    pub fn group_window_bytes(&self, groups: u32) -> usize {
        (self.append_window_bytes / groups.max(1) as usize).max(MIN_GROUP_WINDOW_BYTES)
    }
}
