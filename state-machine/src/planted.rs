//! Faults that tests switch on, to prove that their checks find them.
//!
//! Only builds with the feature `planted` contain them. There, a simulation's thread plants a fault
//! for itself, and `quorate-node-planted` reads one from its environment at the start. In all other
//! builds, releases included, [`is`] is false at compile time.

#[cfg(feature = "planted")]
pub mod process;
#[cfg(feature = "planted")]
pub mod thread;

use std::time::Duration;

/// Whether this fault is planted in this thread, or in the whole process.
#[cfg(feature = "planted")]
#[must_use]
pub fn is(fault: &str) -> bool {
    thread::planted().or_else(process::planted) == Some(fault)
}

/// Always false: this build has no planted faults.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline]
pub const fn is(_fault: &str) -> bool {
    false
}

/// How long the process, real or simulated, has been stopped in all.
#[cfg(feature = "planted")]
#[must_use]
pub fn unseen() -> Duration {
    thread::unseen() + process::unseen()
}

/// Always zero: only a planted fault overlooks that its process was stopped.
#[cfg(not(feature = "planted"))]
#[must_use]
#[inline]
pub const fn unseen() -> Duration {
    Duration::ZERO
}
