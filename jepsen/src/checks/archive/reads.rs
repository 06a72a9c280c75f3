//! Reads of records that only the archive has.

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Client, Consistency, ErrorKind, TailEvent};
use quorate_jepsen_core::seed::Seed;

use super::ledger::{Ledger, Life};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until},
    workload::archive::RETAINED,
    world::archive::records::{Records, add, is_refused_as, read},
};

/// Reads and tails [`RETAINED`] on each node, before and after a trim. Its writer must have ended.
pub async fn check(client: &Client, ledger: &Ledger, seed: &mut Seed) -> Result<()> {
    let life = ledger.only_life(RETAINED).context("the history lacks the log")?;
    let compare = |how, from, shown: &Records| compare(how, ledger, life, from, shown);
    let retention_has_trimmed = async || {
        let (log, _) = client.describe_log(RETAINED, &Consistency::linearizable()).await?;
        ensure!(log.start_offset > 3, "it starts at {}", log.start_offset);
        Ok(log.start_offset)
    };
    let start = until("retention trims", TIMEOUT, retention_has_trimmed).await?;
    let nodes: Vec<_> = client.endpoints().iter().map(|node| client.pinned_to(node)).collect();
    for node in &nodes {
        let all = read(node.read(RETAINED).from_offset(0)).await?;
        compare("a read", 0, &all)?;

        let time = all[&seed.below(start)].timestamp_ms;
        let first = all.values().take_while(|record| record.timestamp_ms < time).count() as u64;
        let by_time = read(node.read(RETAINED).from_timestamp_ms(time)).await?;
        compare("a read from a time", first, &by_time)?;

        let from = seed.below(start);
        let tailed = tokio::time::timeout(TIMEOUT, tail(node, from, all.len() as u64)).await;
        compare("a tail", from, &tailed.context("a tail stands still")??)?;
    }
    let before = 1 + seed.below(start - 1);
    client.trim_log(RETAINED, before, None).await?;
    for node in &nodes {
        match read(node.read(RETAINED).from_offset(before - 1)).await {
            Err(why) if is_refused_as(&why, ErrorKind::Trimmed) => {}
            shown => {
                let count = shown?.len();
                let what = format!("after a trim to {before}, a read below it has {count} records");
                return Err(Finding { name: "trimmed-shown", what }.into());
            }
        }
        let rest = read(node.read(RETAINED).from_offset(before)).await?;
        compare("a read after a trim", before, &rest)?;
    }
    Ok(())
}

async fn tail(node: &Client, from: u64, end: u64) -> Result<Records> {
    let tail = node.tail(RETAINED).from_offset(from);
    // The offset is random, so both kinds of tail get their turn.
    let tail = if from.is_multiple_of(2) { tail.shared() } else { tail };
    let mut tailer = tail.open().await?;
    let mut records = Records::new();
    while !records.contains_key(&(end - 1)) {
        if let TailEvent::Batch(batch) = tailer.next().await? {
            add(&mut records, &batch)?;
        }
    }
    Ok(records)
}

fn compare(
    how: &str,
    ledger: &Ledger,
    life: &Life,
    from: u64,
    shown: &Records,
) -> Result<(), Finding> {
    let end = life.records.len() as u64;
    let is_right = |at: u64| shown.get(&at).is_some_and(|record| ledger.confirms(life, at, record));
    let differs = (from..end).find(|offset| !is_right(*offset));
    let count = shown.len() as u64;
    if differs.is_none() && count == end - from {
        return Ok(());
    }
    let what = format!("{how} of {from}..{end} has {count} records, and differs at {differs:?}");
    Err(Finding { name: "read-rewritten", what })
}
