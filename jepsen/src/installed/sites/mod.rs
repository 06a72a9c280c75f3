//! Two installed clusters with a mirror between them, which the real `quorate mirror` commands operate. Clients use all
//! sites, and the usual checkers check them as one history.
//!
//! - `stage`: the sites, their link and its runners.
//! - `load`: the clients.
//! - `faults`: what happens to the network, the nodes, the runners and an outbox.
//! - `failover`: planned switches and forced promotions.
//! - `verdict`: reads the replicas, and checks the history.
mod failover;
mod faults;
mod load;
mod stage;
mod verdict;

use std::{path::PathBuf, time::Instant};

use anyhow::Result;
use clap::{Args, ValueEnum};
use quorate_jepsen_core::seed::Seed;

use self::{faults::Fault, stage::Stage};
use super::{
    archive::{Planted, planted_program},
    report_mutant,
};
use crate::{run::chosen_seed, say::say, suite::mutants};

/// Planted faults, the fault that has to reveal each, and the name under which it must.
const MUTANTS: [(Planted, Fault, &str); 7] = [
    (Planted::Node("ticket_after_cut"), Fault::Delay, "stale-beyond-bound"),
    (Planted::Node(NEEDS_CHAIN), Fault::Cut, "stale-beyond-bound"),
    (Planted::Cli("open_before_seal"), Fault::Switch, "lost-append"),
    (Planted::Node("producers_not_copied"), Fault::Switch, "duplicate-record"),
    (Planted::Cli("cursors_travel_separately"), Fault::Promote, "result-doubled"),
    (Planted::Node("promotion_keeps_incarnation"), Fault::Promote, "incarnations-mixed"),
    (Planted::Cli("outbox_relies_on_producer"), Fault::Outbox, "duplicate-record"),
];

const NEEDS_CHAIN: &str = "chain_drops_age";

/// The options of `jepsen sites`.
#[derive(Debug, Args)]
pub struct Sites {
    /// The faults, separated by commas [default: all, in an order drawn from the seed].
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Fault>,
    /// How often the sites are installed and operated, each time with the next seed.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// Add a third site, which mirrors the second.
    #[arg(long)]
    chain: bool,
    /// Check instead that seven planted faults are found.
    #[arg(long, conflicts_with_all = ["faults", "rounds", "chain"])]
    mutants: bool,
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where the logs and the history of a failed round are kept.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

/// One round.
#[derive(Clone, Debug)]
struct Plan {
    seed: u64,
    faults: Vec<Fault>,
    has_chain: bool,
    /// With the finding that it should cause.
    planted: Option<(Planted, &'static str)>,
}

impl Sites {
    /// Does the rounds, and returns the exit code.
    ///
    /// # Errors
    /// A program is missing.
    pub async fn run(&self) -> Result<u8> {
        let first = self.seed.map_or_else(chosen_seed, Ok)?;
        if self.mutants {
            return self.find_mutants(first).await;
        }
        let mut failed = false;
        for seed in (0..self.rounds).map(|n| first.wrapping_add(n)) {
            let mut faults = self.faults.clone();
            if faults.is_empty() {
                faults = Fault::value_variants().to_vec();
                Seed::new(seed).fork("order").shuffle(&mut faults);
            }
            let plan = Plan { seed, faults, has_chain: self.chain, planted: None };
            let (began, ended) = (Instant::now(), self.round(&plan).await);
            failed |= ended.is_err();
            let verdict = ended.unwrap_or_else(|why| format!("FAILED: {why:#}\n"));
            say(&format!(
                "seed {seed} {:?}, {} s: {verdict}",
                plan.faults,
                began.elapsed().as_secs()
            ));
        }
        Ok(u8::from(failed))
    }

    async fn find_mutants(&self, seed: u64) -> Result<u8> {
        mutants::program()?;
        planted_program()?;
        let mut missed = false;
        for (planted, fault, expected) in MUTANTS {
            let (Planted::Cli(name) | Planted::Node(name)) = planted;
            let (has_chain, planted) = (name == NEEDS_CHAIN, Some((planted, expected)));
            let ended = self.round(&Plan { seed, faults: vec![fault], has_chain, planted }).await;
            missed |= !report_mutant(name, expected, ended.err());
        }
        Ok(u8::from(missed))
    }

    async fn round(&self, plan: &Plan) -> Result<String> {
        let store = std::path::absolute(self.store.join("sites"))?;
        std::fs::create_dir_all(&store)?;
        let dir = tempfile::Builder::new().prefix(&format!("{}-", plan.seed)).tempdir_in(store)?;
        let ended = async { Stage::begin(dir.path(), plan.clone()).await?.play().await };
        match ended.await {
            Err(why) if plan.planted.is_none() => {
                Err(why.context(format!("see {}", dir.keep().display())))
            }
            ended => ended,
        }
    }
}
