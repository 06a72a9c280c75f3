//! The stretches that a clock has jumped over. They count in no age.
//!
//! Their number is bounded, because they are part of a row that every entry rewrites. Beyond the bound,
//! a skip moves forward and joins its successor. That can only make things seem younger.

use crate::{
    codec::{Input, Malformed, Output, put_varint},
    planted,
    types::TimestampMs,
};

/// The most skips that are kept apart.
const MAX_SKIPS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Skip {
    pub from: TimestampMs,
    pub until: TimestampMs,
}

impl Skip {
    pub(super) fn ending(until: TimestampMs, ms: u64) -> Self {
        Self { from: TimestampMs(until.0.saturating_sub(ms)), until }
    }

    /// The part of it that is after `time`, which may be empty.
    pub(super) fn after(self, time: TimestampMs) -> Self {
        Self { from: self.from.max(time).min(self.until), ..self }
    }

    fn ms(self) -> u64 {
        self.until.0 - self.from.0
    }

    /// One skip that is as long as both, and ends with the later one.
    fn joined(self, other: Self) -> Self {
        Self::ending(self.until.max(other.until), self.ms().saturating_add(other.ms()))
    }
}

/// Oldest first, with gaps between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Skips(Vec<Skip>);

impl Skips {
    /// Skips the last `ms` milliseconds before `now`.
    pub(crate) fn note(&mut self, now: TimestampMs, ms: u64) {
        if !planted::is("skip_counts_as_age") {
            self.push(Skip::ending(now, ms), MAX_SKIPS);
        }
    }

    /// Adds the newest skip, and keeps at most `limit`.
    pub(super) fn push(&mut self, mut skip: Skip, limit: usize) {
        assert!((1..=MAX_SKIPS).contains(&limit), "the skips fit into their stored form");
        if skip.ms() == 0 {
            return;
        }
        while let Some(last) = self.0.pop_if(|last| last.until >= skip.from) {
            skip = last.joined(skip);
        }
        self.0.push(skip);
        while self.0.len() > limit {
            let at = (0..self.0.len() - 1).min_by_key(|at| self.cost_of_moving(*at));
            let at = at.expect("there are two skips");
            let moved = self.0.remove(at);
            self.0[at] = moved.joined(self.0[at]);
        }
    }

    /// What lies between a skip and its successor would seem younger by up to the skip's length. The
    /// cost is that error in proportion to its age, in millionths.
    fn cost_of_moving(&self, at: usize) -> u128 {
        let newest = self.0[self.0.len() - 1].until;
        let age_ms = self.age_ms(self.0[at + 1].until, newest);
        u128::from(self.0[at].ms()) * 1_000_000 / (u128::from(age_ms) + 1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Skip> {
        self.0.iter().copied()
    }

    /// The milliseconds that were skipped after `time`.
    pub(super) fn ms_after(&self, time: TimestampMs) -> u64 {
        let later = self.0.iter().rev().take_while(|skip| skip.until > time);
        later.map(|skip| skip.after(time).ms()).sum()
    }

    /// The age of something with this date. `now` is not before the newest skip's end.
    pub(crate) fn age_ms(&self, date: TimestampMs, now: TimestampMs) -> u64 {
        now.0.saturating_sub(date.0).saturating_sub(self.ms_after(date))
    }

    /// The earliest date of something that is at most `age_ms` old.
    pub(crate) fn date_of_age(&self, age_ms: u64, now: TimestampMs) -> TimestampMs {
        let mut date = now.0.saturating_sub(age_ms);
        for skip in self.0.iter().rev() {
            if skip.until.0 < date {
                break;
            }
            date = date.saturating_sub(skip.ms());
        }
        TimestampMs(date)
    }

    /// Appends the stored form.
    pub(crate) fn encode_to(&self, out: &mut impl Output) {
        put_varint(out, self.0.len() as u64);
        let mut end = 0;
        for skip in &self.0 {
            put_varint(out, skip.from.0 - end);
            put_varint(out, skip.ms());
            end = skip.until.0;
        }
    }

    /// Reads the stored form.
    pub(crate) fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        const TOO_LATE: Malformed = Malformed("a skip past the end of time");
        let count = input.varint()?;
        if count > MAX_SKIPS as u64 {
            return Err(Malformed("more skips of a clock than are kept"));
        }
        let mut skips = Vec::with_capacity(count as usize);
        let mut end = 0_u64;
        for _ in 0..count {
            let from = end.checked_add(input.varint()?).ok_or(TOO_LATE)?;
            end = from.checked_add(input.varint()?).ok_or(TOO_LATE)?;
            skips.push(Skip { from: TimestampMs(from), until: TimestampMs(end) });
        }
        Ok(Self(skips))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const HOUR: u64 = 3_600_000;

    /// Runs and then skips for each pair of durations. Returns the present, and the date and true age
    /// of the end of each run.
    fn live(periods: &[(u64, u64)]) -> (Skips, TimestampMs, Vec<(TimestampMs, u64)>) {
        let mut skips = Skips::default();
        let mut now = TimestampMs(0);
        let mut left: u64 = periods.iter().map(|(ran, _)| ran).sum();
        let mut records = Vec::new();
        for (ran, skipped) in periods {
            left -= ran;
            records.push((TimestampMs(now.0 + ran), left));
            now.0 += ran + skipped;
            skips.note(now, *skipped);
        }
        (skips, now, records)
    }

    proptest! {
        #[test]
        fn ages_are_exact_up_to_the_bound_and_never_too_high(
            periods in vec((0..1000_u64, 0..1000_u64), 1..3 * MAX_SKIPS),
            limit_ms in 0..50_000_u64,
        ) {
            let (skips, now, records) = live(&periods);
            for (date, age_ms) in records {
                let counted_ms = skips.age_ms(date, now);
                prop_assert!(counted_ms <= age_ms);
                prop_assert!(counted_ms == age_ms || periods.len() > MAX_SKIPS);
                prop_assert_eq!(date >= skips.date_of_age(limit_ms, now), counted_ms <= limit_ms);
            }
            let mut row = Vec::new();
            skips.encode_to(&mut row);
            prop_assert_eq!(Skips::decode(&mut Input(&row)), Ok(skips));
        }
    }

    #[test]
    fn a_cluster_that_stops_every_night_for_years_counts_at_least_three_quarters_of_each_age() {
        let (skips, now, records) = live(&[(10 * HOUR, 14 * HOUR); 1000]);
        for (date, age_ms) in records {
            assert!(skips.age_ms(date, now) * 4 >= age_ms * 3, "{} hours", age_ms / HOUR);
        }
    }

    #[test]
    fn many_small_skips_do_not_drag_a_large_one_along() {
        let periods = [&[(HOUR, 60 * HOUR)], &[(60_000, 100); 5000][..]].concat();
        let (skips, now, records) = live(&periods);
        for (date, age_ms) in records {
            assert!(skips.age_ms(date, now) * 100 >= age_ms * 99);
        }
    }
}
