//! Clients schedule and cancel records for a log that is often full. `clients` runs them, and
//! `checker` has the rules. Links select only the log by name, and must copy its schedule too.

mod checker;
mod clients;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use quorate_client::{Client, Consistency};
use quorate_jepsen_core::{history::Event, ids::Moment};
use quorate_proto::schedules::{self, AT_HEADER};
use tokio::task::JoinSet;

use self::{
    checker::{Answer, Delivery, Job},
    clients::{Clients, record_of},
};
use crate::{
    finding::Finding,
    wait::{TIMEOUT, until_slowly},
    world::World,
};

const LOG: &str = "work/scheduled";
const SCHEDULE: &str = "{work/scheduled}-later";

const SCHEDULERS: usize = 8;

/// One fault often causes many findings, so only the first ones of each name are reported.
const EXAMPLES: usize = 3;

/// More records than a run can schedule.
const UNLIMITED: u64 = 1 << 40;

/// Whether this workload checks the log. Both change in a restored site, as soon as it is finished.
#[must_use]
pub fn owns(log: &str) -> bool {
    log == LOG || log == SCHEDULE
}

/// The running clients, which are killed when this is dropped.
#[derive(Debug)]
pub(super) struct ScheduledLoad {
    clients: Clients,
    site: usize,
    /// After a wrong clock, the group's clock may stand still for minutes.
    has_right_clocks: bool,
    tasks: JoinSet<()>,
}

fn job_in(text: &[u8]) -> Option<usize> {
    str::from_utf8(text).ok()?.parse().ok()
}

async fn deliveries(client: &Client) -> Result<Vec<Delivery>> {
    let reader = client.read(LOG).consistency(Consistency::linearizable()).open().await?;
    let records = reader.collect().await?.into_iter().map(|read| Delivery {
        job: job_in(&read.record.value).filter(|job| record_of(*job) == read.record),
        offset: read.offset,
        timestamp_ms: read.timestamp_ms,
    });
    Ok(records.collect())
}

/// The due times in the schedule's history.
async fn due_times(client: &Client) -> Result<BTreeMap<usize, u64>> {
    let mut reader = client.read(SCHEDULE).consistency(Consistency::linearizable()).open().await?;
    let mut times = BTreeMap::new();
    while let Some(batch) = reader.next_batch().await? {
        for read in batch.detailed_records() {
            let (read, details) = read?;
            let at = read.record.headers.iter().find(|(name, _)| name == AT_HEADER);
            let due_ms =
                schedules::due_ms(read.timestamp_ms, details.ttl_ms, at.map(|at| &at.1[..]));
            let job = read.record.key.as_deref().and_then(job_in).filter(|_| !details.deleted);
            times.extend(job.map(|job| (job, due_ms)));
        }
    }
    Ok(times)
}

impl ScheduledLoad {
    /// Creates the log and its schedule, and starts the clients.
    pub(super) async fn start(world: &World, has_right_clocks: bool) -> Result<Self> {
        let client = world.site(0).client()?;
        let create = async || Ok(client.create_log(LOG, true).await?);
        until_slowly("creating the log of scheduled records", TIMEOUT, create).await?;
        let clients =
            Clients { client, recorder: world.recorder.clone(), jobs: Default::default() };
        let mut load = Self { clients, site: 0, has_right_clocks, tasks: JoinSet::new() };
        load.spawn(world);
        load.until_served().await?;
        Ok(load)
    }

    fn spawn(&mut self, world: &World) {
        let seed = world.seed.fork(&format!("scheduled after {}", world.recorder.process()));
        for number in 0..SCHEDULERS {
            self.tasks.spawn(self.clients.clone().schedule(seed.fork(&number.to_string())));
        }
        self.tasks.spawn(self.clients.clone().keep_nearly_full(seed));
    }

    /// Waits until another record is scheduled.
    pub(super) async fn until_served(&self) -> Result<()> {
        let before = self.clients.jobs.lock().len();
        let is_served = async || {
            let jobs = self.clients.jobs.lock();
            let is_scheduled = |job: &Job| matches!(job.scheduled, Answer::Yes(_));
            ensure!(jobs[before..].iter().any(is_scheduled), "no call succeeds");
            Ok(())
        };
        let served = until_slowly("scheduling a record", TIMEOUT, is_served).await;
        served.map_err(|why| Finding { name: "schedule-stalled", what: format!("{why:#}") }.into())
    }

    /// Continues with the same log at another site.
    pub(super) async fn move_to(
        &mut self,
        world: &World,
        site: usize,
        may_lose_since: Option<Moment>,
    ) -> Result<()> {
        self.tasks.shutdown().await;
        if let Some(since) = may_lose_since {
            self.clients.jobs.lock().iter_mut().for_each(|job| job.doubt_since(since));
        }
        self.clients.client = world.site(site).client()?;
        self.site = site;
        self.spawn(world);
        Ok(())
    }

    /// Checks a restored site, which has to deliver what was scheduled before `complete_until`.
    pub(super) async fn try_at(
        &self,
        world: &World,
        site: usize,
        complete_until: Moment,
    ) -> Result<()> {
        let mut jobs = self.clients.jobs.lock().clone();
        jobs.iter_mut().for_each(|job| job.doubt_since(complete_until));
        let restored = Clients { client: world.site(site).client()?, ..self.clients.clone() };
        self.check(&restored, jobs).await.map(drop)
    }

    /// Ends the clients, and checks everything.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.tasks.shutdown().await;
        let recorder = &self.clients.recorder;
        let jobs = self.clients.jobs.lock().clone();
        let seen = serde_json::json!({ "scheduled": jobs });
        recorder.add(Event::Application { at: recorder.moment(), site: self.site, seen });
        let cancelled = jobs.iter().filter(|job| matches!(job.cancelled, Answer::Yes(_))).count();
        let delivered = self.check(&self.clients, jobs).await?;
        let summary = format!("{delivered} scheduled records came, and {cancelled} were cancelled");
        match delivered {
            0 => recorder.not_covered(summary),
            _ => recorder.summarize(summary),
        }
        Ok(())
    }

    /// Lets a site deliver the rest, and returns how many records its log has.
    async fn check(&self, at: &Clients, mut jobs: Vec<Job>) -> Result<usize> {
        let schedule = at.client.schedule(LOG);
        let mut drain = async || {
            at.raise_limit(UNLIMITED).await?;
            let waiting = schedule.list().await?;
            // Later checks compare copies of all logs, so these must not change any more.
            for record in waiting.iter().filter(|_| !self.has_right_clocks) {
                if let Some(job) = job_in(&record.id).and_then(|job| jobs.get_mut(job)) {
                    job.cancelled = Answer::Unknown;
                }
                schedule.cancel(record.id.clone()).await?;
            }
            ensure!(waiting.is_empty(), "{} records wait", waiting.len());
            Ok((deliveries(&at.client).await?, due_times(&at.client).await?))
        };
        let drained = until_slowly("delivering the scheduled records", TIMEOUT, &mut drain).await;
        let (deliveries, due_ms) = drained
            .map_err(|why| Finding { name: "schedule-stalled", what: format!("{why:#}") })?;
        let mut findings = checker::check(&jobs, &deliveries, &due_ms);
        findings.sort_by_key(|finding| finding.name);
        for same in findings.chunk_by(|a, b| a.name == b.name) {
            same.iter().take(EXAMPLES).for_each(|finding| at.recorder.found(finding));
        }
        Ok(deliveries.len())
    }
}
