//! Nodes that join, fail, restart and leave.

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_proto::admin::v1::{NodeDuty, StatusResponse};

use super::admin::Admin;
use crate::{
    checks::placement::{MISPLACED, check_zones},
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::cluster::{REMOVED, REPLICAS},
};

/// A node that is silent for this long is past `membership.replace_after_s`, and a repair would
/// have shown.
const LOST_AFTER_MS: u64 = 25_000;

pub(super) async fn grow(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    let groups = site.settings.groups;
    admin.run(&format!("group split --until {}", 2 * groups)).await?;
    admin.context.note("placement is enabled");
    site.enable_placement().await?;
    admin.run(&format!("group split --until {}", 4 * groups)).await?;
    for _ in 0..admin.context.world.topology.spares {
        admin.context.note(format!("n{} has joined", site.add_node().await?));
    }
    Ok(())
}

pub(super) async fn lose_zone(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    let leader = site.wait_leader(0).await?.node;
    let mut lost = site.neighbours(leader);
    lost.push(leader);
    admin.context.note(format!("kill the zone of n{leader}"));
    site.kill(&lost).await?;
    admin.check_appends(&lost, "zone-needed").await?;
    let given_up = async || {
        let placement = site.placement().await?;
        let nodes = placement.nodes.iter();
        let silent = nodes.filter(|node| node.silent_ms > Some(LOST_AFTER_MS)).count();
        ensure!(silent == lost.len(), "{silent} nodes are lost");
        Ok(placement)
    };
    let placement = until_slowly("group 0 reports the lost zone", 2 * TIMEOUT, given_up).await;
    lost.into_iter().try_for_each(|node| site.start_node(node))?;
    check_zones(site, &site.view().await, &placement?).map_err(|why| {
        let what = format!("a replica was rebuilt in another zone: {why:#}");
        Finding { name: MISPLACED, what }.into()
    })
}

pub(super) async fn stay_down(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    let view = site.wait_converged().await?;
    let voters = (1..view.groups()).flat_map(|group| view.voters(group));
    let node = replaceable(admin, voters.collect())?;
    let id = site.id(node).await?;
    stop(admin, node).await?;
    let rebuilt = async || {
        let map = site.placement().await?.map.context("there is no map")?;
        let is_whole = map.groups.iter().all(|group| group.voters().count() == REPLICAS);
        ensure!(is_whole && !map.uses(id), "the groups are {:?}", map.groups);
        Ok(())
    };
    let rebuilt = until_slowly("its replicas are rebuilt", 2 * TIMEOUT, rebuilt).await;
    site.start_node(node)?;
    rebuilt
}

pub(super) async fn drain_each(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    let mut nodes = site.nodes();
    admin.context.seed().shuffle(&mut nodes);
    for node in nodes {
        admin.insist(&format!("node drain {}", site.id(node).await?)).await?;
        stop(admin, node).await?;
        admin.check_appends(&[node], "drained-but-needed").await?;
        site.start_node(node)?;
        site.until_ready(node).await?;
    }
    Ok(())
}

pub(super) async fn remove(admin: &Admin<'_>) -> Result<()> {
    let site = &admin.site;
    // The first machines have the only addresses that the SDKs were given.
    let node = replaceable(admin, site.nodes().split_off(REPLICAS))?;
    let id = site.id(node).await?;
    let machine = site.machine(node);
    machine.set_reserved(true);
    let is_leaving = |status: StatusResponse| {
        status.placement.is_some_and(|map| map.duty(id) == NodeDuty::Leave)
    };
    let line = format!("member remove {id}");
    let is_killed = admin.interrupt(&line, site.nodes()[0], is_leaving).await?;
    let status = machine.wait_exit(2 * TIMEOUT).await.context("after its removal")?;
    site.discard(node).await?;
    ensure!(status.code() == Some(REMOVED), "the removed node has ended with {status}");
    ensure!(is_killed, "the command ended before it could be killed");
    Ok(())
}

/// Any of these nodes whose zone has another one for its replicas.
fn replaceable(admin: &Admin<'_>, mut nodes: Vec<Node>) -> Result<Node> {
    nodes.retain(|node| !admin.site.neighbours(*node).is_empty());
    ensure!(!nodes.is_empty(), "no node can be replaced within its zone");
    Ok(*admin.context.seed().pick(&nodes))
}

/// Stops a node, with SIGTERM or SIGKILL.
async fn stop(admin: &Admin<'_>, node: Node) -> Result<()> {
    let machine = admin.site.machine(node);
    let is_killed = admin.context.seed().one_in(2);
    let status = if is_killed { machine.kill().await? } else { machine.stop().await? };
    admin.context.note(format!("n{node} has ended with {status}"));
    Ok(())
}
