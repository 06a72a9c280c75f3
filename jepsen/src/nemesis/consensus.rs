//! Faults that make Raft take its rarer paths: transfers and snapshots.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::ids::Node;
use tokio::time::sleep;

use super::{
    processes::{release, take_down},
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    wait::{TIMEOUT, until_slowly},
    world::cluster::View,
};

/// Between two transfers of the leadership.
const TRANSFER_EVERY: Duration = Duration::from_millis(650);

/// The most time that a node stays down until it needs a snapshot, and then for installing it.
const PURGE_WITHIN: Duration = Duration::from_secs(30);

/// Logs are purged in whole files of 16 MiB, which a light load would take minutes to fill.
const BALLAST_BYTES: usize = 512 << 10;
const BALLAST_BATCHES: usize = 12;

pub(super) async fn transfer(strike: &mut Strike<'_>) -> Result<Effect> {
    strike.aim(Target::Leader).await?;
    let mut transfers = 0;
    while strike.is_on().await {
        let view = strike.site.view().await;
        let Ok(leader) = view.leader(strike.group) else { continue };
        let mut others = view.voters(strike.group);
        others.retain(|node| *node != leader.node && view.statuses.contains_key(node));
        let Some(to) = others.get(leader.term as usize % others.len().max(1)) else { continue };
        // The transfer is refused while the target lags behind; the next one may succeed.
        let mut api = strike.site.api(leader.node)?;
        transfers +=
            u64::from(api.transfer_leader(strike.group, Node(view.id(*to)?)).await.is_ok());
        sleep(TRANSFER_EVERY).await;
    }
    Ok(Effect::new(transfers, "transfers"))
}

pub(super) async fn snapshot(strike: &mut Strike<'_>) -> Result<Effect> {
    strike.trace.hit = strike.site.nodes();
    strike.trace.hit_leader = true;
    strike.begin();
    let mut snapshots = 0;
    for (node, status) in strike.site.view().await.statuses {
        for replica in status.groups {
            match strike.site.api(node)?.trigger_snapshot(replica.group).await {
                Ok(_) => snapshots += 1,
                Err(why) if strike.is_only_group() => return Err(why),
                // An operation may be stopping the node, or moving the replica.
                Err(why) => strike.world.recorder.fault(format!("no snapshot on n{node}: {why:#}")),
            }
        }
    }
    strike.last().await;
    Ok(Effect::new(snapshots, "snapshots"))
}

pub(super) async fn fall_behind(strike: &mut Strike<'_>, follower: usize) -> Result<Effect> {
    strike.prefer_logs().await;
    let site = strike.site.clone();
    let group = strike.group;
    // The others can get ahead only with a majority, which a rebuild may have to restore first.
    let can_spare_one = |view: &View| {
        view.voters(group).iter().filter(|node| view.statuses.contains_key(node)).count() > 2
    };
    if strike.is_during_operation && !can_spare_one(&site.view().await) {
        strike.last_until(can_spare_one).await;
    }
    // In a plain cluster, the clients write enough.
    let ballast = if strike.is_only_group() { None } else { Some(strike.create_log().await?) };
    let machines = strike.aim(Target::Follower(follower)).await?;
    let node = machines.first().context("the group has no follower")?.number;
    take_down(strike, &machines).await?;
    let log_end = site.view().await.newest(group).map_or(0, |replica| replica.last_log_index);
    strike.begin();

    let client = site.client()?;
    let is_needed = async || {
        let view = site.view().await;
        let leader = view.leader(group)?.node;
        if view.replica(leader, group).is_some_and(|replica| replica.purged_index > log_end) {
            return Ok(true);
        }
        if let Some(log) = &ballast {
            for _ in 0..BALLAST_BATCHES {
                let value = quorate_local::noise(0, BALLAST_BYTES);
                let end = client.append(log, [value]).await?.next_offset;
                client.trim_log(log, end, None).await?;
            }
        }
        site.api(leader)?.trigger_snapshot(group).await?;
        anyhow::Ok(false)
    };
    let purged = until_slowly("purging the leader's log", PURGE_WITHIN, async || {
        ensure!(is_needed().await?, "it still has log index {log_end}");
        Ok(())
    });
    let purged = purged.await;
    release(&machines)?;
    strike.last().await;

    let has_skipped = async || {
        let view = site.view().await;
        let is_purged = view.replica(node, group).is_some_and(|own| own.purged_index > log_end);
        // An operation may have moved the replica away.
        ensure!(is_purged || !view.members(group).contains(&node), "its log is not purged");
        Ok(is_purged)
    };
    let is_installed = match purged {
        Ok(()) => until_slowly("installing a snapshot", PURGE_WITHIN, has_skipped).await,
        Err(why) => Err(why),
    };
    if let Some(log) = &ballast {
        let delete = async || Ok(client.delete_log(log, None).await?);
        until_slowly("deleting the ballast", TIMEOUT, delete).await?;
        strike.world.expect_alarm("archive_gap");
    }
    Ok(match is_installed {
        Ok(is_installed) => Effect::new(is_installed.into(), "snapshots installed"),
        Err(why) => Effect { count: 0, what: format!("{why:#}") },
    })
}
