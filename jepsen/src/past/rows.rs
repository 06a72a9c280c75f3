//! A soak's application of the cold table. It keeps reading and replacing scattered rows, so that the
//! nodes' caches turn over and RocksDB keeps merging files.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Client, Consistency, Retention};
use quorate_jepsen_core::seed::Seed;
use tokio::{sync::watch, time::sleep};

use super::{
    PAUSE,
    inventory::CHANGED,
    tables::{self, COLD},
};
use crate::{finding::Finding, record::Recorder};

const READS_PER_ROUND: usize = 16;

/// A node rewrites its files when half of their content is replaced. At this rate, that takes less
/// time than a window of the verdict.
const WRITES_PER_ROUND: usize = 128;

/// The table's log keeps this many of the replacements, so that it doesn't grow.
const KEPT_RECORDS: u64 = 1_000;

/// Runs until the load ends. A soak has no faults, so every request has to succeed.
pub(super) async fn run(
    client: Client,
    recorder: Recorder,
    seed: Seed,
    is_ending: watch::Receiver<bool>,
) {
    match use_rows(&client, &recorder, seed, is_ending).await {
        Ok(rows) => recorder.summarize(format!("past: {rows} cold rows were replaced")),
        Err(why) => recorder.failed(format!("using the rows of {COLD}: {why:#}")),
    }
}

async fn use_rows(
    client: &Client,
    recorder: &Recorder,
    mut seed: Seed,
    is_ending: watch::Receiver<bool>,
) -> Result<usize> {
    let retention = Retention { max_records: Some(KEPT_RECORDS), ..Retention::default() };
    client.set_retention(COLD, Some(&retention), None).await.context("limiting its log")?;
    let table = client.table(COLD);
    let mut keys = tables::disposable_keys();
    let mut replaced = 0;
    while !*is_ending.borrow() {
        seed.shuffle(&mut keys);
        for key in &keys[..READS_PER_ROUND] {
            let began = Instant::now();
            let found = table.get(key.clone(), &Consistency::linearizable()).await?;
            recorder.timed("reading a cold row".to_owned(), began.elapsed());
            let is_intact = found.row.is_some_and(|row| row.value == tables::cold_value(key));
            ensure!(is_intact, Finding { name: CHANGED, what: format!("{key} lost its value") });
        }
        tables::put_cold(client, &keys[..WRITES_PER_ROUND]).await?;
        replaced += WRITES_PER_ROUND;
        sleep(PAUSE).await;
    }
    Ok(replaced)
}
