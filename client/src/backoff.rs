//! Pauses that double after each failure. Random numbers are arguments, so that a simulation can
//! supply its own.

use std::time::Duration;

/// Pauses for a loop that repeats failed work. [`RetryPolicy`](crate::RetryPolicy) sets those
/// within one call.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    doublings: u32,
}

impl Backoff {
    /// Pauses whose bound starts at `first`, and doubles up to `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, doublings: 0 }
    }

    /// The first bound, doubled this many times, for callers that count their own failures.
    #[must_use]
    pub fn doubled(&self, times: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(times)).min(self.longest)
    }

    /// Returns between half of the current bound and all of it, and doubles the bound. `random` is
    /// a random number from 0 to 1.
    #[must_use]
    pub fn next_pause(&mut self, random: f64) -> Duration {
        let bound = self.doubled(self.doublings);
        self.doublings = self.doublings.saturating_add(1);
        jittered(bound, random)
    }

    /// Starts again with the first bound.
    pub fn reset(&mut self) {
        self.doublings = 0;
    }
}

/// Between half of `bound` and all of it, so that callers that failed together drift apart.
pub(crate) fn jittered(bound: Duration, random: f64) -> Duration {
    bound.mul_f64(0.5 + random.clamp(0.0, 1.0) / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_in_the_upper_half_of_a_bound_that_doubles() {
        let seconds = Duration::from_secs;
        let mut backoff = Backoff::new(seconds(2), seconds(10));
        for (random, pauses) in [(1.0, [2, 4, 8, 10, 10]), (0.0, [1, 2, 4, 5, 5])] {
            for pause in pauses {
                assert_eq!(backoff.next_pause(random), seconds(pause));
            }
            backoff.reset();
        }
        assert_eq!(backoff.doubled(u32::MAX), seconds(10));
    }
}
