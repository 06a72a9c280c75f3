//! Hands out the machines of a run, with their addresses and their equipment.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Range,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::Node;
use quorate_local::Ports;

use super::{
    clock::Calendar,
    needs::Need,
    network::{Lab, Network, hosts::Fleet, lab::CLIENT_PORT},
    programs::Programs,
};

/// The most machines that exist at a time.
pub const MACHINES: u8 = 40;

/// The distance between the ports of a machine, which is the one that `init` uses.
const PORTS_APART: u16 = 100;

/// Behind a proxy, a program listens this far above the port at which it is called.
const BEHIND_PROXY: u16 = 50;

const _: () = assert!((MACHINES as u16) < BEHIND_PROXY);

/// The network between machines.
#[derive(Clone, Debug, Default)]
pub enum Between {
    /// Loopback, without faults.
    #[default]
    Nothing,
    /// Proxies on loopback that can cut links.
    Proxies,
    /// Network namespaces whose links can be cut. The program must have entered the network.
    Lab(Arc<Lab>),
    /// The user's hosts, whose links can be cut.
    Fleet(Arc<Fleet>),
}

/// A port of a machine. A service that has clients uses the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Client,
    Peer,
    Http,
}

/// What all machines of a run share.
#[derive(Debug)]
pub struct Rack {
    pub between: Between,
    pub programs: Programs,
    pub calendar: Calendar,
    needs: BTreeSet<Need>,
    network: Option<Network>,
    ports: Arc<Ports>,
    taken: Mutex<BTreeSet<u64>>,
}

impl Rack {
    /// Machines of this rack get the equipment for these needs.
    pub fn new(between: Between, programs: Programs, needs: BTreeSet<Need>) -> Result<Arc<Self>> {
        let network = match &between {
            Between::Nothing => None,
            Between::Proxies => Some(Network::of_proxies()),
            Between::Lab(lab) => Some(Network::in_lab(lab.clone())?),
            Between::Fleet(fleet) => Some(Network::in_fleet(fleet.clone())?),
        };
        let ports = Arc::new(Ports::reserve(2 * PORTS_APART + BEHIND_PROXY)?);
        Ok(Arc::new(Self {
            between,
            programs,
            calendar: Calendar::default(),
            needs,
            network,
            ports,
            taken: Mutex::default(),
        }))
    }

    /// A rack without faults, whose machines are called at the same addresses as those of this one.
    /// Only one of the two may have machines at a time.
    #[must_use]
    pub fn at_same_addresses(&self, programs: Programs) -> Arc<Self> {
        assert!(self.taken.lock().is_empty(), "the addresses of a rack are used once at a time");
        let between = match &self.between {
            Between::Proxies => Between::Nothing,
            between => between.clone(),
        };
        Arc::new(Self {
            between,
            programs,
            calendar: Calendar::default(),
            needs: BTreeSet::new(),
            network: None,
            ports: self.ports.clone(),
            taken: Mutex::default(),
        })
    }

    /// Whether anything in the run has this need.
    #[must_use]
    pub fn provides(&self, need: Need) -> bool {
        self.needs.contains(&need)
    }

    /// The links between machines.
    pub fn network(&self) -> Result<&Network> {
        self.network.as_ref().context("the run was started on a network that can't be cut")
    }

    /// The network of one machine. The user's hosts run the nodes, and further machines are processes
    /// next to the runner.
    #[must_use]
    pub fn around(&self, machine: Node) -> &Between {
        match &self.between {
            Between::Fleet(fleet) if machine.0 > fleet.capacity() as u64 => &Between::Nothing,
            between => between,
        }
    }

    /// Reserves consecutive numbers for machines.
    pub(super) fn reserve(&self, count: usize) -> Result<Range<u64>> {
        let capacity = match &self.between {
            Between::Lab(lab) => lab.capacity(),
            Between::Nothing | Between::Proxies | Between::Fleet(_) => MACHINES.into(),
        } as u64;
        let mut taken = self.taken.lock();
        let mut ranges = (1..=capacity).map(|first| first..first + count as u64);
        let free = ranges
            .find(|range| range.end <= capacity + 1 && taken.range(range.clone()).next().is_none())
            .with_context(|| format!("a run can have at most {capacity} machines at a time"))?;
        taken.extend(free.clone());
        Ok(free)
    }

    /// Lets later machines have these numbers.
    pub(super) fn release(&self, numbers: &Range<u64>) {
        self.taken.lock().retain(|number| !numbers.contains(number));
    }

    /// The address at which others call a machine. Faults of the network apply to it.
    #[must_use]
    pub fn advertised(&self, machine: Node, port: Port) -> SocketAddr {
        let above = port as u16 * PORTS_APART;
        match self.around(machine) {
            Between::Lab(lab) => lab.of_node(machine, CLIENT_PORT + above),
            Between::Fleet(fleet) => fleet.of_node(machine, port as u16),
            Between::Nothing | Between::Proxies => {
                (Ipv4Addr::LOCALHOST, self.ports.first() + machine.0 as u16 + above).into()
            }
        }
    }

    /// The address on which the program of a machine listens.
    #[must_use]
    pub fn listening(&self, machine: Node, port: Port) -> SocketAddr {
        let mut address = self.advertised(machine, port);
        if matches!(self.between, Between::Proxies) && port != Port::Http {
            address.set_port(address.port() + BEHIND_PROXY);
        }
        address
    }

    /// The client address for the runner's own requests, which no fault affects.
    pub(super) fn observed(&self, machine: Node) -> SocketAddr {
        match &self.between {
            Between::Fleet(fleet) => fleet.observed(machine),
            _ => self.listening(machine, Port::Client),
        }
    }

    /// The source address of those requests, if it matters.
    pub(super) fn observer(&self) -> Option<IpAddr> {
        match &self.between {
            Between::Lab(lab) => Some(lab.observer()),
            _ => None,
        }
    }

    /// Starts the proxies of a machine, if the network has proxies and they don't run yet.
    pub(super) fn plug_in(&self, machine: Node) -> Result<()> {
        let Some(network) = &self.network else { return Ok(()) };
        for port in [Port::Client, Port::Peer] {
            network.expose(
                machine,
                port,
                self.advertised(machine, port),
                self.listening(machine, port),
            )?;
        }
        Ok(())
    }

    /// Frees the advertised ports of a machine, because `init` and `join` check that they are.
    pub(super) async fn unplug(&self, machine: Node) {
        let Some(network) = &self.network else { return };
        for port in [Port::Client, Port::Peer] {
            network.withdraw(self.advertised(machine, port)).await;
        }
    }

    /// Tells the network on which machine a process runs.
    pub(super) fn locate(&self, pid: u32, machine: Node) {
        if let Some(network) = &self.network {
            network.set_pid(machine, pid);
        }
    }
}
