//! All clients of a run. They write one history.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Result;
use quorate_jepsen_core::{
    handover::{self, Fork, Loss},
    history::Event,
    ids::Moment,
};
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};

use super::{
    DirectLoad, PARTITIONS,
    application::Application,
    archive::ArchiveLoad,
    groups::GroupsLoad,
    keys::KeysLoad,
    kinds::{Clients, Workload},
    locks::LocksLoad,
    logins::LoginsLoad,
    redrive, retention,
    scheduled::ScheduledLoad,
    sites::{self, SitesLoad},
    transactions::TransactionsLoad,
};
use crate::{sdk::Runner, wait::progress, world::World};

/// The size of records if logs must be purged within seconds. Logs are purged in whole files, which
/// have at least 16 MiB.
const BYTES_TO_PURGE: usize = 8 * 1024;

/// The size of plain records in a soak. At its low rate, they fill a segment of the Raft log in a few
/// minutes, so that each window of the verdict sees a purge.
const BYTES_TO_SOAK: usize = 4 * 1024;

/// The most operations a second if logs must be purged, which is about 6 MB/s. A leader keeps its log
/// for a node that installs a snapshot, up to eight times the retention. A node that takes longer
/// needs another snapshot.
const RATE_TO_PURGE: u64 = 250;

/// What clients have to know about the faults of their run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hazards {
    /// They must write enough for the Raft log to be purged.
    pub purges: bool,
    /// A large batch would occupy a slow link, or fill a small disk.
    pub no_large_batches: bool,
    pub fast_clocks: bool,
    pub wrong_clocks: bool,
    pub longest_pause: Duration,
}

/// Another site has become the one that accepts appends.
#[derive(Clone, Copy, Debug)]
pub struct Handover {
    pub from: usize,
    pub to: usize,
    /// After a forced promotion, what the old site has acknowledged since then may be lost.
    pub may_lose_since: Option<Moment>,
}

/// The archive was restored into a new site, while the original one continues.
#[derive(Clone, Copy, Debug)]
pub struct Restored {
    pub site: usize,
    /// The restore claims to have everything that was acknowledged before this moment.
    pub complete_until: Moment,
}

/// The running clients.
pub struct Loads {
    groups: Option<GroupsLoad>,
    application: Option<Mutex<Application>>,
    /// The logs to read back from every replica at the end.
    pub logs: Vec<String>,
    /// Final operations end these clients themselves.
    pub archive: Mutex<Option<ArchiveLoad>>,
    direct: Mutex<Option<DirectLoad>>,
    keys: Mutex<Option<KeysLoad>>,
    locks: Mutex<Option<LocksLoad>>,
    logins: Mutex<Option<LoginsLoad>>,
    scheduled: Mutex<Option<ScheduledLoad>>,
    sites: Mutex<Option<SitesLoad>>,
    transactions: Mutex<Option<TransactionsLoad>>,
}

