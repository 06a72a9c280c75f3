//! The list of members while it changes. This is what an operator does outside of the cluster, such
//! as providing a machine, or giving its address to clients.

use anyhow::{Result, ensure};
use quorate_jepsen_core::ids::Node;

use super::Cluster;
use crate::world::{endpoints::Endpoints, machine::Machine};

/// How far the id of a new node is above all others. A rebuild may take the next ones meanwhile.
const ID_GAP: u64 = 20;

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

    /// As [`Cluster::add_machine`], in the zone of the node `like`. It reuses the machine of a node
    /// that has left, if there is one.
    pub async fn spare_machine(&self, like: Node) -> Result<Node> {
        // This learns the ids that are in use.
        self.view().await;
        let members = self.nodes();
        let mut numbers = self.machines().into_iter().map(|machine| machine.number);
        let left = numbers.find(|node| !members.contains(node));
        let node = left.map_or_else(|| self.add_machine(), Ok)?;
        let machine = self.machine(node);
        ensure!(!machine.is_running(), "n{node} is no member, but still runs");
        machine.remove_files("")?;
        machine.set_reserved(false);
        let zone = self.zone(like);
        {
            let mut state = self.state.lock();
            state.zones.extend(zone.map(|zone| (node, zone)));
            if !self.is_secured() {
                let highest = state.ids.values().copied().fold(self.numbers.end, u64::max);
                state.ids.insert(node, highest + ID_GAP);
            }
        }
        self.configure(node)?;
        Ok(node)
    }

    /// Whether the id of any node differs from the number of its machine.
    #[must_use]
    pub fn has_new_ids(&self) -> bool {
        self.state.lock().ids.iter().any(|(node, id)| node.0 != *id)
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
