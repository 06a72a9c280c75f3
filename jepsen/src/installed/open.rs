//! Nodes without TLS and principals, from configuration files. The first release's SDK can use no others.

use std::fs;

use anyhow::Result;
use quorate_local::config::Node;
use uuid::Uuid;

use super::{
    commands,
    site::{MACHINES, Site},
};

impl Site {
    fn addresses(&self, n: usize) -> Node {
        let [client, peer, http] =
            [0, 100, 200].map(|above| format!("127.0.0.1:{}", self.port(n) + above));
        Node {
            id: n as u64 + 1,
            advertise_client: client.clone(),
            advertise_peer: peer.clone(),
            client,
            peer,
            http,
        }
    }

    /// Configures and starts a node. Unless it is among the first ones, adds it to the cluster.
    pub(super) async fn start_open(&mut self, n: usize, cluster: Uuid) -> Result<()> {
        let all: Vec<_> = (0..MACHINES.max(n + 1)).map(|n| self.addresses(n)).collect();
        let (node, zone) = (&all[n], format!("zone = '{}'", Self::zone(n)));
        fs::write(
            self.dir(n).join("node.toml"),
            node.config(cluster, &self.dir(n).join("node"), &zone, &all),
        )?;
        self.start(n)?;
        if n >= MACHINES {
            self.replica(n).await?;
            let add = [
                "member",
                "add",
                &node.id.to_string(),
                "--peer",
                &node.peer,
                "--client",
                &node.client,
            ];
            commands::run(self.cli(&add)?).await?;
        }
        Ok(())
    }
}
