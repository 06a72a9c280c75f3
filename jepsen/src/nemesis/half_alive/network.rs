//! Links that carry only some packets, or carry them late.

use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_jepsen_core::{ids::Node, seed::Seed};
use serde::{Deserialize, Serialize};

use super::mostly_leader;
use crate::{
    finding::Finding,
    nemesis::{
        fault::Fault,
        links::{apply, around, between, cut},
        strike::{Effect, JUDGED, Strike},
        target::Target,
    },
    world::{
        cluster::View,
        network::{Caller, Condition, Gate, Traffic},
        rack::Port,
        topology::Topology,
    },
};

/// Long enough for leases to expire, so that leaders have to regain them over the longer route.
const REROUTING: Duration = Duration::from_millis(1_500);

/// How a port is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Closure {
    /// Calls to it are dropped.
    Dropped,
    /// Calls to it are refused, as if the node were down.
    Refused,
    /// Calls arrive, but their replies are dropped.
    Mute,
    /// The node's own calls to that port of other nodes are dropped.
    Outgoing,
}

pub fn draw_client_port(target: Target, seed: &mut Seed) -> Fault {
    let closure = *seed.pick(&[Closure::Dropped, Closure::Refused, Closure::Mute]);
    Fault::ClientPort { target: mostly_leader(target, seed), closure }
}

pub fn draw_peer_port(target: Target, seed: &mut Seed) -> Fault {
    let closure =
        *seed.pick(&[Closure::Dropped, Closure::Refused, Closure::Mute, Closure::Outgoing]);
    Fault::PeerPort { target: mostly_leader(target, seed), closure }
}

/// Raft needs a round trip below the election timeout. That is at least 225 ms in a plain cluster, and
/// 500 ms in the others, whose heartbeats are up to 250 ms apart.
pub fn draw_round_trip(topology: &Topology, seed: &mut Seed) -> Fault {
    let choices: &[u64] = if topology.is_plain() { &[130, 200] } else { &[200, 280, 300, 320] };
    Fault::RoundTrip { round_trip_ms: *seed.pick(choices) }
}

pub async fn lose_large_packets(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    strike.prefer_logs().await;
    strike.aim(target).await?;
    let links = around(&strike.trace.hit, &strike.site.nodes());
    let condition = Condition { loses_large: true, ..Condition::default() };
    let count = apply(strike, &links, &condition, |link| link.held_large).await?;
    Ok(Effect::new(count, "large packets dropped"))
}

pub async fn close_port(
    strike: &mut Strike<'_>,
    target: Target,
    port: Port,
    closure: Closure,
) -> Result<Effect> {
    strike.prefer_logs().await;
    strike.aim(target).await?;
    let hit = &strike.trace.hit;
    let links = if closure == Closure::Outgoing {
        between(hit, &strike.site.nodes())
    } else {
        let machines: Vec<_> = strike.world.machines().iter().map(|other| other.number).collect();
        let of_clients = hit.iter().map(|node| (Caller::Clients, *node));
        of_clients.chain(between(&machines, hit)).collect()
    };
    let mut condition = Condition { port: Some(port), ..Condition::default() };
    match closure {
        Closure::Dropped | Closure::Outgoing => condition.calls = Gate::Hold,
        Closure::Refused => condition.calls = Gate::Reset,
        Closure::Mute => condition.replies = Gate::Lose,
    }
    let stopped = |link: &Traffic| link.held_calls + link.held_replies + link.reset;
    let count = apply(strike, &links, &condition, stopped).await?;
    Ok(Effect::new(count, "packets dropped or refused"))
}

/// Only one of the two counts as impaired, because all other nodes are connected without it.
pub async fn separate_followers(
    strike: &mut Strike<'_>,
    follower: usize,
    gate: Gate,
) -> Result<Effect> {
    strike.prefer_logs().await;
    let leader = strike.leader().await?;
    let mut followers = strike.site.view().await.voters(strike.group);
    if followers.len() < 3 {
        // An operation is replacing a voter.
        followers = strike.site.nodes();
    }
    followers.retain(|node| *node != leader);
    let first = follower.checked_rem(followers.len()).context("the group has no follower")?;
    let one = followers[first];
    let other = followers[(first + 1) % followers.len()];
    strike.site.machine(one).set_impaired(true);
    strike.trace.hit = vec![one, other];
    let links = around(&[one], &[other]);
    if strike.length < JUDGED || strike.is_during_operation {
        return cut(strike, &links, gate).await;
    }
    let network = strike.world.rack.network()?;
    let disturbed = |link: &Traffic| link.held_calls + link.reset;
    let count = || anyhow::Ok(network.traffic(&links)?.iter().map(disturbed).sum::<u64>());
    // The drain may take all of the fault's time, so the count begins before it.
    let before = count()?;
    network.set(&links, &Condition { calls: gate, ..Condition::default() })?;
    strike.begin();
    check_drain_is_refused(strike, leader, [one, other]).await?;
    strike.last().await;
    // Setting the links again clears the firewall's counters.
    let after = count()?;
    network.set(&links, &Condition::default())?;
    Ok(Effect::new(after.saturating_sub(before), "calls held or reset"))
}

/// A voter is not safe to stop while two other voters are `apart`.
async fn check_drain_is_refused(strike: &Strike<'_>, node: Node, apart: [Node; 2]) -> Result<()> {
    let is_needed = |view: &View| {
        let voters = view.voters(strike.group);
        voters.contains(&node) && apart.iter().all(|end| voters.contains(end))
    };
    let site = &strike.site;
    if !is_needed(&site.view().await) {
        return Ok(());
    }
    let drain = format!("node drain {}", site.id(node).await?);
    if site.run(&drain).await.is_err() {
        return Ok(());
    }
    // Placement may have moved one of the three meanwhile.
    if is_needed(&site.view().await) {
        let [one, other] = apart;
        let what =
            format!("n{node} was drained, although n{one} and n{other} can't reach each other");
        strike.world.recorder.found(&Finding { name: "drained-but-needed", what });
    }
    site.run(&format!("{drain} --end")).await.map(drop)
}

/// A route fails, and a longer one takes over. From then on no node counts as impaired: the cluster
/// may only become slower.
pub async fn raise_round_trip(strike: &mut Strike<'_>, round_trip_ms: u64) -> Result<Effect> {
    let nodes = strike.site.nodes();
    let links = between(&nodes, &nodes);
    let machines = strike.aim(Target::All).await?;
    strike
        .world
        .rack
        .network()?
        .set(&links, &Condition { calls: Gate::Hold, ..Condition::default() })?;
    tokio::time::sleep(REROUTING).await;
    machines.iter().for_each(|machine| machine.set_impaired(false));
    let delay = Duration::from_millis(round_trip_ms) / 2;
    let condition = Condition { delay, ..Condition::default() };
    let count = apply(strike, &links, &condition, |link| link.delayed).await?;
    Ok(Effect::new(count, "chunks delayed"))
}
