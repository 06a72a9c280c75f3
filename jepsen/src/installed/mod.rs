//! A cluster as people install it: `init` and `join`, TLS and principals. The faults are what an operator does by the
//! manual, to any node, with commands that are killed and repeated.
//!
//! Clients put the usual load on it, and the usual checkers check their history. In addition, a node that the product
//! has let be stopped must not be needed, and a node without data must not begin a cluster ([`Finding`]).
//!
//! - `site`: the machines, their nodes, and the operator's own files.
//! - `open`: the same without TLS.
//! - `commands`: runs a command, and kills it at a random step.
//! - `actions`: what the operator does.
//! - `certificates`: those of the actions that replace certificates.
//! - `large`: large batches, which are checked after each action.
//! - `archive`: archives, restores and lost disks, on such clusters.
//! - `sites`: mirrors between such clusters.
//! - `scale`: splits and placement, on a cluster that grows.
mod actions;
mod archive;
mod certificates;
use crate::world::commands;
mod large;
mod open;
mod scale;
mod site;
mod sites;

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum};
use futures::{StreamExt, stream};
use quorate_jepsen_core::{
    check::{Verdict, check},
    seed::Seed,
};

use self::{
    actions::Action,
    site::{Layout, Site},
};
pub use self::{archive::Archive, scale::Scale, sites::Sites};
use crate::{
    readback,
    record::Recorder,
    run::chosen_seed,
    say::say,
    suite::mutants,
    workload::{DirectLoad, Mix},
};

/// Actions of a round, unless they are given.
const ACTIONS: usize = 2;

/// Planted faults, the action that has to find each, and the name under which it must.
const MUTANTS: [(&str, Action, &str); 3] = [
    ("founder_founds_again", Action::EmptyDisk, SECOND_CLUSTER),
    ("ready_by_local_commit", Action::RestartBehind, "ready-too-early"),
    ("drain_counts_no_voters", Action::Drain, "drained-but-needed"),
];

const SECOND_CLUSTER: &str = "second-cluster";

/// A broken guarantee, as opposed to a run that could not be carried out.
#[derive(Debug, thiserror::Error)]
#[error("{name}: {what}")]
struct Finding {
    name: &'static str,
    what: String,
}

/// The options of `jepsen installed`.
#[derive(Debug, Args)]
pub struct Installed {
    /// How many clusters are installed and operated, each with the next seed.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// How many of them run at a time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    parallel: u8,
    /// The actions of each round, separated by commas [default: two, drawn from the seed].
    #[arg(long, value_enum, value_delimiter = ',')]
    actions: Vec<Action>,
    /// Check instead that three planted faults are found.
    #[arg(long, conflicts_with_all = ["rounds", "actions"])]
    mutants: bool,
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where the logs and the history of a failed round are kept.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

impl Installed {
    /// Does the rounds, and returns the exit code.
    ///
    /// # Errors
    /// A program is missing.
    pub async fn run(&self) -> Result<u8> {
        let first = self.seed.map_or_else(chosen_seed, Ok)?;
        if self.mutants {
            return self.find_mutants(first).await;
        }
        let rounds = (0..self.rounds).map(|n| async move {
            let seed = first.wrapping_add(n);
            let actions = self.actions(seed);
            let (began, ended) =
                (std::time::Instant::now(), self.round(seed, &actions, None).await);
            let verdict = ended
                .as_ref()
                .map_or_else(|why| format!("FAILED: {why:#}"), |()| "valid".to_owned());
            say(&format!("seed {seed} {actions:?}, {} s: {verdict}\n", began.elapsed().as_secs()));
            u64::from(ended.is_err())
        });
        let failed: Vec<u64> =
            stream::iter(rounds).buffer_unordered(self.parallel.into()).collect().await;
        let failed: u64 = failed.into_iter().sum();
        say(&format!("{} of {} rounds are valid\n", self.rounds - failed, self.rounds));
        Ok(u8::from(failed > 0))
    }

    fn actions(&self, seed: u64) -> Vec<Action> {
        let all = Action::value_variants().iter().copied().filter(|action| *action != Action::All);
        let mut all: Vec<_> = all.collect();
        Seed::new(seed).fork("actions").shuffle(&mut all);
        match self.actions.as_slice() {
            [] => all[..ACTIONS].to_vec(),
            given if given.contains(&Action::All) => all,
            given => given.to_vec(),
        }
    }

    async fn find_mutants(&self, seed: u64) -> Result<u8> {
        mutants::program()?;
        let mut missed = false;
        for (mutant, action, expected) in MUTANTS {
            let ended = self.round(seed, &[action], Some(mutant)).await.err();
            missed |= !report_mutant(mutant, expected, ended);
        }
        Ok(u8::from(missed))
    }

    async fn round(
        &self,
        seed: u64,
        actions: &[Action],
        mutant: Option<&'static str>,
    ) -> Result<()> {
        let store = std::path::absolute(self.store.join("installed"))?;
        std::fs::create_dir_all(&store)?;
        let dir = tempfile::Builder::new().prefix(&format!("{seed}-")).tempdir_in(store)?;
        let recorder = Recorder::new(dir.path(), "installed", seed)?;
        let ended = async {
            let layout = Layout { groups: 1, is_harsh: true, ..Layout::default() };
            let mut site = Site::install(dir.path(), Seed::new(seed), &recorder, mutant, layout)
                .await
                .context("installing")?;
            operate(&mut site, &recorder, actions).await
        };
        match ended.await {
            Err(why) if mutant.is_none() => {
                Err(why.context(format!("see {}", dir.keep().display())))
            }
            ended => ended,
        }
    }
}

/// Prints how a run with a planted fault has ended, and returns whether that is the expected finding.
fn report_mutant(mutant: &str, expected: &str, ended: Option<anyhow::Error>) -> bool {
    let found = ended.as_ref().and_then(|why| why.downcast_ref::<Finding>());
    let is_caught = found.is_some_and(|finding| finding.name == expected);
    let how = ended.map_or_else(|| "valid".to_owned(), |why| format!("{why:#}"));
    say(&format!("{mutant:<26} {}: {how}\n", if is_caught { "caught" } else { "MISSED" }));
    is_caught
}

async fn operate(site: &mut Site, recorder: &Recorder, actions: &[Action]) -> Result<()> {
    let pause = Duration::from_millis(40);
    // The disks are small, so large batches come only in measured amounts.
    let small = Mix { large_one_in: 0, ..Mix::default() };
    let mix = Mix { producers: 2, plain: 1, fenced: 1, readers: 1, pause, ..small };
    let workload =
        DirectLoad::start(&site.endpoints, recorder, &site.seed.fork("clients"), &mix).await?;
    for action in actions {
        site.append_large().await.with_context(|| format!("before {action:?}"))?;
        site.act(*action).await.with_context(|| format!("{action:?}"))?;
        site.until_all_are_ready().await.with_context(|| format!("after {action:?}"))?;
        site.check_large().await.with_context(|| format!("after {action:?}"))?;
    }
    workload.stop().await?;
    readback::read_replicas(&site.replicas().await?, recorder, &DirectLoad::logs()).await?;
    let report = check(&recorder.history()?);
    match report.verdict() {
        Verdict::Valid => Ok(()),
        verdict => bail!("{verdict:?}\n{report}"),
    }
}
