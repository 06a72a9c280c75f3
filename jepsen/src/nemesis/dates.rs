//! What faults of the clocks must leave intact: dates follow the suite's clock, and a jump ages nothing.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Consistency, table::TableOptions};

use super::strike::Strike;
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until},
};

const TABLE: &str = "dates";

/// Less than any outage, and more than all elections of a run may count.
const TTL: Duration = Duration::from_secs(24 * 3600);

/// Half of the smallest jump. After `fast-clock`, dates can be a few seconds ahead.
const TOLERANCE_MS: u64 = 30_000;

/// Writes a row, and returns its date.
async fn put(strike: &Strike<'_>, key: &'static str, ttl: Duration) -> Result<u64> {
    let attempt = async || {
        let sdk = strike.site.client()?;
        sdk.create_table(TABLE, &TableOptions { if_absent: true, ..TableOptions::default() })
            .await?;
        sdk.table(TABLE).write().ttl(ttl).put(key, "").commit().await?;
        Ok(sdk.describe_log(TABLE, &Consistency::linearizable()).await?.0.last_timestamp_ms)
    };
    until("writing a dated row", TIMEOUT, attempt).await
}

/// Checks the date of a new row.
pub(super) async fn check(strike: &Strike<'_>) -> Result<()> {
    if strike.world.expects_alarm(quorate_proto::alarms::CLOCK_WRONG) {
        return Ok(());
    }
    let calendar = &strike.world.rack.calendar;
    let before_ms = calendar.now_ms();
    let date_ms = put(strike, "date", TTL).await?;
    if !(before_ms - TOLERANCE_MS..calendar.now_ms() + TOLERANCE_MS).contains(&date_ms) {
        let what = format!("a row that was written at {before_ms} is dated {date_ms}");
        strike.world.recorder.found(&Finding { name: "wrong-date", what });
    }
    Ok(())
}

/// A row that has to outlive an outage.
pub(super) struct Canary;

impl Canary {
    pub(super) async fn write(strike: &Strike<'_>) -> Result<Self> {
        put(strike, "canary", TTL).await?;
        Ok(Self)
    }

    /// Rows expire in the order of their deadlines, so it waits until a later one has.
    pub(super) async fn check(self, strike: &Strike<'_>) -> Result<()> {
        put(strike, "brief", Duration::from_millis(1)).await?;
        let survivors = async || {
            let scan = strike.site.client()?.table(TABLE).scan();
            let rows =
                scan.consistency(Consistency::linearizable()).open().await?.collect().await?;
            ensure!(rows.iter().all(|row| row.key != "brief"), "a row outlives its deadline");
            Ok(rows)
        };
        let rows = until("waiting for a row to expire", TIMEOUT, survivors).await;
        if rows.context("after the outage")?.iter().all(|row| row.key != "canary") {
            let what = "a row with a day to live has expired while all nodes were off".to_owned();
            strike.world.recorder.found(&Finding { name: "expired-early", what });
        }
        Ok(())
    }
}
