//! The list of members while it changes. This is what an operator does outside of the cluster, such
//! as providing a machine, or giving its address to clients.

use anyhow::{Result, ensure};
use quorate_jepsen_core::ids::Node;

use super::Cluster;
use crate::world::{endpoints::Endpoints, machine::Machine};

impl Cluster {
    /// The members: the nodes that must run and have their data when the cluster is healthy.
    #[must_use]
    pub fn nodes(&self) -> Vec<Node> {
        self.state.lock().members.iter().copied().collect()
    }

    /// The addresses that clients use.
    #[must_use]
    pub fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// Provides a machine with an empty disk. Its node is not started, and is not a member yet.
    pub fn add_machine(&self) -> Result<Node> {
        let count = self.machines().len();
        let node = Node(self.numbers.start + count as u64);
        ensure!(self.numbers.contains(&node.0), "the cluster can have at most {count} machines");
        let machine = Machine::new(&self.rack, node, &self.dir, format!("node{node}"), true)?;
        self.state.lock().machines.insert(node, machine);
        self.configure(node)?;
        Ok(node)
    }

    /// Records that a node has become a member, and gives its address to clients.
    pub fn joined(&self, node: Node) {
        self.state.lock().members.insert(node);
        self.endpoints.add(node);
    }

    /// Records that a node is no member any more, kills it, and takes its address from clients.
    pub async fn discard(&self, node: Node) -> Result<()> {
        self.state.lock().members.remove(&node);
        self.endpoints.remove(node);
        self.write_profile()?;
        self.machine(node).kill().await.map(drop)
    }
}
