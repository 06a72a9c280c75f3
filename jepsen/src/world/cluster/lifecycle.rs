//! Starts and kills nodes.

use anyhow::Result;
use quorate_jepsen_core::ids::Node;

use super::Cluster;
use crate::{wait::TIMEOUT, world::rack::Between};

impl Cluster {
    /// The members whose process runs.
    #[must_use]
    pub fn running(&self) -> Vec<Node> {
        self.nodes().into_iter().filter(|node| self.machine(*node).is_running()).collect()
    }

    /// Starts a node.
    pub fn start_node(&self, node: Node) -> Result<()> {
        self.machine(node).start()
    }

    /// Kills nodes (SIGKILL) at the same moment, and waits until their processes are gone.
    pub async fn kill(&self, nodes: &[Node]) -> Result<()> {
        match &self.rack.between {
            Between::Fleet(fleet) => fleet.signal(nodes, libc::SIGKILL)?,
            _ => nodes.iter().try_for_each(|node| self.machine(*node).signal(libc::SIGKILL))?,
        }
        for node in nodes {
            self.machine(*node).wait_exit(TIMEOUT).await?;
        }
        Ok(())
    }
}
