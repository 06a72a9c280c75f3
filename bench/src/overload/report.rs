//! The report of an overload.

use std::{collections::BTreeMap, time::Duration};

use quorate_kit::output::units;
use serde::{Deserialize, Serialize};

use super::super::{memory::Memory, report::Latency};

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Overload {
    /// Size of each record's value.
    pub size_bytes: u64,
    /// Records in each request.
    pub batch: u32,
    /// The machine's load average before the measurement.
    pub load_average: f64,
    /// Clients at the peak.
    pub peak_callers: u32,
    /// The peak in records per second, for some seconds.
    #[serde(default)]
    pub burst_records_per_s: f64,
    /// The peak in records per second, for as long as the overload.
    pub peak_records_per_s: f64,
    /// The same after the overload.
    #[serde(default)]
    pub peak_after_records_per_s: f64,
    /// The 99th percentile of the latency at the peak.
    pub peak_p99_us: f64,
    /// Seconds of overload.
    pub elapsed_s: f64,
    /// Records per second that were sent.
    pub offered_records_per_s: f64,
    /// Records per second that were acknowledged.
    pub goodput_records_per_s: f64,
    /// The same as a share of the peak (the mean of before and after).
    pub goodput_of_peak: f64,
    /// The same share in the worst second.
    pub worst_second_of_peak: f64,
    /// The latency of acknowledged requests, from the time when they were due.
    pub latency_us: Latency,
    /// Requests that were acknowledged.
    pub acknowledged: u64,
    /// Requests that were refused with RESOURCE_EXHAUSTED.
    pub refused: u64,
    /// Refusals whose effect is not NONE; must be 0.
    pub refused_with_effect: u64,
    /// Refusals without a time for the next try; must be 0.
    pub refused_without_hint: u64,
    /// The 99th percentile of the time until a refusal.
    pub refused_p99_us: f64,
    /// Requests that failed in other ways, by error kind.
    pub other: BTreeMap<String, u64>,
    /// Some of the messages of these errors.
    #[serde(default)]
    pub reasons: BTreeMap<String, u64>,
    /// Requests without an answer at the end.
    pub unanswered: u64,
    /// The highest number of unanswered requests.
    #[serde(default)]
    pub in_flight_max: u64,
    /// The time from when a request was due until it was started. If it is long, the load generator was
    /// the bottleneck.
    #[serde(default)]
    pub late_us: Latency,
    /// The time from when a request was due until its body was passed to HTTP/2. The rest of the latency
    /// is the connection's and the node's.
    #[serde(default)]
    pub handed_us: Latency,
    /// Processors that the load generator used during the overload.
    #[serde(default)]
    pub generator_cpus: f64,
    /// Processors that the nodes used.
    #[serde(default)]
    pub nodes_cpus: f64,
    /// Elections during the overload.
    #[serde(default)]
    pub elections: u64,
    /// Trims of the log that failed, during the whole measurement.
    #[serde(default)]
    pub trims_failed: u64,
    /// Records that were acknowledged in each second.
    #[serde(default)]
    pub seconds: Vec<u64>,
    /// The memory of each node during the overload.
    pub memory: Vec<Memory>,
}

impl Overload {
    /// The report for people.
    pub fn text(&self) -> String {
        let (rate, time) = (units::rounded, units::micros);
        let l = &self.latency_us;
        let mut text = format!(
            "{} records of {} per request; load average {:.1}\n\
             {:>12} records/s at the peak ({} clients, {} p99), {} after the overload; {} for \
             some seconds\n\
             {:>12} records/s sent for {}\n\
             {:>12} records/s acknowledged: {:.0} % of the peak, {:.0} % in the worst second\n\
             {:>12} p50   {} p90   {} p99   {} max\n\
             {:>12} requests refused within {} (p99): RESOURCE_EXHAUSTED; {} with an effect, {} \
             without a time for the next try\n",
            self.batch,
            units::bytes(self.size_bytes),
            self.load_average,
            rate(self.peak_records_per_s),
            self.peak_callers,
            time(self.peak_p99_us),
            rate(self.peak_after_records_per_s),
            rate(self.burst_records_per_s),
            rate(self.offered_records_per_s),
            units::duration(Duration::from_secs_f64(self.elapsed_s)),
            rate(self.goodput_records_per_s),
            100.0 * self.goodput_of_peak,
            100.0 * self.worst_second_of_peak,
            time(l.p50),
            time(l.p90),
            time(l.p99),
            time(l.max),
            units::grouped(self.refused),
            time(self.refused_p99_us),
            self.refused_with_effect,
            self.refused_without_hint,
        );
        for (kind, count) in &self.other {
            text += &format!("{:>12} requests failed with {kind}\n", units::grouped(*count));
        }
        for (reason, count) in &self.reasons {
            text += &format!("{:>12}   {reason}\n", units::grouped(*count));
        }
        text += &format!(
            "{:>12} elections; the load generator used {:.2} processors, the nodes {:.2}\n\
             {:>12} p99 until a due request was started, {} until it was passed to HTTP/2; at most {} \
             unanswered requests\n",
            self.elections,
            self.generator_cpus,
            self.nodes_cpus,
            time(self.late_us.p99),
            time(self.handed_us.p99),
            units::grouped(self.in_flight_max),
        );
        if self.unanswered > 0 {
            text +=
                &format!("{:>12} requests without an answer\n", units::grouped(self.unanswered));
        }
        text + &Memory::table(&self.memory)
    }
}
