//! The node's metrics.
//!
//! - `table`: every metric, declared once.
//! - `series`, `histogram`: values that are counted where something happens; atomics only.
//! - `scrape`: one scrape, and the text format; `accept`: the older format of Prometheus.
//! - `process`: what the kernel knows about this process.
//! - `page`: `docs/reference/metrics.md`, made from the table.
//!
//! A new metric is a row in `table` and one line where its value is known: [`Metrics::add`] or
//! [`Metrics::observe`] where something happens, or [`Scrape::set`] in `node/metrics.rs` for a
//! value that exists anyway.
pub mod accept;
mod histogram;
#[cfg(test)]
mod page;
mod process;
mod scrape;
mod series;
mod table;
#[cfg(test)]
mod tests;

use std::{sync::atomic::Ordering, time::Duration};

use quorate_state_machine::types::GroupId;

pub use self::{
    histogram::HistogramSample,
    scrape::{Collect, Scrape, Value},
    series::Labels,
    table::Name,
};
use self::{
    process::ProcessSample,
    series::{AllSeries, Cell},
};

/// What one node counts. Shared by everything that runs in it. Counting takes a few atomic
/// additions, so it may be done for every command.
#[derive(Debug, Default)]
pub struct Metrics {
    series: AllSeries,
}

impl Metrics {
    /// All at zero. A rate misses the event that a series appears with, so series for rare events
    /// exist from the start.
    #[must_use]
    pub fn new() -> Self {
        let metrics = Self::default();
        for name in [
            Name::AdmissionRefused,
            Name::ReadMissed,
            Name::ReadUnpacked,
            Name::TailStarted,
            Name::TailSubscribers,
        ] {
            metrics.add(name, (), 0);
        }
        for ack in ["all", "all_applied"] {
            metrics.series.get(Name::AckWait, [ack, "deadline"].into());
        }
        metrics
    }

    /// The same for the metrics of a group.
    pub fn group_opened(&self, group: GroupId) {
        for name in [
            Name::ProposedEntryBytes,
            Name::ProposedEntryCommands,
            Name::ApplyDuration,
            Name::ApplyBatchEntries,
            Name::ReadRounds,
            Name::RetentionRecords,
            Name::TableExpired,
            Name::RetentionBytes,
        ] {
            self.series.get(name, group.into());
        }
        for action in [BUILT, INSTALLED] {
            self.series.get(Name::SnapshotDuration, (group, action).into());
            self.series.get(Name::SnapshotBytes, (group, action).into());
        }
    }

    /// Adds to a counter or a gauge.
    ///
    /// # Panics
    /// The metric is a histogram.
    pub fn add(&self, name: Name, labels: impl Into<Labels>, n: u64) {
        match self.series.get(name, labels.into()) {
            Cell::Number(value) => value.fetch_add(n, Ordering::Relaxed),
            Cell::Histogram(_) => unreachable!("{name:?} is a histogram: observe it"),
        };
    }

    /// Subtracts from a gauge.
    ///
    /// # Panics
    /// The metric is a histogram.
    pub fn subtract(&self, name: Name, labels: impl Into<Labels>, n: u64) {
        match self.series.get(name, labels.into()) {
            Cell::Number(value) => value.fetch_sub(n, Ordering::Relaxed),
            Cell::Histogram(_) => unreachable!("{name:?} is a histogram: observe it"),
        };
    }

    /// Counts one value in a histogram, in its own unit.
    ///
    /// # Panics
    /// The metric is not a histogram.
    pub fn observe(&self, name: Name, labels: impl Into<Labels>, value: u64) {
        match self.series.get(name, labels.into()) {
            Cell::Histogram(histogram) => histogram.observe(value),
            Cell::Number(_) => unreachable!("{name:?} is no histogram: add to it"),
        }
    }

