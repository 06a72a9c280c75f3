//! How an entry moves the clock. With `led` as the leader's tenure since the last entry:
//!
//! | the entry has | the clock becomes |
//! |---|---|
//! | an agreed time | `max(agreed, clock + led / 2)` |
//! | none, or one that has to be accepted first | `clock + led` |
//!
//! So the clock never stands still, and one that was ahead runs at half speed until it is right.
//! What it gains beyond `led` is skipped, apart from a new leader's grant.

use super::{GRANT_MS, GroupClock, Stamp, Step};
use crate::types::{Term, TimestampMs};

/// A longer jump waits for an operator, milliseconds. One bad time server can mislead all nodes, and
/// dates can't be taken back.
pub const MAX_JUMP_MS: u64 = 35 * 24 * 60 * 60 * 1000;

/// The start of 2026. No release is older, so a clock before it is certainly wrong.
const PLAUSIBLE_FROM: TimestampMs = TimestampMs(1_767_225_600_000);

/// Gains are skipped once they add up to this. A leader reads its two clocks at slightly different
/// moments, which must not cost a skip for each entry.
const SMALLEST_SKIP_TENTHS: u64 = 1000;

/// How far a leader trusts the time on which the nodes agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trust {
    /// So much of an outage before its term counts as age. A jump of this length needs no operator.
    pub grant_ms: u64,
}

impl GroupClock {
    pub(super) fn follow_agreed(&mut self, term: Term, stamp: Stamp) -> Step {
        let is_elected = term != self.term;
        let led_ms = self.count_tenure(term, stamp.tenure);
        let steady = self.tenths.saturating_add(led_ms.saturating_mul(10));
        let agreed = stamp.time.0.saturating_mul(10);
        let jump_ms = agreed.saturating_sub(steady) / 10;
        let may_jump = |trust: &Trust| {
            jump_ms <= MAX_JUMP_MS.max(trust.grant_ms) || self.now() < PLAUSIBLE_FROM
        };
        let Some(trust) = stamp.trust.filter(may_jump) else {
            self.tenths = steady;
            self.is_on_time = false;
            return Step { led_ms, ..Step::default() };
        };
        // A late clock has dated records since it fell behind, and its correction must not age them.
        let granted_ms =
            if is_elected && self.is_on_time { trust.grant_ms.min(jump_ms) } else { 0 };
        let slowest = self.tenths.saturating_add(led_ms.saturating_mul(5));
        let skipped_ms = self.move_to(agreed.max(slowest), steady + granted_ms * 10);
        // An election ends no lease, unless the operator has asked for longer outages to count.
        let outage_ms = if granted_ms > GRANT_MS { granted_ms } else { 0 };
        Step { led_ms: led_ms.saturating_add(outage_ms), skipped_ms, gained_tenths: 0 }
    }

    /// Jumps to an agreed time, however far ahead it is. Returns the milliseconds to skip.
    pub(crate) fn accept(&mut self, agreed: TimestampMs) -> u64 {
        self.move_to(agreed.0.saturating_mul(10).max(self.tenths), self.tenths)
    }

    /// Sets the clock, which would show `aged` if it had only counted age. Returns the milliseconds to skip.
    fn move_to(&mut self, tenths: u64, aged: u64) -> u64 {
        self.tenths = tenths;
        self.is_on_time = true;
        self.unskipped_tenths = self.unskipped_tenths.saturating_add(tenths).saturating_sub(aged);
        if self.unskipped_tenths < SMALLEST_SKIP_TENTHS {
            return 0;
        }
        std::mem::take(&mut self.unskipped_tenths).div_ceil(10)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};

    use super::*;
    use crate::clock::{Skips, Tenure};

    const START: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;
    const YEAR: u64 = 365 * 24 * HOUR;

    struct Group {
        clock: GroupClock,
        skips: Skips,
        tenure: Tenure,
        grant_ms: u64,
    }

    impl Group {
        fn at(start: u64) -> Self {
            let mut this = Self {
                clock: GroupClock::starting(TimestampMs(start), Term(1)),
                skips: Skips::default(),
                tenure: Tenure { term: Term(1), ms: 0 },
                grant_ms: GRANT_MS,
            };
            this.entry(0, Some(start));
            this
        }

