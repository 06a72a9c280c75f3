//! One scrape: values, collected metric by metric, then written in the OpenMetrics text format in
//! the order of the table.

use std::{
    fmt::{self, Display},
    time::Duration,
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text},
    metrics::MetricType,
    registry::{Registry, Unit as TextUnit},
};
use quorate_state_machine::types::GroupId;

use super::{
    histogram::HistogramSample,
    table::{Kind, Name, TABLE, Unit},
};

/// What a metric is at the moment of a scrape.
#[derive(Debug)]
pub enum Value {
    /// A count or a whole number.
    Whole(u64),
    /// A number with a fraction.
    Real(f64),
    Histogram(HistogramSample),
    /// Labels only.
    Info,
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Whole(value)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Real(value)
    }
}

impl From<Duration> for Value {
    fn from(value: Duration) -> Self {
        Self::Real(value.as_secs_f64())
    }
}

impl From<HistogramSample> for Value {
    fn from(value: HistogramSample) -> Self {
        Self::Histogram(value)
    }
}

/// Values that exist anyway and are read only when somebody scrapes.
pub trait Collect: Send + Sync + 'static {
    /// Sets them. Called off the event loop: an implementation may block for a moment, never for
    /// the network.
    fn collect(&self, scrape: &mut Scrape);

    /// Whether a group runs on this node. The counted series of other groups are left out.
    fn runs(&self, _group: GroupId) -> bool {
        true
    }
}

#[derive(Debug)]
struct Series {
    labels: Vec<(&'static str, String)>,
    value: Value,
}

/// The values of one scrape.
#[derive(Debug)]
pub struct Scrape {
    /// By row of the table.
    series: Vec<Vec<Series>>,
}

impl Default for Scrape {
    fn default() -> Self {
        Self { series: TABLE.iter().map(|_| Vec::new()).collect() }
    }
}

impl Scrape {
    /// Adds one series. The labels are in the order of the metric's row.
    ///
    /// # Panics
    /// The labels or the kind of value are not those of the row.
    pub fn set(&mut self, name: Name, labels: &[&dyn Display], value: impl Into<Value>) {
        self.push(name, labels.iter().map(ToString::to_string).collect(), value.into());
    }

    pub(super) fn push(&mut self, name: Name, labels: Vec<String>, value: Value) {
        let row = name.declared();
        let fits = match value {
            Value::Whole(_) | Value::Real(_) => matches!(row.kind, Kind::Counter | Kind::Gauge),
            Value::Histogram(_) => row.kind == Kind::Histogram,
            Value::Info => row.kind == Kind::Info,
        };
        assert!(fits, "{name:?} is a {}, not {value:?}", row.kind.name());
        assert_eq!(row.labels.len(), labels.len(), "{name:?} has the labels of its row");
        let labels = row.labels.iter().copied().zip(labels).collect();
        self.series[name as usize].push(Series { labels, value });
    }

    /// The text. A metric without a series (no group yet, nothing counted yet) is left out.
    ///
    /// # Panics
    /// Never: writing into a string does not fail.
    #[must_use]
    pub fn into_text(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut out = String::new();
        text::encode(&mut out, &registry).expect("writing into a string does not fail");
        out
    }
}

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        for (row, series) in TABLE.iter().zip(&self.series) {
            if series.is_empty() {
                continue;
            }
            let (kind, unit) = (text_kind(row.kind), text_unit(row.unit));
            let mut metric = encoder.encode_descriptor(row.base, row.help, unit.as_ref(), kind)?;
            for one in series {
                match one.value {
                    Value::Info => metric.encode_info(&one.labels)?,
                    _ if one.labels.is_empty() => encode(&mut metric, row.kind, &one.value)?,
                    _ => encode(&mut metric.encode_family(&one.labels)?, row.kind, &one.value)?,
                }
            }
        }
        Ok(())
    }
}

fn encode(metric: &mut MetricEncoder, kind: Kind, value: &Value) -> Result<(), fmt::Error> {
    match (kind, value) {
        (Kind::Counter, Value::Whole(n)) => metric.encode_counter::<NoLabelSet, _, u64>(n, None),
        (Kind::Counter, Value::Real(n)) => metric.encode_counter::<NoLabelSet, _, u64>(n, None),
        (Kind::Gauge, Value::Whole(n)) => metric.encode_gauge(n),
        (Kind::Gauge, Value::Real(n)) => metric.encode_gauge(n),
        (_, Value::Histogram(h)) => {
            metric.encode_histogram::<NoLabelSet>(h.sum, h.count(), &h.buckets, None)
        }
        (kind, value) => unreachable!("values were checked against the table: {kind:?} {value:?}"),
    }
}

fn text_kind(kind: Kind) -> MetricType {
    match kind {
        Kind::Counter => MetricType::Counter,
        Kind::Gauge => MetricType::Gauge,
        Kind::Histogram => MetricType::Histogram,
        Kind::Info => MetricType::Info,
    }
}

fn text_unit(unit: Unit) -> Option<TextUnit> {
    match unit {
        Unit::None => None,
        Unit::Bytes => Some(TextUnit::Bytes),
        Unit::Seconds => Some(TextUnit::Seconds),
    }
}
