//! Each process stays within the formula of docs/reference/disk-and-memory.md.

use std::{collections::BTreeMap, fs};

use super::usage::anonymous_bytes;
use crate::{
    finding::Finding,
    world::{World, cluster::Settings, machine::Machine, topology::Service},
};

/// What docs/operating/sizing.md tells users to allow. It applies to services without a formula,
/// and wherever a formula gives more.
const HIGHEST_MIB: u64 = 1024;

/// For the program, and for the freed memory that its allocator keeps.
const MARGIN_MIB: u64 = 128;

/// The sum of the table for a Kafka gateway, without its connections.
const GATEWAY_MIB: u64 = 60 + (28 + 100) + (48 + 64) + 2 * 56 + 16 + 32 + 64 + 16 * 16;

/// What a process may use.
#[derive(Clone, Copy, Debug)]
struct Allowance {
    mib: u64,
    kib_per_connection: u64,
}

impl Allowance {
    const SERVICE: Self = Self { mib: HIGHEST_MIB, kib_per_connection: 0 };
    const GATEWAY: Self = Self { mib: GATEWAY_MIB, kib_per_connection: 256 };

    fn of_node(settings: &Settings, groups: u64, nodes: u64) -> Self {
        let setting = |key, default| settings.number(key).unwrap_or(default);
        let shared = (1 + 4) * setting("limits.inflight_mb", 64)
            + setting("log.cache_mb", 32)
            + setting("reads.cache_mb", 32)
            + setting("state.block_cache_mb", 64);
        let per_group = 4 * setting("state.memtable_mb", 32) + 2 + 30;
        // Half of that is for a stream that isn't read.
        let kib_per_connection = 1024;
        Self { mib: shared + groups * per_group + 8 * nodes, kib_per_connection }
    }

    fn limit_mib(self, connections: u64) -> u64 {
        HIGHEST_MIB.min(self.mib + connections * self.kib_per_connection / 1024 + MARGIN_MIB)
    }
}

#[derive(Debug, Default)]
struct Process {
    /// The most that it has had, because their memory outlasts them.
    connections: u64,
    /// So that each excess is reported once.
    is_over: bool,
}

/// By the names of their machines.
#[derive(Debug, Default)]
pub(super) struct Memory(BTreeMap<String, Process>);

impl Memory {
    pub(super) fn observe(&mut self, world: &World) {
        for (_, site) in world.sites() {
            let nodes = site.nodes().len() as u64;
            let allowance = Allowance::of_node(&site.settings, site.known_groups().into(), nodes);
            site.machines().iter().for_each(|node| self.measure(world, node, allowance));
        }
        let gateways = world.machines_of(Service::Kafka);
        for machine in world.other_machines() {
            let is_gateway = gateways.iter().any(|gateway| gateway.number == machine.number);
            let allowance = if is_gateway { Allowance::GATEWAY } else { Allowance::SERVICE };
            self.measure(world, &machine, allowance);
        }
    }

    fn measure(&mut self, world: &World, machine: &Machine, allowance: Allowance) {
        let process = self.0.entry(machine.name.clone()).or_default();
        // A process that is down uses none.
        let bytes = machine.pid().and_then(anonymous_bytes).unwrap_or(0);
        process.connections = process.connections.max(machine.pid().map_or(0, sockets));
        if let Some(finding) = process.judge(&machine.name, bytes >> 20, allowance) {
            world.recorder.found(&finding);
        }
    }
}

impl Process {
    fn judge(&mut self, name: &str, mib: u64, allowance: Allowance) -> Option<Finding> {
        let limit = allowance.limit_mib(self.connections);
        let was_over = std::mem::replace(&mut self.is_over, mib > limit);
        let what = format!("{name} uses {mib} MiB, and its limit is {limit} MiB");
        (self.is_over && !was_over).then_some(Finding { name: "memory", what })
    }
}

/// Files may close, and the process may exit, while they are counted.
fn sockets(pid: u32) -> u64 {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let targets = files.filter_map(|file| fs::read_link(file.path()).ok());
    targets.filter(|target| target.to_string_lossy().starts_with("socket:")).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::topology::Install;

    #[test]
    fn each_excess_is_reported_once() {
        let mut process = Process::default();
        let mut is_found = |mib| process.judge("mirror1", mib, Allowance::SERVICE).is_some();
        assert_eq!(
            [1024, 1025, 2000, 0, 1025].map(&mut is_found),
            [false, true, false, false, true]
        );
    }

    #[test]
    fn a_nodes_limit_follows_its_settings_and_connections() {
        let mib = |settings: &Settings| Allowance::of_node(settings, 1, 3).mib;
        let installed = Settings { install: Install::Secured, ..Settings::default() };
        assert_eq!(mib(&installed), 632);
        // The configuration files of the suite have smaller caches and memtables.
        let mut settings = Settings::default();
        assert_eq!(mib(&settings), 632 - 16 - 48 - 4 * 24);
        settings.set = vec!["state.memtable_mb=64".into(), "state.memtable_mb=4".into()];
        assert_eq!(mib(&settings), 456);
        assert_eq!(Allowance::of_node(&settings, 1, 3).limit_mib(100), 456 + 100 + MARGIN_MIB);
        assert_eq!(Allowance::of_node(&settings, 16, 3).limit_mib(0), HIGHEST_MIB);
    }
}
