//! From samples to the printed table. Pure.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use quorate_jepsen_core::ids::Moment;

use crate::{
    checks::bystander::{Sample, TimedCalls, Way},
    nemesis::fault::Kind,
};

/// A neighbour's turn, and the quiet one before it.
pub(super) struct Turn {
    pub neighbour: Kind,
    pub quiet: Range<Moment>,
    pub noisy: Range<Moment>,
    pub had_effect: bool,
}

/// Two spans of time that are compared.
struct Pair<'a> {
    quiet: &'a Range<Moment>,
    other: &'a Range<Moment>,
}

pub(super) fn table(turns: &[Turn], samples: &[Sample]) -> String {
    let heads = ["samples", "quiet p99", "p99", "ratio"].map(String::from);
    let mut table = line("neighbour", "through", &heads, "by turn: lowest, median, highest");
    let neighbours: BTreeSet<Kind> = turns.iter().map(|turn| turn.neighbour).collect();
    for way in TimedCalls::WAYS {
        for &neighbour in &neighbours {
            let own = turns.iter().filter(|turn| turn.neighbour == neighbour);
            let pairs = own.map(|turn| Pair { quiet: &turn.quiet, other: &turn.noisy });
            table += &row(neighbour.name(), way, pairs, samples);
        }
        let successive = turns.iter().zip(turns.iter().skip(1));
        let pairs = successive.map(|(one, next)| Pair { quiet: &one.quiet, other: &next.quiet });
        table += &row("none", way, pairs, samples);
    }
    for turn in turns.iter().filter(|turn| !turn.had_effect) {
        table +=
            &format!("warning: a turn of {} had no effect on one of its paths\n", turn.neighbour);
    }
    table
}

fn row<'a>(
    neighbour: &str,
    way: Way,
    pairs: impl Iterator<Item = Pair<'a>>,
    samples: &[Sample],
) -> String {
    let latencies = |span: &Range<Moment>| -> Vec<Duration> {
        let own = samples.iter().filter(|sample| sample.way == way && span.contains(&sample.began));
        own.map(|sample| sample.latency).collect()
    };
    let mut all_quiet = Vec::new();
    let mut all_other = Vec::new();
    let mut ratios = Vec::new();
    for pair in pairs {
        let mut quiet = latencies(pair.quiet);
        let mut other = latencies(pair.other);
        ratios
            .extend(p99_ms(&mut other).zip(p99_ms(&mut quiet)).map(|(other, quiet)| other / quiet));
        all_quiet.append(&mut quiet);
        all_other.append(&mut other);
    }
    ratios.sort_by(f64::total_cmp);
    let (Some(quiet), Some(other), [lowest, ..], [.., highest]) =
        (p99_ms(&mut all_quiet), p99_ms(&mut all_other), &ratios[..], &ratios[..])
    else {
        return line(neighbour, &way.to_string(), &Default::default(), "too few samples");
    };
    let figures = [
        all_other.len().to_string(),
        format!("{quiet:.1} ms"),
        format!("{other:.1} ms"),
        format!("{:.2}", other / quiet),
    ];
    let spread = format!("{lowest:.2}, {:.2}, {highest:.2}", ratios[ratios.len() / 2]);
    line(neighbour, &way.to_string(), &figures, &spread)
}

fn line(neighbour: &str, way: &str, figures: &[String; 4], spread: &str) -> String {
    let [samples, quiet, other, ratio] = figures;
    format!("{neighbour:<18} {way:<8} {samples:>7} {quiet:>10} {other:>10} {ratio:>6}  {spread}\n")
}

/// The lowest latency that 99 % don't exceed. `None` with fewer than 100 of them.
fn p99_ms(latencies: &mut [Duration]) -> Option<f64> {
    if latencies.len() < 100 {
        return None;
    }
    let rank = (latencies.len() * 99).div_ceil(100);
    Some(latencies.select_nth_unstable(rank - 1).1.as_secs_f64() * 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_turn_is_compared_with_the_quiet_one_before_it() {
        let span = |number: u64| Moment(100 * number)..Moment(100 * (number + 1));
        let turn = |first, had_effect| Turn {
            neighbour: Kind::RateQuota,
            quiet: span(first),
            noisy: span(first + 1),
            had_effect,
        };
        // The latencies of a span are 1 to 100 ms, times its factor.
        let factors = [1, 3, 2, 2];
        let sample = |at: u64| Sample {
            way: Way::Sdk,
            began: Moment(at),
            latency: Duration::from_millis((at % 100 + 1) * factors[at as usize / 100]),
        };
        let samples: Vec<_> = (0..400).map(sample).collect();
        let table = table(&[turn(0, true), turn(2, false)], &samples);
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            table.lines().skip(1).map(words).collect::<Vec<_>>(),
            [
                "rate-quota the SDK 200 196.0 ms 294.0 ms 1.50 1.00, 3.00, 3.00",
                "none the SDK 100 99.0 ms 198.0 ms 2.00 2.00, 2.00, 2.00",
                "rate-quota Kafka too few samples",
                "none Kafka too few samples",
                "warning: a turn of rate-quota had no effect on one of its paths",
            ]
        );
    }
}
