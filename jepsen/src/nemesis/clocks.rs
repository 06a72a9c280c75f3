//! Wrong clocks of nodes and services.

use std::sync::Arc;

use anyhow::Result;

use super::{
    processes::stop,
    strike::{Effect, Strike},
    target::Target,
};
use crate::world::machine::Machine;

pub(super) async fn jump(strike: &mut Strike<'_>, target: Target, seconds: i64) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    mislead_archivers(strike, &machines);
    machines.iter().try_for_each(|machine| machine.clock()?.set(seconds))?;
    strike.last().await;
    let effect = effect(&machines);
    machines.iter().try_for_each(|machine| machine.clock()?.set(0))?;
    effect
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
