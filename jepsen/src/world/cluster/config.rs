//! The settings of a cluster, and the configuration of its nodes.

use std::{net::SocketAddr, path::PathBuf};

use anyhow::Result;
use quorate_jepsen_core::ids::Node;
use quorate_local::{Builder, Membership, config};

use super::{Cluster, Image};
use crate::world::{
    programs::Program,
    rack::{Between, Port},
    topology::Install,
};

/// The voters of a placed group. Each is in a zone of its own.
pub const REPLICAS: usize = 3;

/// The exit code of a node that was removed.
pub const REMOVED: i32 = 78;

/// The names of the zones, if a cluster has any.
pub const ZONES: [&str; REPLICAS] = ["a", "b", "c"];

/// The settings of a cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    pub install: Install,
    /// The number of nodes.
    pub nodes: usize,
    /// How many nodes can join while it runs, each on a new machine.
    pub newcomers: usize,
    /// The number of Raft groups that it begins with.
    pub groups: u32,
    /// Whether placement is enabled when it is installed.
    pub placement: bool,
    pub has_zones: bool,
    /// More sections of configuration files, as TOML: `[log]`, `[state]`, `[limits]`, `[raft]`.
    pub sections: String,
    /// Settings for the command line of all nodes, as `KEY=VALUE`. The last one of a key counts.
    pub set: Vec<String>,
    /// The data that it begins with, instead of empty disks.
    pub image: Option<Image>,
}

impl Default for Settings {
    fn default() -> Self {
        // Small segments and tables, so that rolling, recycling and flushing happen in a short run.
        let sections = "[log]\nsegment_mb = 16\ncache_mb = 16\n\n[state]\nmemtable_mb = 8\n\
                        block_cache_mb = 16\n";
        Self {
            install: Install::Files,
            nodes: 3,
            newcomers: 0,
            groups: 1,
            placement: false,
            has_zones: false,
            sections: sections.to_owned(),
            set: Vec::new(),
            image: None,
        }
    }
}

impl Settings {
    /// The value of a numeric setting such as `log.cache_mb`, unless the nodes have its default.
    #[must_use]
    pub fn number(&self, key: &str) -> Option<u64> {
        let value_of = |name: &str, line: &str| {
            let (_, value) = line.split_once('=').filter(|(own, _)| own.trim() == name)?;
            value.trim().parse().ok()
        };
        let from_file = || {
            let (section, name) = key.split_once('.')?;
            let (_, rest) = self.sections.split_once(&format!("[{section}]"))?;
            let mut lines = rest.lines().take_while(|line| !line.starts_with('['));
            // `init` and `join` write their own files.
            lines.find_map(|line| value_of(name, line)).filter(|_| self.install == Install::Files)
        };
        self.set.iter().rev().find_map(|setting| value_of(key, setting)).or_else(from_file)
    }

    pub(super) fn url(&self, address: SocketAddr) -> String {
        let scheme = if self.install == Install::Secured { "https" } else { "http" };
        format!("{scheme}://{address}")
    }
}

impl Cluster {
    /// The zone of a machine, if the cluster has zones.
    #[must_use]
    pub fn zone(&self, node: Node) -> Option<&'static str> {
        let place = (node.0 - self.numbers.start) as usize;
        let chosen = self.state.lock().zones.get(&node).copied();
        self.settings.has_zones.then_some(chosen.unwrap_or(ZONES[place % ZONES.len()]))
    }

    /// A node's configuration file.
    #[must_use]
    pub fn config_path(&self, node: Node) -> PathBuf {
        match self.settings.install {
            Install::Files => self.dir.join(format!("node{node}.toml")),
            Install::Secured => self.machine(node).dir().join("node.toml"),
        }
    }

    /// Gives a machine its node's command, and its configuration unless `init` or `join` writes it.
    pub(super) fn configure(&self, node: Node) -> Result<()> {
        let mut set = self.settings.set.clone();
        if node.0.is_multiple_of(3) {
            // A retry may reach a leader that packs differently.
            set.insert(0, "state.pack_batches=false".to_owned());
        }
        if !self.is_secured() {
            self.write_config(node)?;
        }
        set.extend(self.listen_settings(node));
        let mut command = self.rack.programs.command(Program::Node)?;
        command.args(set.iter().flat_map(|setting| ["--set", setting]));
        command.arg("--config").arg(self.config_path(node));
        self.machine(node).install(&command);
        Ok(())
    }

    /// The settings that put a node behind its proxies, if its configuration file lacks them.
    #[must_use]
    pub fn listen_settings(&self, node: Node) -> Vec<String> {
        let mut set = Vec::new();
        if self.is_secured() && matches!(self.rack.between, Between::Proxies) {
            for (key, port) in [("client", Port::Client), ("peer", Port::Peer)] {
                set.push(format!("listen.{key}={}", self.rack.listening(node, port)));
                set.push(format!("listen.advertise_{key}={}", self.rack.advertised(node, port)));
            }
        }
        set
    }

    fn write_config(&self, node: Node) -> Result<()> {
        let mut cluster = Builder::new(self.cluster_id, &self.dir);
        let members = self.nodes();
        let membership =
            if members.contains(&node) { Membership::First } else { Membership::LATER };
        let own = cluster.add(self.addresses(node), membership);
        own.data_dir = self.data_dir(node);
        own.config = self.config_path(node);
        for other in members.into_iter().filter(|member| *member != node) {
            cluster.add(self.addresses(other), Membership::First);
        }
        let zone = self.zone(node).map(|zone| format!("zone = '{zone}'\n")).unwrap_or_default();
        cluster.settings =
            format!("groups = {}\n{zone}\n{}", self.settings.groups, self.settings.sections);
        Ok(cluster.write(0)?)
    }

    /// Makes a new node without TLS join by its name when it starts, so that it needs no `member add`.
    pub fn configure_by_name(&self, node: Node) -> Result<()> {
        let config::Node { id, client, peer, http, advertise_client, advertise_peer, .. } =
            self.addresses(node);
        let address = |member| self.addresses(member).advertise_client;
        let members: Vec<_> = self.nodes().into_iter().map(address).collect();
        let zone = self.zone(node).map(|zone| format!("zone = '{zone}'\n")).unwrap_or_default();
        let text = format!(
            "name = 'guest-{id}'\njoin = {members:?}\ndata_dir = '{}'\ngroups = {}\n{zone}\n\
             [listen]\nclient = '{client}'\npeer = '{peer}'\nhttp = '{http}'\nplaintext = 'allow'\n\
             advertise_client = '{advertise_client}'\nadvertise_peer = '{advertise_peer}'\n\n{}",
            self.data_dir(node).display(),
            self.settings.groups,
            self.settings.sections,
        );
        Ok(std::fs::write(self.config_path(node), text)?)
    }

    /// The addresses of a machine, and the id that a configuration file gives its node.
    #[must_use]
    pub fn addresses(&self, node: Node) -> config::Node {
        config::Node {
            id: self.state.lock().ids.get(&node).copied().unwrap_or(node.0),
            client: self.rack.listening(node, Port::Client).to_string(),
            peer: self.rack.listening(node, Port::Peer).to_string(),
            http: self.rack.listening(node, Port::Http).to_string(),
            advertise_client: self.rack.advertised(node, Port::Client).to_string(),
            advertise_peer: self.rack.advertised(node, Port::Peer).to_string(),
            allows_plaintext: true,
        }
    }
}