    /// Counts one duration in a histogram.
    ///
    /// # Panics
    /// The metric is not a histogram.
    pub fn observe_duration(&self, name: Name, labels: impl Into<Labels>, elapsed: Duration) {
        self.observe(name, labels, u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Everything, in the OpenMetrics text format. May block for a moment: not for the event loop.
    #[must_use]
    pub fn text(&self, node: &dyn Collect) -> String {
        let mut scrape = Scrape::default();
        for (name, labels, value) in self.series.iter(|group| node.runs(group)) {
            scrape.push(name, labels, value);
        }
        node.collect(&mut scrape);
        scrape.set(Name::LogLinesDropped, &[], quorate_logging::dropped_lines());
        ProcessSample::take().collect(&mut scrape);
        scrape.set(Name::Build, &[&env!("CARGO_PKG_VERSION")], Value::Info);
        scrape.into_text()
    }
}

/// See [`Metrics::appends`].
#[derive(Clone, Debug)]
pub struct Appends {
    /// Records that were appended.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Commands refused because too many were in flight.
    pub refused: u64,
    /// How long the appends took.
    pub durations: HistogramSample,
}

const BUILT: &str = "built";
const INSTALLED: &str = "installed";

/// Events that several metrics count.
impl Metrics {
    /// An append was answered. `outcome` is one of a small closed set of words: the name of the
    /// outcome or of the refusal.
    pub fn append_done(&self, outcome: &'static str, records: u64, bytes: u64, elapsed: Duration) {
        self.observe_duration(Name::AppendDuration, outcome, elapsed);
        self.add(Name::AppendRecords, outcome, records);
        self.add(Name::AppendBytes, outcome, bytes);
    }

    /// Appends since the start.
    #[must_use]
    pub fn appends(&self) -> Appends {
        let appended = "appended";
        let number = |name, labels: Labels| match self.series.get(name, labels) {
            Cell::Number(value) => value.load(Ordering::Relaxed),
            Cell::Histogram(_) => unreachable!("{name:?} is a number"),
        };
        let durations = match self.series.get(Name::AppendDuration, appended.into()) {
            Cell::Histogram(durations) => durations.sample(),
            Cell::Number(_) => unreachable!("a duration is observed"),
        };
        Appends {
            records: number(Name::AppendRecords, appended.into()),
            bytes: number(Name::AppendBytes, appended.into()),
            refused: number(Name::AdmissionRefused, ().into()),
            durations,
        }
    }

    /// A command was refused because too many bytes are in flight.
    pub fn admission_refused(&self) {
        self.add(Name::AdmissionRefused, (), 1);
    }

    /// An entry of `bytes` with this many commands went to the group's core.
    pub fn entry_proposed(&self, group: GroupId, commands: usize, bytes: usize) {
        self.observe(Name::ProposedEntryCommands, group, commands as u64);
        self.observe(Name::ProposedEntryBytes, group, bytes as u64);
    }

    /// A batch of committed entries was applied.
    pub fn applied(&self, group: GroupId, entries: usize, elapsed: Duration) {
        self.observe(Name::ApplyBatchEntries, group, entries as u64);
        self.observe_duration(Name::ApplyDuration, group, elapsed);
    }

    /// A read ended. `level` is the name of its consistency level; `outcome` is one of those that
    /// the help of the metric lists.
    pub fn read(&self, level: &'static str, outcome: &'static str, elapsed: Duration) {
        debug_assert!(Name::ReadDuration.declared().help.contains(outcome), "no help: {outcome}");
        self.observe_duration(Name::ReadDuration, [level, outcome], elapsed);
    }

    /// Reads since the start, by level and outcome.
    #[must_use]
    pub fn reads(&self) -> Vec<(&'static str, &'static str, u64)> {
        let reads = self.series.of(Name::ReadDuration).map(|([level, outcome], cell)| match cell {
            Cell::Histogram(reads) => (level, outcome, reads.sample().count()),
            Cell::Number(_) => unreachable!("a duration is observed"),
        });
        reads.collect()
    }

    /// A read that could not be served here was forwarded, or was not: `outcome` is `answered`,
    /// `failed`, `budget` or `open`.
    pub fn forwarded(&self, outcome: &'static str) {
        self.add(Name::ReadForwarded, outcome, 1);
    }

    /// Batches were handed to readers and tails: `source` is `memory` or `disk`.
    pub fn batches_read(&self, source: &'static str, batches: usize) {
        self.add(Name::ReadBatches, source, batches as u64);
    }

    /// The leader asked its quorum for a read index, for this many reads at once.
    pub fn read_round(&self, group: GroupId, readers: usize) {
        self.observe(Name::ReadRounds, group, readers as u64);
    }

    /// A client began to follow a log.
    pub fn tail_started(&self) {
        self.add(Name::TailStarted, (), 1);
        self.add(Name::TailSubscribers, (), 1);
    }

    /// A client that followed a log is gone. Called once for each [`Metrics::tail_started`].
    pub fn tail_ended(&self) {
        self.subtract(Name::TailSubscribers, (), 1);
    }

    /// A snapshot of `bytes` was built here.
    pub fn snapshot_built(&self, group: GroupId, bytes: u64, elapsed: Duration) {
        self.snapshot(group, BUILT, bytes, elapsed);
    }

    /// A snapshot of `bytes` from a leader was installed.
    pub fn snapshot_installed(&self, group: GroupId, bytes: u64, elapsed: Duration) {
        self.snapshot(group, INSTALLED, bytes, elapsed);
    }

    fn snapshot(&self, group: GroupId, action: &'static str, bytes: u64, elapsed: Duration) {
        self.observe_duration(Name::SnapshotDuration, (group, action), elapsed);
        self.add(Name::SnapshotBytes, (group, action), bytes);
    }
}
