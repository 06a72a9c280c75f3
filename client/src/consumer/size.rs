//! How many records of a shared cursor a worker claims: few if they take long, so that idle workers get the others,
//! and many if they don't, so that claims cost little.

use std::time::Duration;

/// How long the records of a claim should take.
const TARGET: Duration = Duration::from_millis(500);

const MAX_RECORDS: u32 = 1000;

/// A claim is at most this many times as large as the previous one.
const MAX_GROWTH: u32 = 8;

#[derive(Clone, Copy, Debug)]
pub(super) struct ClaimSize {
    size: u32,
    /// The largest size that took hardly longer than half of it. A program may have a fixed cost per delivery, such as
    /// a commit to a database, and would otherwise never get past one record.
    floor: u32,
    /// The floor is still being searched for, by doubling the size.
    probing: bool,
    /// The size and time of the last probe that raised the floor.
    last: Option<(u32, Duration)>,
}

impl Default for ClaimSize {
    fn default() -> Self {
        Self { size: 1, floor: 1, probing: true, last: None }
    }
}

impl ClaimSize {
    pub(super) fn get(self) -> u32 {
        self.size
    }

    /// There was nothing to claim. The next records may be slower than the last ones.
    pub(super) fn idle(&mut self) {
        self.size = self.floor;
    }

    /// The program has worked on the records of a claim.
    pub(super) fn worked(&mut self, records: u32, took: Duration) {
        let fit = (TARGET * records).as_micros() / took.as_micros().max(1);
        let fit = u32::try_from(fit).unwrap_or(u32::MAX).min(records.saturating_mul(MAX_GROWTH));
        if self.probing && records == self.size && took > TARGET / 2 {
            self.probing =
                self.last.is_none_or(|(size, time)| records > size && took < time * 3 / 2);
            if self.probing {
                (self.floor, self.last) = (records, Some((records, took)));
                self.size = (2 * records).min(MAX_RECORDS);
                return;
            }
        } else if self.last.is_some_and(|(_, time)| took > 4 * time) {
            self.floor = 1;
        }
        self.size = fit.clamp(self.floor, MAX_RECORDS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of full claims, for a cost per delivery and one per record.
    fn sizes(size: &mut ClaimSize, claims: usize, fixed_ms: u64, each_us: u32) -> Vec<u32> {
        let claim = |_| {
            let records = size.get();
            let each = Duration::from_micros(each_us.into());
            size.worked(records, Duration::from_millis(fixed_ms) + each * records);
            records
        };
        (0..claims).map(claim).collect()
    }

    #[test]
    fn slow_records_are_claimed_one_by_one_after_one_probe() {
        assert_eq!(sizes(&mut ClaimSize::default(), 5, 0, 1_000_000), [1, 2, 1, 1, 1]);
    }

    #[test]
    fn fast_records_are_claimed_in_bulk_until_the_worker_is_idle() {
        let mut size = ClaimSize::default();
        assert_eq!(sizes(&mut size, 6, 1, 10), [1, 8, 64, 512, 1000, 1000]);
        size.idle();
        assert_eq!(size.get(), 1);
    }

    #[test]
    fn a_fixed_cost_per_delivery_leads_to_large_claims_until_records_become_slow() {
        let mut size = ClaimSize::default();
        assert_eq!(sizes(&mut size, 14, 2000, 10)[9..], [512, 1000, 1000, 1000, 1000]);
        assert_eq!(sizes(&mut size, 2, 0, 1_000_000), [1000, 1]);
    }
}
