//! Records when a group last heard from its leader: a hint for readiness checks and the log. It is
//! not evidence of freshness (`crate::read::proofs` says why).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use crate::runtime;

/// When a message from a leader was last accepted.
#[derive(Clone, Debug)]
pub struct Contact {
    /// Milliseconds since `start`, plus one; 0: never.
    last: Arc<AtomicU64>,
    start: runtime::Instant,
}

impl Default for Contact {
    fn default() -> Self {
        Self { last: Arc::default(), start: runtime::now() }
    }
}

impl Contact {
    pub(super) fn note(&self) {
        let now = self.start.elapsed().as_millis() as u64 + 1;
        self.last.store(now, Ordering::Relaxed);
    }

    /// How long ago that was; `None`: never.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        let last = self.last.load(Ordering::Relaxed).checked_sub(1)?;
        Some(self.start.elapsed().saturating_sub(Duration::from_millis(last)))
    }
}
