//! Everything that a run has: sites, services, their machines, and the network between them.
//!
//! - [`topology`], [`needs`]: which of it a plan asks for.
//! - [`rack`], [`machine`]: machines, each with a [`disk`], a [`clock`] and one of the [`programs`].
//! - [`network`]: links between machines that can be cut, each direction separately.
//! - [`cluster`]: the nodes of one site, and its operator's [`commands`], also in the [`background`].
//! - [`archive`]: the archivers, and their stores.
//! - [`mirror`]: the links between the sites.
//! - [`kafka`]: the gateways of each site.
//! - [`node_api`], [`endpoints`]: how the runner and the clients reach nodes.
//!
//! The driver owns the [`World`]. A fault and an operation use it at the same time, so all of its
//! methods take `&self`.

pub mod archive;
pub mod background;
pub mod clock;
pub mod cluster;
pub mod commands;
pub mod disk;
pub mod endpoints;
pub mod issuer;
pub mod kafka;
pub mod machine;
pub mod mirror;
pub mod needs;
pub mod network;
pub mod node_api;
pub mod preload;
pub mod programs;
pub mod rack;
mod start;
pub mod threads;
pub mod topology;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_jepsen_core::{ids::Node, seed::Seed};

pub use self::start::CROWDED_MACHINE;
use self::{
    cluster::{Cluster, Settings},
    issuer::Issuer,
    machine::Machine,
    rack::Rack,
    topology::{Service, Topology},
};
use crate::record::Recorder;

/// The sites and services of a run.
#[derive(Debug)]
pub struct World {
    pub topology: Topology,
    pub rack: Arc<Rack>,
    /// The folder of the run.
    pub dir: PathBuf,
    pub recorder: Recorder,
    pub seed: Seed,
    /// Nodes accept its JWTs if the run has [`needs::Need::Issuer`].
    pub issuer: Issuer,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    sites: Vec<Arc<Cluster>>,
    archives: Vec<Arc<archive::Archive>>,
    source: usize,
    others: Vec<Other>,
    /// By the number of their site.
    gateways: BTreeMap<usize, kafka::Gateways>,
    /// How many of those were ever added.
    added: usize,
    expected_alarms: Vec<&'static str>,
}

/// A machine without a node.
#[derive(Debug)]
struct Other {
    service: Option<Service>,
    machine: Arc<Machine>,
}

impl World {
    /// A world without machines. [`World::start`] fills it.
    #[must_use]
    pub fn new(
        topology: Topology,
        rack: Arc<Rack>,
        dir: PathBuf,
        recorder: Recorder,
        seed: Seed,
    ) -> Arc<Self> {
        let issuer = Issuer::new(&dir);
        Arc::new(Self { topology, rack, dir, recorder, seed, issuer, state: Mutex::default() })
    }

    /// The site with this number. Those of the topology come first.
    #[must_use]
    pub fn site(&self, number: usize) -> Arc<Cluster> {
        self.state.lock().sites[number].clone()
    }

    /// The sites that are not retired, with their numbers.
    #[must_use]
    pub fn sites(&self) -> Vec<(usize, Arc<Cluster>)> {
        let all = self.state.lock().sites.clone();
        all.into_iter().enumerate().filter(|(_, site)| !site.is_retired()).collect()
    }

    /// The number of the site that accepts appends.
    #[must_use]
    pub fn source(&self) -> usize {
        self.state.lock().source
    }

    /// Records that another site accepts appends.
    pub fn set_source(&self, number: usize) {
        self.state.lock().source = number;
    }

    /// Installs one more site, and returns its number. [`Cluster::remove_data`] retires it.
    pub async fn add_site(&self, mut settings: Settings) -> Result<usize> {
        let number = {
            let mut state = self.state.lock();
            let number = state.sites.len();
            settings
                .set
                .extend(state.archives.get(number).iter().flat_map(|own| own.store.settings()));
            let name = format!("site{number}");
            let dir = if number == 0 { self.dir.clone() } else { self.dir.join(&name) };
            let site = Cluster::in_rack(self.rack.clone(), dir, settings, self.seed.fork(&name))?;
            site.keep();
            state.sites.push(Arc::new(site));
            number
        };
        self.site(number).install().await.with_context(|| format!("installing site {number}"))?;
        Ok(number)
    }

    /// Adds a machine for a service. Without a service, it is an operator's, and no fault chooses it.
    pub fn add_machine(&self, service: Option<Service>) -> Result<Arc<Machine>> {
        let mut state = self.state.lock();
        state.added += 1;
        let name = format!("{}{}", service.map_or("desk", Service::name), state.added);
        let number = Node(self.rack.reserve(1)?.start);
        let machine = Machine::new(&self.rack, number, &self.dir, name, false)?;
        state.others.push(Other { service, machine: machine.clone() });
        Ok(machine)
    }

    /// Ends a machine from [`World::add_machine`]. Its log stays.
    pub fn remove_machine(&self, machine: &Machine) {
        let is_service =
            |other: &Other| other.machine.number == machine.number && other.service.is_some();
        // The nodes report a service that is killed for an hour.
        let raises_alarm = self.state.lock().others.iter().any(is_service);
        if raises_alarm {
            self.expect_alarm(quorate_proto::alarms::SERVICE_FAILING);
        }
        machine.scrap();
        self.state.lock().others.retain(|other| other.machine.number != machine.number);
        self.rack.release(&(machine.number.0..machine.number.0 + 1));
    }

    /// The machines of a service.
    #[must_use]
    pub fn machines_of(&self, service: Service) -> Vec<Arc<Machine>> {
        let state = self.state.lock();
        let own = state.others.iter().filter(|other| other.service == Some(service));
        own.map(|other| other.machine.clone()).collect()
    }

    /// All machines without a node.
    #[must_use]
    pub fn other_machines(&self) -> Vec<Arc<Machine>> {
        self.state.lock().others.iter().map(|other| other.machine.clone()).collect()
    }

    /// All machines.
    #[must_use]
    pub fn machines(&self) -> Vec<Arc<Machine>> {
        let nodes = self.sites().into_iter().flat_map(|(_, site)| site.machines());
        nodes.chain(self.other_machines()).collect()
    }

    /// Records that the cause of an alarm stays until the end of the run.
    pub fn expect_alarm(&self, name: &'static str) {
        self.state.lock().expected_alarms.push(name);
    }

    /// Whether the cause of this alarm stays.
    #[must_use]
    pub fn expects_alarm(&self, name: &str) -> bool {
        self.state.lock().expected_alarms.contains(&name)
    }

    /// Kills all programs, and removes their data. Logs and history stay.
    pub fn remove_data(&self) {
        self.other_machines().iter().for_each(|machine| machine.scrap());
        self.sites().iter().for_each(|(_, site)| site.remove_data());
        self.archives().iter().for_each(|archive| archive.store.remove_data());
    }
}
