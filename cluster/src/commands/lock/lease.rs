//! The timetable of a lease, on this machine's clock.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// The time since boot. It is the same in all processes, and runs on while the machine sleeps.
pub(super) fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).expect("the time since boot is positive")
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Lease {
    /// When the request was sent. The cluster counts from its arrival, which is later.
    requested_at: Duration,
    pub length: Duration,
}

impl Lease {
    /// `age` tells how long ago the request was sent. It is called last, so that a pause shortens the lease.
    pub fn new(length: Duration, age: impl FnOnce() -> Duration) -> Self {
        Self { requested_at: now().saturating_sub(age()), length }
    }

    pub fn terminate_at(self) -> Duration {
        self.kill_at() - self.grace()
    }

    /// The last tenth allows for a busy machine, and for clocks that run at different rates.
    pub fn kill_at(self) -> Duration {
        self.requested_at + self.length * 9 / 10
    }

    /// The time between SIGTERM and SIGKILL.
    pub fn grace(self) -> Duration {
        self.length / 5
    }
}
