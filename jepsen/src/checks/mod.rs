//! What the product promises beyond the history: during a run, after each healing, and at the end.
//!
//! Every run has these checks, for which [`watch`] asks the nodes:
//! - `readable`: a record with a good copy on a live node stays readable.
//! - [`bystander`]: a group with a healthy majority serves a tenant with a light load.
//! - `leaders`, `memory`: each term has one leader, and no process outgrows the manual's formula.
//! - `alarms`: if clients fail for long, an alarm says why, and after healing the alarms clear.
//! - `protection`: after healing, each archive and link is shown as protecting.

mod alarms;
pub mod archive;
pub mod bystander;
mod leaders;
mod memory;
mod outage;
pub mod placement;
mod protection;
mod readable;
pub mod sites;
mod usage;
pub mod watch;

use anyhow::{Result, ensure};

use crate::{
    finding::Finding,
    readback,
    workload::loads::Loads,
    world::{World, cluster::Cluster},
};

/// Checks what must hold before the first fault or operation, and soon after each.
pub async fn after_healing(world: &World, loads: &Loads) -> Result<()> {
    for (_, site) in world.sites() {
        site.wait_converged().await?;
        placement::until_placed(&site).await?;
    }
    world.other_machines().iter().try_for_each(|machine| machine.check_alive())?;
    for gateways in world.sites().into_iter().filter_map(|(site, _)| world.gateways(site)) {
        gateways.until_answering().await?;
    }
    loads.until_served(world).await?;
    sites::until_copied(world).await?;
    archive::after_healing(world).await?;
    alarms::until_cleared(world).await?;
    protection::until_restored(world).await
}

/// Adds the final state of all replicas to the history, and checks what must hold after the load.
/// This also runs after a failure, because the replicas may show its cause.
pub async fn at_end(world: &World, loads: &Loads) -> Result<()> {
    let source = world.site(world.source());
    if !source.is_retired() {
        readback::collect(&source, &world.recorder, &loads.logs).await?;
    }
    sites::compare(world).await?;
    archive::at_end(world).await?;
    no_panics(world)
}

/// Checks that a site has recovered from its faults, before an operation retires it.
pub async fn before_retiring(world: &World, site: &Cluster) -> Result<()> {
    site.wait_converged().await?;
    alarms::until_cleared(world).await?;
    no_panics(world)
}

fn no_panics(world: &World) -> Result<()> {
    for machine in world.machines() {
        let log = machine.log_path();
        let has_panic =
            log.exists() && String::from_utf8_lossy(&std::fs::read(&log)?).contains("panicked");
        ensure!(!has_panic, Finding { name: "panic", what: format!("see {}", log.display()) });
    }
    Ok(())
}
