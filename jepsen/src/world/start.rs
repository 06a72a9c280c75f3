//! Installs the sites of a topology, and starts its services.

use anyhow::Result;
use futures::future::try_join_all;

use super::{
    World,
    cluster::{Image, Settings},
    needs::Need,
};

/// The manual's times for shared machines, and files that fit on small disks.
const SHARED_MACHINE: [&str; 9] = [
    "raft.heartbeat_ms=100",
    "raft.election_min_ms=500",
    "raft.election_max_ms=1000",
    "raft.threads=3",
    "log.segment_mb=16",
    "log.retain_mb=4",
    "state.memtable_mb=4",
    "disk.reserve_mb=16",
    // All nodes share a disk, which may be nearly full.
    "placement.max_disk_percent=100",
];

/// The times for many nodes on one machine, where the answer to a heartbeat is often late.
pub const CROWDED_MACHINE: [&str; 4] = [
    "raft.heartbeat_ms=250",
    "raft.election_min_ms=750",
    "raft.election_max_ms=1250",
    "raft.threads=2",
];

impl World {
    /// The settings for a site of three nodes with this many groups.
    #[must_use]
    pub fn site_settings(&self, groups: u32) -> Settings {
        let mut set = Vec::new();
        if !self.topology.is_plain() || self.rack.provides(Need::SmallDisks) {
            set.extend(SHARED_MACHINE.map(String::from));
        }
        if self.topology.placement || self.topology.sites > 1 {
            set.extend(CROWDED_MACHINE.map(String::from));
        }
        if self.rack.provides(Need::Issuer) {
            set.push(self.issuer.setting());
        }
        set.extend(self.topology.set.iter().cloned());
        // Changes of members that stand alone share one spare machine.
        let newcomers = self.rack.provides(Need::Newcomers).into();
        Settings { install: self.topology.install, newcomers, groups, set, ..Settings::default() }
    }

    /// Installs the sites. `newcomers` can join a plain cluster, each on a new machine. `sections`
    /// are for the configuration files of the first site, and `image` has its data.
    pub async fn start(
        &self,
        newcomers: usize,
        sections: String,
        image: Option<Image>,
    ) -> Result<()> {
        self.open_archives().await?;
        if self.rack.provides(Need::Issuer) {
            self.issuer.publish()?;
        }
        let topology = &self.topology;
        let common = self.site_settings(topology.first_groups());
        let newcomers = common.newcomers + if topology.is_plain() { newcomers } else { 0 };
        let first = Settings {
            nodes: topology.nodes as usize,
            newcomers: newcomers + topology.spares,
            placement: topology.placement,
            has_zones: topology.placement || topology.spares > 0,
            sections,
            image,
            ..common
        };
        // Mirrors must work between different numbers of groups.
        let groups = [topology.first_groups() + 1, 1];
        let further = groups[..usize::from(topology.sites) - 1].iter();
        let further = further.map(|groups| self.site_settings(*groups));
        let all = [first].into_iter().chain(further);
        try_join_all(all.map(|settings| self.add_site(settings))).await?;
        Ok(())
    }

    /// Starts the services of the topology.
    pub async fn start_services(&self) -> Result<()> {
        self.start_archivers().await?;
        super::mirror::start(self).await?;
        self.start_gateways().await?;
        Ok(())
    }
}
