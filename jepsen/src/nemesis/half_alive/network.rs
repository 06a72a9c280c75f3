//! Links that carry only some packets, or carry them late.

use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_jepsen_core::seed::Seed;
use serde::{Deserialize, Serialize};

use super::mostly_leader;
use crate::{
    nemesis::{
        fault::Fault,
        links::{apply, around, between, cut},
        strike::{Effect, Strike},
        target::Target,
    },
    world::{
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
    cut(strike, &around(&[one], &[other]), gate).await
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
