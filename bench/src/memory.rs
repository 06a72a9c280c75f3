//! The memory of nodes during a load.

use quorate_kit::output::units;
use quorate_local::Usage;
use serde::{Deserialize, Serialize};

/// Resident memory of one node, in MiB.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Memory {
    /// Before the load.
    pub before_mib: f64,
    /// The highest sample in the first half of the load.
    pub first_half_max_mib: f64,
    /// The highest sample in the second half. If it is much higher, the memory grows.
    pub second_half_max_mib: f64,
    /// The last sample.
    pub end_mib: f64,
}

/// Samples in chronological order.
pub struct Watch {
    before: Vec<Usage>,
    samples: Vec<Vec<f64>>,
}

fn mib(usage: &Usage) -> f64 {
    usage.resident_bytes as f64 / f64::from(1 << 20)
}

impl Watch {
    /// `before`: each node's usage before the load.
    #[must_use]
    pub fn new(before: Vec<Usage>) -> Self {
        let samples = vec![Vec::new(); before.len()];
        Self { before, samples }
    }

    /// Adds a sample for each node.
    pub fn sample(&mut self, usage: &[Usage]) {
        for (samples, one) in self.samples.iter_mut().zip(usage) {
            samples.push(mib(one));
        }
    }

    /// The result for each node.
    #[must_use]
    pub fn done(self) -> Vec<Memory> {
        let most = |part: &[f64]| part.iter().copied().fold(0.0, f64::max);
        let each = self.before.iter().zip(&self.samples).map(|(before, samples)| {
            let (first, second) = samples.split_at(samples.len() / 2);
            Memory {
                before_mib: mib(before),
                first_half_max_mib: most(first),
                second_half_max_mib: most(second),
                end_mib: samples.last().copied().unwrap_or_default(),
            }
        });
        each.collect()
    }
}

impl Memory {
    /// The lines for a report.
    #[must_use]
    pub fn table(nodes: &[Self]) -> String {
        let size = |mib: f64| units::bytes((mib * f64::from(1 << 20)) as u64);
        let line = |(n, m): (usize, &Self)| {
            format!(
                "{:>12} memory of node {}: {} before, at most {} in the first half, {} in the second, \
                 {} at the end\n",
                "",
                n + 1,
                size(m.before_mib),
                size(m.first_half_max_mib),
                size(m.second_half_max_mib),
                size(m.end_mib),
            )
        };
        nodes.iter().enumerate().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_halves_are_reported() {
        let usage = |mib: u64| Usage { resident_bytes: mib << 20, ..Usage::default() };
        let mut watch = Watch::new(vec![usage(5), usage(6)]);
        for mib in [10, 30, 20, 40, 15] {
            watch.sample(&[usage(mib), usage(1)]);
        }
        let done = watch.done();
        let want = Memory {
            before_mib: 5.0,
            first_half_max_mib: 30.0,
            second_half_max_mib: 40.0,
            end_mib: 15.0,
        };
        assert_eq!(done[0], want);
        assert_eq!((done[1].before_mib, done[1].second_half_max_mib), (6.0, 1.0));
    }
}
