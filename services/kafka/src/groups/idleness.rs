//! How long a group has had neither members nor commits.
//!
//! Only the time for which a coordinator has served the group counts, on that gateway's monotonic clock. So neither a
//! shutdown nor a wrong wall clock makes offsets expire. A coordinator stores its count from time to time, and its
//! successor continues from there.

use std::time::Duration;

use super::{group::Group, registry::Time};

/// An idle group is stored this often. A change of coordinator delays its expiry by at most about this much.
const STORE_EVERY: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, Default)]
pub struct Idleness {
    /// The part that is stored with the group.
    pub stored: Duration,
    /// The coordinator's running time at which the rest began.
    pub counted_to: Duration,
}

impl Idleness {
    pub fn beginning_at(time: Time) -> Self {
        Self { stored: Duration::ZERO, counted_to: time.running }
    }

    fn at(self, time: Time) -> Duration {
        self.stored + time.running.saturating_sub(self.counted_to)
    }
}

impl Group {
    /// Records a commit. Some programs never join, so only their commits keep their groups alive.
    pub fn note_use(&mut self, time: Time) {
        let is_date_outdated =
            Duration::from_millis(time.unix_ms.saturating_sub(self.used_ms)) > STORE_EVERY;
        self.changed |= is_date_outdated || !self.idleness.stored.is_zero();
        self.idleness = Idleness::beginning_at(time);
    }

    /// Counts a change that has to be stored as a use.
    pub fn note_change(&mut self, time: Time) {
        if self.changed {
            self.used_ms = time.unix_ms;
            self.idleness = Idleness::beginning_at(time);
        }
    }

    /// Returns whether the group has to be stored.
    pub fn count_idleness(&mut self, time: Time) -> bool {
        let is_due = self.is_empty() && time.running > self.idleness.counted_to + STORE_EVERY;
        if is_due {
            self.idleness = Idleness { stored: self.idleness.at(time), counted_to: time.running };
        }
        is_due
    }

    /// `retention` is the brokers' `offsets.retention.minutes`.
    pub fn is_abandoned(&self, time: Time, retention: Duration) -> bool {
        self.is_idle_for(retention + STORE_EVERY, time)
    }

    /// Whether only offsets are a reason to keep it, if it has any.
    pub fn is_dispensable(&self, time: Time, grace: Duration) -> bool {
        self.pending.is_empty() && self.is_idle_for(grace, time)
    }

    fn is_idle_for(&self, duration: Duration, time: Time) -> bool {
        self.is_empty() && self.transactions.is_empty() && self.idleness.at(time) > duration
    }
}
