//! The archiver as a service. Each site of the topology has an archive of its own, whether it is
//! the source or a mirror.
//!
//! - [`store`], `seaweed`, [`proxy`]: a folder, or an S3 server with faults.
//! - [`archiver`]: one process, and the rounds that it reports.
//! - [`records`]: reading a log with everything that a copy has to keep.

pub mod archiver;
pub mod proxy;
pub mod records;
mod seaweed;
pub mod store;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::Mutex;
use quorate_local::Deadline;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::{
    archiver::{Archiver, Claim},
    store::Store,
};
use super::{World, cluster::Cluster, commands, rack::Between, topology::Service};
use crate::{finding::Finding, wait::TIMEOUT};

/// The least `--alarm-after`. An archiver reports twice in this time, which ends a stale alarm.
const ALARM_AFTER: Duration = Duration::from_secs(10);

const POLL: Duration = Duration::from_millis(50);

/// The time on the runner's wall clock, which no fault changes.
#[must_use]
pub fn now_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().cast_unsigned()
}

/// How the sites of a topology are archived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Archiving {
    /// The time between two rounds.
    pub every_ms: u64,
    /// The program of SeaweedFS. Without it, archives are folders.
    pub weed: Option<PathBuf>,
    /// At how many random times the operation `rewind` restores.
    pub restores: u64,
}

impl Default for Archiving {
    fn default() -> Self {
        Self { every_ms: 300, weed: None, restores: 3 }
    }
}

/// The archive of one site, with its archivers.
#[derive(Debug)]
pub struct Archive {
    /// The number of that site.
    pub site: usize,
    pub store: Store,
    /// The time between two rounds.
    pub every: Duration,
    /// The archiver's `--keep`. It begins a chain each time that this has passed.
    keep: Option<Duration>,
    opened: Instant,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// All that were ever started.
    archivers: Vec<Archiver>,
    /// The profile of their principal.
    profile: PathBuf,
    /// The last chain that a fault has damaged.
    damaged_chain: u64,
    /// A fault has changed a clock that an archiver may go by.
    had_wrong_clock: bool,
    /// A digest of each round's object when it was first seen.
    rounds: BTreeMap<String, String>,
}

/// What `archive status` prints.
#[derive(Debug, Deserialize)]
pub struct Status {
    pub complete_until_ms: Option<u64>,
    pub gaps: Vec<Gap>,
}

#[derive(Debug, Deserialize)]
pub struct Gap {
    pub log: String,
    pub from_offset: u64,
    pub to_offset: u64,
}

/// An object that `archive verify` names.
#[derive(Debug, Deserialize)]
pub struct Damage {
    pub object: String,
    pub problem: String,
    pub logs: Vec<Gap>,
}

impl World {
    /// Provides the stores, which the settings of the nodes name.
    pub(super) async fn open_archives(&self) -> Result<()> {
        if !self.topology.has(Service::Archiver) {
            return Ok(());
        }
        let Archiving { every_ms, weed, .. } = &self.topology.archiving;
        ensure!(
            weed.is_none() || !matches!(self.rack.between, Between::Lab(_)),
            "the S3 server listens on loopback, so it needs --backend process"
        );
        for site in 0..usize::from(self.topology.sites) {
            let name = format!("archive{site}");
            let dir = std::path::absolute(self.dir.join(&name))?;
            let store = Store::new(dir, weed.as_deref(), self.seed.fork(&name)).await?;
            let every = Duration::from_millis(*every_ms);
            let keep = self.topology.retention();
            let archive = Archive {
                site,
                store,
                every,
                keep,
                opened: Instant::now(),
                state: Mutex::default(),
            };
            self.state.lock().archives.push(Arc::new(archive));
        }
        Ok(())
    }

    /// Starts an archiver for each archive, with the permissions that the manual gives it.
    pub(super) async fn start_archivers(&self) -> Result<()> {
        for archive in self.archives() {
            // Clients trim records that are not archived yet. Each gap is checked at the end.
            self.expect_alarm("archive_gap");
            let site = self.site(archive.site);
            let profile = site.add_principal("archiver", &["read,configure:*", "access"]).await?;
            archive.state.lock().profile = profile;
            archive.add_archiver(self).await?;
        }
        Ok(())
    }

    /// Whether restored sites get the principals and tokens of the original.
    #[must_use]
    pub fn carries_principals(&self) -> bool {
        self.topology.follow && self.site(0).is_secured()
    }

    /// All archives, in the order of their sites.
    #[must_use]
    pub fn archives(&self) -> Vec<Arc<Archive>> {
        self.state.lock().archives.clone()
    }

    /// The archive of the site that accepts appends.
    pub fn archive(&self) -> Result<Arc<Archive>> {
        self.archives().get(self.source()).cloned().context("the source has no archive")
    }
}

impl Archive {
    /// Starts an archiver on a new machine, and waits for its first round.
    pub async fn add_archiver(&self, world: &World) -> Result<()> {
        let site = world.site(self.site);
        let mut command = site.cli(&["archive", "run", "--output", "json"])?;
        command.arg(format!("--every={}ms", self.every.as_millis()));
        command.arg(format!("--alarm-after={}ms", ALARM_AFTER.max(4 * self.every).as_millis()));
        command.args(self.keep.map(|keep| format!("--keep={}s", keep.as_secs())));
        command.args(world.carries_principals().then_some("--tokens"));
        command.env("QUORATE_PROFILE", &self.state.lock().profile);
        // All nodes of the profile may have been replaced when the archiver is restarted.
        command.env("QUORATE_ENDPOINTS", site.endpoints().urls().join(",")).arg("--to");
        let archiver = Archiver { machine: world.add_machine(Some(Service::Archiver))? };
        archiver.machine.install(&self.store.for_writing(command));
        archiver.machine.start()?;
        self.state.lock().archivers.push(archiver.clone());
        archiver.until_started().await
    }

