//! The planned switch, which loses nothing.

use std::{process::Command, slice, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_client::{Consistency, ErrorKind};
use tokio::time::timeout;

use crate::{
    operations::{Context, Place},
    wait::{TIMEOUT, until},
    workload::{loads::Handover, sites::SHARED},
    world::{
        World, commands,
        machine::Machine,
        mirror::{self, LINK, Route},
    },
};

/// The delay lets the writers and a kill come between two steps of the command.
const FAR: Route = Route::Distant(Duration::from_millis(200));

pub(super) async fn switch(context: &Context<'_>) -> Result<()> {
    let attempt = async || commands::run(command(context.world)?).await;
    let switch = async {
        context.begin(any_group(context, context.seed().below(2) as usize)).await;
        match attempt().await {
            // Some logs may have no writer, so an operator would not wait for the fault to end.
            Err(why) if context.is_disturbed() => {
                context.note(format!("interrupted: {why:#}"));
                context.until("repeating the switch", attempt).await?
            }
            result => result?,
        };
        context.critical().await;
        Ok(())
    };
    let began = context.world.recorder.moment();
    with_clients(context, switch).await?;
    if context.cue().is_none() {
        context.loads.check_followed(context.world, began).await?;
    }
    Ok(())
}

pub(super) async fn distant(context: &Context<'_>) -> Result<()> {
    from_afar(context, async |_| Ok(())).await
}

pub(super) async fn killed(context: &Context<'_>) -> Result<()> {
    let old = context.world.site(context.world.source()).client()?;
    let is_sealed = async || {
        let (log, _) = old.describe_log(SHARED[0], &Consistency::eventual()).await?;
        ensure!(log.mirror == LINK, "{} is writable", log.name);
        Ok(())
    };
    let interrupt = async |desk: &Machine| {
        tokio::select! {
            ended = desk.run(command(context.world)?) => {
                bail!("the switch has ended before it was killed: {ended:?}")
            }
            sealed = until("the old site is sealed", TIMEOUT, is_sealed) => sealed?,
        }
        let mut load = context.loads.sites().await.context("its workload has ended")?;
        load.until_seen(&[format!("{:?}", ErrorKind::ReadOnly)]).await
    };
    from_afar(context, interrupt).await
}

/// Does something `first` on a machine that is far from the source, and then switches from there.
async fn from_afar(
    context: &Context<'_>,
    first: impl AsyncFnOnce(&Machine) -> Result<()>,
) -> Result<()> {
    let world = context.world;
    let desk = world.add_machine(None)?;
    let switch = async {
        mirror::route(world, slice::from_ref(&desk), world.source(), FAR)?;
        first(&desk).await?;
        desk.run(command(world)?).await?;
        mirror::route(world, slice::from_ref(&desk), world.source(), Route::Open)
    };
    with_clients(context, switch).await?;
    world.remove_machine(&desk);
    Ok(())
}

fn command(world: &World) -> Result<Command> {
    mirror::command(world, 1 - world.source(), Some(world.source()), &["switch", LINK])
}

/// A random group of a site, for a fault to aim at.
pub(super) fn any_group(context: &Context<'_>, site: usize) -> Place {
    let groups = context.world.site(site).known_groups();
    Place { site, group: context.seed().below(groups.into()) as u32 }
}

/// Switches, and moves the clients. A producer then repeats a request from before the switch, as if
/// the answer had been lost.
pub(super) async fn with_clients(
    context: &Context<'_>,
    switch: impl Future<Output = Result<()>>,
) -> Result<()> {
    let world = context.world;
    let from = world.source();
    let to = 1 - from;
    let mut sent = None;
    if let Some(mut load) = context.loads.sites().await {
        sent = Some(load.caller.append_once().await?);
    }
    switch.await?;
    world.set_source(to);
    let handover = Handover { from, to, may_lose_since: None };
    context.loads.hand_over(world, handover, [].into()).await?;
    context.healed().await;
    if let Some(((request, first), mut load)) = sent.zip(context.loads.sites().await) {
        load.caller.turn_to(to);
        let again = timeout(TIMEOUT, load.caller.send(&request)).await;
        let again = again.context("no site accepts a repeated append")??;
        ensure!(again.bookmark() == first.bookmark(), "{first:?} was repeated as {again:?}");
    }
    Ok(())
}
