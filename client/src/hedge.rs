//! Hedged reads: if a read takes unusually long, another replica gets it, too, and the first answer
//! counts. No I/O.
//!
//! Hedging makes the slowest reads faster, but it adds load, and load makes reads slow. So it is
//! off by default, and a budget limits it to a small part of all reads, even if every read is slow.

use std::time::Duration;

/// Settings for hedged reads: a read that takes too long is also sent to a second replica, and the
/// first answer counts. See [`ClientBuilder::hedging`](crate::ClientBuilder::hedging).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hedging {
    after: Duration,
    percent: u8,
}

impl Hedging {
    /// Sends a read to a second replica if there is no answer after `delay`. Choose a time that 95%
    /// of your reads stay below. At most 5% of all reads are sent twice.
    #[must_use]
    pub fn after(delay: Duration) -> Self {
        Self { after: delay, percent: 5 }
    }

    /// Limits the reads that are sent twice to `percent` of all reads.
    #[must_use]
    pub fn at_most_percent(mut self, percent: u8) -> Self {
        self.percent = percent.min(100);
        self
    }
}

/// Maximum number of second attempts that can be saved up. They bridge a short stall of a replica at once.
const BURST: f64 = 10.0;

#[derive(Debug)]
pub(crate) struct Budget {
    settings: Hedging,
    /// Second attempts that were earned and not used.
    saved: f64,
}

impl Budget {
    pub(crate) fn new(settings: Hedging) -> Self {
        Self { settings, saved: 0.0 }
    }

    /// Counts a read, which earns a part of a second attempt. Returns after which time to make it.
    pub(crate) fn earn(&mut self) -> Duration {
        self.saved = (self.saved + f64::from(self.settings.percent) / 100.0).min(BURST);
        self.settings.after
    }

    /// Uses up one second attempt. `false` if there is none left.
    pub(crate) fn spend(&mut self) -> bool {
        // 20 × 5% is not exactly 1 in binary.
        let affordable = self.saved > 1.0 - 1e-9;
        if affordable {
            self.saved -= 1.0;
        }
        affordable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_attempts_are_a_small_part() {
        let mut budget = Budget::new(Hedging::after(Duration::from_millis(7)));
        let mut twice = 0;
        for read in 1..=10_000 {
            assert_eq!(budget.earn(), Duration::from_millis(7));
            twice += i32::from(budget.spend());
            assert!(twice * 20 <= read, "{twice} of {read}");
        }
        assert_eq!(twice, 500);
    }

    #[test]
    fn savings_are_bounded() {
        let mut budget = Budget::new(Hedging::after(Duration::ZERO).at_most_percent(50));
        (0..10_000).for_each(|_| _ = budget.earn());
        assert_eq!((0..100).filter(|_| budget.spend()).count(), BURST as usize);
        let mut never = Budget::new(Hedging::after(Duration::ZERO).at_most_percent(0));
        never.earn();
        assert!(!never.spend());
    }
}