impl Loads {
    /// Creates the logs, and starts the clients.
    pub async fn start(
        world: &Arc<World>,
        clients: &Clients,
        runner: Option<Arc<Runner>>,
        hazards: Hazards,
    ) -> Result<Self> {
        let mut application = None;
        if clients.workload.contains(&Workload::Application) {
            application = Some(Mutex::new(Application::start(world).await?));
        }
        let mut keys = None;
        if clients.workload.contains(&Workload::Keys) {
            keys = Some(KeysLoad::start(world, 0).await?);
        }
        if clients.workload.contains(&Workload::Table) {
            redrive::check(world).await;
        }
        let mut locks = None;
        if clients.workload.contains(&Workload::Locks) {
            locks = Some(LocksLoad::start(world, 0, hazards.fast_clocks)?);
        }
        let has_right_clocks = !hazards.wrong_clocks && !hazards.fast_clocks;
        let mut logins = None;
        if clients.workload.contains(&Workload::Logins) {
            logins = Some(LoginsLoad::start(world, has_right_clocks).await?);
        }
        let mut scheduled = None;
        if clients.workload.contains(&Workload::Scheduled) {
            scheduled = Some(ScheduledLoad::start(world, has_right_clocks).await?);
        }
        let mut transactions = None;
        if clients.workload.contains(&Workload::Transactions) {
            let library = clients.transactions_with.unwrap_or_default();
            transactions = Some(TransactionsLoad::start(world, library).await?);
        }
        let mut logs = Vec::new();
        let mut direct = None;
        let mut groups = None;
        let rate = if hazards.purges { clients.rate.min(RATE_TO_PURGE) } else { clients.rate };
        if let Some(mut mix) = clients.mix(rate) {
            let site = world.site(0);
            if hazards.purges {
                mix.record_bytes = BYTES_TO_PURGE;
            }
            if world.topology.soak.is_some() {
                mix.record_bytes = BYTES_TO_SOAK;
            }
            if hazards.no_large_batches {
                mix.large_one_in = 0;
                mix.large_records = 0;
            }
            mix.fast_clocks = hazards.fast_clocks;
            mix.wrong_clocks = hazards.wrong_clocks;
            let outlasts_deadline = hazards.longest_pause > mix.deadline;
            mix.long_deadline = outlasts_deadline.then_some(hazards.longest_pause + mix.deadline);
            mix.runner = runner.map(|runner| Arc::new(runner.at(world, 0)));
            mix.table_sdk = Some(site.client()?);
            logs = if mix.is_kafka() {
                PARTITIONS.map(String::from).into()
            } else {
                DirectLoad::logs()
            };
            if clients.workload.contains(&Workload::Groups) {
                logs.extend(mix.session_logs.clone());
                groups = Some(GroupsLoad::new(&site, clients.program.as_deref(), &mut mix));
            }
            direct = Some(
                DirectLoad::start(site.endpoints(), &world.recorder, &world.seed, &mix).await?,
            );
        }
        let mut archive = None;
        if clients.workload.contains(&Workload::Archive) {
            logs.extend(ArchiveLoad::logs());
            archive = Some(ArchiveLoad::start(world, rate / clients.workload.len() as u64).await?);
        }
        let mut sites = None;
        if clients.workload.contains(&Workload::Sites) {
            logs.extend(sites::LOGS.map(String::from));
            sites = Some(SitesLoad::start(world, rate).await?);
        }
        if let Some(max_age) = world.topology.retention() {
            retention::begin(world, max_age).await?;
        }
        Ok(Self {
            groups,
            application,
            logs,
            archive: Mutex::new(archive),
            direct: Mutex::new(direct),
            keys: Mutex::new(keys),
            locks: Mutex::new(locks),
            logins: Mutex::new(logins),
            scheduled: Mutex::new(scheduled),
            sites: Mutex::new(sites),
            transactions: Mutex::new(transactions),
        })
    }

