//! Neighbours that use the uncached data of the [`past`]. Only they should have to wait for the
//! disk, so no machine counts as impaired.

use std::{cell::Cell, time::Duration};

use anyhow::Result;
use futures::future::try_join_all;
use quorate_client::Client;
use tokio::time::sleep;

use super::strike::{Effect, Strike};
use crate::{
    past::{self, logs, tables},
    wait::TIMEOUT,
};

/// The rows that one request deletes.
const DELETIONS: usize = 3_000;

/// A replay saturates the disk. With this latency, the past's few megabytes also take long enough
/// for the bystander to judge.
const REPLAY_LATENCY: Duration = Duration::from_millis(6);

/// Between two rounds of a neighbour, so that it loads the disks rather than the processors.
const PAUSE: Duration = Duration::from_secs(1);

/// Frequent evictions make a little data behave like more than fits into memory.
const EVICT_EVERY: Duration = Duration::from_millis(100);

/// Reads many logs at once from their beginning, as a new consumer of a topic does.
pub(super) async fn replay(strike: &mut Strike<'_>) -> Result<Effect> {
    let logs = logs::cold();
    let round = async |client: &Client| {
        let reads = logs.iter().map(async |log| client.read(log).open().await?.collect().await);
        try_join_all(reads).await?;
        Ok(())
    };
    repeat(strike, &logs[0], REPLAY_LATENCY, round).await
}

/// Deletes scattered rows, scans the tables, and puts the rows back for the next round.
pub(super) async fn delete_rows(strike: &mut Strike<'_>) -> Result<Effect> {
    let mut seed = strike.seed.fork("rows");
    let mut keys = tables::disposable_keys();
    let round = async |client: &Client| {
        seed.shuffle(&mut keys);
        let chosen = &keys[..DELETIONS];
        tables::delete(client, tables::COLD, chosen).await?;
        for table in [tables::CHURNED, tables::COLD] {
            client.table(table).scan().keys_only().open().await?.collect().await?;
        }
        tables::put_cold(client, chosen).await
    };
    repeat(strike, tables::COLD, past::READ_LATENCY, round).await
}

/// Repeats a neighbour's work on the group of `log` while the fault lasts.
async fn repeat(
    strike: &mut Strike<'_>,
    log: &str,
    read_latency: Duration,
    mut round: impl AsyncFnMut(&Client) -> Result<()>,
) -> Result<Effect> {
    // No other site has a past.
    let site = strike.world.site(0);
    strike.site = site.clone();
    strike.group = site.view().await.layout().group_of(log);
    let recorder = strike.world.recorder.clone();
    let client = site.client()?.with_timeout(TIMEOUT);
    site.set_read_latency(read_latency)?;
    site.evict_states().await?;
    let reads_before = site.slow_reads()?;
    strike.begin();

    let is_on = Cell::new(true);
    let disks = async {
        while strike.is_on().await {
            site.evict_states().await?;
            sleep(EVICT_EVERY).await;
        }
        is_on.set(false);
        // The last round then ends quickly, and none of its work outlasts the fault.
        site.set_read_latency(Duration::ZERO)
    };
    let neighbour = async {
        let mut rounds = 0;
        while is_on.get() {
            match round(&client).await {
                Ok(()) => rounds += 1,
                Err(why) => recorder.fault(format!("a round of the neighbour has failed: {why:#}")),
            }
            sleep(PAUSE).await;
        }
        Ok(rounds)
    };
    let ((), rounds) = tokio::try_join!(disks, neighbour)?;
    site.set_read_latency(past::READ_LATENCY)?;
    // The nodes also read for other reasons, which alone would prove nothing.
    let reads = if rounds == 0 { 0 } else { site.slow_reads()? - reads_before };
    Ok(Effect::new(reads, &format!("slow reads during {rounds} rounds")))
}
