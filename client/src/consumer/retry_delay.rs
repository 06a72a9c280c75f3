//! How long a failed record waits for its next attempt.

use std::time::Duration;

use crate::errors::{Error, Result};

/// The longest delay that a cluster accepts for a record: a day.
pub const MAX_DELAY: Duration = Duration::from_secs(24 * 3600);

/// Refuses a delay that the cluster would refuse, at the call that was given it.
pub(super) fn check(delay: Duration) -> Result<()> {
    if delay <= MAX_DELAY {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "a delay of {} s is over the limit of 24 hours; nothing was changed. Choose a shorter one",
        delay.as_secs()
    )))
}

/// A delay that doubles with each attempt of a record, with jitter. By default it grows from 1 s to 5 min.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryDelay {
    first: Duration,
    longest: Duration,
}

impl Default for RetryDelay {
    fn default() -> Self {
        Self { first: Duration::from_secs(1), longest: Duration::from_secs(300) }
    }
}

impl RetryDelay {
    /// No delay is shorter than `first` or longer than `longest`. If they are equal, the delay is fixed.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if `longest` is below `first` or above [`MAX_DELAY`], or if a delay of
    /// zero would have to grow.
    pub fn new(first: Duration, longest: Duration) -> Result<Self> {
        check(longest)?;
        if first > longest {
            return Err(Error::invalid("the first retry delay is longer than the longest"));
        }
        if first.is_zero() && !longest.is_zero() {
            return Err(Error::invalid("a retry delay can't grow from zero; begin with 1 ms"));
        }
        Ok(Self { first, longest })
    }

    /// The delay after a record has failed `attempts` times. `jitter` is from 0 to 1, and adds up to half.
    pub(super) fn after(self, attempts: u32, jitter: f64) -> Duration {
        let doubled = self.first.saturating_mul(2_u32.saturating_pow(attempts.saturating_sub(1)));
        // Leaves space for the jitter, so that the longest delays differ too.
        let base = doubled.min(self.longest * 2 / 3).max(self.first);
        base.mul_f64(1.0 + jitter / 2.0).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_double_and_stay_within_their_limits() {
        let delay = RetryDelay::new(2 * SECOND, 30 * SECOND).unwrap();
        let seconds = |jitter| [1, 2, 3, 4, 5, u32::MAX].map(|n| delay.after(n, jitter).as_secs());
        assert_eq!(seconds(0.0), [2, 4, 8, 16, 20, 20]);
        assert_eq!(seconds(1.0), [3, 6, 12, 24, 30, 30]);
        assert_eq!(RetryDelay::new(SECOND, SECOND).unwrap().after(9, 0.7), SECOND);
    }

    #[test]
    fn bad_limits_are_refused() {
        for (first, longest) in [(2, 1), (0, 1), (1, 86_401)] {
            assert!(RetryDelay::new(first * SECOND, longest * SECOND).is_err());
        }
    }
}
