//! What faults of the clocks must leave intact: dates follow the suite's clock, and a jump deletes nothing.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Consistency, table::TableOptions};

use super::strike::Strike;
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until},
    workload::expiry::stored_rows,
};

const TABLE: &str = "dates";

/// Less than any outage, and more than all elections of a run may count.
const TTL: Duration = Duration::from_secs(24 * 3600);

/// More than any outage.
const LONG_TTL: Duration = Duration::from_secs(365 * 24 * 3600);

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

/// Two rows that have to stay stored through an outage. One of them expires in it.
pub(super) struct Canary;

impl Canary {
    pub(super) async fn write(strike: &Strike<'_>) -> Result<Self> {
        put(strike, "canary", TTL).await?;
        put(strike, "lasting", LONG_TTL).await?;
        Ok(Self)
    }

    /// Rows are deleted in the order of their deadlines, so it waits until a later one is.
    pub(super) async fn check(self, strike: &Strike<'_>) -> Result<()> {
        let now_ms = put(strike, "brief", Duration::from_millis(1)).await?;
        let survivors = async || {
            let sdk = strike.site.client()?;
            let (stored, _) = stored_rows(&sdk, TABLE).await?;
            ensure!(stored.iter().all(|row| row.key != "brief"), "a row outlives its deadline");
            let scan = sdk.table(TABLE).scan().consistency(Consistency::linearizable());
            Ok((stored, scan.open().await?.collect().await?))
        };
        let rows = until("waiting for a row to expire", TIMEOUT, survivors).await;
        let (stored, shown) = rows.context("after the outage")?;
        let found = |name, what: &str| {
            strike.world.recorder.found(&Finding { name, what: what.to_owned() });
        };
        match stored.iter().find(|row| row.key == "canary") {
            None => found("expired-early", "an outage has deleted a row with a day to live"),
            Some(row)
                if row.timestamp_ms + TTL.as_millis() as u64 <= now_ms && shown.contains(row) =>
            {
                found("expired-visible", "a scan shows a row that has expired during an outage");
            }
            Some(_) => {}
        }
        if shown.iter().all(|row| row.key != "lasting") {
            found("expired-early", "a row with a year to live is absent after an outage");
        }
        Ok(())
    }
}
