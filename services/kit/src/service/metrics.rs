//! The values of a process's metrics, and the text of a scrape.
//!
//! The text has Prometheus's own format (version 0.0.4), which every scraper accepts.
//!
//! The node's library, `prometheus-client`, can't write this text. It writes only OpenMetrics, with
//! the bucket `le="1"` as `le="1.0"`, which Prometheus 2 stores as another series. It also doesn't
//! escape label values, and clients choose some of these.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;

use super::{Metric, MetricKind};

/// The upper bounds of a histogram's buckets, in seconds: from a read of cached data to a full
/// copy of a cluster.
const BOUNDS: [f64; 16] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0,
    900.0,
];

/// Clients choose some label values, such as the names of consumer groups. Further series of a
/// metric are left out.
pub(super) const MAX_SERIES: usize = 10_000;

/// The metrics of a process. A metric appears in scrapes with its first series.
#[derive(Debug, Default)]
pub struct Metrics {
    families: RwLock<BTreeMap<&'static str, Family>>,
}

#[derive(Debug)]
struct Family {
    metric: Metric,
    /// By their labels, as these are written between the braces.
    series: BTreeMap<String, Series>,
}

/// One series of a metric. Keeping it saves the lookup, and changing it takes no lock.
#[derive(Clone, Debug)]
pub struct Series(Arc<Cell>);

#[derive(Debug)]
struct Cell {
    kind: MetricKind,
    /// The bits of an `f64`. For a histogram, this is the sum.
    value: AtomicU64,
    /// For a histogram, one count for each bound, and one for longer durations.
    buckets: Vec<AtomicU64>,
}

impl Series {
    fn new(kind: MetricKind) -> Self {
        let buckets = if kind == MetricKind::Histogram { BOUNDS.len() + 1 } else { 0 };
        let buckets = (0..buckets).map(|_| AtomicU64::new(0)).collect();
        Self(Arc::new(Cell { kind, value: AtomicU64::new(0.0_f64.to_bits()), buckets }))
    }

    /// Adds to a counter or a gauge.
    ///
    /// # Panics
    /// The metric is a histogram.
    pub fn add(&self, amount: u64) {
        assert_ne!(self.0.kind, MetricKind::Histogram, "a histogram takes observations");
        self.change_by(amount as f64);
    }

    /// Subtracts from a gauge.
    ///
    /// # Panics
    /// The metric is not a gauge.
    pub fn subtract(&self, amount: u64) {
        assert_eq!(self.0.kind, MetricKind::Gauge, "only a gauge goes down");
        self.change_by(-(amount as f64));
    }

    /// Sets a gauge.
    ///
    /// # Panics
    /// The metric is not a gauge.
    pub fn set(&self, value: f64) {
        assert_eq!(self.0.kind, MetricKind::Gauge, "only a gauge is set");
        self.0.value.store(value.to_bits(), Ordering::Relaxed);
    }

    /// Sets a counter whose events are counted elsewhere.
    pub(super) fn set_total(&self, total: u64) {
        assert_eq!(self.0.kind, MetricKind::Counter, "only a counter has a total");
        self.0.value.store((total as f64).to_bits(), Ordering::Relaxed);
    }

    /// Counts a duration in a histogram.
    ///
    /// # Panics
    /// The metric is not a histogram.
    pub fn observe(&self, duration: Duration) {
        assert_eq!(self.0.kind, MetricKind::Histogram, "only a histogram takes observations");
        let seconds = duration.as_secs_f64();
        let bucket = BOUNDS.partition_point(|bound| *bound < seconds);
        self.0.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.change_by(seconds);
    }

    fn change_by(&self, amount: f64) {
        let changed = |bits| Some((f64::from_bits(bits) + amount).to_bits());
        let updated = self.0.value.fetch_update(Ordering::Relaxed, Ordering::Relaxed, changed);
        updated.expect("the update never declines");
    }

    fn write(&self, name: &str, labels: &str, text: &mut String) {
        let value = f64::from_bits(self.0.value.load(Ordering::Relaxed));
        let braced = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
        if self.0.kind != MetricKind::Histogram {
            *text += &format!("{name}{braced} {value}\n");
            return;
        }
        let comma = if labels.is_empty() { "" } else { "," };
        let bounds = BOUNDS.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
        let mut count = 0;
        for (bound, bucket) in bounds.zip(&self.0.buckets) {
            count += bucket.load(Ordering::Relaxed);
            *text += &format!("{name}_bucket{{{labels}{comma}le=\"{bound}\"}} {count}\n");
        }
        *text += &format!("{name}_sum{braced} {value}\n{name}_count{braced} {count}\n");
    }
}

impl Metrics {
    /// The series with these label values, which begins at 0.
    ///
    /// # Panics
    /// The number of values is not that of the metric's labels.
    pub fn series(&self, metric: Metric, labels: &[&str]) -> Series {
        let labels = label_text(metric, labels);
        let families = self.families.read();
        if let Some(series) = families.get(metric.name).and_then(|known| known.series.get(&labels))
        {
            return series.clone();
        }
        drop(families);
        let mut families = self.families.write();
        let empty = || Family { metric, series: BTreeMap::new() };
        let family = families.entry(metric.name).or_insert_with(empty);
        if family.series.len() >= MAX_SERIES {
            warn_of_limit(metric);
            return Series::new(metric.kind);
        }
        family.series.entry(labels).or_insert_with(|| Series::new(metric.kind)).clone()
    }

    /// Replaces all series of a gauge in one step, so that those of deleted things disappear.
    ///
    /// # Panics
    /// As [`Metrics::series`] and [`Series::set`].
    pub fn replace(&self, metric: Metric, values: impl IntoIterator<Item = (Vec<String>, f64)>) {
        let mut family = Family { metric, series: BTreeMap::new() };
        for (labels, value) in values {
            if family.series.len() >= MAX_SERIES {
                warn_of_limit(metric);
                break;
            }
            let series = Series::new(metric.kind);
            series.set(value);
            family.series.insert(label_text(metric, &labels), series);
        }
        self.families.write().insert(metric.name, family);
    }

    /// The text of a scrape.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for family in self.families.read().values().filter(|family| !family.series.is_empty()) {
            let Metric { name, kind, help, .. } = family.metric;
            text += &format!("# HELP {name} {help}\n# TYPE {name} {}\n", kind.name());
            for (labels, series) in &family.series {
                series.write(name, labels, &mut text);
            }
        }
        text
    }
}

fn warn_of_limit(metric: Metric) {
    tracing::warn!(metric = metric.name, limit = MAX_SERIES, "further series are left out");
}

fn label_text(metric: Metric, values: &[impl AsRef<str>]) -> String {
    assert_eq!(metric.labels.len(), values.len(), "{} has the labels of its row", metric.name);
    let mut text = String::new();
    for (name, value) in metric.labels.iter().zip(values) {
        if !text.is_empty() {
            text.push(',');
        }
        text.extend([*name, "=\""]);
        for character in value.as_ref().chars() {
            match character {
                '\\' | '"' => text.extend(['\\', character]),
                '\n' => text.push_str("\\n"),
                other if other.is_control() => text.extend(other.escape_unicode().skip(1)),
                other => text.push(other),
            }
        }
        text.push('"');
    }
    text
}
