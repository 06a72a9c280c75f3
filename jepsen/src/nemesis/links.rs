//! Faults of the network.

use anyhow::Result;
use quorate_jepsen_core::ids::Node;

use super::{
    shape::Shape,
    strike::{Effect, Strike},
    target::Target,
};
use crate::world::network::{Caller, Condition, Gate, Traffic};

/// A caller, and the machine that it calls.
pub(super) type Link = (Caller, Node);

/// The links from each of some machines to each of some others.
pub(super) fn between(callers: &[Node], callees: &[Node]) -> Vec<Link> {
    let pairs = callers.iter().flat_map(|from| callees.iter().map(move |to| (*from, *to)));
    pairs.filter(|(from, to)| from != to).map(|(from, to)| (Caller::Node(from), to)).collect()
}

/// The links between some machines and others, in both directions.
pub(super) fn around(machines: &[Node], others: &[Node]) -> Vec<Link> {
    [between(machines, others), between(others, machines)].concat()
}

/// Keeps links in a condition while the fault lasts. Returns the growth of one of their counters.
pub(super) async fn apply(
    strike: &mut Strike<'_>,
    links: &[Link],
    condition: &Condition,
    counter: fn(&Traffic) -> u64,
) -> Result<u64> {
    let network = strike.world.rack.network()?;
    let count = || anyhow::Ok(network.traffic(links)?.iter().map(counter).sum::<u64>());
    let before = count()?;
    network.set(links, condition)?;
    strike.last().await;
    let after = count()?;
    network.set(links, &Condition::default())?;
    Ok(after.saturating_sub(before))
}

pub(super) async fn cut(strike: &mut Strike<'_>, links: &[Link], gate: Gate) -> Result<Effect> {
    let condition = Condition { calls: gate, ..Condition::default() };
    let count = apply(strike, links, &condition, |link| link.held_calls + link.reset).await?;
    Ok(Effect::new(count, "calls held or reset"))
}

pub(super) async fn partition(strike: &mut Strike<'_>, shape: Shape, gate: Gate) -> Result<Effect> {
    let leader = strike.leader().await?;
    let nodes = strike.site.nodes();
    let apart = shape.apart(&nodes, leader);
    // In the other shapes, the majority also lacks some of its links.
    let is_clean = matches!(shape, Shape::LeaderAlone | Shape::Halves | Shape::LeaderMute);
    for node in if is_clean { &apart } else { &nodes } {
        strike.site.machine(*node).set_impaired(true);
    }
    strike.trace.hit = vec![leader];
    strike.trace.hit_leader = true;
    strike.trace.apart = apart;
    let pairs = shape.cut(&nodes, leader).into_iter();
    let links: Vec<_> = pairs.map(|(from, to)| (Caller::Node(from), to)).collect();
    cut(strike, &links, gate).await
}

pub(super) async fn lose_replies(
    strike: &mut Strike<'_>,
    target: Target,
    clients: bool,
) -> Result<Effect> {
    strike.aim(target).await?;
    let hit = &strike.trace.hit;
    let mut links = between(&strike.site.nodes(), hit);
    if clients {
        // Services are clients, too.
        let others: Vec<_> =
            strike.world.other_machines().iter().map(|other| other.number).collect();
        links = between(&others, hit);
        links.extend(hit.iter().map(|node| (Caller::Clients, *node)));
    }
    let condition = Condition { replies: Gate::Lose, ..Condition::default() };
    let count = apply(strike, &links, &condition, |link| link.held_replies).await?;
    Ok(Effect::new(count, "replies held"))
}

/// Slows down the links between all nodes of a site, or between a service and all nodes.
pub(super) async fn slow_down(
    strike: &mut Strike<'_>,
    target: Target,
    condition: Condition,
) -> Result<Effect> {
    let links = links_of(strike, target).await?;
    let count = apply(strike, &links, &condition, |link| link.delayed).await?;
    Ok(Effect::new(count, "chunks delayed"))
}

pub(super) async fn isolate(strike: &mut Strike<'_>, target: Target, gate: Gate) -> Result<Effect> {
    let links = links_of(strike, target).await?;
    cut(strike, &links, gate).await
}

/// The links on which a target calls nodes.
async fn links_of(strike: &mut Strike<'_>, target: Target) -> Result<Vec<Link>> {
    strike.aim(target).await?;
    let nodes: Vec<_> = strike.world.sites().iter().flat_map(|(_, site)| site.nodes()).collect();
    Ok(between(&strike.trace.hit, &nodes))
}
