//! A cluster under load, with its archive and its archivers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::seed::Seed;
use quorate_local::Process;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{
    Archive, Planted,
    ledger::{RETAINED, now_ms},
    load::Load,
    store::Store,
};
use crate::{
    installed::{
        Finding, commands,
        site::{EVENTUALLY, Layout, MACHINES, Site},
    },
    record::Recorder,
    wait::until,
};

/// Of the archived cluster, and of those that it is restored into.
pub(super) const GROUPS: u32 = 2;
const TARGET_GROUPS: u32 = 3;

const FORKED: &str = "archive-forked";

/// A line that an archiver prints after a round.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Claim {
    pub chain: u64,
    pub round: u64,
    pub stored: bool,
    pub complete_until_ms: u64,
}

/// See the module.
pub(super) struct Stage {
    pub site: Site,
    pub store: Store,
    pub load: Load,
    pub seed: Seed,
    /// The time between two rounds.
    pub every: Duration,
    /// All that were ever started.
    pub archivers: Vec<Process>,
    pub dir: PathBuf,
    planted: Option<Planted>,
    recorder: Recorder,
    /// The content of each round's object when it was first seen.
    rounds: BTreeMap<String, String>,
}

impl Stage {
    /// Installs a cluster, archives its empty logs, and starts the load.
    pub(super) async fn begin(
        options: &Archive,
        dir: &Path,
        seed: u64,
        planted: Option<Planted>,
    ) -> Result<Self> {
        let (recorder, seed) = (Recorder::new(dir, "archive", seed)?, Seed::new(seed));
        let store = Store::new(dir, options.weed.as_deref(), seed.fork("proxy")).await?;
        let layout = Layout { groups: GROUPS, settings: store.settings(), ..Layout::default() };
        let mutant = planted.and_then(Planted::in_node);
        let site = install(&dir.join("original"), layout, &recorder, mutant).await?;
        let load = Load::prepare(site.client()?, seed.fork("clients")).await?;
        let mut this = Self {
            site,
            store,
            load,
            seed: seed.fork("faults"),
            every: Duration::from_millis(options.every_ms),
            archivers: Vec::new(),
            dir: dir.to_owned(),
            planted,
            recorder,
            rounds: BTreeMap::new(),
        };
        commands::run(this.site.cli(&["log", "archive-reads", RETAINED, "on"])?).await?;
        this.start_archiver().await?;
        let is_held = async || {
            ensure!(!this.site.client()?.cursors(RETAINED).await?.is_empty(), "it has no cursor");
            Ok(())
        };
        until("the archiver holds the log with retention", EVENTUALLY, is_held).await?;
        this.load.start();
        Ok(this)
    }

    /// Installs a cluster to restore into.
    pub(super) async fn install_target(&self) -> Result<Site> {
        let layout = Layout { groups: TARGET_GROUPS, ..Layout::default() };
        install(&self.dir.join("target"), layout, &self.recorder, None).await
    }

    /// `quorate` for this cluster, with the planted fault if it is one of that program.
    pub(super) fn cli(&self, site: &Site, words: &[&str]) -> Result<Command> {
        let mut command = site.cli(words)?;
        if let Some(Planted::Cli(fault)) = self.planted {
            command = super::planted_cli(&command, fault)?;
        }
        command.env("QUORATE_ENDPOINTS", site.endpoints.urls().join(","));
        Ok(command)
    }

    /// `quorate restore` from the archive into `target`.
    pub(super) fn restore(&self, target: &Site, words: &[&str]) -> Result<Command> {
        let mut command = self.store.for_reading(self.cli(target, &["restore", "--from"])?);
        command.args(words);
        Ok(command)
    }

    /// Starts one more archiver, and waits for its first round. Next to another one, it may lose every round.
    pub(super) async fn start_archiver(&mut self) -> Result<()> {
        let number = self.archivers.len();
        self.site.note(format!("start archiver {number}"));
        let every = format!("{}ms", self.every.as_millis());
        let words = ["archive", "run", "--output", "json", "--every", &every, "--to"];
        let mut archiver = Process::new(self.dir.join(format!("archiver{number}.log")));
        archiver.start(self.store.for_writing(self.cli(&self.site, &words)?))?;
        self.archivers.push(archiver);
        let has_round = async || {
            let archiver = &self.archivers[number];
            let has_lost = archiver.output()?.contains("another archiver writes");
            ensure!(has_lost || !claims_of(archiver)?.is_empty(), "{}", archiver.last_lines(5));
            Ok(())
        };
        until("an archiver's first round", EVENTUALLY, has_round).await
    }

