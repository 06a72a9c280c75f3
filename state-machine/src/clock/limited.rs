//! How an entry moves the clock below [`FormatLevel::V0_10`](crate::level::FormatLevel::V0_10).
//!
//! Such a group has no skips, so a jump would age everything in it. Its clock follows the entries'
//! timestamps, but never runs much faster than the leaders' time since boot allows.

use super::{GRANT_MS, GroupClock, Step, Tenure};
use crate::types::{Term, TimestampMs};

/// Tenths of a millisecond that the clock may advance per millisecond of a leader's own time. It is
/// more than 10, so that a clock that is late catches up.
pub(super) const TENTHS_PER_MS: u64 = 11;

/// A clock that is no further behind the wall clock than this is not catching up, milliseconds. A leader reads
/// its two clocks at slightly different moments.
pub(crate) const BEHIND_MS: u64 = 1000;

impl GroupClock {
    /// Follows an entry of `term` with the leader's wall-clock time and, usually, its tenure.
    pub(super) fn follow(&mut self, term: Term, wall: TimestampMs, tenure: Option<Tenure>) -> Step {
        let grant = if term == self.term { 0 } else { GRANT_MS * 10 };
        let passed = self.count_tenure(term, tenure);
        let most =
            self.tenths.saturating_add(passed.saturating_mul(TENTHS_PER_MS)).saturating_add(grant);
        let (steady, wall) = (
            most.saturating_sub(passed.saturating_mul(TENTHS_PER_MS - 10)),
            wall.0.saturating_mul(10),
        );
        let behind = wall > steady.saturating_add(BEHIND_MS * 10);
        self.tenths = self.tenths.max(wall.min(most));
        let gained_tenths = if behind { self.tenths.saturating_sub(steady) } else { 0 };
        Step { led_ms: passed, gained_tenths, skipped_ms: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_700_000_000_000;
    const HOUR: u64 = 3_600_000;

    /// Follows entries of (term, wall clock, led), both in milliseconds since the start.
    fn after(entries: &[(u64, i64, u64)]) -> i64 {
        let mut clock = GroupClock::starting(TimestampMs(START), Term(1));
        clock.follow(Term(1), TimestampMs(START), Some(Tenure { term: Term(1), ms: 0 }));
        for &(term, wall, ms) in entries {
            let before = clock.now();
            let tenure = Some(Tenure { term: Term(term), ms });
            clock.follow(Term(term), TimestampMs(START.saturating_add_signed(wall)), tenure);
            assert!(clock.now() >= before, "it never goes back");
        }
        clock.now().0 as i64 - START as i64
    }

    #[test]
    fn it_follows_the_wall_clock_as_far_as_time_has_passed() {
        let (hour, year) = (HOUR as i64, 365 * 24 * HOUR as i64);
        let grant = GRANT_MS as i64;
        let table: [(&str, &[(u64, i64, u64)], i64); 8] = [
            ("a right clock", &[(1, 5, 5), (1, hour, HOUR)], hour),
            ("a clock that goes back", &[(1, hour, HOUR), (1, 0, HOUR + 5)], hour),
            ("a clock a year ahead", &[(1, year, HOUR)], hour * 11 / 10),
            ("and right again", &[(1, year, HOUR), (1, 2 * hour, 2 * HOUR)], 2 * hour),
            ("a new leader", &[(2, year, 0)], grant),
            ("a new leader that led for an hour", &[(2, year, HOUR)], grant + hour * 11 / 10),
            ("a new leader with a right clock", &[(2, 90, 3)], 90),
            // A tenure that gets shorter within a term counts as no time.
            ("nonsense", &[(1, hour, HOUR), (1, year, 0)], hour),
        ];
        for (what, entries, expected) in table {
            assert_eq!(after(entries), expected, "{what}");
        }
    }

    #[test]
    fn small_steps_add_up_to_a_tenth_more() {
        let steps: Vec<_> = (1..=10_000).map(|ms| (1, i64::MAX / 20, ms)).collect();
        assert_eq!(after(&steps), 11_000);
    }

    #[test]
    fn the_time_of_another_term_does_not_count() {
        let mut clock = GroupClock::starting(TimestampMs(START), Term(1));
        let tenure = Some(Tenure { term: Term(1), ms: 1000 * HOUR });
        clock.follow(Term(3), TimestampMs(u64::MAX), tenure);
        assert_eq!(clock.now().0, START + GRANT_MS);
    }

    #[test]
    fn an_entry_without_a_tenure_adds_nothing() {
        let mut clock = GroupClock::starting(TimestampMs(START), Term(1));
        clock.follow(Term(1), TimestampMs(u64::MAX), None);
        // Time counts from the first entry with a tenure.
        clock.follow(Term(1), TimestampMs(u64::MAX), Some(Tenure { term: Term(1), ms: HOUR }));
        assert_eq!(clock.now().0, START);
        clock.follow(Term(1), TimestampMs(u64::MAX), Some(Tenure { term: Term(1), ms: HOUR + 10 }));
        assert_eq!(clock.now().0, START + 11);
    }
}
