//! Faults that only a mirror can meet. Each waits for its effect, so none can pass by doing nothing.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_client::{Consistency, ErrorKind, OnUnmet};

use crate::{
    operations::Context,
    world::{
        machine::Machine,
        mirror::{self, Route},
        network::Gate,
    },
};

/// A copy of this age is too old for most of the clients' bounded reads.
const STALE: Duration = Duration::from_secs(1);

pub(super) async fn cut_source(context: &Context<'_>) -> Result<()> {
    break_path(context, context.world.source(), Route::Cut(Gate::Hold)).await
}

pub(super) async fn mute_site(context: &Context<'_>) -> Result<()> {
    break_path(context, context.seed().below(2) as usize, Route::OneWay).await
}

async fn break_path(context: &Context<'_>, site: usize, route: Route) -> Result<()> {
    let runners = mirror::runners(context.world);
    mirror::route(context.world, &runners, site, route)?;
    until_stale(context, STALE).await?;
    mirror::route(context.world, &runners, site, Route::Open)
}

/// Waits until each replica of a log at the copy refuses a read with this bound.
pub(super) async fn until_stale(context: &Context<'_>, bound: Duration) -> Result<()> {
    let copy = context.world.site(1 - context.world.source());
    let client = copy.client()?;
    let recent = Consistency::bounded(bound).on_unmet(OnUnmet::Fail);
    let all_refuse = async || {
        let log = mirror::logs(&copy).await?.pop().context("the copy has no log")?;
        for node in copy.view().await.voters(log.group) {
            let pinned = client.pinned_to(&client.node_at(&copy.url(node))?);
            match pinned.describe_log(&log.name, &recent).await {
                Err(why) if why.kind() == ErrorKind::TooStale => {}
                answer => bail!("n{node}: {answer:?}"),
            }
        }
        Ok(())
    };
    context.until("the copy becomes too old for a bounded read", all_refuse).await
}

pub(super) async fn kill_nodes(context: &Context<'_>) -> Result<()> {
    let machines = one_of_each_site(context);
    for machine in &machines {
        machine.kill().await?;
    }
    let served = context.loads.until_served(context.world).await;
    machines.iter().try_for_each(|machine| machine.start()).and(served)
}

pub(super) async fn pause_nodes(context: &Context<'_>) -> Result<()> {
    while_paused(&one_of_each_site(context), context.loads.until_served(context.world)).await
}

/// One of them is the first node of its site, which clients and runners try first.
fn one_of_each_site(context: &Context<'_>) -> [Arc<Machine>; 2] {
    let mut seed = context.seed();
    let mut sites = [0, 1].map(|number| context.world.site(number));
    seed.shuffle(&mut sites);
    let first = sites[0].nodes()[0];
    let any = *seed.pick(&sites[1].nodes());
    context.note(format!("n{first} and n{any} stop"));
    [sites[0].machine(first), sites[1].machine(any)]
}

pub(super) async fn two_runners(context: &Context<'_>) -> Result<()> {
    let take_over = async {
        until_stale(context, STALE).await?;
        mirror::add_runner(context.world, context.seed().below(2) as usize)?;
        context.loads.until_served(context.world).await
    };
    while_paused(&mirror::runners(context.world), take_over).await
}

async fn while_paused(
    machines: &[Arc<Machine>],
    meanwhile: impl Future<Output = Result<()>>,
) -> Result<()> {
    for machine in machines {
        machine.set_impaired(true);
        machine.signal(libc::SIGSTOP)?;
    }
    let result = meanwhile.await;
    for machine in machines {
        machine.signal(libc::SIGCONT)?;
        machine.set_impaired(false);
    }
    result
}

/// The clocks stay wrong during the later turns.
pub(super) fn set_clocks(context: &Context<'_>) -> Result<()> {
    context.world.expect_alarm(quorate_proto::alarms::CLOCK_WRONG);
    for site in mirror::sites(context.world) {
        for node in site.nodes() {
            let machine = site.machine(node);
            let clock = machine.clock()?;
            ensure!(clock.governs(machine.pid()?)?, "n{node} has not loaded libfaketime");
            // Much further back, the new certificates would not be valid yet.
            let seconds = *context.seed().pick(&[-60, -5, 30, 3600]);
            context.note(format!("the clock of n{node} jumps by {seconds} s"));
            clock.set(seconds)?;
        }
    }
    Ok(())
}
