//! A network of hosts on one machine. Each host is a network namespace, and a router in another one drops,
//! refuses and slows packets. Needs root, `ip` and `nft`.
//!
//! It is a router and not a bridge, because on many kernels the packet filter of a bridge can't send a
//! reset. The machine's own network is neither used nor changed.
//!
//! The runner is a host, too, with two addresses. Faults affect calls of its clients, which come from the
//! first one, but not its own requests, which come from the second.

mod namespace;
pub mod probe;
mod slow;

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    process::Command,
    sync::OnceLock,
};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::Node;

use self::{namespace::Namespace, slow::SlowLane};
use super::{
    Caller, Condition, Traffic,
    firewall::{self, Hosts, Set},
    link::SMALL_MTU,
};

/// The port of every node for clients.
pub const CLIENT_PORT: u16 = 7101;
/// The port of every node for other nodes.
pub const PEER_PORT: u16 = 7201;

/// The router's table.
const TABLE: &str = "quorate";

/// The number of the runner's host. Nodes are numbered from 1.
const RUNNER: u8 = 100;

/// An address in 198.18.0.0/15, which is reserved for tests of networks.
const fn address(host: u8, last: u8) -> Ipv4Addr {
    Ipv4Addr::new(198, 18, host, last)
}

/// Hosts with a router between them. They exist as long as this value or a process in them.
#[derive(Debug)]
pub struct Lab {
    router: Namespace,
    runner: Namespace,
    hosts: Vec<Namespace>,
    links: Mutex<BTreeMap<Hosts, Condition>>,
    /// Opened when the first link is slowed down.
    slow: OnceLock<SlowLane>,
}

impl Lab {
    /// Builds a network with this many hosts for nodes.
    ///
    /// # Errors
    /// The user is not root, or a tool or a feature of the kernel is missing.
    pub fn build(hosts: u8) -> Result<Self> {
        ensure!(hosts < RUNNER, "a lab has at most {} hosts", RUNNER - 1);
        let lab = Self {
            router: Namespace::new()?,
            runner: Namespace::new()?,
            hosts: (0..hosts).map(|_| Namespace::new()).collect::<Result<_>>()?,
            links: Mutex::default(),
            slow: OnceLock::new(),
        };
        let forward = || std::fs::write("/proc/sys/net/ipv4/ip_forward", "1");
        lab.router.within(forward)?.context("enabling the router")?;
        lab.router.run("ip", &["-batch", "-"], &lab.cables())?;
        for (host, namespace) in lab.all() {
            let more = if host == RUNNER { vec![address(host, 3)] } else { Vec::new() };
            let mut text = "link set lo up\nlink set eth0 up\n".to_owned();
            // Calls come from the first address by default.
            for own in [vec![address(host, 2)], more].concat() {
                writeln!(text, "addr add {own}/29 dev eth0").expect("a String takes everything");
            }
            writeln!(text, "route add default via {}", address(host, 1))
                .expect("a String takes everything");
            namespace.run("ip", &["-batch", "-"], &text)?;
        }
        lab.router.run("nft", &["-f", "-"], &table())?;
        Ok(lab)
    }

    fn all(&self) -> impl Iterator<Item = (u8, &Namespace)> {
        (1..).zip(&self.hosts).chain([(RUNNER, &self.runner)])
    }

    /// A cable from the router to each host, and the router's addresses.
    fn cables(&self) -> String {
        let mut text = "link set lo up\n".to_owned();
        for (host, namespace) in self.all() {
            let (end, own) = (namespace.path(), address(host, 1));
            write!(
                text,
                "link add h{host} type veth peer name eth0 netns {end}\n\
                 addr add {own}/29 dev h{host}\nlink set h{host} up\n"
            )
            .expect("a String takes everything");
        }
        text
    }

    /// Moves this thread to the runner's host, with all threads that it starts afterwards. Must be called
    /// before there are other threads.
    ///
    /// # Errors
    /// The kernel refuses.
    pub fn enter(&self) -> Result<()> {
        self.runner.enter().context("entering the runner's network")
    }

    /// Makes a command run on the host of a node.
    ///
    /// # Panics
    /// There is no such host.
    pub fn hold(&self, node: Node, command: &mut Command) {
        self.hosts[node.0 as usize - 1].hold(command);
    }

