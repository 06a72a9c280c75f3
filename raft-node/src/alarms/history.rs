//! One value a second for each of a few series, for 15 minutes.

use std::{collections::VecDeque, time::Duration};

use crate::{observe::metrics::HistogramSample, runtime::Instant};

/// Seconds of history.
pub const KEPT: usize = 900;

/// Names of the series, in the order of the values.
pub const SERIES: [&str; 10] = [
    "appends",
    "bytes",
    "refused",
    "p50_ms",
    "p99_ms",
    "worst_age_ms",
    "sync_ms",
    "reads",
    GROUPS_LED,
    NODES_SILENT,
];

/// The series of [`Totals::groups_led`].
pub const GROUPS_LED: &str = "groups_led";

/// The series of [`Totals::nodes_silent`].
pub const NODES_SILENT: &str = "nodes_silent";

/// Values of one second. NaN: nothing was measured.
type Second = [f32; SERIES.len()];

/// What was counted since the start of the process.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    /// Records appended.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Commands refused because too many were in flight.
    pub refused: u64,
    /// Durations of appends, seconds.
    pub durations: HistogramSample,
    /// Writes made durable, and how long they took together.
    pub syncs: u64,
    /// Microseconds.
    pub sync_us: u64,
    /// The highest age that an answer reported recently. A gauge.
    pub worst_age: Option<Duration>,
    /// Reads that were answered.
    pub reads: u64,
    /// Groups that this node leads now. A gauge.
    pub groups_led: usize,
    /// Other nodes that don't answer now. A gauge.
    pub nodes_silent: usize,
}

#[derive(Clone, Debug, Default)]
pub struct History {
    seconds: VecDeque<Second>,
    /// Time of the last value, milliseconds since the Unix epoch.
    pub until_ms: u64,
    last: Option<(Instant, Totals)>,
}

impl History {
    /// Adds the second that ends now.
    pub fn add(&mut self, now_ms: u64, now: Instant, totals: Totals) {
        self.until_ms = now_ms;
        let Some((then, before)) = self.last.replace((now, totals.clone())) else { return };
        let elapsed = now.duration_since(then).as_secs_f32().max(0.001);
        // The process or the machine was paused.
        let missed = (elapsed.round() as usize).saturating_sub(1).min(KEPT);
        self.seconds.extend(std::iter::repeat_n([f32::NAN; SERIES.len()], missed));
        self.seconds.push_back(between(&before, &totals, elapsed));
        let surplus = self.seconds.len().saturating_sub(KEPT);
        self.seconds.drain(..surplus);
    }

    /// The values of each series, the newest last.
    pub fn series(&self) -> impl Iterator<Item = (&'static str, Vec<f32>)> {
        let values = |n: usize| self.seconds.iter().map(|second| second[n]).collect();
        SERIES.iter().enumerate().map(move |(n, name)| (*name, values(n)))
    }

    /// The mean of what a series measured in the last minute; `None`: nothing.
    #[must_use]
    pub fn mean_of_last_minute(&self, name: &str) -> Option<f32> {
        let n = SERIES.iter().position(|series| *series == name)?;
        let values = self.seconds.iter().rev().take(60).map(|second| second[n]);
        let (sum, count) = values
            .filter(|value| !value.is_nan())
            .fold((0.0, 0_u16), |(sum, count), value| (sum + value, count + 1));
        (count > 0).then(|| sum / f32::from(count))
    }
}

