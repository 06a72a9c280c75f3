//! The group's clock: the wall-clock time of its entries, as far as it is plausible.
//!
//! Producers expire by this clock. If a leader's wall clock is a year ahead for a moment, the group
//! must not forget all of its producers, because their retries would then append twice. So the
//! clock follows the entries' timestamps, but it never goes back, and it never runs faster than the
//! leaders' time since boot allows.

use crate::{
    codec::{Input, Malformed, put_option, put_varint},
    types::{Term, TimestampMs},
};

/// How far a new leader may move the clock, milliseconds. Time also passes while a group has no
/// leader.
pub const GRANT_MS: u64 = 10 * 60 * 1000;

/// Tenths of a millisecond that the clock may advance per millisecond of a leader's own time. It is
/// more than 10, so that a clock that is late catches up.
pub(crate) const TENTHS_PER_MS: u64 = 11;

/// A clock that is no further behind the wall clock than this is not catching up, milliseconds. A leader reads
/// its two clocks at slightly different moments.
pub(crate) const BEHIND_MS: u64 = 1000;

/// The term of a clock that has not seen a tenure yet. Every entry counts as a new leader's first and corrects
/// the clock, so the time before the first tenure is not lost.
pub(crate) const UNSETTLED: Term = Term(0);

/// What an entry has done to the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// How long the group was led since the last entry, as far as that is known.
    pub led_ms: u64,
    /// By how much more the clock advanced in order to catch up, in tenths of a millisecond.
    pub gained_tenths: u64,
}

/// How long the leader had led its term when it made an entry, measured on its clock since boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The term that it led. The entry may be appended in a later one.
    pub term: Term,
    /// Milliseconds.
    pub ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupClock {
    /// Tenths of a millisecond, so that nothing is lost between two entries.
    tenths: u64,
    /// Of the last entry, or [`UNSETTLED`].
    term: Term,
    /// The last known tenure of its leader; `None` while no entry of the term has one.
    tenure_ms: Option<u64>,
}

impl GroupClock {
    /// A clock that starts at `now` in `term`.
    #[must_use]
    pub fn starting(now: TimestampMs, term: Term) -> Self {
        Self { tenths: now.0.saturating_mul(10), term, tenure_ms: None }
    }

    #[must_use]
    pub fn now(&self) -> TimestampMs {
        TimestampMs(self.tenths / 10)
    }

    /// The term of the last entry.
    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// Follows an entry of `term` with the leader's wall-clock time and, usually, its tenure.
    pub fn follow(&mut self, term: Term, wall: TimestampMs, tenure: Option<Tenure>) -> Step {
        let tenure_ms = tenure.filter(|tenure| tenure.term == term).map(|tenure| tenure.ms);
        let (passed, grant) = if term == self.term {
            // Without a tenure no time has passed: the next entry counts from here.
            let passed =
                self.tenure_ms.zip(tenure_ms).map_or(0, |(then, now)| now.saturating_sub(then));
            (passed, 0)
        } else {
            (tenure_ms.unwrap_or(0), GRANT_MS * 10)
        };
        let most =
            self.tenths.saturating_add(passed.saturating_mul(TENTHS_PER_MS)).saturating_add(grant);
        let (steady, wall) = (
            most.saturating_sub(passed.saturating_mul(TENTHS_PER_MS - 10)),
            wall.0.saturating_mul(10),
        );
        let behind = wall > steady.saturating_add(BEHIND_MS * 10);
        self.tenths = self.tenths.max(wall.min(most));
        self.tenure_ms = if term == self.term { tenure_ms.or(self.tenure_ms) } else { tenure_ms };
        if self.term != UNSETTLED || tenure_ms.is_some() {
            self.term = term;
        }
        let gained_tenths = if behind { self.tenths.saturating_sub(steady) } else { 0 };
        Step { led_ms: passed, gained_tenths }
    }

    /// Appends the stored form.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        put_varint(out, self.tenths);
        put_varint(out, self.term.0);
        put_option(out, self.tenure_ms);
    }

    /// Reads the stored form.
    pub(crate) fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            tenths: input.varint()?,
            term: Term(input.varint()?),
            tenure_ms: input.option()?,
        })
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
