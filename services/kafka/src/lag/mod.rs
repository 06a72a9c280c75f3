//! The lag of each consumer group, for the metrics.
//!
//! A group's offsets are cursors on the partitions' logs, whichever protocol it uses and whether or
//! not it has members. One gateway reads all of these cursors, round after round, and exports the
//! sums. A scrape only copies the result of the last round.
//!
//! | module | holds |
//! |---|---|
//! | `round` | listing the partitions and their cursors, at a limited pace |
//! | `tally` | adding up the cursors, and choosing the series. Pure |

mod round;
mod tally;

use std::{convert::Infallible, time::Duration};

use quorate_kit::service::Metrics;
use tokio::time::sleep;

use self::tally::{Gap, Report, Series, Tally};
use crate::{
    call::Gateway,
    metrics::table::{LAG_AGE, LAG_INCOMPLETE, LAG_RECORDS, LAG_ROUND},
};

/// The pause between two rounds.
const PAUSE: Duration = Duration::from_secs(5);

/// How soon a gateway notices that it has become the one that measures.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Measures whenever it is this gateway's turn, until it is dropped.
pub(crate) async fn follow(gateway: &Gateway) -> Infallible {
    let until = |measures: bool| async move {
        while gateway.brokers.measures_lag() != measures {
            sleep(CHECK_EVERY).await;
        }
    };
    // The last sums outlast a turn, which a failure of the leases' Raft group interrupts.
    let mut tally = Tally::default();
    loop {
        until(true).await;
        tokio::select! {
            never = keep_measuring(gateway, &mut tally) => match never {},
            () = until(false) => {}
        }
        for metric in [LAG_RECORDS, LAG_AGE, LAG_INCOMPLETE, LAG_ROUND] {
            gateway.service.metrics().replace(metric, []);
        }
        if gateway.brokers.may_coordinate() {
            // Another gateway has taken over, so these sums would be old at the next turn.
            tally = Tally::default();
        }
    }
}

async fn keep_measuring(gateway: &Gateway, tally: &mut Tally) -> Infallible {
    let mut was_permitted = true;
    loop {
        round::measure(gateway, tally).await;
        let report = tally.report();
        let is_permitted = !report.gaps.contains(&Gap::Permission);
        if was_permitted && !is_permitted {
            tracing::warn!(
                "the metrics have the lag of consumer groups only for topics that the gateway's \
                 principal may view; allow it 'view:*'"
            );
        }
        was_permitted = is_permitted;
        export(&report, gateway.service.metrics());
        sleep(PAUSE).await;
    }
}

fn export(report: &Report, metrics: &Metrics) {
    let labels = |series: &Series| vec![series.consumer_group.clone(), series.topic.clone()];
    let records = report.series.iter().map(|series| (labels(series), series.records as f64));
    metrics.replace(LAG_RECORDS, records);
    let ages = report.series.iter().map(|series| (labels(series), series.age.as_secs_f64()));
    metrics.replace(LAG_AGE, ages);
    let gap = |gap: Gap| (vec![gap.name().to_owned()], f64::from(report.gaps.contains(&gap)));
    metrics.replace(LAG_INCOMPLETE, Gap::ALL.map(gap));
    metrics.replace(LAG_ROUND, [(Vec::new(), report.took.as_secs_f64())]);
}