        fn elect(&mut self) {
            self.tenure = Tenure { term: Term(self.tenure.term.0 + 1), ms: 0 };
        }

        /// Returns the entry's date. Without an agreed time, its leader's clock is far ahead.
        fn entry(&mut self, led_ms: u64, agreed: Option<u64>) -> u64 {
            self.tenure.ms += led_ms;
            let stamp = Stamp {
                time: TimestampMs(agreed.unwrap_or(START + 500 * HOUR)),
                tenure: Some(self.tenure),
                trust: agreed.map(|_| Trust { grant_ms: self.grant_ms }),
            };
            let step = self.clock.follow_agreed(self.tenure.term, stamp);
            self.skips.note(self.clock.now(), step.skipped_ms);
            self.clock.now().0
        }

        fn age_of(&self, date: u64) -> u64 {
            self.skips.age_ms(TimestampMs(date), self.clock.now())
        }
    }

    #[test]
    fn after_an_outage_dates_are_right_and_only_the_grant_counts_as_age() {
        for (grant_ms, age) in [(GRANT_MS, GRANT_MS), (48 * HOUR, 48 * HOUR), (YEAR, 60 * HOUR)] {
            let mut group = Group { grant_ms, ..Group::at(START) };
            group.elect();
            assert_eq!(group.entry(0, Some(START + 60 * HOUR)), START + 60 * HOUR);
            assert_eq!(group.age_of(START), age);
        }
    }

    #[test]
    fn the_correction_of_a_late_clock_ages_nothing_whatever_the_grant() {
        let mut group = Group { grant_ms: YEAR, ..Group::at(START) };
        group.elect();
        let misdated = group.entry(5, None);
        assert_eq!(misdated, START + 5, "a leader's own clock moves no date");
        group.elect();
        group.entry(7, Some(START + 60 * HOUR));
        assert_eq!(group.age_of(misdated), 7);
    }

    #[test]
    fn a_clock_that_was_ahead_runs_at_half_speed_until_it_is_right() {
        let mut group = Group::at(START);
        group.entry(0, Some(START + 8 * HOUR));
        assert_eq!(group.entry(8 * HOUR, Some(START + 8 * HOUR)), START + 12 * HOUR);
        assert_eq!(group.entry(9 * HOUR, Some(START + 17 * HOUR)), START + 17 * HOUR);
    }

    #[test]
    fn a_very_long_jump_waits_unless_the_clock_is_implausible() {
        let mut group = Group::at(START);
        assert_eq!(group.entry(5, Some(START + MAX_JUMP_MS + 6)), START + 5);
        assert_eq!(group.clock.accept(TimestampMs(START + YEAR)), YEAR - 5);
        assert_eq!(Group::at(0).entry(5, Some(START)), START);
    }

    #[test]
    fn jitter_costs_no_skip_and_a_fast_clock_shortens_no_age() {
        let mut jittery = Group::at(START);
        let mut fast = Group::at(START);
        for second in 1..=10_000 {
            jittery.entry(1000, Some(START + second * 1000 + second % 2 * 90));
            fast.entry(1000, Some(START + second * 1050));
        }
        assert_eq!(jittery.skips, Skips::default());
        assert_eq!(fast.age_of(START), 10_000_000);
    }

    proptest! {
        #[test]
        fn nothing_ages_early_whatever_the_nodes_agree_on(
            entries in vec((0..HOUR, option::of(0..2000 * HOUR), prop::bool::weighted(0.1)), 1..120),
        ) {
            let mut group = Group::at(START);
            // Each entry's date, and the most age that may have been counted up to it.
            let mut history = vec![(START, 0)];
            let mut allowed = 0;
            for (number, (led_ms, error, is_elected)) in (0..).zip(entries) {
                if is_elected {
                    group.elect();
                    allowed += GRANT_MS;
                }
                allowed += led_ms;
                let before = group.clock.now().0;
                let agreed = error.map(|error| START + number * 300 * HOUR + error / 2);
                let date = group.entry(led_ms, agreed);
                prop_assert!(date >= before + led_ms / 2, "the clock never stands still");
                history.push((date, allowed));
                for (date, then) in &history {
                    prop_assert!(group.age_of(*date) <= allowed - then + SMALLEST_SKIP_TENTHS / 10);
                }
            }
        }
    }
}
