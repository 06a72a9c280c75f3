//! Reads of records that only the archive has.

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Client, Consistency, ErrorKind, TailEvent};
use quorate_jepsen_core::seed::Seed;

use super::{
    ledger::{RETAINED, Records},
    restore::{add, read},
};
use crate::{
    installed::{Finding, site::EVENTUALLY},
    wait::until,
};

/// Reads and tails [`RETAINED`] on each node, before and after a trim. `all` are its records since offset 0.
pub(super) async fn check(client: &Client, all: &Records, seed: &mut Seed) -> Result<()> {
    let retention_has_trimmed = async || {
        let (log, _) = client.describe_log(RETAINED, &Consistency::linearizable()).await?;
        ensure!(log.start_offset > 3, "it starts at {}", log.start_offset);
        Ok(log.start_offset)
    };
    let start = until("retention trims", EVENTUALLY, retention_has_trimmed).await?;
    let nodes: Vec<_> = client.endpoints().iter().map(|node| client.pinned_to(node)).collect();
    for node in &nodes {
        compare("a read", all, 0, &read(node.read(RETAINED).from_offset(0)).await?)?;

        let time = all[&seed.below(start)].timestamp_ms;
        let first = all.values().take_while(|record| record.timestamp_ms < time).count() as u64;
        let by_time = read(node.read(RETAINED).from_timestamp_ms(time)).await?;
        compare("a read from a time", all, first, &by_time)?;

        let from = seed.below(start);
        let tailed = tokio::time::timeout(EVENTUALLY, tail(node, from, all.len() as u64)).await;
        compare("a tail", all, from, &tailed.context("a tail stands still")??)?;
    }
    let before = 1 + seed.below(start - 1);
    client.trim_log(RETAINED, before, None).await?;
    for node in &nodes {
        match read(node.read(RETAINED).from_offset(before - 1)).await {
            Err(why) if why.kind() == ErrorKind::Trimmed => {}
            shown => {
                let count = shown?.len();
                let what = format!("after a trim to {before}, a read below it has {count} records");
                return Err(Finding { name: "trimmed-shown", what }.into());
            }
        }
        let rest = read(node.read(RETAINED).from_offset(before)).await?;
        compare("a read after a trim", all, before, &rest)?;
    }
    Ok(())
}

async fn tail(node: &Client, from: u64, end: u64) -> Result<Records> {
    let mut tailer = node.tail(RETAINED).from_offset(from).open().await?;
    let mut records = Records::new();
    while !records.contains_key(&(end - 1)) {
        if let TailEvent::Batch(batch) = tailer.next().await? {
            add(&mut records, &batch)?;
        }
    }
    Ok(records)
}

fn compare(how: &str, all: &Records, from: u64, shown: &Records) -> Result<(), Finding> {
    if all.range(from..).eq(shown) {
        return Ok(());
    }
    let differs = all.range(from..).find(|(offset, record)| shown.get(offset) != Some(record));
    let what = format!(
        "{how} of the offsets {from}..{} has {} records, and differs at {:?}",
        all.len(),
        shown.len(),
        differs.map(|(offset, _)| offset)
    );
    Err(Finding { name: "read-rewritten", what })
}
