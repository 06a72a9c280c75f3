//! Networks between nodes that can be cut. There are three, with the same faults:
//! - Proxies, without root: every address of a node is a proxy of this process, which finds out from the
//!   kernel which process has called.
//! - A [`Lab`]: every node has its own network namespace, and a router between them drops packets.
//! - A [`Fleet`]: the packet filters of the user's hosts drop packets.
//!
//! The two directions of a pair of nodes are two links, each with its own faults. *Calls* from one node to
//! another are cut separately from the *replies* to them.
//!
//! Held data is not lost: as after packet loss, TCP delivers it when the link is healed, unless the
//! connection was closed by then.

pub(crate) mod firewall;
pub mod hosts;
pub mod lab;
mod link;
mod proxy;

use std::{collections::BTreeMap, net::SocketAddr, path::Path, sync::Arc};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::Node;
use tokio::task::JoinSet;

use super::rack::Port;
use hosts::Fleet;
pub use lab::Lab;
use link::Link;
pub use link::{Caller, Condition, Gate, Traffic};

/// The links between the machines of a run.
#[derive(Debug)]
pub struct Network {
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Proxies {
        shared: Arc<Shared>,
        /// By the address on which each listens. Dropping one ends it.
        proxies: Mutex<BTreeMap<SocketAddr, JoinSet<()>>>,
    },
    Lab(Arc<Lab>),
    Fleet(Arc<Fleet>),
}

#[derive(Debug, Default)]
struct Shared {
    links: Mutex<BTreeMap<(Caller, Node), Arc<Link>>>,
    sockets: quorate_local::sockets::Sockets,
    /// The machine of each process.
    pids: Mutex<BTreeMap<u32, Node>>,
}

impl Network {
    /// A network of proxies, which [`Network::expose`] starts.
    #[must_use]
    pub fn of_proxies() -> Self {
        Self { kind: Kind::Proxies { shared: Arc::default(), proxies: Mutex::default() } }
    }

    /// The links of a lab, which no other run may use at the same time.
    pub fn in_lab(lab: Arc<Lab>) -> Result<Self> {
        lab.set(None)?;
        Ok(Self { kind: Kind::Lab(lab) })
    }

    /// The links between the user's hosts, which no other run may use at the same time.
    pub fn in_fleet(fleet: Arc<Fleet>) -> Result<Self> {
        fleet.begin()?;
        Ok(Self { kind: Kind::Fleet(fleet) })
    }

    /// In a network of proxies, starts the one from `from` to `to`, unless it runs.
    pub fn expose(&self, node: Node, port: Port, from: SocketAddr, to: SocketAddr) -> Result<()> {
        let Kind::Proxies { shared, proxies } = &self.kind else { return Ok(()) };
        let mut proxies = proxies.lock();
        let proxy = proxies.entry(from).or_default();
        if proxy.is_empty() {
            let listener = std::net::TcpListener::bind(from).with_context(|| from.to_string())?;
            listener.set_nonblocking(true)?;
            let listener = tokio::net::TcpListener::from_std(listener)?;
            proxy.spawn(proxy::run(listener, node, port, to, shared.clone()));
        }
        Ok(())
    }

    /// Ends the proxy at this address, if there is one.
    pub async fn withdraw(&self, address: SocketAddr) {
        let Kind::Proxies { proxies, .. } = &self.kind else { return };
        let proxy = proxies.lock().remove(&address);
        if let Some(mut proxy) = proxy {
            proxy.shutdown().await;
        }
    }

    /// Records that a process runs on a machine.
    pub fn set_pid(&self, node: Node, pid: u32) {
        if let Kind::Proxies { shared, .. } = &self.kind {
            let mut pids = shared.pids.lock();
            pids.retain(|pid, _| Path::new(&format!("/proc/{pid}")).exists());
            pids.insert(pid, node);
        }
    }

    /// Changes these links.
    ///
    /// # Errors
    /// The packet filter refuses.
    pub fn set(&self, changed: &[(Caller, Node)], condition: &Condition) -> Result<()> {
        match &self.kind {
            Kind::Proxies { shared, .. } => {
                changed.iter().for_each(|link| shared.link(link.0, link.1).set(condition));
                Ok(())
            }
            Kind::Lab(lab) => lab.set(Some((changed, condition))),
            Kind::Fleet(fleet) => fleet.set(Some((changed, condition))),
        }
    }

    /// Heals all links. Connections that were reset stay closed.
    ///
    /// # Errors
    /// The packet filter refuses.
    pub fn heal(&self) -> Result<()> {
        match &self.kind {
            Kind::Proxies { shared, .. } => {
                shared.links.lock().values().for_each(|link| link.set(&Condition::default()));
                Ok(())
            }
            Kind::Lab(lab) => lab.set(None),
            Kind::Fleet(fleet) => fleet.set(None),
        }
    }

    /// The effect of the conditions of these links: with proxies, since the start; otherwise since links
    /// were last changed.
    ///
    /// # Errors
    /// The counters can't be read.
    pub fn traffic(&self, links: &[(Caller, Node)]) -> Result<Vec<Traffic>> {
        match &self.kind {
            Kind::Proxies { shared, .. } => {
                Ok(links.iter().map(|link| shared.link(link.0, link.1).traffic()).collect())
            }
            Kind::Lab(lab) => lab.traffic(links),
            Kind::Fleet(fleet) => fleet.traffic(links),
        }
    }
}

impl Shared {
    fn link(&self, from: Caller, to: Node) -> Arc<Link> {
        self.links.lock().entry((from, to)).or_default().clone()
    }

    fn pids(&self) -> BTreeMap<u32, Node> {
        self.pids.lock().clone()
    }
}