    /// The number of hosts for nodes.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.hosts.len()
    }

    /// The address of a port of a node.
    ///
    /// # Panics
    /// There is no such node.
    #[must_use]
    pub fn of_node(&self, node: Node, port: u16) -> SocketAddr {
        assert!((1..=self.hosts.len() as u64).contains(&node.0), "the lab has no host n{node}");
        (Self::host(Caller::Node(node)), port).into()
    }

    /// The source address of the runner's own requests, which no fault affects.
    #[must_use]
    pub fn observer(&self) -> IpAddr {
        address(RUNNER, 3).into()
    }

    fn host(caller: Caller) -> Ipv4Addr {
        match caller {
            Caller::Node(node) => address(node.0 as u8, 2),
            Caller::Clients => address(RUNNER, 2),
        }
    }

    /// Prepares slow links, which not every kernel supports.
    ///
    /// # Errors
    /// This kernel doesn't.
    pub fn open_slow_lane(&self) -> Result<()> {
        if self.slow.get().is_none() {
            let lane = SlowLane::open(&self.router)?;
            self.slow.get_or_init(|| lane);
        }
        Ok(())
    }

    /// Sets the condition of links in one step; `None` heals all.
    pub(super) fn set(&self, changed: Option<(&[(Caller, Node)], &Condition)>) -> Result<()> {
        let mut links = self.links.lock();
        match changed {
            None => links.clear(),
            Some((changed, condition)) => {
                for (from, to) in changed {
                    let hosts = (Self::host(*from), Self::host(Caller::Node(*to)));
                    links.insert(hosts, condition.clone());
                }
            }
        }
        let elements = firewall::elements(&links);
        if elements.keys().any(|(set, _)| *set == Set::Slow) {
            self.open_slow_lane()?;
        }
        if let Some(lane) = self.slow.get() {
            let slow = |c: &Condition| c.bytes_per_s > 0 || !(c.delay + c.jitter).is_zero();
            let slow = links.iter().filter(|(_, condition)| slow(condition));
            lane.set(slow.map(|(hosts, condition)| (*hosts, condition.clone())).collect());
        }
        self.router.run("nft", &["-f", "-"], &firewall::commands(TABLE, &elements))?;
        Ok(())
    }

    /// The effect of the conditions of these links since links were last changed.
    pub(super) fn traffic(&self, links: &[(Caller, Node)]) -> Result<Vec<Traffic>> {
        let message = self.router.run("nft", &["-j", "list", "table", "inet", TABLE], "")?;
        let counted = firewall::counted(&message)?;
        let packets = |set, hosts| counted.get(&(set, hosts)).copied().unwrap_or_default();
        let of_link = |(from, to): &(Caller, Node)| -> Result<Traffic> {
            let link = (Self::host(*from), Self::host(Caller::Node(*to)));
            let delayed = self.slow.get().map(|lane| lane.delayed(link)).transpose()?;
            Ok(Traffic {
                passed: 0,
                held_calls: packets(Set::Calls, link) + packets(Set::Apart, link),
                held_replies: packets(Set::Replies, (link.1, link.0)),
                held_large: packets(Set::Large, link),
                delayed: delayed.unwrap_or_default(),
                reset: packets(Set::Refused, link),
            })
        };
        links.iter().map(of_link).collect()
    }
}

/// The router's rules. With empty sets, they have no effect.
fn table() -> String {
    let ports = format!("{{ {CLIENT_PORT}, {PEER_PORT} }}");
    // The slow lane's rule has priority 0, so it comes after these.
    let chain = format!(
        "chain forward {{ type filter hook forward priority -10; policy accept;\n\
         tcp dport {CLIENT_PORT} ip saddr . ip daddr @client_open accept\n\
         tcp sport {CLIENT_PORT} ip daddr . ip saddr @client_open accept\n\
         tcp dport {PEER_PORT} ip saddr . ip daddr @peer_open accept\n\
         tcp sport {PEER_PORT} ip daddr . ip saddr @peer_open accept\n\
         meta length > {SMALL_MTU} ip saddr . ip daddr @large drop\n\
         ip saddr . ip daddr @apart drop\n{}\
         ip saddr . ip daddr @slow meta mark set {}\n}}\n",
        firewall::one_way(&ports),
        firewall::SLOW_MARK,
    );
    firewall::table(TABLE, &chain)
}

#[cfg(test)]
mod tests;
