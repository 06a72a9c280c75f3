//! The median and the range of several measurements.

use serde::{Deserialize, Serialize};

/// The median, the lowest and the highest of several values.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
#[allow(missing_docs, reason = "the names are the documentation")]
pub struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Spread {
    /// `None` if there are no values.
    #[must_use]
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().filter(|v| v.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let half = values.len() / 2;
        let median = match values.len() % 2 {
            1 => values[half],
            _ => f64::midpoint(values[half - 1], values[half]),
        };
        Some(Self { median, min, max })
    }
}

/// The two of these independent measurements between which the true median lies with a probability of at least
/// 95 %, whatever their distribution: each is below it as often as a coin shows heads. `None`: there are too few.
#[must_use]
pub fn median_within(values: impl IntoIterator<Item = f64>) -> Option<[f64; 2]> {
    let mut values: Vec<f64> = values.into_iter().filter(|v| v.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    let n = values.len();
    // The probability that exactly `below` are below the median, as a logarithm: it may be tiny.
    let (mut exactly, mut at_most, mut within) = (-(n as f64) * 2_f64.ln(), 0.0, None);
    for below in 0..n / 2 {
        at_most += exactly.exp();
        if at_most > 0.025 {
            break;
        }
        within = Some([values[below], values[n - 1 - below]]);
        exactly += ((n - below) as f64 / (below + 1) as f64).ln();
    }
    within
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_of_a_median_is_that_of_the_sign_test() {
        let ranks = |n: u32| median_within((1..=n).rev().map(f64::from));
        assert_eq!(ranks(5), None);
        assert_eq!(ranks(6), Some([1.0, 6.0]));
        assert_eq!(ranks(9), Some([2.0, 8.0]));
        assert_eq!(ranks(100), Some([40.0, 61.0]));
        assert_eq!(ranks(10_000), Some([4902.0, 5099.0]));
    }

    #[test]
    fn median_and_range() {
        let spread = |values: &[f64]| Spread::of(values.iter().copied());
        assert_eq!(spread(&[]), None);
        assert_eq!(spread(&[3.0]), Some(Spread { median: 3.0, min: 3.0, max: 3.0 }));
        assert_eq!(spread(&[9.0, 1.0, 2.0]), Some(Spread { median: 2.0, min: 1.0, max: 9.0 }));
        assert_eq!(spread(&[4.0, 1.0]), Some(Spread { median: 2.5, min: 1.0, max: 4.0 }));
        assert_eq!(spread(&[f64::NAN, 1.0]), Some(Spread { median: 1.0, min: 1.0, max: 1.0 }));
    }
}
