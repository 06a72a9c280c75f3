//! A case of the workload `table`: `quorate redrive` never puts a dead letter over the newer row of its key.
//! The rule doesn't depend on faults, so the case runs once, before them.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Client, Consistency, table::TableOptions};
use tokio::time::timeout;

use crate::{
    finding::Finding,
    wait::TIMEOUT,
    world::{World, cluster::Cluster, commands},
};

const TABLE: &str = "redriven";
const DEAD_LETTERS: &str = "{redriven}-dead";
const SET_ASIDE: &str = "{redriven}-aside";

const KEY: &str = "key";
const OLD_VALUE: &str = "old";
const NEW_VALUE: &str = "new";

/// Runs the case, and records its result.
pub(super) async fn check(world: &World) {
    let tried = timeout(TIMEOUT, try_redrive(&world.site(0))).await;
    let recorder = &world.recorder;
    match tried.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(anyhow::Error::downcast) {
        Ok(()) => recorder.summarize("a redrive has kept a table's newer row".to_owned()),
        Err(Ok(finding)) => recorder.found(&finding),
        Err(Err(why)) => recorder.not_covered(format!("a redrive into a table: {why:#}")),
    }
}

async fn try_redrive(site: &Cluster) -> Result<()> {
    let client = site.client()?;
    client
        .create_table(TABLE, &TableOptions { if_absent: true, ..TableOptions::default() })
        .await?;
    let table = client.table(TABLE);
    let old = table.put(KEY, OLD_VALUE).await?;
    make_dead_letter(&client, old.first_offset).await?;
    table.put(KEY, NEW_VALUE).await?;

    let status = commands::output(site.cli(&["redrive", DEAD_LETTERS])?).await?.status;
    let value = table.get(KEY, &Consistency::linearizable()).await?.row.map(|row| row.value);
    let what = format!("a redrive ({status}) has changed a row from {NEW_VALUE:?} to {value:?}");
    ensure!(value == Some(NEW_VALUE.into()), Finding { name: "redrive-overwrites", what });
    if !status.success() {
        set_aside(site, &client).await.context("after a refusal")?;
    }
    Ok(())
}

async fn make_dead_letter(client: &Client, offset: u64) -> Result<()> {
    client.create_log(DEAD_LETTERS, true).await?;
    let mut consumer = client.consume(TABLE, "indexer").dead_letter(1, DEAD_LETTERS).open().await?;
    let delivery = consumer.next().await?;
    let moved = consumer.fail(&delivery, offset, "poison", Duration::ZERO).await?;
    ensure!(moved.is_some(), "the failed record has not become a dead letter");
    Ok(consumer.close().await?)
}

/// The control: with an ordinary log as its destination, the same command delivers the dead letter.
async fn set_aside(site: &Cluster, client: &Client) -> Result<()> {
    client.create_log(SET_ASIDE, true).await?;
    site.run(&format!("redrive {DEAD_LETTERS} --to {SET_ASIDE}")).await?;
    let reader = client.read(SET_ASIDE).consistency(Consistency::linearizable()).open().await?;
    let values: Vec<_> =
        reader.collect().await?.into_iter().map(|read| read.record.value).collect();
    ensure!(values == [OLD_VALUE], "{SET_ASIDE} has got {values:?}");
    Ok(())
}
