//! The sites under load, their links, and the runners.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_client::Client;
use quorate_jepsen_core::{ids::RecordId, seed::Seed};
use quorate_local::{Process, relay::Route};

use super::{
    Plan,
    faults::Fault,
    load::{LOGS, Load, PATTERN},
};
use crate::{
    installed::{
        Finding,
        archive::{Planted, planted_cli},
        commands,
        site::{Layout, MACHINES, Site},
    },
    record::Recorder,
};

/// Joins sites 0 and 1.
pub(super) const LINK: &str = "dr";
/// Copies from site 1 to site 2.
const CHAIN: &str = "onward";
const GROUPS: [u32; 3] = [2, 3, 1];

/// The profile of a principal that may only replicate.
const PROFILE: &str = "mirror.toml";

pub(super) const NEAR: Route = Route::Open(Duration::ZERO);
pub(super) const FAR: Route = Route::Open(Duration::from_millis(200));

/// See the module.
pub(super) struct Stage {
    pub plan: Plan,
    pub sites: Vec<Site>,
    /// A client for each node, site by site, that bypasses the relay.
    pub nodes: Vec<Client>,
    /// The site that writes: 0 or 1.
    pub source: usize,
    /// Of [`LINK`].
    pub runners: Vec<Process>,
    pub load: Load,
    /// The records that rejoins have reported as lost.
    pub lost: BTreeSet<RecordId>,
    pub recorder: Recorder,
    pub seed: Seed,
    pub dir: PathBuf,
    chained: Option<Process>,
}

impl Stage {
    /// Installs the sites, and starts the load and the mirrors.
    pub(super) async fn begin(dir: &Path, plan: Plan) -> Result<Self> {
        let (recorder, seed) = (Recorder::new(dir, "sites", plan.seed)?, Seed::new(plan.seed));
        let sites = (0..2 + usize::from(plan.has_chain)).map(|n| install(dir, n, &plan, &recorder));
        let sites = try_join_all(sites).await.context("installing")?;
        let mut nodes = Vec::new();
        for site in &sites {
            let client = site.client()?.with_timeout(Duration::from_secs(2));
            for url in site.endpoints.urls() {
                nodes.push(client.pinned_to(&client.node_at(url)?));
            }
        }
        let client = sites[0].client()?;
        try_join_all(LOGS.map(|log| client.create_log(log, true))).await?;
        let mut this = Self {
            load: Load::start(&client, &nodes, 0, &recorder, &seed).await?,
            plan,
            sites,
            nodes,
            source: 0,
            runners: Vec::new(),
            lost: BTreeSet::new(),
            recorder,
            seed: seed.fork("faults"),
            dir: dir.to_owned(),
            chained: None,
        };
        this.create(LINK, 1).await?;
        this.start_runner()?;
        if this.plan.has_chain {
            this.create(CHAIN, 2).await?;
            let mut runner = Process::new(dir.join("chain.log"));
            runner.start(this.mirror(2, Some(1), &["run", CHAIN])?)?;
            this.chained = Some(runner);
        }
        Ok(this)
    }

    /// Injects the faults, and returns a summary of the history.
    pub(super) async fn play(mut self) -> Result<String> {
        let played = async {
            self.until_healthy().await.context("before the first fault")?;
            for fault in self.plan.faults.clone() {
                self.recorder.fault(format!("{fault:?}, while site {} writes", self.source));
                self.inject(fault).await.with_context(|| format!("{fault:?}"))?;
                self.until_healthy().await.with_context(|| format!("after {fault:?}"))?;
            }
            self.finish().await
        };
        match played.await {
            // A planted fault may make a client fail before the history is checked.
            Err(why) if self.plan.planted.is_some() && !why.is::<Finding>() => {
                self.load.abort();
                let checked = self.check(&self.load, &self.replicas(&[self.source]).await?, false);
                Err(checked.err().unwrap_or(why))
            }
            played => played,
        }
    }

    /// Waits until appends and results are acknowledged, and every node serves every kind of read.
    pub(super) async fn until_healthy(&mut self) -> Result<()> {
        let served = self.load.until_served(&[]).await;
        for runner in self.runners.iter().chain(&self.chained) {
            ensure!(runner.exited().is_none(), "a runner has exited: {}", runner.last_lines(5));
        }
        served
    }

    /// The clients of a site's nodes.
    pub(super) fn nodes_of(&self, site: usize) -> &[Client] {
        &self.nodes[site * MACHINES..][..MACHINES]
    }

    /// Changes the path from commands and runners to a site.
    pub(super) fn route(&self, site: usize, route: Route) {
        self.recorder.fault(format!("the path to site {site}: {route:?}"));
        self.sites[site].relays.iter().for_each(|relay| relay.set(route));
    }

    /// `quorate` as the administrator, with the planted fault if it is one of that program.
    pub(super) fn cli(&self, site: usize, words: &[&str]) -> Result<Command> {
        let command = self.sites[site].cli(words)?;
        match self.plan.planted {
            Some((Planted::Cli(fault), _)) => planted_cli(&command, fault),
            _ => Ok(command),
        }
    }

    /// `quorate mirror` as the principal that may only replicate.
    pub(super) fn mirror(
        &self,
        site: usize,
        from: Option<usize>,
        words: &[&str],
    ) -> Result<Command> {
        let mut command = self.cli(site, &["mirror"])?;
        command.args(words).args(["--output", "json"]);
        command.env("QUORATE_PROFILE", self.sites[site].own(PROFILE));
        if let Some(from) = from {
            command.arg("--from").arg(self.sites[from].own(PROFILE));
        }
        Ok(command)
    }

    /// Starts one more runner, at either site.
    pub(super) fn start_runner(&mut self) -> Result<()> {
        let site = self.seed.below(2) as usize;
        let mut runner = Process::new(self.dir.join(format!("runner{}.log", self.runners.len())));
        runner.start(self.mirror(site, Some(1 - site), &["run", LINK])?)?;
        self.runners.push(runner);
        Ok(())
    }

    /// Makes a site a copy of the one before it.
    async fn create(&self, link: &str, site: usize) -> Result<String> {
        let mut create =
            self.cli(site, &["mirror", "create", link, "--logs", PATTERN, "--from"])?;
        create.arg(self.sites[site - 1].own("profile.toml"));
        commands::run(create).await
    }
}

async fn install(dir: &Path, n: usize, plan: &Plan, recorder: &Recorder) -> Result<Site> {
    let dir = dir.join(format!("site{n}"));
    fs::create_dir(&dir)?;
    let has_clocks = plan.faults.contains(&Fault::Clocks);
    let layout = Layout { groups: GROUPS[n], has_relay: true, has_clocks, ..Layout::default() };
    let mutant = plan.planted.and_then(|(planted, _)| planted.in_node());
    let site = Site::install(&dir, Seed::new(0), recorder, mutant, layout).await?;
    let rule = format!("replicate:{PATTERN}");
    commands::run(site.cli(&["access", "add", "mirror", "--allow", &rule])?).await?;
    let token = commands::run(site.cli(&["access", "token", "mirror", "--valid", "1d"])?).await?;
    fs::write(site.own("mirror.token"), token)?;
    let endpoints = site.advertised();
    let profile =
        format!("endpoints = {endpoints:?}\nca = 'ca.pem'\ntoken_file = 'mirror.token'\n");
    fs::write(site.own(PROFILE), profile)?;
    Ok(site)
}