    /// The clients that use all sites, if they run.
    pub async fn sites(&self) -> Option<MappedMutexGuard<'_, SitesLoad>> {
        MutexGuard::try_map(self.sites.lock().await, Option::as_mut).ok()
    }

    /// Waits until the clients succeed again, after a fault or an operation.
    pub async fn until_served(&self, world: &World) -> Result<()> {
        if let Some(application) = &self.application {
            application.lock().await.until_served().await?;
        }
        if let Some(keys) = &*self.keys.lock().await {
            keys.until_served().await?;
        }
        if let Some(locks) = &*self.locks.lock().await {
            locks.until_served().await?;
        }
        if let Some(logins) = &*self.logins.lock().await {
            logins.until_served().await?;
        }
        if let Some(scheduled) = &*self.scheduled.lock().await {
            scheduled.until_served().await?;
        }
        if let Some(transactions) = &*self.transactions.lock().await {
            transactions.until_served().await?;
        }
        if self.direct.lock().await.is_some() || self.archive.lock().await.is_some() {
            progress(&world.recorder, 5).await?;
            if let Some(groups) = &self.groups {
                groups.until_served(&world.recorder).await?;
            }
        }
        if let Some(mut sites) = self.sites().await {
            sites.until_served(world).await?;
        }
        Ok(())
    }

    /// The application, if it is given both sites.
    async fn following(&self, world: &World) -> Option<MutexGuard<'_, Application>> {
        Some(self.application.as_ref().filter(|_| world.topology.follow)?.lock().await)
    }

    /// Checks that clients with both sites have followed a switch without an error.
    pub async fn check_followed(&self, world: &World, began: Moment) -> Result<()> {
        match self.following(world).await {
            Some(application) => application.check_undisturbed(began).await,
            None => Ok(()),
        }
    }

    /// Ends the clients with both sites, which would see a promotion before the history has it.
    pub async fn before_promotion(&self, world: &World) -> Result<()> {
        match self.following(world).await {
            Some(mut application) => application.interrupt().await,
            None => Ok(()),
        }
    }

    /// Moves the clients to the site that accepts appends now. Only a promotion has `forks`. A fault
    /// may still be on.
    pub async fn hand_over(
        &self,
        world: &World,
        handover: Handover,
        forks: BTreeMap<String, Fork>,
    ) -> Result<()> {
        self.begin_era(world, handover, forks).await?;
        if let Some(keys) = &mut *self.keys.lock().await {
            // Its topic is not mirrored, so the new site gets a new one.
            *keys = KeysLoad::start(world, handover.to).await?;
        }
        if let Some(locks) = &mut *self.locks.lock().await {
            locks.move_to(world, handover.to).await?;
        }
        if let Some(logins) = &mut *self.logins.lock().await {
            logins.move_to(world, handover.to).await;
        }
        if let Some(scheduled) = &mut *self.scheduled.lock().await {
            scheduled.move_to(world, handover.to, handover.may_lose_since).await?;
        }
        if let Some(application) = &self.application {
            application.lock().await.move_to(world, handover.to, handover.may_lose_since).await?;
        }
        Ok(())
    }

    /// Adds the handover to the history, between the clients of the old site and those of the new one.
    async fn begin_era(
        &self,
        world: &World,
        handover: Handover,
        forks: BTreeMap<String, Fork>,
    ) -> Result<()> {
        let Handover { from, to, may_lose_since } = handover;
        let recorder = &world.recorder;
        let mut direct = self.direct.lock().await;
        let mix = match direct.take() {
            Some(old) => Some(old.interrupt().await?),
            None => None,
        };
        let mut archive = self.archive.lock().await;
        let resume_archive = match archive.take() {
            Some(old) => Some(old.interrupt().await?),
            None => None,
        };
        let sites = self.sites().await;
        let stragglers = sites.iter().flat_map(|load| load.processes()).collect();
        let loss = may_lose_since.map(|since| Loss { since, forks, stragglers });
        recorder.fault(format!("the clients move from site {from} to site {to}"));
        recorder.add(Event::Handover(handover::Handover { at: recorder.moment(), from, to, loss }));
        if let Some(mut mix) = mix {
            let site = world.site(to);
            let seed = world.seed.fork(&format!("clients after {}", recorder.process()));
            mix.table_sdk = Some(site.client()?);
            mix.runner = mix.runner.map(|runner| Arc::new(runner.at(world, to)));
            *direct = Some(DirectLoad::start(site.endpoints(), recorder, &seed, &mix).await?);
        }
        *archive = resume_archive.map(|resume| resume(world)).transpose()?;
        if let Some(mut sites) = sites.filter(|_| may_lose_since.is_some()) {
            sites.restart(world).await?;
        }
        Ok(())
    }

    /// Checks that the clients could continue on a restored site.
    pub async fn try_restored(&self, world: &World, restored: Restored) -> Result<()> {
        if let Some(application) = &self.application {
            application.lock().await.try_at(world, restored.site, restored.complete_until).await?;
        }
        if let Some(scheduled) = &*self.scheduled.lock().await {
            scheduled.try_at(world, restored.site, restored.complete_until).await?;
        }
        Ok(())
    }

    /// Stops the clients, and lets workers do what is left. A second call does nothing.
    pub async fn stop(&self, world: &World) -> Result<()> {
        if let Some(max_age) = world.topology.retention() {
            retention::end(world).await?;
            if let Some(application) = &self.application {
                application.lock().await.note_expiry(max_age);
            }
        }
        if let Some(locks) = self.locks.lock().await.take() {
            locks.stop().await?;
        }
        if let Some(logins) = self.logins.lock().await.take() {
            logins.stop().await;
        }
        if let Some(scheduled) = self.scheduled.lock().await.take() {
            scheduled.stop().await?;
        }
        if let Some(direct) = self.direct.lock().await.take() {
            direct.stop().await?;
            if let Some(groups) = &self.groups {
                groups.check_every_address(&world.site(0)).await?;
            }
        }
        if let Some(archive) = self.archive.lock().await.take() {
            archive.stop().await?;
        }
        if let Some(keys) = self.keys.lock().await.take() {
            keys.stop().await?;
        }
        if let Some(transactions) = self.transactions.lock().await.take() {
            transactions.stop().await?;
        }
        if let Some(sites) = self.sites.lock().await.take() {
            sites.stop(world).await?;
        }
        if let Some(application) = &self.application {
            application.lock().await.stop().await?;
        }
        Ok(())
    }
}
