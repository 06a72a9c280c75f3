//! Builds a past: installs a cluster under clocks that are set back, uses it, and shuts it down.

use std::path::Path;

use anyhow::Result;
use quorate_jepsen_core::seed::Seed;
use serde::{Deserialize, Serialize};

use super::{
    DAYS_OFF, abandoned,
    inventory::{Inventory, Part},
    logs,
    queue::{self, Retries},
    tables,
};
use crate::{
    record::Recorder,
    wait::TIMEOUT,
    world::{
        CROWDED_MACHINE, World, clock,
        cluster::{Image, Settings},
        programs::Programs,
        rack::Rack,
        topology::{Service, Topology},
    },
};

/// Less to copy for each run.
const SMALL_FILES: [&str; 2] = ["log.retain_mb=4", "disk.reserve_mb=0"];

/// A finished past.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Built {
    pub(super) image: Image,
    pub(super) inventory: Inventory,
    pub(super) retries: Retries,
}

/// The topology in which a past is built. Plans with the same shape share their past.
pub(super) fn shape(topology: &Topology) -> Topology {
    Topology {
        install: topology.install,
        nodes: topology.nodes,
        groups: Some(topology.first_groups()),
        placement: topology.placement,
        spares: topology.spares,
        services: topology.has(Service::Kafka).then_some(Service::Kafka).into_iter().collect(),
        set: CROWDED_MACHINE.into_iter().chain(SMALL_FILES).map(String::from).collect(),
        past_programs: topology.past_programs.clone(),
        ..Topology::default()
    }
}

/// Builds a past in `dir`, at the addresses of a rack that has no machines yet.
pub(super) async fn run(shape: &Topology, rack: &Rack, dir: &Path) -> Result<Built> {
    let programs = Programs {
        planted: None,
        folder: shape.past_programs.clone(),
        environment: clock::days_ago(dir, DAYS_OFF)?,
    };
    let recorder = Recorder::new(dir, "past", 0)?;
    let rack = rack.at_same_addresses(programs);
    let world = World::new(shape.clone(), rack, dir.to_owned(), recorder, Seed::new(0));
    let built = live(&world).await;
    world.machines().iter().for_each(|machine| machine.switch_off());
    built
}

async fn live(world: &World) -> Result<Built> {
    world.start(0, Settings::default().sections, None).await?;
    world.recorder.fault("past: the cluster is installed");
    let site = world.site(0);
    let client = site.client()?.with_timeout(TIMEOUT);
    let (logs, tables, abandoned, retries) = tokio::try_join!(
        logs::write(&client),
        tables::write(&client),
        abandoned::write(world, &client),
        queue::write(&client),
    )?;
    world.recorder.fault("past: the data is written");
    let mut inventory = Inventory::default();
    inventory.add(&client, [logs, tables, abandoned].concat()).await?;
    inventory.add_minimum(Part::Unfinished(queue::LOG.to_owned()), retries.waiting);
    for log in logs::limited() {
        inventory.add_minimum(Part::Length(log), logs::LIMIT_RECORDS);
    }
    Ok(Built { image: site.shut_down().await?, inventory, retries })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_site_and_its_gateways_determine_the_shape() {
        let alone = Topology { groups: Some(2), ..Topology::default() };
        let copied =
            Topology { sites: 2, services: vec![Service::Archiver], ..Topology::default() };
        assert_eq!(shape(&alone), shape(&copied));
        for other in [
            Topology { services: vec![Service::Kafka], ..alone.clone() },
            Topology { past_programs: Some("released".into()), ..alone.clone() },
            Topology { placement: true, ..alone.clone() },
        ] {
            assert_ne!(shape(&alone), shape(&other));
        }
    }
}