    /// Kills a random one of the archivers that have not been killed.
    pub(super) fn kill_archiver(&mut self) -> Result<()> {
        let is_alive = |archiver: &Process| archiver.is_running() || archiver.exited().is_some();
        let mut alive: Vec<_> = (0..self.archivers.len()).collect();
        alive.retain(|number| is_alive(&self.archivers[*number]));
        let number = *self.seed.pick(&alive);
        self.site.note(format!("kill archiver {number}"));
        self.archivers[number].kill()?;
        Ok(())
    }

    /// Waits until the archive has everything that was acknowledged so far.
    pub(super) async fn until_archived(&mut self) -> Result<()> {
        let (since, began) = (now_ms(), Instant::now());
        while self.claims()?.iter().all(|claim| claim.complete_until_ms <= since) {
            ensure!(began.elapsed() < EVENTUALLY, "no round is completed");
            self.watch(Duration::ZERO).await?;
        }
        Ok(())
    }

    /// Everything that archivers have claimed.
    pub(super) fn claims(&self) -> Result<Vec<Claim>> {
        Ok(self.archivers.iter().map(claims_of).collect::<Result<Vec<_>>>()?.concat())
    }

    /// Lets this time pass, and checks that no round is written twice and no archiver exits.
    pub(super) async fn watch(&mut self, time: Duration) -> Result<()> {
        let end = Instant::now() + time;
        loop {
            sleep(Duration::from_millis(50)).await;
            for (name, content) in self.store.rounds().await? {
                if *self.rounds.entry(name.clone()).or_insert_with(|| content.clone()) != content {
                    let what = format!("the object of round {name} has changed");
                    return Err(Finding { name: FORKED, what }.into());
                }
            }
            let (claims, mut stored) = (self.claims()?, BTreeSet::new());
            for claim in &claims {
                if claim.stored && !stored.insert((claim.chain, claim.round)) {
                    let what = format!("round {} was stored twice", claim.round);
                    return Err(Finding { name: FORKED, what }.into());
                }
            }
            ensure!(claims.iter().all(|claim| claim.chain == 1), "an archiver has begun a chain");
            ensure!(!self.rounds.is_empty(), "the objects of the rounds are not found");
            for archiver in &self.archivers {
                let last = || archiver.last_lines(5);
                ensure!(archiver.exited().is_none(), "an archiver has exited: {}", last());
            }
            if Instant::now() >= end {
                return Ok(());
            }
        }
    }

    /// The machine that leads this group.
    pub(super) async fn leader(&self, group: u32) -> Result<usize> {
        let find = async || {
            for n in (0..MACHINES).filter(|n| self.site.nodes[*n].is_running()) {
                let status = self.site.replica(n).await?.status().await?;
                let mut groups = status.groups.iter().filter(|status| status.group == group);
                if groups.any(|status| status.quorum_ack_age_ms.is_some_and(|ms| ms < 500)) {
                    return Ok(n);
                }
            }
            anyhow::bail!("group {group} has none")
        };
        until("finding a leader", EVENTUALLY, find).await
    }

    pub(super) fn kill_node(&mut self, n: usize) -> Result<()> {
        self.site.note(format!("kill machine {n}"));
        self.site.nodes[n].kill()?;
        Ok(())
    }

    pub(super) fn save_ledger(&self) -> Result<()> {
        Ok(fs::write(self.dir.join("ledger.json"), serde_json::to_vec(&*self.load.ledger())?)?)
    }
}

async fn install(
    dir: &Path,
    layout: Layout,
    recorder: &Recorder,
    mutant: Option<&'static str>,
) -> Result<Site> {
    fs::create_dir(dir)?;
    Site::install(dir, Seed::new(0), recorder, mutant, layout).await.context("installing")
}

fn claims_of(archiver: &Process) -> Result<Vec<Claim>> {
    let output = archiver.output()?;
    // The others are warnings, and a line that is still being written.
    let lines = output.split_inclusive('\n');
    let lines = lines.filter(|line| line.contains("\"complete_until_ms\"") && line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).with_context(|| line.to_owned())).collect()
}
