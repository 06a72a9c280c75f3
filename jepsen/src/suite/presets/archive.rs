//! `jepsen archive`: archives of an installed cluster, restores from them, and lost disks.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum, value_parser};
use quorate_jepsen_core::seed::Seed;

use crate::{
    nemesis::{fault::Fault, target::Target},
    plan::{
        Plan,
        schedule::{Aim, QUIET_MS, Schedule, Step, Window},
    },
    run::chosen_seed,
    suite::mutants::{Hunt, Mutant},
    workload::kinds::{Clients, Workload},
    world::{
        archive::Archiving,
        programs::Program,
        topology::{Install, Service, Topology},
    },
};

const GROUPS: u32 = 2;

/// Each client pauses for 10 ms between two requests.
const RATE: u64 = 800;

/// The others have elected a leader by then, from which the archiver has to continue.
const LEADER_DOWN_MS: u64 = 2_500;

/// What happens before the last operation of a plan.
#[derive(Clone, Debug)]
enum Trouble {
    Fault(Fault),
    Operation(&'static str),
}

const KILL_LEADER: Trouble = Trouble::Fault(Fault::Kill { target: Target::Leader });
const KILL_ARCHIVER: Trouble =
    Trouble::Fault(Fault::Kill { target: Target::Service(Service::Archiver, 0) });
const REFUSE_COMMITS: Trouble = Trouble::Fault(Fault::RefuseCommits);
const DOUBLE_ARCHIVER: Trouble = Trouble::Operation("double-archiver");

pub const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "hold_before_commit",
        what: "the archiver moves its holds before the round is committed",
        breaks: "G16",
        program: Program::Cli,
        plan: |seed| hunt(&[REFUSE_COMMITS], seed),
        caught_as: &["hold-ignored"],
    },
    Mutant {
        name: "round_overwritten",
        what: "an archiver overwrites the round of another one",
        breaks: "G16",
        program: Program::Cli,
        plan: |seed| hunt(&[DOUBLE_ARCHIVER], seed),
        caught_as: &["archive-forked"],
    },
    Mutant {
        name: "exposure_from_upload",
        what: "the archiver counts its exposure from the end of a round",
        breaks: "G16",
        program: Program::Cli,
        plan: |seed| hunt(&[KILL_ARCHIVER], seed),
        caught_as: &["exposure-understated"],
    },
    Mutant {
        name: "cursors_from_later_round",
        what: "a restore takes the cursors of the next round",
        breaks: "G16",
        program: Program::Cli,
        plan: |seed| hunt(&[], seed),
        caught_as: &["result-missing"],
    },
    Mutant {
        name: "archived_read_ignores_trim",
        what: "a node serves trimmed records from the archive",
        breaks: "G16",
        program: Program::Node,
        plan: |seed| hunt(&[], seed),
        caught_as: &["trimmed-shown"],
    },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// Archive while leaders and archivers die, restore at random times, and read from the archive.
    Rewind,
    /// Destroy all three disks.
    AllDisks,
    /// Destroy two disks. A follower survives.
    Follower,
    /// A follower survives that was down for some time.
    LaggingFollower,
    /// The leader survives, with entries that it could not commit.
    Leader,
    /// A former leader survives, with entries that its successor has replaced.
    DeposedLeader,
}

impl Scenario {
    fn operation(self) -> &'static str {
        match self {
            Self::Rewind => "rewind",
            Self::AllDisks => "lose-all-disks",
            Self::Follower => "salvage-follower",
            Self::LaggingFollower => "salvage-lagging-follower",
            Self::Leader => "salvage-leader",
            Self::DeposedLeader => "salvage-deposed-leader",
        }
    }
}

/// The options of `jepsen archive`.
#[derive(Debug, Args)]
pub struct Archive {
    /// The scenarios, separated by commas. Each installs its own clusters [default: all].
    #[arg(long, value_enum, value_delimiter = ',')]
    scenarios: Vec<Scenario>,
    /// How often rewind injects each of its faults.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    passes: u64,
    /// At how many random times rewind restores.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..))]
    restores: u64,
    /// The time between two rounds of an archiver.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(100..=10_000))]
    every_ms: u64,
    /// Archive to S3 instead of a folder. This program of SeaweedFS is started on loopback.
    #[arg(long, value_name = "PROGRAM")]
    weed: Option<PathBuf>,
    /// Check instead that five planted faults are found.
    #[arg(long, conflicts_with = "scenarios")]
    mutants: bool,
    /// The seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where the logs, the archive and the history of a failed scenario are kept.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

impl Archive {
    /// Runs the scenarios, and returns the exit code.
    ///
    /// # Errors
    /// A program is missing.
    pub async fn run(&self) -> Result<u8> {
        let seed = self.seed.map_or_else(chosen_seed, Ok)?;
        if self.mutants {
            return Hunt::of(MUTANTS, Some(seed), &self.store).run().await;
        }
        let weed = self.weed.as_deref().map(std::path::absolute).transpose()?;
        let archiving = Archiving { every_ms: self.every_ms, weed, restores: self.restores };
        let given = self.scenarios.as_slice();
        let scenarios = if given.is_empty() { Scenario::value_variants() } else { given };
        let plans = scenarios.iter().map(|scenario| {
            let troubles = if *scenario == Scenario::Rewind { self.troubles(seed) } else { vec![] };
            plan(*scenario, &troubles, archiving.clone(), seed)
        });
        super::run("archive", &self.store, plans.collect(), 1).await
    }

    /// Each trouble once in each pass, in a random order.
    fn troubles(&self, seed: u64) -> Vec<Trouble> {
        let mut seed = Seed::new(seed).fork("troubles");
        let mut pass = vec![KILL_LEADER, KILL_ARCHIVER, DOUBLE_ARCHIVER, REFUSE_COMMITS];
        if self.weed.is_some() {
            pass.extend(["slow-store", "lose-store-answers"].map(Trouble::Operation));
        }
        let mut all = Vec::new();
        for _ in 0..self.passes {
            seed.shuffle(&mut pass);
            all.extend_from_slice(&pass);
        }
        all
    }
}

fn hunt(troubles: &[Trouble], seed: u64) -> Plan {
    plan(Scenario::Rewind, troubles, Archiving::default(), seed)
}

fn plan(scenario: Scenario, troubles: &[Trouble], archiving: Archiving, seed: u64) -> Plan {
    let mut random = Seed::new(seed).fork("schedule");
    let mut schedule = Schedule::default();
    let last = Trouble::Operation(scenario.operation());
    // The times only give the order: each turn begins when the previous one has ended.
    for (at_ms, trouble) in (QUIET_MS..).zip(troubles.iter().chain([&last])) {
        match trouble {
            Trouble::Fault(fault) => {
                let for_ms = match fault {
                    Fault::Kill { target: Target::Leader } => LEADER_DOWN_MS,
                    _ => 2 * archiving.every_ms + random.below(archiving.every_ms),
                };
                let aim = Aim { site: 0, group: random.below(GROUPS.into()) as u32 };
                schedule.windows.push(Window { at_ms, for_ms, aim, fault: fault.clone() });
            }
            Trouble::Operation(name) => {
                let operation = name.parse().expect("the preset names operations that exist");
                schedule.steps.push(Step { at_ms, ..Step::alone(operation) });
            }
        }
    }
    let topology = Topology {
        install: Install::Secured,
        groups: Some(GROUPS),
        services: vec![Service::Archiver],
        archiving,
        ..Topology::default()
    };
    let clients = Clients::of(&[Workload::Archive], RATE);
    Plan { topology, clients, schedule, time_limit: 0, seed, mutant: None }
}
