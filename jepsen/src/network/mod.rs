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

mod caller;
pub(crate) mod firewall;
pub mod lab;
mod link;
mod proxy;

use std::{collections::BTreeMap, fmt, net::SocketAddr, sync::Arc};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::Node;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::hosts::Fleet;

pub use lab::Lab;
use link::Link;
pub use link::{Condition, Gate, Traffic};

/// The side that opens connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Caller {
    /// A node under test.
    Node(Node),
    /// All others, which are the clients of the run.
    Clients,
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "n{node}"),
            Self::Clients => f.write_str("clients"),
        }
    }
}

/// The links of a cluster.
#[derive(Debug)]
pub struct Network {
    nodes: Vec<Node>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// Dropping `_proxies` ends the proxies.
    Proxies {
        shared: Arc<Shared>,
        _proxies: JoinSet<()>,
    },
    Lab(Arc<Lab>),
    Fleet(Arc<Fleet>),
}

#[derive(Debug)]
struct Shared {
    links: BTreeMap<(Caller, Node), Arc<Link>>,
    pids: Mutex<BTreeMap<Node, u32>>,
}

impl Network {
    /// Starts proxies in the current tokio runtime. Each service is a node, the address of its proxy, and
    /// its own address.
    ///
    /// # Errors
    /// An address is in use.
    pub fn start(nodes: &[Node], services: &[(Node, SocketAddr, SocketAddr)]) -> Result<Self> {
        let links = links(nodes).map(|link| (link, Arc::new(Link::default()))).collect();
        let shared = Arc::new(Shared { links, pids: Mutex::default() });
        let mut proxies = JoinSet::new();
        for (node, from, to) in services {
            let listener = std::net::TcpListener::bind(from)?;
            listener.set_nonblocking(true)?;
            let listener = tokio::net::TcpListener::from_std(listener)?;
            proxies.spawn(proxy::run(listener, *node, *to, shared.clone()));
        }
        Ok(Self { nodes: nodes.to_vec(), kind: Kind::Proxies { shared, _proxies: proxies } })
    }

    /// The links of a lab, which no other cluster may use at the same time.
    ///
    /// # Errors
    /// It is too small, or its links can't be healed.
    pub fn in_lab(nodes: &[Node], lab: Arc<Lab>) -> Result<Self> {
        ensure!(nodes.len() <= lab.capacity(), "the lab can hold at most {} nodes", lab.capacity());
        lab.set(None)?;
        Ok(Self { nodes: nodes.to_vec(), kind: Kind::Lab(lab) })
    }

    /// The links between the user's hosts, which no other cluster may use at the same time.
    ///
    /// # Errors
    /// There are too few hosts, or their links can't be healed.
    pub fn in_fleet(nodes: &[Node], fleet: Arc<Fleet>) -> Result<Self> {
        ensure!(nodes.len() <= fleet.capacity(), "there are {} hosts", fleet.capacity());
        fleet.begin()?;
        Ok(Self { nodes: nodes.to_vec(), kind: Kind::Fleet(fleet) })
    }

    /// Sets the process of a node, after each start.
    pub fn set_pid(&self, node: Node, pid: u32) {
        if let Kind::Proxies { shared, .. } = &self.kind {
            shared.pids.lock().insert(node, pid);
        }
    }

    /// Changes these links.
    ///
    /// # Errors
    /// The packet filter refuses.
    ///
    /// # Panics
    /// There is no such link: a node does not call itself.
    pub fn set(&self, changed: &[(Caller, Node)], condition: &Condition) -> Result<()> {
        match &self.kind {
            Kind::Proxies { shared, .. } => {
                changed.iter().for_each(|link| shared.links[link].set(condition.clone()));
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
                shared.links.values().for_each(|link| link.set(Condition::default()));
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
    ///
    /// # Panics
    /// There is no such link.
    pub fn traffic(&self, links: &[(Caller, Node)]) -> Result<Vec<Traffic>> {
        match &self.kind {
            Kind::Proxies { shared, .. } => {
                Ok(links.iter().map(|link| shared.links[link].traffic()).collect())
            }
            Kind::Lab(lab) => lab.traffic(links),
            Kind::Fleet(fleet) => fleet.traffic(links),
        }
    }

    /// All callers of a node.
    #[must_use]
    pub fn callers_of(&self, to: Node) -> Vec<Caller> {
        links(&self.nodes).filter(|link| link.1 == to).map(|link| link.0).collect()
    }
}

/// All links: to every node from all others and from the clients.
fn links(nodes: &[Node]) -> impl Iterator<Item = (Caller, Node)> {
    nodes.iter().flat_map(move |to| {
        let callers = nodes.iter().filter(move |from| *from != to).map(|from| Caller::Node(*from));
        callers.chain([Caller::Clients]).map(move |from| (from, *to))
    })
}

impl Shared {
    fn link(&self, from: Caller, to: Node) -> Option<Arc<Link>> {
        self.links.get(&(from, to)).cloned()
    }

    fn pids(&self) -> BTreeMap<Node, u32> {
        self.pids.lock().clone()
    }
}
