//! Measures how long something has failed without a break.

use std::time::Duration;

use tokio::time::Instant;

/// How long something may fail. It covers a stalled disk's three seconds, several elections after
/// them, and the delay of an alarm.
pub(super) const LIMIT: Duration = Duration::from_secs(20);

/// A gap between two observations counts for at most this. If the runner could not run, neither
/// could the nodes.
const LONGEST_GAP: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Outage {
    last_failure: Option<Instant>,
    lasted: Duration,
}

impl Outage {
    /// Adds an observation. Returns true once, when the failure has lasted for [`LIMIT`].
    pub(super) fn observe(&mut self, is_failing: bool, now: Instant) -> bool {
        if !is_failing {
            *self = Self::default();
            return false;
        }
        let before = self.lasted;
        if let Some(last) = self.last_failure.replace(now) {
            self.lasted += (now - last).min(LONGEST_GAP);
        }
        before < LIMIT && self.lasted >= LIMIT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported_at(seconds: impl Iterator<Item = u64>, works_at: u64) -> Vec<u64> {
        let start = Instant::now();
        let mut outage = Outage::default();
        seconds
            .filter(|s| outage.observe(*s != works_at, start + Duration::from_secs(*s)))
            .collect()
    }

    #[test]
    fn an_outage_is_reported_once_and_a_success_or_a_stalled_runner_postpones_that() {
        assert_eq!(reported_at(0..50, 99), [20]);
        assert_eq!(reported_at(0..50, 15), [36]);
        assert_eq!(reported_at((0..5).chain(60..90), 99), [73]);
    }
}
