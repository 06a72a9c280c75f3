//! Damages a stored record permanently. The other nodes have good copies, so it must stay readable,
//! and the cluster must repair it.

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Client, Consistency};
use quorate_jepsen_core::payload;

use super::{
    processes::stop,
    rot::DAMAGED,
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::{Finding, UNREADABLE},
    wait::{TIMEOUT, until_slowly},
    world::disk,
};

/// Together, the large ones are more than the 64th of a segment, below which a state copies them.
const RECORDS: usize = 8;

/// Where the damage is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// In a large batch in a segment, while the node runs.
    Segment,
    /// In a file of RocksDB. The node is restarted, because it may have the block in its cache.
    Table,
}

pub(super) async fn rot(strike: &mut Strike<'_>, target: Target, place: Place) -> Result<Effect> {
    strike.prefer_logs().await;
    let site = strike.site.clone();
    let client = site.client()?.with_timeout(TIMEOUT);
    let log = strike.create_log().await?;
    let bytes = if place == Place::Segment { 40 << 10 } else { 1 << 10 };
    let ids = strike.world.recorder.fresh_records(RECORDS);
    let values: Vec<_> = ids.iter().map(|id| payload::encode(*id, bytes)).collect();
    for value in &values {
        client.append(&log, [value.clone()]).await?;
    }
    // A split may have moved the log.
    strike.group = site.view().await.layout().group_of(&log);
    let machine = strike.aim(target).await?.pop().context("no node can be hit")?;
    site.wait_caught_up(&[machine.number]).await?;
    if place == Place::Table {
        // A snapshot moves the stored records from memory to files.
        site.api(machine.number)?.trigger_snapshot(strike.group).await?;
        stop(&machine).await?;
    }
    let logged_before = std::fs::metadata(machine.log_path())?.len() as usize;
    let groups = site.data_dir(machine.number).join("groups");
    let copies = disk::find_copies(&groups, &values[RECORDS / 2])?;
    copies.iter().try_for_each(disk::Stored::damage)?;
    machine.release()?;
    // An operation gets the chance to find the damage first.
    strike.last().await;

    let damaged = client.pinned_to(&client.node_at(&site.url(machine.number))?);
    let shown = until_slowly("reading", TIMEOUT, async || read(&damaged, &log).await).await;
    let at = format!("{log} at {}", machine.name);
    let shown =
        shown.map_err(|why| Finding { name: UNREADABLE, what: format!("{at}: {why:#}") })?;
    ensure!(shown == values, Finding { name: "damaged-record", what: format!("{at} differs") });
    let logged = std::fs::read(machine.log_path())?;
    let logged = String::from_utf8_lossy(&logged[logged_before..]);
    let is_noticed = DAMAGED.iter().any(|words| logged.contains(words));
    Ok(Effect::new(is_noticed.into(), &format!("of {} damaged files, noticed", copies.len())))
}

pub(super) async fn read(node: &Client, log: &str) -> Result<Vec<Vec<u8>>> {
    let reader = node.read(log).consistency(Consistency::linearizable()).open().await?;
    Ok(reader.collect().await?.iter().map(|read| read.record.value.to_vec()).collect())
}
