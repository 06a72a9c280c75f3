//! The hosts of a run, and what can be done to them.

mod crash_points;
mod nodes;

use std::{cell::RefCell, collections::BTreeMap, path::Path, rc::Rc, time::Duration};

use crash_points::{ARMED, DYING};
pub use crash_points::{die, exits, passed};
use nodes::{IN_SERVICE, NODES, RETIRING};
pub use nodes::{
    at_site, group, group_number, in_service, leader, node, retire, several_sites, stopped,
};
use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::{
    crash,
    raft::{compaction::Rule, settings::Timing},
};

use crate::{
    disk,
    host::{self, Host},
    node::{Node, Setup},
    sites, transport,
    world::{self, CLIENTS, HostId, PER_SITE, site_of},
};

/// A cluster's shape.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// Clusters: one, or a chain of three.
    pub sites: u64,
    /// Nodes of each site at the beginning, numbered from 1, 101 and 201.
    pub nodes: u64,
    /// Nodes that can be switched on later; their numbers follow.
    pub spares: u64,
    /// Groups of the first site, in the end.
    pub groups: u32,
    /// How many of them are added by splits.
    pub splits: u32,
    /// Placement is enabled when there are this many groups, which adds one more; 0: never.
    pub heir: u32,
    /// With placement: the voters of each group, and the number of zones.
    pub replicas: u32,
    pub zones: u64,
    /// Heartbeats and elections.
    pub timing: Timing,
    /// Bytes of Raft log kept for slow followers.
    pub retain_bytes: u64,
    /// Longest time between flushes of the state.
    pub flush_interval: Duration,
    /// Recently applied batches that a node keeps in memory, for each group.
    pub tail_cache_bytes: usize,
    /// Whether some logs are deleted and created again.
    pub recreated: bool,
    /// Whether there are principals, whose rules change.
    pub principals: bool,
    /// Whether there are workers that move records from one log to another.
    pub pipes: bool,
    /// How long a sync of a disk takes: shortest and longest.
    pub sync_ticks: (u64, u64),
}

impl Shape {
    /// The groups that the run adds, including the heir of group 0.
    #[must_use]
    pub fn added_groups(&self) -> u32 {
        self.splits + u32::from(self.heir > 0)
    }

    #[must_use]
    pub fn zone(&self, id: HostId) -> u64 {
        id % self.zones
    }

    /// The nodes at the beginning.
    pub fn ids(&self) -> impl Iterator<Item = HostId> + use<> {
        self.numbered(self.nodes)
    }

    /// All nodes that there can be.
    pub fn all_ids(&self) -> impl Iterator<Item = HostId> + use<> {
        self.numbered(self.nodes + self.spares)
    }

    fn numbered(&self, count: u64) -> impl Iterator<Item = HostId> + use<> {
        (0..self.sites).flat_map(move |site| (1..=count).map(move |n| site * PER_SITE + n))
    }

    /// The number of a site's groups. It differs between sites, so that logs change their group.
    #[must_use]
    pub fn groups_at(&self, site: u64) -> u32 {
        [self.groups + u32::from(self.heir > 0), 1 + self.groups % 2, 1][site as usize]
    }

    /// The [`group_number`] of every group.
    #[must_use]
    pub fn group_numbers(&self) -> Vec<u32> {
        let of = |site| (0..self.groups_at(site)).map(move |n| (site * PER_SITE) as u32 + n);
        (0..self.sites).flat_map(of).collect()
    }
}

