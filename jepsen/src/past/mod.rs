//! The past of a plan's first site: what a cluster has accumulated before it was switched off for days.
//!
//! - `cache` keeps one past for each shape of cluster, and `build` makes a missing one.
//! - [`logs`], [`tables`], `queue` and `abandoned` write its parts.
//! - `queue` also checks that new jobs get done, and `inventory` that nothing is lost.
//! - `rows` keeps the cold table in use during a soak.

mod abandoned;
mod build;
mod cache;
mod inventory;
pub mod logs;
mod queue;
mod rows;
pub mod tables;

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::seed::Seed;
use tokio::{sync::watch, task::JoinSet, time::sleep};

pub use self::cache::FOLDER;
use self::{
    cache::Entry,
    inventory::{Inventory, Part},
    queue::{Retries, Worker},
};
use crate::{
    finding::Unhealthy,
    wait::TIMEOUT,
    world::{World, cluster::Cluster},
};

/// What a read takes that misses the page cache, as on a network volume.
pub const READ_LATENCY: Duration = Duration::from_millis(2);

/// With this setting, a few megabytes are much more than a node caches.
pub const SMALL_CACHE: &str = "state.block_cache_mb=2";

/// For how long the cluster was off, at least.
const DAYS_OFF: u32 = 3;

/// How long some records and rows live, and retries wait: longer than a run, but less than the outage.
const LIFETIME: Duration = Duration::from_secs(23 * 3600);

/// The pause of the past's own clients between two requests.
const PAUSE: Duration = Duration::from_secs(1);

/// The past of a running world.
#[derive(Debug)]
pub struct Past {
    inventory: Inventory,
    retries: Retries,
    clients: JoinSet<()>,
    is_ending: watch::Sender<bool>,
}

impl Past {
    /// Gives the first site of a world its past, if the topology has one, and starts the sites. The
    /// other arguments are those of [`World::start`].
    pub async fn start_world(
        world: &World,
        store: &Path,
        newcomers: usize,
        sections: String,
    ) -> Result<Option<Self>> {
        if !world.topology.past {
            world.start(newcomers, sections, None).await?;
            return Ok(None);
        }
        let entry = Entry::lock(world, store).await?;
        let built = entry.read_or_build(world).await?;
        world.start(newcomers, sections, Some(built.image)).await?;
        entry.release()?;
        Ok(Some(Self {
            inventory: built.inventory,
            retries: built.retries,
            clients: JoinSet::new(),
            is_ending: watch::Sender::new(false),
        }))
    }

    /// Makes the disks slow, and resumes the applications of the past. An archiver should have its
    /// first round by now, as it would in a cluster of that age.
    pub async fn resume(&mut self, world: &World) -> Result<()> {
        let site = world.site(0);
        let written = self.write_fresh_data(&site).await;
        written.map_err(|why| Unhealthy(format!("writing after the outage: {why:#}")))?;
        site.evict_states().await?;
        site.set_read_latency(READ_LATENCY)?;
        let worker = Worker::new(site.client()?, self.retries, world.recorder.clone());
        self.clients.spawn(worker.run(self.is_ending.subscribe()));
        if world.topology.soak.is_some() {
            self.inventory.forget_locks();
            let client = site.client()?.with_timeout(TIMEOUT);
            let seed = world.seed.fork("cold rows");
            let is_ending = self.is_ending.subscribe();
            self.clients.spawn(rows::run(client, world.recorder.clone(), seed, is_ending));
        }

        let client = site.client()?;
        let recorder = world.recorder.clone();
        let is_ending = self.is_ending.subscribe();
        self.clients.spawn(async move {
            let mut appends = 0;
            while !*is_ending.borrow() {
                // Faults make appends fail, and other checks judge that.
                appends += u64::from(logs::exceed_limits(&client).await.is_ok());
                sleep(PAUSE).await;
            }
            recorder.summarize(format!("past: {appends} appends to logs at their limits"));
        });
        Ok(())
    }

    /// If these records and rows get the date of the shutdown, another site takes them as expired.
    async fn write_fresh_data(&mut self, site: &Cluster) -> Result<()> {
        let client = site.client()?.with_timeout(TIMEOUT);
        let parts: [Part; 2] = [
            logs::write_expiring(&client, "app/past/new-orders").await?,
            tables::write_expiring(&client, "app/past/new-sessions").await?,
        ];
        self.inventory.add(&client, parts).await
    }

    /// Ends the applications, and checks that the past is intact. Disks are fast from here on,
    /// because the final checks read everything.
    pub async fn finish(mut self, world: &World) -> Result<()> {
        world.site(0).set_read_latency(Duration::ZERO)?;
        self.is_ending.send_replace(true);
        while let Some(ended) = self.clients.join_next().await {
            ended.context("a client of the past")?;
        }
        self.inventory.check(world).await
    }
}

/// A value that can't be compressed, so that it takes its full size on the disk.
fn noise(seed: &mut Seed, bytes: usize) -> Vec<u8> {
    let words = std::iter::repeat_with(|| seed.next_u64().to_le_bytes());
    words.flatten().take(bytes).collect()
}