    /// The archivers that the operator has not ended.
    #[must_use]
    pub fn archivers(&self) -> Vec<Archiver> {
        let mut archivers = self.state.lock().archivers.clone();
        archivers.retain(|archiver| archiver.machine.is_enabled());
        archivers
    }

    /// The archiver, while there is only one.
    pub fn archiver(&self) -> Result<Archiver> {
        self.archivers().pop().context("no archiver runs")
    }

    /// Everything that its archivers have claimed.
    pub fn claims(&self) -> Result<Vec<Claim>> {
        let archivers = self.state.lock().archivers.clone();
        Ok(archivers.iter().map(Archiver::claims).collect::<Result<Vec<_>>>()?.concat())
    }

    /// Whether the times in the archive are those of the runner's clock.
    #[must_use]
    pub fn has_true_times(&self) -> bool {
        let state = self.state.lock();
        let mut clocks = state.archivers.iter().filter_map(|own| own.machine.clock().ok());
        !state.had_wrong_clock && !clocks.any(super::clock::Clock::was_wrong)
    }

    /// Records that so many clocks are wrong that they may outvote the archiver's.
    pub fn expect_wrong_times(&self) {
        self.state.lock().had_wrong_clock = true;
    }

    /// The chain that gets the rounds. Only damage, a wrong clock or `--keep` begins another one.
    pub fn chain(&self) -> Result<u64> {
        let expected = self.state.lock().damaged_chain + 1;
        if self.has_true_times() && self.keep.is_none() {
            return Ok(expected);
        }
        let latest = self.claims()?.iter().map(|claim| claim.chain).fold(expected, u64::max);
        let Some(keep) = self.keep else { return Ok(latest) };
        let periods = self.opened.elapsed().div_duration_f64(keep) as u64;
        Ok(latest.min(expected + periods))
    }

    /// Records that a fault has damaged the chain, so that the archiver has to begin another one.
    pub fn expect_new_chain(&self, damaged: u64) {
        self.state.lock().damaged_chain = damaged;
    }

    /// A round whose object differs from what an earlier call has seen.
    pub async fn changed_round(&self) -> Result<Option<String>> {
        let rounds = self.store.rounds(self.chain()?).await?;
        ensure!(!rounds.is_empty(), "the objects of the rounds are not found");
        let seen = &mut self.state.lock().rounds;
        for (name, digest) in rounds {
            if seen.insert(name.clone(), digest.clone()).is_some_and(|first| first != digest) {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Waits for a round of all groups that has begun after this call. It relies on no clock.
    pub async fn until_current(&self) -> Result<()> {
        let archiver = self.archiver()?;
        // The next round that is reported may have begun already.
        let earlier = archiver.claims()?.len() + 1;
        let is_whole = |claim: &Claim| claim.missing_groups.is_empty();
        let mut deadline = Deadline::after(TIMEOUT);
        while !archiver.claims()?.iter().skip(earlier).any(is_whole) {
            archiver.machine.check_alive()?;
            if deadline.has_passed() {
                let last = archiver.machine.last_lines(3);
                let what = format!("site {} has no complete round: {last}", self.site);
                bail!(Finding { name: "archive-stalled", what });
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// `quorate restore` from this archive into `target`.
    pub fn restore(&self, target: &Cluster, words: &[&str]) -> Result<Command> {
        let mut command = self.store.for_reading(target.cli(&["restore", "--from"])?);
        command.args(words);
        Ok(command)
    }

    /// Runs `archive status`.
    pub async fn status(&self, world: &World) -> Result<Status> {
        let status = world.site(self.site).cli(&["archive", "status"])?;
        // It exits with 1 if there is a gap.
        Ok(document(self.store.for_reading(status)).await?.0)
    }

    /// Runs `archive verify`, with the keys that `reach` adds. It can mark a chain as damaged only
    /// with those of [`Store::for_writing`].
    pub async fn verify(
        &self,
        world: &World,
        reach: fn(&Store, Command) -> Command,
    ) -> Result<Vec<Damage>> {
        #[derive(Deserialize)]
        struct Verified {
            damage: Vec<Damage>,
        }
        let verify = world.site(self.site).cli(&["archive", "verify"])?;
        let (Verified { damage }, has_succeeded) = document(reach(&self.store, verify)).await?;
        ensure!(has_succeeded == damage.is_empty(), "the exit code contradicts {damage:?}");
        Ok(damage)
    }
}

/// The JSON that a command prints, and whether it has succeeded.
async fn document<T: DeserializeOwned>(mut command: Command) -> Result<(T, bool)> {
    command.args(["--output", "json"]);
    let name = commands::name(&command);
    let ended = commands::output(command).await?;
    let said = || format!("{name}: {}", String::from_utf8_lossy(&ended.stderr));
    Ok((serde_json::from_slice(&ended.stdout).with_context(said)?, ended.status.success()))
}
