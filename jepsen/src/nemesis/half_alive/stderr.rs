//! The program that collects the nodes' logs hangs.
//!
//! A healthy node logs almost nothing, so a follower restarts meanwhile. Only that follower counts as
//! impaired, because the others have all that they need to serve.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use crate::{
    nemesis::{
        processes::{release, take_down},
        strike::{Effect, Strike},
        target::Target,
    },
    world::machine::collector,
};

/// Long enough for the other nodes to log that the follower is down.
const DOWN_FOR: Duration = Duration::from_secs(3);

pub async fn block(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    strike.prefer_logs().await;
    let mut nodes = strike.choose(target).await?;
    let follower = Target::Follower(strike.seed.below(16) as usize);
    let restarted = strike.aim(follower).await?;
    nodes.retain(|node| !strike.trace.hit.contains(node));
    strike.trace.hit.extend(&nodes);
    let blocked: Vec<_> = nodes.iter().map(|node| strike.site.machine(*node)).collect();
    for machine in &blocked {
        machine.collector()?.block()?;
    }
    take_down(strike, &restarted).await?;
    strike.begin();
    sleep(DOWN_FOR.min(strike.length / 2)).await;
    release(&restarted)?;
    strike.last().await;

    let mut waiting = 0;
    for machine in &blocked {
        match machine.pid().and_then(|pid| Ok(collector::is_waiting(pid)?)) {
            // An operation may have stopped it.
            Err(_) if !machine.is_running() => {}
            is_waiting => waiting += u64::from(is_waiting?),
        }
        machine.collector()?.unblock()?;
    }
    Ok(Effect::new(waiting, "nodes with a blocked write"))
}
