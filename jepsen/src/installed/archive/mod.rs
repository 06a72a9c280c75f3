//! Archives of an installed cluster, restores from them, and the way back from lost disks. The real programs run as the
//! manual describes, and everything that they state is compared with what clients were told.
//!
//! - `ledger`, `load`: the clients and their history.
//! - `store`, `seaweed`, `proxy`: a folder, or an S3 server with faults.
//! - `stage`: a cluster under load, with its archivers.
//! - `rewind`, `reads`, `loss`: the scenarios.
//! - `restore`, `check`: what a restore has written, and whether it is right.
mod check;
mod ledger;
mod load;
mod loss;
mod proxy;
mod reads;
mod restore;
mod rewind;
mod seaweed;
mod stage;
mod store;

use std::{path::PathBuf, process::Command, time::Instant};

use anyhow::Result;
use clap::{Args, ValueEnum, value_parser};
use quorate_local::program;

use self::stage::Stage;
use super::report_mutant;
use crate::{run::chosen_seed, say::say, suite::mutants};

/// A planted fault, and the program that has it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Planted {
    Cli(&'static str),
    Node(&'static str),
}

impl Planted {
    pub(super) fn in_node(self) -> Option<&'static str> {
        match self {
            Self::Cli(_) => None,
            Self::Node(fault) => Some(fault),
        }
    }
}

/// Planted faults, and the name under which `rewind` must find each.
const MUTANTS: [(Planted, &str); 5] = [
    (Planted::Cli("hold_before_commit"), "hold-ignored"),
    (Planted::Cli("round_overwritten"), "archive-forked"),
    (Planted::Cli("exposure_from_upload"), "exposure-understated"),
    (Planted::Cli("cursors_from_later_round"), "result-missing"),
    (Planted::Node("archived_read_ignores_trim"), "trimmed-shown"),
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
            return self.find_mutants(seed).await;
        }
        let given = self.scenarios.as_slice();
        let mut failed = false;
        for scenario in if given.is_empty() { Scenario::value_variants() } else { given } {
            let (began, ended) = (Instant::now(), self.play(*scenario, seed, None).await);
            failed |= ended.is_err();
            let verdict = ended.map_or_else(
                |why| format!("FAILED: {why:#}\n"),
                |summary| format!("valid\n{summary}"),
            );
            say(&format!("seed {seed} {scenario:?}, {} s: {verdict}", began.elapsed().as_secs()));
        }
        Ok(u8::from(failed))
    }

    async fn find_mutants(&self, seed: u64) -> Result<u8> {
        mutants::program()?;
        planted_program()?;
        let mut missed = false;
        for (planted, expected) in MUTANTS {
            let (Planted::Cli(fault) | Planted::Node(fault)) = planted;
            let ended = self.play(Scenario::Rewind, seed, Some(planted)).await;
            missed |= !report_mutant(fault, expected, ended.err());
        }
        Ok(u8::from(missed))
    }

    async fn play(
        &self,
        scenario: Scenario,
        seed: u64,
        planted: Option<Planted>,
    ) -> Result<String> {
        let store = std::path::absolute(self.store.join("archive"))?;
        std::fs::create_dir_all(&store)?;
        let dir = tempfile::Builder::new().prefix(&format!("{seed}-")).tempdir_in(store)?;
        let ended = async {
            let mut stage = Stage::begin(self, dir.path(), seed, planted).await?;
            let ended = match scenario {
                Scenario::Rewind => stage.rewind(self.passes, self.restores).await,
                loss => stage.lose(loss).await,
            };
            stage.save_ledger()?;
            ended
        };
        match ended.await {
            Err(why) if planted.is_none() => {
                Err(why.context(format!("see {}", dir.keep().display())))
            }
            ended => ended,
        }
    }
}

pub(super) fn planted_program() -> Result<PathBuf> {
    let build = "cargo build --release -p quorate-cluster --features planted --bin quorate-planted";
    Ok(program::sibling("quorate-planted", build)?)
}

/// The same command for the program with planted faults.
pub(super) fn planted_cli(command: &Command, fault: &str) -> Result<Command> {
    let mut planted = program::command(planted_program()?);
    planted.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    planted.args(command.get_args()).env(mutants::VARIABLE, fault);
    Ok(planted)
}
