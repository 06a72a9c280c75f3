//! What a [limited](super::limited) clock has gained.
//!
//! That clock runs a tenth fast while it catches up: after an outage, and for as long as the leader's wall clock
//! is ahead. A week on it would then be fifteen hours short. So the group remembers how much its clock has gained,
//! and ages leave that out.

use super::{limited::TENTHS_PER_MS, skips::Skip};
use crate::{
    codec::{Input, Malformed, put_varint},
    types::TimestampMs,
};

/// Periods that are tracked separately. Beyond that, small ones are merged into later ones, which can only make things seem younger.
const PERIODS: usize = 4;

/// Gains with less time between them belong to one period, milliseconds.
const SAME_PERIOD_MS: u64 = 60_000;

/// A stretch of time in which the clock ran fast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Period {
    /// What the clock showed at its end.
    until: TimestampMs,
    /// Tenths of a millisecond that it gained.
    tenths: u64,
}

/// What the group's clock has gained, oldest first. Empty in most groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gains(Vec<Period>);

impl Gains {
    /// Notes that the clock gained `tenths` of a millisecond on its way from `from` to `until`.
    pub(crate) fn note(&mut self, from: TimestampMs, until: TimestampMs, tenths: u64) {
        match self.0.last_mut() {
            _ if tenths == 0 => {}
            Some(last) if from.0.saturating_sub(last.until.0) < SAME_PERIOD_MS => {
                *last = Period { until, tenths: last.tenths.saturating_add(tenths) };
            }
            _ => self.0.push(Period { until, tenths }),
        }
        if self.0.len() > PERIODS {
            let at = (0..PERIODS).min_by_key(|at| self.0[*at].tenths).expect("there are periods");
            let smallest = self.0.remove(at);
            self.0[at].tenths = self.0[at].tenths.saturating_add(smallest.tenths);
        }
    }

    /// What the clock shows when something from the time `from` is `age_ms` old, unless it gains more until then.
    /// The result does not fall when `from` rises, so the batches of a log get old in their order.
    pub(super) fn reaches(&self, from: TimestampMs, age_ms: u64) -> TimestampMs {
        // The clock gains at most one in eleven of the milliseconds that it shows.
        let fast_ms = self.0.iter().map(|period| {
            let most_ms = period.tenths.saturating_mul(TENTHS_PER_MS).div_ceil(10);
            period.until.0.saturating_sub(from.0).min(most_ms)
        });
        let gained_ms = fast_ms.fold(0, u64::saturating_add) / TENTHS_PER_MS;
        TimestampMs(from.0.saturating_add(age_ms).saturating_add(gained_ms))
    }

    /// Each gain as a skip at the end of its period, where it makes nothing seem older.
    pub(super) fn as_skips(&self) -> impl Iterator<Item = Skip> {
        self.0.iter().map(|period| Skip::ending(period.until, period.tenths.div_ceil(10)))
    }

    /// Appends the stored form.
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        for period in &self.0 {
            put_varint(out, period.until.0);
            put_varint(out, period.tenths);
        }
    }

    /// Reads the stored form.
    pub(crate) fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let periods = input.varint()?;
        if periods > PERIODS as u64 {
            return Err(Malformed("more gains of a clock than are kept"));
        }
        let period =
            |_| Ok(Period { until: TimestampMs(input.varint()?), tenths: input.varint()? });
        (0..periods).map(period).collect::<Result<_, _>>().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::{
        clock::{BEHIND_MS, GroupClock, Tenure},
        types::Term,
    };

    const HOUR: u64 = 3_600_000;

    /// One leader's entries, each after so many milliseconds, in which its wall clock also jumped forward by so
    /// many. Returns the true time and the group's time of each.
    fn lead(entries: &[(u64, u64)]) -> (Gains, Vec<(u64, TimestampMs)>) {
        let (term, mut gains, mut times) = (Term(1), Gains::default(), Vec::new());
        let mut clock = GroupClock::starting(TimestampMs(0), term);
        let (mut led, mut wall) = (0, 0);
        for (passed, jump) in [&[(0, 0)], entries].concat() {
            (led, wall) = (led + passed, wall + passed + jump);
            let before = clock.now();
            let step = clock.follow(term, TimestampMs(wall), Some(Tenure { term, ms: led }));
            gains.note(before, clock.now(), step.gained_tenths);
            times.push((led, clock.now()));
        }
        (gains, times)
    }

    proptest! {
        #[test]
        fn nothing_seems_older_than_it_is(
            entries in vec((0..20 * HOUR, prop_oneof![2 => Just(0), 1 => 2 * BEHIND_MS..HOUR]), 1..40),
        ) {
            let (gains, times) = lead(&entries);
            let (led, now) = times[entries.len()];
            // The clock may make up so little without a note of it, at the end of each period.
            let unnoted = BEHIND_MS * entries.len() as u64 + PERIODS as u64;
            for pair in times.windows(2) {
                let (then, at) = pair[0];
                prop_assert!(gains.reaches(at, led - then + unnoted) > now);
                prop_assert!(gains.reaches(at, 0) <= gains.reaches(pair[1].1, 0));
            }
            let mut row = Vec::new();
            gains.encode_to(&mut row);
            prop_assert_eq!(Gains::decode(&mut Input(&row)), Ok(gains));
        }
    }

    #[test]
    fn a_week_is_a_week_under_a_wall_clock_that_is_years_ahead() {
        let week = 168 * HOUR;
        let (gains, times) = lead(&[&[(0, 100_000 * HOUR)], &[(HOUR, 0); 168][..]].concat());
        let now = times.last().expect("there are entries").1;
        assert_eq!((now.0, gains.reaches(TimestampMs(0), week)), (week * 11 / 10, now));
    }

    #[test]
    fn an_old_period_does_not_count_for_what_came_after_it() {
        let small_periods = [(HOUR, 0), (HOUR, 5000)].repeat(2 * PERIODS);
        let (gains, times) = lead(&[&[(100 * HOUR, 10 * HOUR)], &small_periods[..]].concat());
        let at = times[2].1;
        assert_eq!(gains.reaches(at, 0).0, at.0 + 2 * PERIODS as u64 * 5000);
    }

    #[test]
    fn a_right_clock_gains_nothing() {
        assert_eq!(lead(&[(5, 1), (HOUR, 0), (0, 2), (HOUR, BEHIND_MS / 2)]).0, Gains::default());
    }
}
