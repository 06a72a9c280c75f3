//! Synthetic series of two hours. Each is a function of the second.

use quorate_jepsen_core::seed::Seed;

use super::*;
use crate::verdict::timeline::Reading;

const HOUR: u64 = 3600;
const BASE: u64 = 60 * MIB;

fn marks(measure: Measure, mut value: impl FnMut(u64) -> u64) -> Vec<Mark> {
    let mark = |second| Mark::Usage {
        at: Moment(second * 1_000_000_000),
        readings: vec![Reading::new("node1", measure, value(second))],
    };
    (0..=2 * HOUR).step_by(5).map(mark).collect()
}

fn grows(measure: Measure, value: impl FnMut(u64) -> u64) -> bool {
    let levels = Levels::of(&marks(measure, value));
    assert_eq!(levels.gaps, Vec::<String>::new());
    !levels.findings.is_empty()
}

/// Four MiB an hour.
fn leak(second: u64) -> u64 {
    second * 4 * MIB / HOUR
}

fn sawtooth(second: u64, period: u64) -> u64 {
    second % period * 32 * MIB / period
}

#[test]
fn a_slow_leak_is_found_and_named() {
    let levels = Levels::of(&marks(Measure::Memory, |second| BASE + leak(second)));
    assert_eq!(
        levels.findings[0].to_string(),
        "not-level: memory (MiB) of node1 has the floors 64.0, 64.7, 65.3, 66.0, 66.7, 67.3"
    );
    assert!(levels.table[1].ends_with("GROWS"));
    assert!(grows(Measure::Files, |second| 40 + second / 600));
    assert!(grows(Measure::Disk, |second| BASE + 2 * leak(second)));
    assert!(grows(Measure::Latency, |second| 3_000 + second));
}

#[test]
fn the_first_half_may_grow_and_the_second_may_shrink() {
    assert!(!grows(Measure::Memory, |second| BASE + 20 * leak(second.min(HOUR))));
    assert!(!grows(Measure::Memory, |second| BASE - leak(second)));
}

#[test]
fn a_sawtooth_is_level_and_hides_no_leak() {
    for period in [35, 240, 415, 590] {
        assert!(!grows(Measure::Memory, |second| BASE + sawtooth(second, period)), "{period}");
        let leaking = |second| BASE + sawtooth(second, period) + 2 * leak(second);
        assert!(grows(Measure::Memory, leaking), "{period}");
    }
}

#[test]
fn noise_is_level_and_hides_no_leak() {
    let mut seed = Seed::new(1);
    assert!(!grows(Measure::Memory, |_| BASE + seed.below(16 * MIB)));
    assert!(grows(Measure::Memory, |second| BASE + seed.below(16 * MIB) + 2 * leak(second)));
}

#[test]
fn one_step_of_a_limited_size_is_excused() {
    let step = |second, at, mib| if second < at { 0 } else { mib * MIB };
    assert!(!grows(Measure::Disk, |second| BASE + step(second, 5000, 16)));
    assert!(grows(Measure::Disk, |second| BASE + step(second, 5000, 32)));
    assert!(grows(Measure::Disk, |second| BASE + step(second, 4500, 8) + step(second, 6000, 8)));
}

#[test]
fn the_load_of_the_machine_is_only_shown() {
    assert!(!grows(Measure::Load, |second| second));
}

#[test]
fn a_series_that_ends_early_is_not_a_pass() {
    let mut all = marks(Measure::Memory, |_| BASE);
    all.truncate(all.len() * 3 / 4);
    all.extend(marks(Measure::Load, |_| 100));
    assert_eq!(Levels::of(&all).gaps.len(), 1);
}

#[test]
fn other_runs_get_no_table() {
    assert_eq!(Levels::of(&[]).table, Vec::<String>::new());
}
