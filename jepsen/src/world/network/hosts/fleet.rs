//! All hosts of a cluster.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::Node;

use super::{
    Host, HostError, HostErrors, Request, Sockets, Why, hash, keeper::Heart, own_address, reach,
    rules,
};
use crate::world::network::{
    Caller, Condition, Traffic,
    firewall::{self, Hosts, Set},
};

const NODE: &str = include_str!("node.sh");

/// The user's hosts, in the order of their nodes' ids. When this is dropped, nodes and packet filters on
/// them end.
#[derive(Debug)]
pub struct Fleet {
    // Dropped in this order: heartbeats, keepers and connections, sockets.
    _heart: Heart,
    pub(super) hosts: Vec<Host>,
    _sockets: Sockets,
    port: u16,
    /// The addresses from which clients call, as seen here and on the hosts.
    clients: Vec<Ipv4Addr>,
    links: Mutex<BTreeMap<Hosts, Condition>>,
    hashes: Mutex<BTreeMap<PathBuf, String>>,
}

impl Fleet {
    /// Connects to hosts, checks them, and starts a keeper on each. The calling thread must outlive all use
    /// of them.
    ///
    /// # Errors
    /// Some can't be used: see [`HostErrors`].
    pub fn connect(request: &Request) -> Result<Self> {
        let sockets = Sockets::make().context("a folder for ssh's sockets")?;
        let hosts = super::hosts(request, &sockets.0)?;
        let heart = Heart::start(hosts.iter().map(|host| host.keeper.clone()).collect());
        let seen = hosts.iter().flat_map(|host| [own_address(host.address), host.survey.from()]);
        let mut clients: Vec<_> = seen.flatten().collect();
        clients.sort_unstable();
        clients.dedup();
        let mut fleet = Self {
            _heart: heart,
            hosts,
            _sockets: sockets,
            port: request.port,
            clients,
            links: Mutex::default(),
            hashes: Mutex::default(),
        };
        // The address of a jump host is not a client's.
        let nodes = fleet.addresses();
        fleet.clients.retain(|client| !nodes.contains(client));
        fleet.set_up().map_err(|HostError { host, why }| HostError {
            host,
            why: match why {
                Why::Failed { message, .. } => Why::OldFilter(message),
                why => why,
            },
        })?;
        Ok(fleet)
    }

