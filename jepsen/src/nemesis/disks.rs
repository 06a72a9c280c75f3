//! Faults of the disks of nodes.

use std::sync::Arc;

use anyhow::{Result, ensure};

use super::{
    processes::{release, take_down},
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::Unhealthy,
    wait::TIMEOUT,
    world::{
        cluster::View,
        disk,
        machine::{Machine, was_killed},
    },
};

/// Disks that have a fault.
struct Failing {
    machines: Vec<Arc<Machine>>,
    calls_before: u64,
}

impl Failing {
    async fn begin(strike: &mut Strike<'_>, target: Target, fault: disk::Fault) -> Result<Self> {
        let machines = strike.aim(target).await?;
        let calls_before = affected_calls(&machines)?;
        machines.iter().try_for_each(|machine| machine.disk()?.set(fault))?;
        Ok(Self { machines, calls_before })
    }

    /// Returns the number of writes and syncs that the fault has affected.
    fn heal(&self) -> Result<u64> {
        self.machines.iter().try_for_each(|machine| machine.disk()?.heal())?;
        Ok(affected_calls(&self.machines)? - self.calls_before)
    }
}

fn affected_calls(machines: &[Arc<Machine>]) -> Result<u64> {
    machines.iter().map(|machine| Ok(u64::from(machine.disk()?.done()?))).sum()
}

pub(super) async fn stall(strike: &mut Strike<'_>, target: Target, ms: u32) -> Result<Effect> {
    let failing = Failing::begin(strike, target, disk::Fault::Stall(ms)).await?;
    strike.last().await;
    Ok(Effect::new(failing.heal()?, "writes and syncs delayed"))
}

/// Lasts until another node leads, so that a leader which stays stops its group for too long.
pub(super) async fn hang(strike: &mut Strike<'_>) -> Result<Effect> {
    let failing = Failing::begin(strike, Target::Leader, disk::Fault::Stall(u32::MAX)).await?;
    let hung = failing.machines[0].number;
    let site = strike.site.clone();
    let group = strike.group;
    let is_settled = |view: &View| {
        let is_replaced = view.leader(group).is_ok_and(|leader| leader.node != hung);
        let has_noticed = view.statuses.get(&hung).is_some_and(|status| !status.alarms.is_empty());
        is_replaced || (has_noticed && !site.has_healthy_majority(view, group))
    };
    strike.last_until(is_settled).await;
    Ok(Effect::new(failing.heal()?, "writes and syncs hung"))
}

pub(super) async fn quick_restart(
    strike: &mut Strike<'_>,
    target: Target,
    ms: u32,
) -> Result<Effect> {
    let failing = Failing::begin(strike, target, disk::Fault::Stall(ms)).await?;
    strike.last().await;
    take_down(strike, &failing.machines).await?;
    let count = failing.heal()?;
    release(&failing.machines)?;
    Ok(Effect::new(count, "slow writes and syncs before it was killed"))
}

/// The nodes must stop.
pub(super) async fn fail(
    strike: &mut Strike<'_>,
    target: Target,
    fault: disk::Fault,
) -> Result<Effect> {
    let failing = Failing::begin(strike, target, fault).await?;
    failing.machines.iter().for_each(|machine| machine.hold());
    strike.last().await;
    let effect = wait_failed(&failing.machines).await;
    failing.heal()?;
    release(&failing.machines)?;
    effect
}

pub(super) async fn flip_bit(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    take_down(strike, &machines).await?;
    let mut damaged = Vec::new();
    for machine in &machines {
        let mut batches = disk::batches(&strike.site.log_dir(machine.number))?;
        ensure!(batches.len() > 1, "the log of {} is too short to damage it", machine.name);
        // A start gets past damage in any segment but the newest.
        let batch = batches.swap_remove(batches.len() - 2);
        disk::damage(&batch)?;
        damaged.push(batch);
        machine.try_start()?;
    }
    strike.last().await;
    let effect = wait_failed(&machines).await;
    // Flipping the bit again restores it.
    damaged.iter().try_for_each(disk::damage)?;
    release(&machines)?;
    effect
}

/// Waits until the nodes have exited with an error.
async fn wait_failed(machines: &[Arc<Machine>]) -> Result<Effect> {
    for machine in machines {
        let status = machine.wait_down(TIMEOUT).await?;
        let has_failed = !was_killed(status) && !status.success();
        ensure!(has_failed, Unhealthy(format!("{} ended with {status}", machine.name)));
    }
    Ok(Effect::new(machines.len() as u64, "processes stopped themselves"))
}

pub(super) async fn lose_power(strike: &mut Strike<'_>) -> Result<Effect> {
    let machines = strike.aim(Target::All).await?;
    let running = machines.iter().filter(|machine| machine.is_running()).count();
    machines.iter().try_for_each(|machine| machine.cut_power())?;
    strike.last().await;
    for machine in &machines {
        machine.restore_power().await?;
    }
    Ok(Effect::new(running as u64, "processes killed"))
}
