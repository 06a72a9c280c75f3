//! A cluster of real nodes, which is one site of a run.
//!
//! Nodes are named by the numbers of their machines, which are unique in a run. A node's id may
//! differ from that number: see [`View::id`].
//!
//! The cluster's folder has the disk and the log of each machine. It is on a real file system,
//! because an fsync on tmpfs proves nothing.

mod certificates;
mod cold;
mod config;
mod image;
mod install;
mod lifecycle;
mod members;
mod observer;
mod on_hosts;
mod operator;
mod placement;
mod view;
mod wait;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_local::program;
use uuid::Uuid;

use self::observer::Observer;
pub use self::{
    config::{REMOVED, REPLICAS, Settings, ZONES},
    image::Image,
    view::{Leader, View},
};
use super::{
    endpoints::Endpoints,
    machine::{DATA, Machine},
    programs::Programs,
    rack::{Between, Port, Rack},
    topology::Install,
};

/// A cluster of processes, which are killed when it is dropped.
#[derive(Debug)]
pub struct Cluster {
    pub settings: Settings,
    pub rack: Arc<Rack>,
    dir: PathBuf,
    /// The numbers of all machines that it can have.
    numbers: Range<u64>,
    /// For configuration files. `init` chooses an id of its own.
    cluster_id: Uuid,
    endpoints: Endpoints,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    machines: BTreeMap<Node, Arc<Machine>>,
    members: BTreeSet<Node>,
    observers: BTreeMap<Node, Observer>,
    /// The id that the node of each machine has last reported.
    ids: BTreeMap<Node, u64>,
    /// The zones of spare machines. Those of the others follow from their numbers.
    zones: BTreeMap<Node, &'static str>,
    /// The group that has taken over the logs of group 0; 0 without placement.
    heir: u32,
    groups: u32,
    seed: Seed,
    fate: Fate,
}

/// What happens to the cluster's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// They stay, and their place is printed.
    Unfinished,
    Kept,
    DataRemoved,
    Removed,
}

static CLUSTERS: AtomicU64 = AtomicU64::new(0);

impl Cluster {
    /// Prepares a cluster on loopback for a test, without starting nodes.
    pub fn new(name: &str, settings: Settings) -> Result<Self> {
        let number = CLUSTERS.fetch_add(1, Ordering::Relaxed);
        let dir = work_dir()?.join(format!("{name}-{}-{number}", std::process::id()));
        let rack = Rack::new(Between::Nothing, Programs::default(), BTreeSet::new())?;
        Self::in_rack(rack, dir, settings, Seed::new(0))
    }

    /// Prepares a cluster in this folder. [`Cluster::install`] starts it.
    pub fn in_rack(rack: Arc<Rack>, dir: PathBuf, settings: Settings, seed: Seed) -> Result<Self> {
        let own = dir.join(operator::FOLDER);
        std::fs::create_dir_all(&own).with_context(|| format!("creating {}", own.display()))?;
        ensure!(
            !is_tmpfs(&dir)?,
            "{} is on tmpfs, where an fsync proves nothing; set QUORATE_JEPSEN_DIR to a folder on \
             a disk",
            dir.display()
        );
        let numbers = rack.reserve(settings.nodes + settings.newcomers)?;
        let url = |number| settings.url(rack.advertised(Node(number), Port::Client));
        let urls = numbers.clone().map(url).collect();
        let mut endpoints = Endpoints::new(urls, settings.nodes).numbered_from(numbers.start);
        if settings.install == Install::Secured {
            endpoints = endpoints.secured(operator::connector(&own));
        }
        let state = Mutex::new(State {
            machines: BTreeMap::new(),
            members: numbers.clone().take(settings.nodes).map(Node).collect(),
            observers: BTreeMap::new(),
            ids: BTreeMap::new(),
            zones: BTreeMap::new(),
            heir: 0,
            groups: settings.groups,
            seed,
            fate: Fate::Unfinished,
        });
        let cluster_id =
            settings.image.as_ref().map_or_else(Uuid::new_v4, |image| image.cluster_id);
        let cluster = Self { settings, rack, dir, numbers, cluster_id, endpoints, state };
        for _ in 0..cluster.settings.nodes {
            cluster.add_machine()?;
        }
        cluster.write_profile()?;
        Ok(cluster)
    }

    /// The cluster's folder.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether it has TLS and principals.
    #[must_use]
    pub fn is_secured(&self) -> bool {
        self.settings.install == Install::Secured
    }

    /// The machine with this number, which must be one of this cluster.
    #[must_use]
    pub fn machine(&self, node: Node) -> Arc<Machine> {
        self.state.lock().machines[&node].clone()
    }

    /// All of its machines, including those whose nodes are no members.
    #[must_use]
    pub fn machines(&self) -> Vec<Arc<Machine>> {
        self.state.lock().machines.values().cloned().collect()
    }

    /// A node's data folder.
    #[must_use]
    pub fn data_dir(&self, node: Node) -> PathBuf {
        match &self.rack.between {
            Between::Fleet(fleet) => fleet.data_dir(node),
            _ => self.machine(node).dir().join(DATA),
        }
    }

    /// The folder of a node's Raft log.
    #[must_use]
    pub fn log_dir(&self, node: Node) -> PathBuf {
        self.data_dir(node).join("log")
    }

    /// The URL at which clients call a node.
    #[must_use]
    pub fn url(&self, node: Node) -> String {
        self.settings.url(self.rack.advertised(node, Port::Client))
    }

    /// Kills all nodes, removes their data, and frees their machines. Their logs stay.
    pub fn remove_data(&self) {
        if self.is_retired() {
            return;
        }
        self.machines().iter().for_each(|machine| machine.scrap());
        if let Between::Fleet(fleet) = &self.rack.between
            && let Err(why) = fleet.remove_data()
        {
            eprintln!("the data on the hosts was not removed: {why:#}");
        }
        self.rack.release(&self.numbers);
        self.state.lock().fate = Fate::DataRemoved;
    }

    /// Whether [`Cluster::remove_data`] has ended it.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        self.state.lock().fate == Fate::DataRemoved
    }

    /// Keeps the folder at the end, without a message.
    pub fn keep(&self) {
        self.state.lock().fate = Fate::Kept;
    }

    /// Ends a test: kills all nodes and removes the folder.
    pub fn finish(self) {
        self.state.lock().fate = Fate::Removed;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.machines().iter().for_each(|machine| machine.switch_off());
        let fate = self.state.lock().fate;
        if matches!(fate, Fate::Unfinished | Fate::Kept) {
            self.keep_data_on_hosts();
        }
        if fate == Fate::Removed && std::env::var_os("QUORATE_JEPSEN_KEEP").is_none() {
            // Leftovers are harmless.
            let _ = std::fs::remove_dir_all(&self.dir);
        } else if matches!(fate, Fate::Unfinished | Fate::Removed) {
            eprintln!("files of the run: {}", self.dir.display());
        }
    }
}

/// The folder for runs: `QUORATE_JEPSEN_DIR`, or `jepsen-runs` next to this program.
fn work_dir() -> Result<PathBuf> {
    match std::env::var_os("QUORATE_JEPSEN_DIR") {
        Some(path) => Ok(path.into()),
        None => Ok(program::dir()?.join("jepsen-runs")),
    }
}

fn is_tmpfs(dir: &Path) -> Result<bool> {
    let stat = rustix::fs::statfs(dir).context("statfs")?;
    Ok(i128::from(stat.f_type) == i128::from(libc::TMPFS_MAGIC))
}