thread_local! {
    /// Why a node could not start.
    static FAILED: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The hosts.
pub struct Cluster {
    shape: Shape,
    seed: Seed,
    dir: tempfile::TempDir,
    hosts: BTreeMap<HostId, Host>,
    /// When each host that is down starts again.
    starts: BTreeMap<HostId, u64>,
    rates: BTreeMap<HostId, i64>,
    paused_since: BTreeMap<HostId, u64>,
    /// Deaths at crash points.
    pub died_at_points: u64,
}

/// A temporary directory, in memory if possible.
fn scratch() -> anyhow::Result<tempfile::TempDir> {
    let memory = Path::new("/dev/shm");
    let builder = || {
        let mut builder = tempfile::Builder::new();
        builder.prefix("quorate-sim-");
        builder
    };
    match builder().tempdir_in(memory) {
        Ok(dir) => Ok(dir),
        Err(_) => Ok(builder().tempdir()?),
    }
}

impl Cluster {
    /// Switches all hosts on.
    ///
    /// # Errors
    /// Directories can't be created.
    pub fn start(shape: Shape, seed: &Seed) -> anyhow::Result<Self> {
        crash::simulated::set_hook(crash_points::at_crash_point);
        let mut this = Self {
            shape,
            seed: seed.clone(),
            dir: scratch()?,
            hosts: BTreeMap::new(),
            starts: BTreeMap::new(),
            rates: BTreeMap::new(),
            paused_since: BTreeMap::new(),
            died_at_points: 0,
        };
        world::set_presence(CLIENTS, |p| (p.up, p.powered) = (true, true));
        this.hosts.insert(CLIENTS, Host::start(CLIENTS, 0, seed));
        for id in shape.all_ids() {
            disk::create(id, seed, shape.sync_ticks);
        }
        for id in shape.ids() {
            this.switch_on(id)?;
        }
        Ok(this)
    }

    #[must_use]
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Starts a node for the first time.
    ///
    /// # Errors
    /// Its directory can't be created.
    pub fn switch_on(&mut self, id: HostId) -> anyhow::Result<()> {
        IN_SERVICE.with_borrow_mut(|all| all.insert(id));
        self.start_node(id)
    }

    /// Starts a host that runs one of the [`sites::programs`]. Like a node, it starts again after a crash.
    pub fn start_program(&mut self, id: HostId) {
        disk::create(id, &self.seed, self.shape.sync_ticks);
        self.starts.insert(id, world::tick());
    }

    /// A node that was never switched on, if there is one left.
    #[must_use]
    pub fn spare(&self) -> Option<HostId> {
        self.shape.all_ids().find(|id| world::presence(*id).life == 0)
    }

    /// Stops a node permanently, with whatever is on its disk.
    pub fn lose(&mut self, id: HostId) {
        world::trace(format_args!("n{id} is gone permanently"));
        self.crash(id, false, 1);
        self.starts.remove(&id);
        world::set_presence(id, |p| p.powered = false);
        IN_SERVICE.with_borrow_mut(|all| all.remove(&id));
    }

    fn start_node(&mut self, id: HostId) -> anyhow::Result<()> {
        let mut life = 0;
        world::set_presence(id, |presence| {
            presence.life += 1;
            (presence.up, presence.powered) = (true, true);
            life = presence.life;
        });
        world::trace(format_args!("n{id} starts"));
        let dir = self.dir.path().join(format!("n{id}"));
        std::fs::create_dir_all(&dir)?;
        let mut host = Host::start(id, life, &self.seed);
        if sites::programs::ALL.contains(&id) {
            self.hosts.insert(id, host);
            host::spawn(id, sites::programs::run(id, dir));
            return Ok(());
        }
        host.rate_ppm = self.rates.get(&id).copied().unwrap_or(0);
        self.hosts.insert(id, host);
        let setup = Setup {
            id,
            first_members: self.shape.ids().filter(|n| site_of(*n) == site_of(id)).collect(),
            groups: (self.shape.groups_at(site_of(id)) - self.shape.added_groups()).max(1),
            dir,
            timing: self.shape.timing,
            zone: format!("z{}", self.shape.zone(id)),
            tail_cache_bytes: self.shape.tail_cache_bytes * self.shape.groups as usize,
            compaction: Rule {
                retain_bytes: self.shape.retain_bytes,
                flush_interval: self.shape.flush_interval,
            },
        };
        host::spawn(id, async move {
            match Node::start(setup).await {
                Ok(node) => {
                    transport::set_endpoint(id, Some(node.endpoint.clone()));
                    NODES.with_borrow_mut(|nodes| nodes.insert(id, Rc::new(node)));
                }
                Err(why) => FAILED.set(Some(format!("n{id} does not start: {why:#}"))),
            }
        });
        Ok(())
    }

    /// Why a node could not start, if one could not.
    #[must_use]
    pub fn failed(&self) -> Option<String> {
        FAILED.with_borrow(Clone::clone)
    }

    /// Kills a node's process, and its machine too unless `powered`. It starts again after this many ticks.
    pub fn crash(&mut self, id: HostId, powered: bool, down_ticks: u64) {
        let Some(host) = self.hosts.remove(&id) else { return };
        world::trace(format_args!("n{id} dies (powered: {powered})"));
        world::set_presence(id, |p| {
            (p.up, p.powered) = (false, powered);
            p.paused_until = None;
        });
        self.paused_since.remove(&id);
        if ARMED.get().is_some_and(|(host, ..)| host == id) {
            ARMED.set(None);
        }
        disk::crash(id);
        transport::set_endpoint(id, None);
        let node = NODES.with_borrow_mut(|nodes| nodes.remove(&id));
        drop((node, host));
        DYING.with_borrow_mut(|dying| dying.remove(&id));
        world::lost_host(id, powered);
        self.starts.insert(id, world::tick() + down_ticks.max(1));
    }

    /// Lets a node die at a crash point, if it gets there.
    pub fn arm(&self, id: HostId, point: &'static str, after: u32) {
        ARMED.set(Some((id, point, after)));
    }

    /// Cancels all pending crashes at crash points and after votes.
    pub fn disarm(&self) {
        disk::disarm();
        ARMED.set(None);
    }

    /// Pauses a process for this many ticks; its clocks go on.
    pub fn pause(&mut self, id: HostId, ticks: u64) {
        if self.hosts.contains_key(&id) && !self.paused_since.contains_key(&id) {
            world::trace(format_args!("n{id} stops for {ticks}"));
            let now = world::tick();
            self.paused_since.insert(id, now);
            world::set_presence(id, |p| p.paused_until = Some(now + ticks));
        }
    }

    /// Ends a pause.
    fn resume(&mut self, id: HostId) {
        let Some(since) = self.paused_since.remove(&id) else { return };
        world::set_presence(id, |p| p.paused_until = None);
        world::resumed(id);
        let ticks = world::tick() - since;
        if let Some(host) = self.hosts.get_mut(&id) {
            host.jump(ticks);
        }
        self.bury_if_dying(id);
    }

    /// Makes a host's clocks run faster by this many parts per million.
    pub fn drift(&mut self, id: HostId, ppm: i64) {
        self.rates.insert(id, ppm);
        if let Some(host) = self.hosts.get_mut(&id) {
            host.rate_ppm = ppm;
        }
    }

    /// Whether its process is down.
    #[must_use]
    pub fn is_down(&self, id: HostId) -> bool {
        !self.hosts.contains_key(&id)
    }

    /// Ends all faults: what is down starts, what is paused goes on, clocks run right.
    pub fn heal(&mut self) {
        self.disarm();
        world::heal_links();
        for id in in_service() {
            self.drift(id, 0);
            self.resume(id);
            disk::restore_sync_ticks(id);
        }
        for at in self.starts.values_mut() {
            *at = world::tick();
        }
    }

    fn bury_if_dying(&mut self, id: HostId) {
        if DYING.with_borrow(|dying| dying.contains(&id)) {
            self.died_at_points += 1;
            // Soon enough to break a promise, or later.
            let most = [8, 30, 400][world::dice(3) as usize];
            let down = 1 + world::dice(most);
            self.crash(id, true, down);
        }
    }

    /// Lets one tick pass everywhere.
    ///
    /// # Errors
    /// A node can't be started.
    pub fn tick(&mut self) -> anyhow::Result<()> {
        world::advance();
        let now = world::tick();
        let due: Vec<_> =
            self.starts.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.starts.remove(&id);
            self.start_node(id)?;
        }
        for id in self.paused_since.keys().copied().collect::<Vec<_>>() {
            if world::presence(id).paused_until.is_some_and(|until| until <= now) {
                self.resume(id);
            }
        }
        world::deliver();
        // No host is always the first.
        let mut order: Vec<HostId> = self.hosts.keys().copied().collect();
        let first = now as usize % order.len();
        order.rotate_left(first);
        for id in order {
            if self.paused_since.contains_key(&id) {
                continue;
            }
            if let Some(host) = self.hosts.get_mut(&id) {
                host.step();
            }
            self.bury_if_dying(id);
        }
        for id in RETIRING.take() {
            self.lose(id);
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        NODES.with_borrow_mut(std::mem::take);
        for id in self.shape.all_ids() {
            transport::set_endpoint(id, None);
        }
        self.hosts.clear();
    }
}
