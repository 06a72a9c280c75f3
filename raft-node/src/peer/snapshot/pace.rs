//! Limits the rate at which a replica that is being moved receives its snapshot.
//!
//! The sender keeps only so much of the Raft log after the snapshot. A copy that takes longer is
//! useless, so it exceeds the limit whenever it is behind what the sender reports as due.

use std::time::Duration;

use quorate_proto::raft::v1::SnapshotProgress;

use crate::runtime::{self, Instant};

pub(super) struct Pace {
    bytes_per_s: u64,
    /// When the chunks so far would have arrived at that rate.
    next: Instant,
    has_exceeded: bool,
}

impl Pace {
    pub fn new(bytes_per_s: u64) -> Self {
        assert!(bytes_per_s > 0, "invariant: a transfer without a limit has no pace");
        Self { bytes_per_s, next: runtime::now(), has_exceeded: false }
    }

    /// The pause after a chunk of this many `bytes`.
    pub fn pause(&mut self, bytes: u64, progress: SnapshotProgress, due_percent: u32) -> Duration {
        let due = (progress.total_bytes / 100).saturating_mul(due_percent.into());
        if due_percent < 100 && progress.received_bytes >= due {
            self.next += Duration::from_secs_f64(bytes as f64 / self.bytes_per_s as f64);
        } else if !self.has_exceeded {
            self.has_exceeded = true;
            tracing::info!(
                group = progress.group,
                "a move exceeds placement.move_mb_per_s, to keep up with the appends"
            );
        }
        self.next.saturating_duration_since(runtime::now())
    }
}
