//! How metrics are declared, and the metrics that every service has.
//!
//! Each service declares its own in a table of the same form, with [`metrics!`](crate::metrics).
//! `docs/reference/service-metrics.md` is generated from all these tables.

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// Only increases, from 0 at the start of the process.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Durations, counted by length.
    Histogram,
}

impl MetricKind {
    /// As written in a scrape and in the manual.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// One row of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// The name in a scrape. The series of a histogram add `_bucket`, `_sum` and `_count`.
    pub name: &'static str,
    /// Its type.
    pub kind: MetricKind,
    /// The names of its labels, in the order in which their values are given.
    pub labels: &'static [&'static str],
    /// Its meaning, for the operator.
    pub help: &'static str,
}

/// Declares a constant for each row, and `METRICS`, the list of them all.
#[macro_export]
macro_rules! metrics {
    ($($id:ident: $kind:ident $name:literal [$($label:literal)*] $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $id: $crate::service::Metric = $crate::service::Metric {
                name: $name,
                kind: $crate::service::MetricKind::$kind,
                labels: &[$($label),*],
                help: $help,
            };
        )*

        /// The table of metrics, in the order of the manual.
        pub const METRICS: &[$crate::service::Metric] = &[$($id),*];
    };
}

metrics! {
    INFO: Gauge "quorate_service_info" ["service" "version"]
        "Always 1; service is http, kafka, archiver or mirror";
    START: Gauge "quorate_service_start_timestamp_seconds" ["service"]
        "When the service started, in Unix time";
    READY: Gauge "quorate_service_ready" ["service"]
        "1 while the service is ready and has not been asked to stop, else 0";
    PROBLEM: Gauge "quorate_service_problem" ["service" "cause"]
        "1 while something fails for this cause, else 0";
    FAILURES: Counter "quorate_service_failures_total" ["service" "cause"]
        "Failed attempts at the service's own work, by cause";
    LAST_PROGRESS: Gauge "quorate_service_last_progress_timestamp_seconds" ["service"]
        "When the service last did its work, in Unix time; at first, when it started. A gateway has reached the cluster, an archiver has completed a round or copied a part of one, a mirror has copied or found nothing to copy, and a standby has seen the active runner";
    CREDENTIAL_EXPIRY: Gauge "quorate_service_credential_expiry_timestamp_seconds" ["service" "credential"]
        "When a credential expires, in Unix time; credential is certificate, authority, the same with the prefix other_site_, http_certificate, kafka_certificate, or kafka_certificate_ and the name of a listener";
    CONNECTIONS: Gauge "quorate_service_connections" ["service"]
        "Open connections from a gateway's clients";
    LINES_SUPPRESSED: Counter "quorate_service_log_lines_suppressed_total" ["service"]
        "Lines about clients that were left out of the log, because they repeated or were too many";
    LINES_DROPPED: Counter "quorate_service_log_lines_dropped_total" ["service"]
        "Lines that the process has lost, because its stderr or stdout was not read in time or was closed";
}
