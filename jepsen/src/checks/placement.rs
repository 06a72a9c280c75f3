//! With placement, each group has a voter in each zone, and each node has exactly its own replicas.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_proto::admin::v1::{GetPlacementResponse, PlacementMap};

use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::cluster::{Cluster, REPLICAS, View},
};

pub const MISPLACED: &str = "misplaced";

/// Waits until no move is left, so that none runs into the next fault, and checks the result.
pub async fn until_placed(site: &Cluster) -> Result<()> {
    if !site.is_placed() {
        return Ok(());
    }
    let placed = async {
        site.settle_placement().await?;
        until_slowly("checking the replicas", TIMEOUT, async || check(site).await).await
    };
    Ok(placed.await.map_err(|why| Finding { name: MISPLACED, what: format!("{why:#}") })?)
}

async fn check(site: &Cluster) -> Result<()> {
    let view = site.view().await;
    let placement = site.api(view.leader(0)?.node)?.placement().await?;
    let map = placement.map.as_ref().context("there is no map")?;
    for node in site.nodes() {
        let are_enough = map.groups.len() > site.neighbours(node).len();
        ensure!(map.uses(view.id(node)?) || !are_enough, "n{node} has no replicas");
        check_replicas(site, &view, map, node)?;
    }
    check_zones(site, &view, &placement)
}

/// Checks that each group with logs has one voter in each zone.
pub fn check_zones(site: &Cluster, view: &View, placement: &GetPlacementResponse) -> Result<()> {
    for group in placement.groups.iter().filter(|group| group.group > 0) {
        let zones = group.voters.iter().filter_map(|id| site.zone(view.machine(*id)?));
        let mut zones: Vec<_> = zones.collect();
        zones.sort_unstable();
        zones.dedup();
        ensure!(
            group.voters.len() == REPLICAS && zones.len() == REPLICAS,
            "{group:?} is in the zones {zones:?}"
        );
    }
    Ok(())
}

/// Checks that a node runs and stores the replicas that the map gives it, and no others.
pub fn check_replicas(site: &Cluster, view: &View, map: &PlacementMap, node: Node) -> Result<()> {
    let status = view.statuses.get(&node).with_context(|| format!("n{node} does not answer"))?;
    let placed = map.groups.iter().filter(|group| group.replica_on(status.node_id).is_some());
    let own: Vec<_> = [0].into_iter().chain(placed.map(|group| group.group)).collect();
    let running: Vec<_> = status.groups.iter().map(|replica| replica.group).collect();
    ensure!(running == own, "n{node} has the groups {own:?}, and runs {running:?}");

    let mut stored = Vec::new();
    for entry in fs::read_dir(site.data_dir(node).join("groups"))? {
        let entry = entry?;
        let name = entry.file_name().display().to_string();
        // The folder of an initial group may be a mount point, so a node only empties it.
        let is_initial = name.parse().is_ok_and(|group: u32| group < site.settings.groups);
        if !is_initial || fs::read_dir(entry.path())?.next().is_some() {
            stored.push(name);
        }
    }
    ensure!(stored.len() == own.len(), "n{node} has the groups {own:?}, and stores {stored:?}");
    Ok(())
}