fn between(before: &Totals, after: &Totals, elapsed: f32) -> Second {
    let rate = |before: u64, after: u64| after.saturating_sub(before) as f32 / elapsed;
    let durations: Vec<(f64, u64)> = after
        .durations
        .buckets
        .iter()
        .enumerate()
        .map(|(n, (bound, count))| {
            let earlier = before.durations.buckets.get(n).map_or(0, |(_, count)| *count);
            (*bound, count.saturating_sub(earlier))
        })
        .collect();
    let syncs = after.syncs.saturating_sub(before.syncs);
    let sync_us = after.sync_us.saturating_sub(before.sync_us);
    [
        rate(before.records, after.records),
        rate(before.bytes, after.bytes),
        rate(before.refused, after.refused),
        quantile(&durations, 0.5) * 1e3,
        quantile(&durations, 0.99) * 1e3,
        after.worst_age.map_or(f32::NAN, |age| age.as_secs_f32() * 1e3),
        // NaN if there was no sync.
        sync_us as f32 / syncs as f32 / 1e3,
        rate(before.reads, after.reads),
        after.groups_led as f32,
        after.nodes_silent as f32,
    ]
}

/// Estimates a quantile, assuming that values are spread evenly in each bucket. NaN without values.
fn quantile(buckets: &[(f64, u64)], of: f64) -> f32 {
    let count: u64 = buckets.iter().map(|(_, n)| n).sum();
    let rank = count as f64 * of;
    let (mut below, mut lower) = (0.0, 0.0);
    for (upper, n) in buckets {
        let n = *n as f64;
        if n > 0.0 && below + n >= rank {
            // Nothing is known about what lies above the last bound.
            let width = if *upper == f64::MAX { 0.0 } else { upper - lower };
            return (lower + width * (rank - below) / n) as f32;
        }
        (below, lower) = (below + n, *upper);
    }
    f32::NAN
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(n: u64) -> Totals {
        Totals {
            records: n * 100,
            bytes: n * 1000,
            refused: 0,
            durations: HistogramSample {
                buckets: vec![(0.001, n * 50), (0.002, n * 50), (f64::MAX, 0)],
                sum: 0.0,
            },
            syncs: n * 10,
            sync_us: n * 2_000,
            worst_age: None,
            reads: n * 7,
            groups_led: 2,
            nodes_silent: 1,
        }
    }

    #[test]
    fn a_second_is_the_difference_of_two_totals() {
        let (start, mut history) = (crate::runtime::now(), History::default());
        history.add(0, start, second(1));
        assert!(history.series().all(|(_, values)| values.is_empty()));
        history.add(1_000, start + Duration::from_secs(1), second(2));
        let values: Vec<f32> = history.series().map(|(_, values)| values[0]).collect();
        assert_eq!(values[..3], [100.0, 1000.0, 0.0]);
        assert!((values[3] - 1.0).abs() < 1e-3 && (values[4] - 1.98).abs() < 1e-3, "{values:?}");
        assert!(values[5].is_nan(), "nobody read");
        assert!((values[6] - 0.2).abs() < 1e-3);
        assert_eq!(values[7..], [7.0, 2.0, 1.0]);
        assert_eq!(history.mean_of_last_minute("appends"), Some(100.0));
        assert_eq!(history.mean_of_last_minute("worst_age_ms"), None);
    }

    #[test]
    fn a_pause_leaves_a_gap_and_old_seconds_go() {
        let (start, mut history) = (crate::runtime::now(), History::default());
        history.add(0, start, second(0));
        history.add(5_000, start + Duration::from_secs(5), second(5));
        let appends = |history: &History| history.series().next().unwrap().1;
        let values = appends(&history);
        assert_eq!(values.len(), 5);
        assert!(values[..4].iter().all(|value| value.is_nan()) && values[4] == 100.0, "{values:?}");
        history.add(9_000_000, start + Duration::from_secs(9_000), second(6));
        assert_eq!(appends(&history).len(), KEPT);
    }

    #[test]
    fn a_quantile_lies_in_its_bucket() {
        let buckets = [(1.0, 0), (2.0, 10), (4.0, 10), (f64::MAX, 1)];
        for (of, expected) in [(0.0, 1.0), (0.25, 1.525), (0.5, 2.1), (1.0, 4.0)] {
            let found = quantile(&buckets, of);
            assert!((found - expected).abs() < 1e-3, "{of}: {found}");
        }
        assert!(quantile(&[(1.0, 0)], 0.5).is_nan());
    }
}
