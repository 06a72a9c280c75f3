//! Pauses that double after each failure. They use no clock and no randomness, so a simulation
//! repeats them exactly.

use std::time::Duration;

/// A series of pauses, and how far a caller has got in it.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    doublings: u32,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, doublings: 0 }
    }

    /// The first pause, doubled this many times, for callers that count their own failures.
    pub fn doubled(&self, times: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(times)).min(self.longest)
    }

    /// The pause that [`Self::next_pause`] will return.
    pub fn peek(&self) -> Duration {
        self.doubled(self.doublings)
    }

    /// Returns a pause, and doubles the following one.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.peek();
        self.doublings = self.doublings.saturating_add(1);
        pause
    }

    /// All remaining pauses. The iterator never ends.
    pub fn pauses(mut self) -> impl Iterator<Item = Duration> {
        std::iter::repeat_with(move || self.next_pause())
    }

    /// Starts again with the first pause.
    pub fn reset(&mut self) {
        self.doublings = 0;
    }

    /// Makes every pause the longest one, until the next reset.
    pub fn skip_to_longest(&mut self) {
        self.doublings = u32::MAX;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_until_they_are_reset() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(20), ms(100));
        assert_eq!(backoff.pauses().take(5).collect::<Vec<_>>(), [20, 40, 80, 100, 100].map(ms));
        backoff.skip_to_longest();
        assert_eq!([backoff.next_pause(), backoff.next_pause()], [ms(100); 2]);
        backoff.reset();
        assert_eq!(backoff.next_pause(), ms(20));
    }
}
