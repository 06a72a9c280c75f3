//! Decides which lines are left out of the log. A failure that lasts, or a client that keeps
//! sending bad requests, must not fill the disk.

use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    time::{Duration, Instant},
};

/// How often a line that keeps coming is written, unless its source reports successes.
pub const REMIND_EVERY: Duration = Duration::from_secs(60);

/// A source regains [`Rate::per_period`] lines each time this has passed.
const PERIOD: Duration = Duration::from_secs(10);

/// More different lines than this are limited only by their rate.
const MAX_REMEMBERED: usize = 2048;

/// How many different lines one source may write.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    at_once: u32,
    per_period: u32,
}

impl Rate {
    /// For a place in a node's code. When all leaders change, it writes a line for each group.
    pub const NODE: Self = Self { at_once: 1024, per_period: 1 };

    /// For a service, or a place in its code.
    pub const SERVICE: Self = Self { at_once: 20, per_period: 20 };
}

/// What to do with a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Write it.
    Write,
    /// Write it. The rate allows no further line for the moment.
    WriteLast,
    /// Don't write it.
    LeaveOut,
}

/// The lines that one source has written.
#[derive(Debug)]
pub struct Repeats {
    rate: Rate,
    /// After this time, the same line is written again.
    remind_after: Duration,
    /// When each line was written, by the hash of its key.
    written: HashMap<u64, Instant>,
    hasher: RandomState,
    /// How many lines may still be written at once.
    allowance: u32,
    period_began: Option<Instant>,
    left_out: u64,
}

impl Repeats {
    /// A source that has written nothing yet.
    #[must_use]
    pub fn new(rate: Rate, remind_after: Duration) -> Self {
        Self {
            rate,
            remind_after,
            written: HashMap::new(),
            hasher: RandomState::new(),
            allowance: rate.at_once,
            period_began: None,
            left_out: 0,
        }
    }

    /// For a line that repeats every earlier one with the same `key`.
    pub fn admit(&mut self, key: impl Hash, now: Instant) -> Verdict {
        let key = self.hasher.hash_one(key);
        let remind_after = self.remind_after;
        let is_recent = |written: &Instant| now.duration_since(*written) < remind_after;
        if self.written.get(&key).is_some_and(is_recent) {
            return self.leave_out();
        }
        let verdict = self.admit_any(now);
        if verdict != Verdict::LeaveOut {
            self.written.retain(|_, written| is_recent(written));
            if self.written.len() < MAX_REMEMBERED {
                self.written.insert(key, now);
            }
        }
        verdict
    }

    /// For a line that is news each time, and is limited only by the rate.
    pub fn admit_any(&mut self, now: Instant) -> Verdict {
        self.refill(now);
        if self.allowance == 0 {
            return self.leave_out();
        }
        self.allowance -= 1;
        if self.allowance == 0 { Verdict::WriteLast } else { Verdict::Write }
    }

    /// Makes every line news again. Returns whether any had been written.
    pub fn forget(&mut self) -> bool {
        let had_any = !self.written.is_empty();
        self.written.clear();
        had_any
    }

    /// Like [`Self::admit`]. If the line is written, returns how many were left out before it.
    pub(crate) fn admit_counting(&mut self, key: impl Hash, now: Instant) -> Option<u64> {
        let is_written = self.admit(key, now) != Verdict::LeaveOut;
        is_written.then(|| std::mem::take(&mut self.left_out))
    }

    fn leave_out(&mut self) -> Verdict {
        self.left_out += 1;
        Verdict::LeaveOut
    }

    fn refill(&mut self, now: Instant) {
        let began = *self.period_began.get_or_insert(now);
        let periods = now.duration_since(began).as_secs() / PERIOD.as_secs();
        if periods > 0 {
            let periods = u32::try_from(periods).unwrap_or(u32::MAX);
            let regained = periods.saturating_mul(self.rate.per_period);
            self.allowance = self.allowance.saturating_add(regained).min(self.rate.at_once);
            self.period_began = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn the_same_line_is_written_once_a_minute() {
        let start = Instant::now();
        let at = |tenths: u64| start + Duration::from_millis(100 * tenths);
        let mut site = Repeats::new(Rate::NODE, REMIND_EVERY);
        let written: Vec<u64> = (0..1250).filter_map(|n| site.admit_counting(7, at(n))).collect();
        assert_eq!(written, [0, 599, 599], "in 125 s");
        assert_eq!(site.admit_counting(8, at(1250)), Some(49), "another line is written at once");
    }

    #[test]
    fn lines_that_always_differ_are_bounded_too() {
        let start = Instant::now();
        let mut site = Repeats::new(Rate::NODE, REMIND_EVERY);
        let mut admitted = |lines: Range<u64>, now: Instant| {
            lines.filter(|line| site.admit(*line, now) != Verdict::LeaveOut).count()
        };
        assert_eq!(admitted(0..5000, start), 1024);
        assert_eq!(admitted(5000..9000, start + PERIOD * 3), 3);
        assert_eq!(admitted(0..5000, start + PERIOD * 3), 0);
    }

    #[test]
    fn a_repeated_line_is_written_once_a_minute_and_different_ones_at_a_limited_rate() {
        let start = Instant::now();
        let mut repeats = Repeats::new(Rate::SERVICE, REMIND_EVERY);
        let is_written = |second: &u64| {
            repeats.admit("same", start + Duration::from_secs(*second)) == Verdict::Write
        };
        assert_eq!((0..130).filter(is_written).collect::<Vec<_>>(), [0, 60, 120]);

        let mut repeats = Repeats::new(Rate::SERVICE, REMIND_EVERY);
        let verdicts: Vec<Verdict> = (0..1000).map(|line| repeats.admit(line, start)).collect();
        let written = verdicts.iter().filter(|verdict| **verdict != Verdict::LeaveOut).count();
        assert_eq!(written, 20);
        assert_eq!(verdicts[written - 1], Verdict::WriteLast);
        assert_eq!(repeats.admit(999, start + PERIOD), Verdict::Write, "it was never written");
    }
}
