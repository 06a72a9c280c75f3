//! Decides which lines are left out of the log. A failure that lasts, or a client that keeps
//! sending bad requests, must not fill the disk.

use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, RandomState},
    time::{Duration, Instant},
};

/// At most [`LINES_PER_PERIOD`] lines are written in this time.
pub(super) const PERIOD: Duration = Duration::from_secs(10);
pub(super) const LINES_PER_PERIOD: u32 = 20;

/// How often a line that keeps coming is written, unless its source reports successes.
pub(super) const REMIND_EVERY: Duration = Duration::from_secs(60);

/// More different lines than this are limited only by their rate.
const MAX_REMEMBERED: usize = 256;

/// Follows the last line that the rate allows.
pub(super) const TOO_MANY: &str = "too many messages: the next ones are left out for a few seconds";

/// What to do with a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Write,
    /// Write it, and then [`TOO_MANY`].
    WriteLast,
    LeaveOut,
}

/// The lines that one source has written.
#[derive(Debug)]
pub(super) struct Repeats {
    /// After this time, the same line is written again.
    remind_after: Duration,
    /// When each line was written, by the hash of its key.
    written: HashMap<u64, Instant>,
    hasher: RandomState,
    period_began: Option<Instant>,
    lines_in_period: u32,
}

impl Repeats {
    pub fn new(remind_after: Duration) -> Self {
        Self {
            remind_after,
            written: HashMap::new(),
            hasher: RandomState::new(),
            period_began: None,
            lines_in_period: 0,
        }
    }

    /// For a line that repeats every earlier one with the same `key`.
    pub fn admit(&mut self, key: impl Hash, now: Instant) -> Verdict {
        let key = self.hasher.hash_one(key);
        let remind_after = self.remind_after;
        let is_recent = |written: &Instant| now.duration_since(*written) < remind_after;
        if self.written.get(&key).is_some_and(is_recent) {
            return Verdict::LeaveOut;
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
        if self.period_began.is_none_or(|began| now.duration_since(began) >= PERIOD) {
            self.period_began = Some(now);
            self.lines_in_period = 0;
        }
        self.lines_in_period = self.lines_in_period.saturating_add(1);
        match self.lines_in_period {
            ..LINES_PER_PERIOD => Verdict::Write,
            LINES_PER_PERIOD => Verdict::WriteLast,
            _ => Verdict::LeaveOut,
        }
    }

    /// Makes every line news again. Returns whether any had been written.
    pub fn forget(&mut self) -> bool {
        let had_any = !self.written.is_empty();
        self.written.clear();
        had_any
    }
}
