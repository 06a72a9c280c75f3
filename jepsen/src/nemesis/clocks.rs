//! Wrong clocks of nodes and services.

use std::sync::Arc;

use anyhow::Result;

use super::{
    dates::{self, Canary},
    processes::{release, stop, take_down},
    strike::{Effect, Strike},
    target::Target,
};
use crate::world::{machine::Machine, needs::Need};

pub(super) async fn jump(strike: &mut Strike<'_>, target: Target, seconds: i64) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    mislead_archivers(strike, &machines);
    let is_minority = machines.len() * 2 < strike.site.nodes().len();
    if !is_minority {
        // The groups' clocks may follow, and can't go back.
        strike.world.expect_alarm(quorate_proto::alarms::CLOCK_WRONG);
    }
    machines.iter().try_for_each(|machine| machine.clock()?.set(seconds))?;
    strike.last().await;
    let effect = effect(&machines);
    if is_minority && Need::OnlyNodes.unmet_by(&strike.world.topology).is_none() {
        dates::check(strike).await?;
    }
    machines.iter().try_for_each(|machine| machine.clock()?.set(0))?;
    effect
}

pub(super) async fn off_for_days(strike: &mut Strike<'_>, days: u32) -> Result<Effect> {
    let canary = Canary::write(strike).await?;
    let machines = strike.aim(Target::All).await?;
    let killed = take_down(strike, &machines).await?;
    strike.world.rack.calendar.pass(days);
    strike.world.machines().iter().try_for_each(|machine| machine.clock()?.set(0))?;
    strike.last().await;
    release(&machines)?;
    dates::check(strike).await?;
    canary.check(strike).await?;
    Ok(Effect::new(killed, "nodes were off for days"))
}

pub(super) async fn run_fast(
    strike: &mut Strike<'_>,
    target: Target,
    percent: u32,
) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    mislead_archivers(strike, &machines);
    restart(&machines, percent).await?;
    strike.last().await;
    let effect = effect(&machines);
    restart(&machines, 100).await?;
    effect
}

/// An archiver takes the time on which most nodes agree. One node of several never misleads it.
fn mislead_archivers(strike: &Strike<'_>, machines: &[Arc<Machine>]) {
    if machines.len() > 1 || strike.world.topology.nodes == 1 {
        strike.world.archives().iter().for_each(|archive| archive.expect_wrong_times());
    }
}

/// Restarts programs with clocks that run at this rate.
async fn restart(machines: &[Arc<Machine>], percent: u32) -> Result<()> {
    for machine in machines {
        stop(machine).await?;
        machine.clock()?.run_at(percent);
        machine.release()?;
    }
    Ok(())
}

fn effect(machines: &[Arc<Machine>]) -> Result<Effect> {
    let mut wrong = 0;
    for machine in machines.iter().filter(|machine| machine.is_running()) {
        wrong += u64::from(machine.clock()?.governs(machine.pid()?)?);
    }
    Ok(Effect::new(wrong, "processes had wrong clocks"))
}
