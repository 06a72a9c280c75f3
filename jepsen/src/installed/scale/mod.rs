//! An installed cluster in three zones that is split, placed and grown under load, and then gets faults.
//!
//! A fault that is not seen to happen fails the round.
//!
//! - `stage`: the cluster, its growth, and what must hold between faults.
//! - `load`: the clients, and the verdict on their history.
//! - `groups`: splits and moves, with killed commands and crashes.
//! - `nodes`: nodes that fail, restart and leave.
//! - `revocation`: a principal loses its permissions.
mod groups;
mod load;
mod nodes;
mod revocation;
mod stage;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use quorate_jepsen_core::seed::Seed;
use quorate_local::program;

use self::{load::Load, stage::Stage};
use crate::{record::Recorder, run::chosen_seed, say::say};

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
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where the logs and the history of a failed round are kept.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

impl Scale {
    /// Does the rounds, and returns the exit code.
    ///
    /// # Errors
    /// A program is missing, or the options contradict each other.
    pub async fn run(&self) -> Result<u8> {
        ensure!(
            !self.open || !self.faults.contains(&Fault::Revoke),
            "an open cluster has no principals to revoke"
        );
        let current = || program::sibling("examples/conformance", "jepsen/run.sh scale");
        let sdk = self.sdk.clone().map_or_else(current, Ok)?;
        ensure!(sdk.is_file(), "{} is not a program", sdk.display());
        let store = std::path::absolute(self.store.join("scale"))?;
        std::fs::create_dir_all(&store)?;
        let (first, mut valid) = (self.seed.map_or_else(chosen_seed, Ok)?, 0);
        for seed in (0..self.rounds).map(|n| first.wrapping_add(n)) {
            let dir = tempfile::Builder::new().prefix(&format!("{seed}-")).tempdir_in(&store)?;
            let began = Instant::now();
            let ended = self.round(dir.path(), seed, &sdk).await;
            valid += u64::from(ended.is_ok());
            let verdict = ended
                .unwrap_or_else(|why| format!("FAILED: see {}: {why:#}\n", dir.keep().display()));
            say(&format!("seed {seed}, {} s: {verdict}", began.elapsed().as_secs()));
        }
        say(&format!("{valid} of {} rounds are valid\n", self.rounds));
        Ok(u8::from(valid < self.rounds))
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

    /// Returns the checkers' report.
    async fn round(&self, dir: &Path, seed: u64, sdk: &Path) -> Result<String> {
        let (recorder, seed) = (Recorder::new(dir, "scale", seed)?, Seed::new(seed));
        let faults = self.faults(&seed);
        let stage = Stage::install(dir, seed, &recorder, self.nodes.into(), self.open);
        let mut stage = stage.await.context("installing")?;
        let load = Load::start(&stage, &recorder, sdk, Duration::from_millis(self.pause_ms))
            .await
            .context("starting the load")?;
        stage.grow().await.context("growing")?;
        for fault in faults {
            load.until_all_append().await.with_context(|| format!("before {fault:?}"))?;
            stage.site.note(format!("{fault:?}"));
            inject(&mut stage, fault).await.with_context(|| format!("{fault:?}"))?;
            stage.settle().await.with_context(|| format!("after {fault:?}"))?;
        }
        load.finish(&stage).await
    }
}

async fn inject(stage: &mut Stage, fault: Fault) -> Result<()> {
    match fault {
        Fault::Split => stage.kill_split().await,
        Fault::Move => stage.kill_move().await,
        Fault::SplitCrashes => stage.crash_in_splits().await,
        Fault::MoveCrashes => stage.crash_in_moves().await,
        Fault::ZoneLoss => stage.lose_zone().await,
        Fault::LoseFirst => stage.lose_first().await,
        Fault::StayDown => stage.stay_down().await,
        Fault::RollingRestart => stage.restart_all().await,
        Fault::Revoke => stage.revoke().await,
        Fault::Remove => stage.remove().await,
    }
}
