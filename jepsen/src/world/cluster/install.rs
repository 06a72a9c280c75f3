//! Installs a cluster and adds nodes to it, as the manual describes.

use std::{fs, process::Command};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::ids::Node;

use super::Cluster;
use crate::{
    wait::{TIMEOUT, until},
    world::rack::Port,
};

/// The files of `init` that the operator keeps.
pub(super) const CREDENTIALS: [&str; 4] =
    ["ca.pem", "ca.key", "client-root.pem", "client-root.key"];

impl Cluster {
    /// Starts all nodes, and waits until they serve.
    pub async fn install(&self) -> Result<()> {
        if let Some(image) = &self.settings.image {
            return self.start_from(image).await;
        }
        if self.is_secured() {
            self.init().await?;
        } else {
            self.nodes().into_iter().try_for_each(|node| self.start_node(node))?;
            self.check_reach()?;
        }
        // Readiness is under test, so it is not relied on here.
        let all_vote = async || {
            self.check_processes()?;
            let view = self.view().await;
            for group in 0..self.settings.groups {
                view.leader(group)?;
                let voters = view.voters(group);
                ensure!(voters == self.nodes(), "group {group} has the voters {voters:?}");
                let mut lists = view.replicas(group).filter_map(|(_, own)| own.members.as_ref());
                ensure!(!lists.any(|list| list.changing), "the members of group {group} change");
            }
            Ok(())
        };
        until("all nodes have a vote", TIMEOUT, all_vote).await?;
        if self.settings.placement {
            self.enable_placement().await?;
        }
        Ok(())
    }

    /// Runs `init` on the first machine, and `join` on the others.
    async fn init(&self) -> Result<()> {
        let nodes = self.nodes();
        let first = self.machine(nodes[0]);
        let groups = self.settings.groups.to_string();
        let joining = (nodes.len() - 1).to_string();
        let init = ["init", "--groups", &groups, "--nodes", &joining];
        self.rack.unplug(first.number).await;
        let printed = self.run_twice(first.number, || self.set_up(first.number, &init)).await?;
        for name in CREDENTIALS {
            fs::copy(first.dir().join(name), self.own(name))?;
        }
        first.start()?;
        // One after the other, so that the ids of the nodes are in the order of their machines.
        for node in &nodes[1..] {
            self.join(*node, &printed).await?;
        }
        Ok(fs::remove_file(first.dir().join("ca.key"))?)
    }

    /// Adds a node on a new machine, and waits until it is ready.
    pub async fn add_node(&self) -> Result<Node> {
        let members = self.nodes();
        let node = self.add_machine()?;
        if self.is_secured() {
            let other = *self.state.lock().seed.pick(&members);
            self.join_through(node, other).await?;
        } else {
            self.start_node(node)?;
            let id = self.id(node).await?;
            let addresses = self.addresses(node);
            let peer = addresses.advertise_peer;
            let client = addresses.advertise_client;
            self.run(&format!("member add {id} --peer {peer} --client {client}")).await?;
        }
        self.until_ready(node).await?;
        self.joined(node);
        self.write_profile()?;
        Ok(node)
    }

    /// Joins with a new token from the machine `other`, and starts the node.
    pub async fn join_through(&self, node: Node, other: Node) -> Result<()> {
        let other = self.machine(other);
        let key = other.dir().join("ca.key");
        fs::copy(self.own("ca.key"), &key)?;
        let mut invite = self.server(&["join-token", "--nodes", "1", "--dir"])?;
        invite.arg(other.dir());
        self.join(node, &other.run(invite).await?).await?;
        other.remove_files("ca.key")
    }

    /// Joins with the token in what a command has `printed`, and starts the node.
    async fn join(&self, node: Node, printed: &str) -> Result<()> {
        let token = printed.split_whitespace().find(|word| word.starts_with("quorate-join."));
        let token = token.context("no join token was printed")?;
        self.rack.unplug(node).await;
        self.run_twice(node, || self.set_up(node, &["join", token])).await?;
        self.start_node(node)
    }

    fn set_up(&self, node: Node, words: &[&str]) -> Result<Command> {
        let address = self.rack.advertised(node, Port::Client);
        let mut command = self.server(words)?;
        command.args(["--no-start", "--address", &address.ip().to_string()]);
        command.args(["--base-port", &address.port().to_string()]);
        command.args(self.zone(node).into_iter().flat_map(|zone| ["--zone", zone]));
        command.arg("--dir").arg(self.machine(node).dir());
        Ok(command)
    }
}