    /// The number of hosts.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.hosts.len()
    }

    /// A short description of each host.
    #[must_use]
    pub fn described(&self) -> Vec<(String, String)> {
        let describe = |host: &Host| {
            let message = |key| host.survey.get(key);
            let root = if message("root") == "sudo" { "by sudo" } else { "root" };
            let (machine, nft, on) = (message("machine"), message("nft"), message("on"));
            let what = format!("{}, {machine}, {root}, {nft}, {} on {on}", host.address, host.base);
            (host.name.clone(), what)
        };
        self.hosts.iter().map(describe).collect()
    }

    fn host(&self, node: Node) -> &Host {
        &self.hosts[node.0 as usize - 1]
    }

    fn addresses(&self) -> Vec<Ipv4Addr> {
        self.hosts.iter().map(|host| host.address).collect()
    }

    /// One of the three ports of a node: for clients, for nodes, for HTTP.
    ///
    /// # Panics
    /// There is no such node.
    #[must_use]
    pub fn of_node(&self, node: Node, which: u16) -> SocketAddr {
        (self.host(node).address, self.port + which).into()
    }

    /// The address for the runner's own requests to a node, which no fault affects.
    ///
    /// # Panics
    /// There is no such node.
    #[must_use]
    pub fn observed(&self, node: Node) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.host(node).observed).into()
    }

    /// The data folder of a node on its host.
    ///
    /// # Panics
    /// There is no such node.
    #[must_use]
    pub fn data_dir(&self, node: Node) -> PathBuf {
        format!("{}/run/data", self.host(node).base).into()
    }

    /// Installs a program on every host. Returns its name there, which is its hash.
    ///
    /// # Errors
    /// It can't be run on a host.
    pub fn install(&self, program: &Path) -> Result<String> {
        let mut hashes = self.hashes.lock();
        if let Some(hash) = hashes.get(program) {
            return Ok(hash.clone());
        }
        let hash = hash(program)?;
        let mut errors = Vec::new();
        for host in &self.hosts {
            if let Err(why) = host.install(program, &hash) {
                errors.push(HostError { host: host.name.clone(), why });
            }
        }
        ensure!(errors.is_empty(), HostErrors(errors));
        // Hosts keep only one program.
        *hashes = BTreeMap::from([(program.to_owned(), hash.clone())]);
        Ok(hash)
    }

    /// Prepares the hosts for a run: empties folders and heals links.
    ///
    /// # Errors
    /// A host failed to.
    pub fn begin(&self) -> Result<()> {
        self.same("emptying its folder", "begin")?;
        self.set(None)
    }

    /// The command that runs a node. It reads the configuration from standard input, and ends with the node.
    ///
    /// # Panics
    /// There is no such node.
    #[must_use]
    pub fn node(&self, node: Node, program: &str, env: &[(String, String)]) -> Command {
        let host = self.host(node);
        let env: Vec<_> = env.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let words = ["sh", "-c", NODE, "quorate-jepsen-node", &host.base, program];
        host.ssh
            .command(&words.into_iter().chain(env.iter().map(String::as_str)).collect::<Vec<_>>())
    }

    /// Sends a signal to the processes of nodes. Waits for a process that is being started.
    ///
    /// # Errors
    /// No process runs, or the host is gone.
    pub fn signal(&self, nodes: &[Node], signal: i32) -> Result<()> {
        let name = match signal {
            libc::SIGKILL => "KILL",
            libc::SIGTERM => "TERM",
            libc::SIGSTOP => "STOP",
            libc::SIGCONT => "CONT",
            other => anyhow::bail!("no name for signal {other}"),
        };
        let line = format!("signal {name}");
        let hosts = nodes.iter().map(|node| (self.host(*node), line.clone())).collect();
        Ok(at_once("signalling the node", hosts).map(drop)?)
    }

    /// The state of a node's process: see `State` in proc(5).
    ///
    /// # Errors
    /// No process runs, or the host is gone.
    pub fn state(&self, node: Node) -> Result<String> {
        let host = self.host(node);
        Ok(host
            .keeper
            .ask("reading the state of the node", "state")
            .map_err(|why| host.error(why))?)
    }

    /// Waits until every node is reachable from all others and from this machine.
    ///
    /// # Errors
    /// One is not.
    pub fn reachable(&self, nodes: usize) -> Result<(), HostError> {
        reach::all(&self.hosts[..nodes.min(self.hosts.len())], self.port)
    }

    /// Tries all ways to cut links on running nodes. Returns what worked.
    ///
    /// # Errors
    /// What did not work.
    pub fn try_cuts(&self) -> Result<Vec<(&'static str, String)>> {
        reach::try_cuts(self)
    }

    /// Removes the data of all nodes.
    ///
    /// # Errors
    /// A host failed to.
    pub fn remove_data(&self) -> Result<()> {
        self.same("removing data", "remove")
    }

    /// Keeps the data of all nodes on their hosts. Returns the path on each host, or the error.
    #[must_use]
    pub fn keep_data(&self, name: &str) -> Vec<Result<String, HostError>> {
        let line = format!("aside kept-{name}");
        let keep = |host: &Host| match host.keeper.ask("keeping data", &line) {
            Ok(_) => Ok(format!("{}:{}/kept-{name}", host.name, host.base)),
            Err(why) => Err(host.error(why)),
        };
        self.hosts.iter().map(keep).collect()
    }

    fn same(&self, what: &'static str, line: &str) -> Result<()> {
        let all = self.hosts.iter().map(|host| (host, line.to_owned())).collect();
        Ok(at_once(what, all).map(drop)?)
    }

    fn callers(&self, caller: Caller) -> Vec<Ipv4Addr> {
        match caller {
            Caller::Node(node) => vec![self.host(node).address],
            Caller::Clients => self.clients.clone(),
        }
    }

    fn hosts_of(&self, link: &(Caller, Node)) -> Vec<Hosts> {
        let to = self.host(link.1).address;
        self.callers(link.0).into_iter().map(|from| (from, to)).collect()
    }

    /// Creates the empty table of the packet filter on each host.
    fn set_up(&self) -> Result<(), HostError> {
        let ports = format!("{{ {}, {} }}", self.port, self.port + 1);
        let line = format!("rules {}", rules::table(&ports));
        at_once("setting up rules", self.hosts.iter().map(|host| (host, line.clone())).collect())
            .map(drop)
    }

    /// Sets the condition of links; `None` heals all.
    ///
    /// # Errors
    /// A host failed to, or packet filters can't do it.
    pub fn set(&self, changed: Option<(&[(Caller, Node)], &Condition)>) -> Result<()> {
        let mut links = self.links.lock();
        match changed {
            None => links.clear(),
            Some((changed, condition)) => {
                for hosts in changed.iter().flat_map(|link| self.hosts_of(link)) {
                    links.insert(hosts, condition.clone());
                }
            }
        }
        let elements = firewall::elements(&links);
        ensure!(
            !elements.keys().any(|(set, _)| *set == Set::Slow),
            "the packet filters of hosts can't slow links down"
        );
        let nodes = self.addresses();
        let rules = |host: &Host| rules::commands(&elements, host.address, &nodes);
        let all = self.hosts.iter().map(|host| (host, format!("rules {}", rules(host)))).collect();
        Ok(at_once("changing its rules", all).map(drop)?)
    }

    /// The effect of the conditions of these links since links were last changed.
    ///
    /// # Errors
    /// A host does not answer.
    pub fn traffic(&self, links: &[(Caller, Node)]) -> Result<Vec<Traffic>> {
        let all = self.hosts.iter().map(|host| (host, "counters".to_owned())).collect();
        let mut counted: BTreeMap<(Set, Hosts), u64> = BTreeMap::new();
        for message in at_once("reading counters", all)? {
            for (element, packets) in firewall::counted(&message)? {
                *counted.entry(element).or_default() += packets;
            }
        }
        let packets = |set, hosts| counted.get(&(set, hosts)).copied().unwrap_or_default();
        let of_link = |link: &(Caller, Node)| {
            let mut traffic = Traffic::default();
            for (from, to) in self.hosts_of(link) {
                traffic.held_calls +=
                    packets(Set::Calls, (from, to)) + packets(Set::Apart, (from, to));
                traffic.held_replies += packets(Set::Replies, (to, from));
                traffic.reset += packets(Set::Refused, (from, to));
            }
            traffic
        };
        Ok(links.iter().map(of_link).collect())
    }
}

impl Host {
    fn error(&self, why: Why) -> HostError {
        HostError { host: self.name.clone(), why }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // The keeper cleans up while it is connected.
        self.keeper.talk().end();
    }
}

/// Sends a line to each of these hosts, then waits for all answers.
fn at_once(what: &'static str, all: Vec<(&Host, String)>) -> Result<Vec<String>, HostError> {
    let mut talks: Vec<_> = all.iter().map(|(host, _)| host.keeper.talk()).collect();
    let mut first = None;
    let mut answers = Vec::new();
    let mut message = Vec::new();
    for (talk, (host, line)) in talks.iter_mut().zip(&all) {
        message.push(talk.say(line).map_err(|why| host.error(why)));
    }
    // Each host that got the line answers, even if others failed.
    for ((talk, (host, _)), message) in talks.iter_mut().zip(&all).zip(message) {
        match message.and_then(|()| talk.answer(what).map_err(|why| host.error(why))) {
            Ok(answer) => answers.push(answer),
            Err(error) => first = first.or(Some(error)),
        }
    }
    match first {
        None => Ok(answers),
        Some(error) => Err(error),
    }
}
