//! `jepsen scale`: a cluster in three zones is split, placed and grown under load, and then meets
//! the scripted cases of placement.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use quorate_jepsen_core::seed::Seed;
use quorate_local::program;

use crate::{
    finding::UNREADABLE,
    nemesis,
    operations::Cue,
    plan::{
        Plan,
        schedule::{Meanwhile, Schedule, Step},
    },
    run::chosen_seed,
    suite::mutants::{Hunt, Mutant},
    workload::{
        groups,
        kinds::{Clients, Workload},
    },
    world::{
        cluster::REPLICAS,
        needs::QUICK_REPAIRS,
        programs::Program,
        topology::{Install, Topology},
    },
};

const SETTINGS: [&str; 5] = [
    // Nine nodes may share two cores.
    "raft.heartbeat_ms=500",
    "raft.election_min_ms=1500",
    "raft.election_max_ms=3000",
    "raft.threads=2",
    QUICK_REPAIRS,
];

/// With these settings, only a move can find damage, and no cache has a good copy.
const UNNOTICED_DAMAGE: [&str; 4] =
    ["scrub.mb_per_s=0", "log.retain_mb=1", "log.cache_mb=1", "reads.cache_mb=1"];

pub const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "split_without_sync",
        what: "a split is reported before the new group's files are on the disk",
        breaks: "P3, P15",
        program: Program::Node,
        plan: |seed| {
            let fault = nemesis::fault::Fault::PowerAll;
            let meanwhile = Some(Meanwhile { cue: Cue::Critical, for_ms: 500, fault });
            let topology = Topology { groups: Some(2), ..Topology::default() };
            plan(topology, vec![Step { meanwhile, ..step("split") }; 3], seed)
        },
        caught_as: &["split-broken"],
    },
    Mutant {
        name: "move_without_verification",
        what: "a move replaces a good replica with a copy that nobody has checked",
        breaks: "P3",
        program: Program::Node,
        plan: |seed| {
            let topology = Topology {
                nodes: 5,
                groups: Some(1),
                placement: true,
                set: UNNOTICED_DAMAGE.map(String::from).into(),
                ..Topology::default()
            };
            plan(topology, vec![step("move-damaged")], seed)
        },
        caught_as: &[UNREADABLE],
    },
];

fn step(operation: &str) -> Step {
    Step::alone(operation.parse().expect("a preset names only operations that exist"))
}

fn plan(topology: Topology, steps: Vec<Step>, seed: u64) -> Plan {
    Plan {
        topology,
        clients: Clients::of(&[Workload::Idempotent], 60),
        schedule: Schedule { windows: Vec::new(), steps },
        time_limit: 0,
        seed,
        mutant: None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Fault {
    /// Split two groups, with a command that is killed and repeated.
    Split,
    /// Move a leader's replica, with a command that is killed.
    Move,
    /// Crash a node at each crash point of a split.
    SplitCrashes,
    /// Crash a node at each crash point of a move.
    MoveCrashes,
    /// Kill all nodes in the zone of the leader of group 0.
    ZoneLoss,
    /// Destroy the disk of the node that began the cluster, and rebuild it.
    LoseFirst,
    /// Keep a node down until its replicas are rebuilt elsewhere, then start it.
    StayDown,
    /// Drain and restart all nodes, each as soon as the one before it is ready.
    RollingRestart,
    /// Revoke a principal that appends, reads and tails at every node.
    Revoke,
    /// Remove a member, with a command that is killed.
    Remove,
}

impl Fault {
    fn operation(self) -> &'static str {
        match self {
            Self::Split => "split-killed",
            Self::Move => "move-killed",
            Self::SplitCrashes => "split-crashes",
            Self::MoveCrashes => "move-crashes",
            Self::ZoneLoss => "zone-loss",
            Self::LoseFirst => "lose-first",
            Self::StayDown => "stay-down",
            Self::RollingRestart => "rolling-drain",
            Self::Revoke => "revoke",
            Self::Remove => "remove",
        }
    }
}

/// The options of `jepsen scale`.
#[derive(Debug, Args)]
pub struct Scale {
    /// How many clusters are installed, each with the next seed.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// How many nodes the cluster grows to.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u8).range(6..=12))]
    nodes: u8,
    /// The faults of each round, separated by commas [default: all, in a random order].
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// A program from client/conformance/released/build.sh [default: the one on this version's Rust SDK].
    #[arg(long, value_name = "PROGRAM")]
    sdk: Option<PathBuf>,
    /// Without TLS and principals; nodes are added with `member add`.
    #[arg(long)]
    open: bool,
    /// The average time between two operations of a client.
    #[arg(long, default_value_t = 300)]
    pause_ms: u64,
    /// Check that the planted faults of splits and moves are found (needs root).
    #[arg(long)]
    mutants: bool,
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

impl Scale {
    /// Does the rounds, and returns the exit code.
    ///
    /// # Errors
    /// A program is missing, or the options contradict each other.
    pub async fn run(&self) -> Result<u8> {
        if self.mutants {
            return Hunt::of(MUTANTS, self.seed, &self.store).run().await;
        }
        ensure!(
            !self.open || !self.faults.contains(&Fault::Revoke),
            "an open cluster has no principals to revoke"
        );
        let current = || program::sibling("examples/conformance", "jepsen/run.sh scale");
        let sdk = std::path::absolute(self.sdk.clone().map_or_else(current, Ok)?)?;
        ensure!(sdk.is_file(), "{} is not a program", sdk.display());
        let first = self.seed.map_or_else(chosen_seed, Ok)?;
        let plans = (0..self.rounds).map(|round| self.plan(first.wrapping_add(round), &sdk));
        super::run("scale", &self.store, plans.collect(), 1).await
    }

    fn plan(&self, seed: u64, sdk: &Path) -> Plan {
        let topology = Topology {
            install: if self.open { Install::Files } else { Install::Secured },
            spares: usize::from(self.nodes) - REPLICAS,
            set: SETTINGS.map(String::from).into(),
            ..Topology::default()
        };
        let faults = self.faults(&Seed::new(seed)).into_iter().map(Fault::operation);
        let steps = ["grow"].into_iter().chain(faults).map(step).collect();
        let rate = (groups::CLIENTS * 1000).div_ceil(self.pause_ms.max(1));
        let program = Some(sdk.to_owned());
        let clients = Clients { program, ..Clients::of(&[Workload::Groups], rate) };
        Plan { clients, ..plan(topology, steps, seed) }
    }

    fn faults(&self, seed: &Seed) -> Vec<Fault> {
        if !self.faults.is_empty() {
            return self.faults.clone();
        }
        let mut all = Fault::value_variants().to_vec();
        all.retain(|fault| !self.open || *fault != Fault::Revoke);
        seed.fork("faults").shuffle(&mut all);
        // The others get all nodes.
        all.sort_by_key(|fault| *fault == Fault::Remove);
        all
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    #[test]
    fn a_round_grows_first_and_removes_a_node_last() {
        for (words, count) in [(&["scale"][..], 11), (&["scale", "--open"], 10)] {
            let matches = Scale::augment_args(clap::Command::new("scale")).get_matches_from(words);
            let plan = Scale::from_arg_matches(&matches).unwrap().plan(7, Path::new("sdk"));
            plan.check().unwrap();
            assert_eq!(plan.schedule.steps[0], step("grow"));
            assert_eq!(plan.schedule.steps[count - 1..], [step("remove")]);
        }
    }
}
