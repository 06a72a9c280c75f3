//! The metrics of the archiver.

use std::{convert::Infallible, time::Duration};

use quorate_archive::Committed;
use quorate_kit::service::Service;

use super::{archiver::Archiver, report::Standing, timing::Timing};

quorate_kit::metrics! {
    ROUNDS: Counter "quorate_archiver_rounds_total" []
        "Rounds that this archiver has completed, including those in which nothing had changed";
    ROUND_DURATION: Histogram "quorate_archiver_round_duration_seconds" []
        "Time that those rounds took";
    STORED_BYTES: Counter "quorate_archiver_stored_bytes_total" []
        "Bytes of records and rows in those rounds, after compression";
    STORED_RECORDS: Counter "quorate_archiver_stored_records_total" []
        "Records in those rounds";
    INTERVAL: Gauge "quorate_archiver_interval_seconds" []
        "Time between rounds (--every)";
    EXPOSURE: Gauge "quorate_archiver_exposure_seconds" []
        "How far the archive is behind: what was written in this time would be lost with the cluster";
    EXPOSURE_LIMIT: Gauge "quorate_archiver_exposure_limit_seconds" []
        "The exposure that raises the alarm archive_behind (--alarm-after); higher during the first copy";
    GAPS: Gauge "quorate_archiver_gaps" []
        "Gaps in the archive that nobody has accepted";
    DAMAGED: Gauge "quorate_archiver_damaged" []
        "1 while a damaged chain has not been replaced, else 0";
}

/// How often the gauges are brought up to date.
const PUBLISH_EVERY: Duration = Duration::from_millis(250);

/// Sets what is known before the archiver has reached its store and its cluster.
pub fn begin(service: &Service, timing: Timing) {
    let metrics = service.metrics();
    metrics.series(INTERVAL, &[]).set(timing.every.as_secs_f64());
    for counted in [ROUNDS, ROUND_DURATION, STORED_BYTES, STORED_RECORDS] {
        metrics.series(counted, &[]);
    }
}

/// `committed` is `None` if nothing had changed.
pub fn count_round(service: &Service, committed: Option<&Committed>, duration: Duration) {
    let metrics = service.metrics();
    metrics.series(ROUNDS, &[]).add(1);
    metrics.series(ROUND_DURATION, &[]).observe(duration);
    if let Some(committed) = committed {
        metrics.series(STORED_BYTES, &[]).add(committed.stored_bytes);
        metrics.series(STORED_RECORDS, &[]).add(committed.records);
    }
}

/// Waits for neither the store nor the cluster, so the exposure keeps growing while they hang.
pub async fn keep_publishing(archiver: &Archiver) -> Infallible {
    let metrics = archiver.service.metrics();
    loop {
        let standing = Standing::of(archiver, std::time::Instant::now());
        metrics.series(EXPOSURE, &[]).set(standing.exposure.as_secs_f64());
        if let Some(limit) = standing.limit {
            metrics.series(EXPOSURE_LIMIT, &[]).set(limit.as_secs_f64());
        }
        metrics.series(GAPS, &[]).set(standing.gaps as f64);
        metrics.series(DAMAGED, &[]).set(standing.damaged.into());
        tokio::time::sleep(PUBLISH_EVERY).await;
    }
}
