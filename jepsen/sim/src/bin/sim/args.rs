//! The command line, and the arguments that repeat a run.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use quorate_sim::{
    mutants::{self, Mutant},
    run::Plan,
    schedule::Theme,
};

/// Simulates whole clusters, each in one thread and from one seed: the server's own code on a simulated
/// network, disk and clock.
#[derive(Parser)]
#[command(name = "sim", version)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What the program does.
#[derive(Subcommand)]
pub enum Command {
    /// Run many seeds; look for fewer faults that make the first failure.
    Run {
        /// Number of seeds.
        #[arg(long, default_value_t = 100)]
        seeds: u64,
        /// The first seed [default: new ones, from the current time].
        #[arg(long)]
        from: Option<u64>,
        /// Go on after a failure.
        #[arg(long)]
        keep_going: bool,
        #[command(flatten)]
        shape: Shape,
    },
    /// Repeat one seed.
    Replay {
        /// The seed.
        seed: u64,
        /// Print everything that happens: messages, syncs, operations, faults.
        #[arg(long)]
        trace: bool,
        /// Keep only these faults of the schedule, by the numbers that `replay` prints.
        #[arg(long, value_delimiter = ',')]
        keep: Option<Vec<usize>>,
        /// Write what the clients did and saw to this file, as JSON lines.
        #[arg(long)]
        history: Option<PathBuf>,
        /// Look for fewer faults that break the same property.
        #[arg(long)]
        shrink: bool,
        /// Print only the trace's number of lines and its hash.
        #[arg(long)]
        digest: bool,
        #[command(flatten)]
        shape: Shape,
    },
    /// Check determinism: run each seed in two processes and compare what happened.
    Meta {
        /// Number of seeds.
        #[arg(long, default_value_t = 5)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        shape: Shape,
    },
    /// Plant one fault after the other in the code under test, and check that each is caught.
    Mutants {
        /// Only this fault.
        #[arg(long)]
        only: Option<String>,
        /// Within how many seeds each must be caught.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        from: u64,
        #[command(flatten)]
        shape: Shape,
    },
}

#[derive(Args, Clone)]
pub struct Shape {
    /// Number of nodes [default: drawn from the seed].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=9))]
    pub nodes: Option<u64>,
    /// Number of groups [default: drawn from the seed].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=8))]
    pub groups: Option<u32>,
    /// For how long there are faults, in simulated milliseconds.
    #[arg(long, default_value_t = 6000)]
    pub fault_ms: u64,
    /// Kinds of faults: mixed, power, partition, vote, time, network, snapshot, flips, members, splits, placement or
    /// hung-disks, flaky-links, half-alive [default: drawn from the seed]. For three chained sites: mirror, switch, promotion, offline, or
    /// sites for any of these.
    #[arg(long)]
    pub theme: Option<String>,
    /// Whether some logs are deleted and created again [default: drawn from the seed].
    #[arg(long)]
    pub recreated: Option<bool>,
    /// Whether there are principals, whose rules change [default: drawn from the seed].
    #[arg(long)]
    pub principals: Option<bool>,
    /// Whether workers move records from one log to another [default: drawn from the seed].
    #[arg(long)]
    pub pipes: Option<bool>,
    /// A fault to plant in the code under test.
    #[arg(long)]
    pub mutant: Option<String>,
    /// Number of runs at a time [default: one per core].
    #[arg(long)]
    pub jobs: Option<usize>,
}

impl Shape {
    /// The plan of a run; its seed is still to be set.
    ///
    /// # Errors
    /// The theme or the mutant is unknown, or this build has no mutants.
    pub fn plan(&self) -> anyhow::Result<Plan> {
        let mutant = match &self.mutant {
            Some(name) => Some(named(name)?.name),
            None => None,
        };
        let theme = match &self.theme {
            Some(name) => {
                let named = Theme::ALL.iter().find(|(known, _)| known == name);
                Some(named.with_context(|| format!("no theme is named {name:?}"))?.1)
            }
            None => None,
        };
        Ok(Plan {
            seed: 0,
            theme,
            fault_ticks: self.fault_ms,
            nodes: self.nodes,
            groups: self.groups,
            recreated: self.recreated,
            principals: self.principals,
            pipes: self.pipes,
            schedule: None,
            mutant,
            trace: false,
        })
    }

    /// How many runs to do at a time.
    pub fn jobs(&self) -> usize {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.unwrap_or_else(cores)
    }

    /// The arguments that repeat this.
    pub fn arguments(&self) -> Vec<String> {
        let mut all = Vec::new();
        let mut add = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                all.extend([format!("--{name}"), value]);
            }
        };
        add("nodes", self.nodes.map(|n| n.to_string()));
        add("groups", self.groups.map(|n| n.to_string()));
        add("fault-ms", Some(self.fault_ms.to_string()).filter(|_| self.fault_ms != 6000));
        add("theme", self.theme.clone());
        add("recreated", self.recreated.map(|is| is.to_string()));
        add("principals", self.principals.map(|is| is.to_string()));
        add("pipes", self.pipes.map(|is| is.to_string()));
        add("mutant", self.mutant.clone());
        all
    }
}

/// Fails if this build has no mutants.
pub fn need_mutants() -> anyhow::Result<()> {
    anyhow::ensure!(
        mutants::ARE_BUILT,
        "this build has no planted faults: run the same command with jepsen/sim.sh, which builds \
         them with the feature `planted`"
    );
    Ok(())
}

/// The mutant of that name.
///
/// # Errors
/// This build has no mutants, or none of that name; then the message lists all.
pub fn named(name: &str) -> anyhow::Result<&'static Mutant> {
    need_mutants()?;
    Mutant::named(name).ok_or_else(|| {
        let all: Vec<_> = mutants::ALL.iter().map(|mutant| mutant.name).collect();
        anyhow::anyhow!("no mutant is named {name:?}; there are: {}", all.join(", "))
    })
}
