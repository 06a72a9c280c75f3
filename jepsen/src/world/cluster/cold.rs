//! Makes the nodes read their data from slow disks.

use std::time::Duration;

use anyhow::Result;

use super::Cluster;
use crate::world::disk;

impl Cluster {
    /// Sets what a read takes that misses the page cache, on all of today's machines.
    pub fn set_read_latency(&self, latency: Duration) -> Result<()> {
        self.machines().iter().try_for_each(|machine| machine.disk()?.set_read_latency(latency))
    }

    /// How many reads have had that latency.
    pub fn slow_reads(&self) -> Result<u64> {
        self.machines().iter().map(|machine| machine.disk()?.slow_reads().map(u64::from)).sum()
    }

    /// Removes the files of all states from the page cache.
    pub async fn evict_states(&self) -> Result<()> {
        for node in self.nodes() {
            let states = self.data_dir(node).join("groups");
            tokio::task::spawn_blocking(move || disk::evict_tree(&states)).await??;
        }
        Ok(())
    }
}
