//! The time at which this process checks certificates.
//!
//! It is the machine's, unless a node has learned that its cluster agrees on another. One wrong clock
//! must not lock out the callers of that node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use rustls::{pki_types::UnixTime, time_provider::TimeProvider};

static CORRECTION_S: AtomicI64 = AtomicI64::new(0);

/// From now on, so many seconds are added to the machine's clock.
pub fn correct_by(seconds: i64) {
    CORRECTION_S.store(seconds, Ordering::Relaxed);
}

#[must_use]
pub fn now() -> UnixTime {
    let correction_s = CORRECTION_S.load(Ordering::Relaxed);
    let seconds = UnixTime::now().as_secs().saturating_add_signed(correction_s);
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

/// [`now`], for rustls.
pub(crate) fn provider() -> Arc<dyn TimeProvider> {
    Arc::new(Corrected)
}

#[derive(Debug)]
struct Corrected;

impl TimeProvider for Corrected {
    fn current_time(&self) -> Option<UnixTime> {
        Some(now())
    }
}
