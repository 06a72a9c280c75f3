//! Judges whether the series of a soak are level during its second half.
//!
//! That half is cut into [`WINDOWS`] windows, and the lowest sample of each is its *floor*. A sawtooth
//! that is shorter than a window leaves the floors alone, and so does a burst of other work on the
//! machine. A leak raises them. A series is level if its last floor exceeds the first one by no more
//! than a tolerance. One step between two windows is excused up to a limit, because allocators and
//! the Raft log take space in large pieces.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorate_jepsen_core::ids::Moment;

use super::timeline::{Mark, Measure};
use crate::finding::Finding;

/// In a soak of two hours, a window has ten minutes.
const WINDOWS: usize = 6;

/// The step that is excused is at most this many times the tolerance.
const STEP_TOLERANCES: u64 = 5;

const MIB: u64 = 1 << 20;

type Floors = [u64; WINDOWS];

/// What the samples of a run show. All of it is empty if the run is no soak.
#[derive(Debug, Default)]
pub(super) struct Levels {
    /// The lines of a table with a row for each series.
    pub(super) table: Vec<String>,
    pub(super) findings: Vec<Finding>,
    /// The series that can't be judged.
    pub(super) gaps: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Moment,
    value: u64,
}

/// The second half of the time that has samples.
#[derive(Clone, Copy, Debug)]
struct Half {
    from: Moment,
    to: Moment,
}

impl Half {
    /// The window of a moment. Those of the first half have none.
    fn window(self, at: Moment) -> Option<usize> {
        let elapsed = at.0.checked_sub(self.from.0)?;
        let length = self.to.0 - self.from.0 + 1;
        Some((elapsed * WINDOWS as u64 / length) as usize)
    }

    /// `None` if a window has no sample.
    fn floors(self, series: &[Sample]) -> Option<Floors> {
        let mut floors = [0; WINDOWS];
        for (window, floor) in floors.iter_mut().enumerate() {
            let own = series.iter().filter(|sample| self.window(sample.at) == Some(window));
            *floor = own.map(|sample| sample.value).min()?;
        }
        Some(floors)
    }

    fn sorted_values(self, series: &[Sample]) -> Vec<u64> {
        let own = series.iter().filter(|sample| sample.at >= self.from);
        let mut values: Vec<_> = own.map(|sample| sample.value).collect();
        values.sort_unstable();
        values
    }
}

impl Levels {
    pub(super) fn of(marks: &[Mark]) -> Self {
        let mut all: BTreeMap<(Measure, &str), Vec<Sample>> = BTreeMap::new();
        for mark in marks {
            let Mark::Usage { at, readings } = mark else { continue };
            for reading in readings {
                let series = all.entry((reading.measure, &reading.of)).or_default();
                series.push(Sample { at: *at, value: reading.value });
            }
        }
        let moments = all.values().flatten().map(|sample| sample.at);
        let mut levels = Self::default();
        let Some((first, last)) = moments.clone().min().zip(moments.max()) else { return levels };
        let half = Half { from: Moment(first.0.midpoint(last.0)), to: last };
        let floors = format!("floors of {WINDOWS} windows");
        let width = 8 * WINDOWS;
        let heading = format!("{:<42}{floors:>width$}{:>8}{:>8}", "second half", "median", "peak");
        levels.table.push(heading);
        for ((measure, of), series) in &all {
            levels.judge(*measure, of, series, half);
        }
        levels
    }

    fn judge(&mut self, measure: Measure, of: &str, series: &[Sample], half: Half) {
        let name = format!("{} of {of}", title(measure));
        let Some(floors) = half.floors(series) else {
            self.gaps.push(format!("a window of the second half has no sample for {name}"));
            return;
        };
        let values = half.sorted_values(series);
        let median = values[values.len() / 2];
        let peak = values[values.len() - 1];
        let mut row = format!("{name:<42}");
        for value in floors.into_iter().chain([median, peak]) {
            row += &format!("{:>8}", shown(measure, value));
        }
        match tolerance(measure, floors[0]) {
            None => {}
            Some(tolerance) if is_level(&floors, tolerance) => row += "  level",
            Some(_) => {
                row += "  GROWS";
                let floors = floors.map(|floor| shown(measure, floor)).join(", ");
                let what = format!("{name} has the floors {floors}");
                self.findings.push(Finding { name: "not-level", what });
            }
        }
        self.table.push(row);
    }
}

/// How far a series may rise from its first floor. `None` if it is not judged.
fn tolerance(measure: Measure, first_floor: u64) -> Option<u64> {
    let percent = |percent: u64| first_floor * percent / 100;
    match measure {
        Measure::Memory => Some(percent(3).max(2 * MIB)),
        Measure::Files => Some(2),
        Measure::Disk => Some(percent(5).max(4 * MIB)),
        Measure::Latency => Some(percent(25).max(2_000)),
        Measure::Load => None,
    }
}

fn is_level(floors: &Floors, tolerance: u64) -> bool {
    let growth = floors[WINDOWS - 1].saturating_sub(floors[0]);
    let steps = floors.windows(2).map(|pair| pair[1].saturating_sub(pair[0]));
    let excused = steps.max().unwrap_or(0).min(STEP_TOLERANCES * tolerance);
    growth <= tolerance + excused
}

fn title(measure: Measure) -> &'static str {
    match measure {
        Measure::Memory => "memory (MiB)",
        Measure::Files => "open files",
        Measure::Disk => "disk use (MiB)",
        Measure::Latency => "latency (ms)",
        Measure::Load => "load",
    }
}

/// A value in the unit of its [`title`].
fn shown(measure: Measure, value: u64) -> String {
    match measure {
        Measure::Memory | Measure::Disk => format!("{:.1}", value as f64 / MIB as f64),
        Measure::Files => value.to_string(),
        Measure::Latency => format!("{:.1}", value as f64 / 1e3),
        Measure::Load => format!("{:.1}", value as f64 / 100.0),
    }
}
