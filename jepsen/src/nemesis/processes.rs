//! Faults of processes, whether they are nodes or services.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};

use super::{
    links,
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::Unhealthy,
    wait::TIMEOUT,
    world::{
        cluster::View,
        machine::{Machine, was_killed},
        network::Condition,
        rack::Between,
        threads::FrozenThreads,
    },
};

/// The name of the threads that do consensus and apply.
const APPLY_THREAD: &str = "raft";

/// Kills programs at the same moment, and holds them down. Returns how many ran.
pub(super) async fn take_down(strike: &Strike<'_>, machines: &[Arc<Machine>]) -> Result<u64> {
    machines.iter().for_each(|machine| machine.hold());
    let running: Vec<_> = machines.iter().filter(|machine| machine.is_running()).collect();
    let around = running.first().map(|machine| strike.world.rack.around(machine.number));
    if let Some(Between::Fleet(fleet)) = around {
        let numbers: Vec<_> = running.iter().map(|machine| machine.number).collect();
        fleet.signal(&numbers, libc::SIGKILL)?;
    } else {
        running.iter().try_for_each(|machine| machine.signal_if_running(libc::SIGKILL))?;
    }
    for machine in &running {
        machine.wait_down(TIMEOUT).await?;
    }
    Ok(running.len() as u64)
}

pub(super) fn release(machines: &[Arc<Machine>]) -> Result<()> {
    machines.iter().try_for_each(|machine| machine.release())
}

/// Stops a program with SIGTERM, and holds it down.
pub(super) async fn stop(machine: &Machine) -> Result<()> {
    let status = machine.take_down(libc::SIGTERM).await?;
    // An operation may have killed it meanwhile.
    let is_orderly = status.success() || was_killed(status);
    ensure!(is_orderly, Unhealthy(format!("{} ended with {status} after SIGTERM", machine.name)));
    Ok(())
}

pub(super) async fn kill(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    let killed = take_down(strike, &machines).await?;
    strike.last().await;
    release(&machines)?;
    Ok(Effect::new(killed, "processes killed"))
}

/// Lasts until the remaining nodes have noticed, so that their alarms are checked.
pub(super) async fn lose_majority(strike: &mut Strike<'_>) -> Result<Effect> {
    strike.prefer_logs().await;
    let machines = strike.aim(Target::Majority).await?;
    take_down(strike, &machines).await?;
    let has_noticed = |view: &View| {
        let mut alarms = view.statuses.values().flat_map(|status| &status.alarms);
        view.has_nothing_more_to_report() || alarms.any(|alarm| alarm.name == "no_leader")
    };
    strike.last_until(has_noticed).await;
    let is_leaderless = strike.site.view().await.leader(strike.group).is_err();
    release(&machines)?;
    Ok(Effect::new(is_leaderless.into(), "groups without a leader"))
}

pub(super) async fn pause(
    strike: &mut Strike<'_>,
    target: Target,
    delay_ms: u64,
) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    let delay = Duration::from_millis(delay_ms);
    if !delay.is_zero() {
        let links = links::around(&strike.trace.hit, &strike.site.nodes());
        strike.world.rack.network()?.set(&links, &Condition { delay, ..Condition::default() })?;
        // After some round trips, all messages on their way were sent over slow links.
        tokio::time::sleep(delay * 8).await;
    }
    machines.iter().try_for_each(|machine| machine.signal_if_running(libc::SIGSTOP))?;
    strike.last().await;
    let mut paused = 0;
    for machine in machines.iter().filter(|machine| machine.is_running()) {
        paused += u64::from(machine.is_paused()?);
        machine.signal_if_running(libc::SIGCONT)?;
    }
    if !delay.is_zero() {
        strike.world.rack.network()?.heal()?;
    }
    Ok(Effect::new(paused, "processes paused"))
}

pub(super) async fn stall_apply(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    let mut frozen = Vec::new();
    for machine in strike.aim(target).await? {
        frozen.push(FrozenThreads::freeze(machine.pid()?, APPLY_THREAD)?);
    }
    strike.last().await;
    let paused: usize = frozen.iter().map(FrozenThreads::paused).sum();
    Ok(Effect::new(paused as u64, "threads paused"))
}

pub(super) async fn rolling_restart(strike: &mut Strike<'_>) -> Result<Effect> {
    let machines = strike.aim(Target::All).await?;
    strike.begin();
    let mut restarts = 0;
    for machine in machines.iter().filter(|machine| machine.is_target()) {
        stop(machine).await?;
        machine.release()?;
        if machine.is_target() {
            strike.site.wait_caught_up(&[machine.number]).await?;
        }
        restarts += 1;
    }
    strike.last().await;
    Ok(Effect::new(restarts, "restarts"))
}
