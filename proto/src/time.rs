//! When the clocks of several machines agree. Nodes and archivers use the same rule.

use std::time::Duration;

/// Clocks agree if they differ by no more than this, plus the duration of the question.
pub const TOLERANCE_MS: u64 = 2000;

/// A clock that is further than this from the agreed time is reported as wrong.
pub const WRONG_MS: u64 = 60_000;

/// A slower answer says too little about a clock.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The present by one clock, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// The clock shows at least this.
    pub earliest_ms: u64,
    /// The clock shows at most this.
    pub latest_ms: u64,
}

impl Time {
    /// A clock that was read just now.
    #[must_use]
    pub fn at(wall_ms: u64) -> Self {
        Self { earliest_ms: wall_ms, latest_ms: wall_ms.saturating_add(1) }
    }

    /// Another machine's clock, which showed `wall_ms` at some moment between a question and its answer.
    #[must_use]
    pub fn reported(wall_ms: u64, since_question: Duration, since_answer: Duration) -> Self {
        Self {
            earliest_ms: wall_ms.saturating_add(since_answer.as_millis() as u64),
            // Both summands were rounded down.
            latest_ms: wall_ms.saturating_add(since_question.as_millis() as u64 + 2),
        }
    }

    /// The least by which the two clocks differ.
    #[must_use]
    pub fn distance_ms(self, other: Self) -> u64 {
        self.earliest_ms.max(other.earliest_ms).saturating_sub(self.latest_ms.min(other.latest_ms))
    }

    /// Whether the two clocks may be within [`TOLERANCE_MS`] of each other.
    #[must_use]
    pub fn agrees_with(self, other: Self) -> bool {
        self.distance_ms(other) <= TOLERANCE_MS
    }

    /// Whether at least `votes` of these clocks agree with this one.
    #[must_use]
    pub fn is_backed(self, clocks: &[Self], votes: usize) -> bool {
        clocks.iter().filter(|other| self.agrees_with(**other)).count() >= votes
    }
}
