//! Clients that put load on a cluster and record every answer.
//!
//! These are the kinds:
//! - *producers* retry a batch with its sequence until it is acknowledged;
//! - *plain* writers make one attempt, some with an expected offset;
//! - *wary* writers wait for all voters, and then ask each of them what it has;
//! - one writer appends a few *large records*;
//! - *fenced* writers take over a log from each other by raising its epoch;
//! - *readers* read the end of a log from any node, linearizable;
//! - *followers* do so with a staleness bound;
//! - *sessions* append and read at any node, and must see what they have seen before;
//! - *trimmers* trim the log to which they append;
//! - *recreators* delete and recreate a log;
//! - *workers* claim records of a cursor and acknowledge them;
//! - *latecomers* read a log that trims its oldest records;
//! - *feeders* append to the logs of the last two;
//! - the clients of a *table* put, delete, get, scan and follow its keys, while one of them trims its log.
//!
//! In a run that tests an SDK, producers and readers use that instead. A Kafka client also has a consumer group.

mod application;
pub mod archive;
pub mod expiry;
pub mod groups;
mod kafka;
pub mod keys;
pub mod kinds;
mod large_records;
mod limited;
pub mod loads;
mod locks;
mod logins;
mod mix;
mod readers;
mod recreated;
mod redrive;
mod retention;
pub mod scheduled;
pub mod sites;
mod table;
mod through_sdk;
mod transactions;
mod workers;
mod writers;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
pub use kafka::PARTITIONS;
pub use limited::{KEEPER, LATE};
pub use mix::Mix;
use quorate_jepsen_core::{
    ids::OpId,
    op::{Answer, Append},
    seed::Seed,
};
use quorate_proto::v1::TableLimits;
use through_sdk::ThroughSdk;
use tokio::task::JoinSet;
use workers::Worker;
pub use workers::{Job, PIPE, QUEUE, RETRYING, SPREAD};

use crate::{
    direct::{Direct, Failure},
    finding::Unhealthy,
    record::Recorder,
    wait::{TIMEOUT, until},
    world::endpoints::Endpoints,
};

/// The log of producers, plain writers and sessions.
pub const SHARED: &str = "shared";
/// The log of fenced writers.
pub const FENCED: &str = "fenced";

/// The log of trimmers.
pub const TRIMMED: &str = "trimmed";

/// The log of recreators. It does not exist in runs without them.
pub const RECREATED: &str = "recreated";

/// The table. It does not exist in runs without its writers.
pub const TABLE: &str = "table";

/// Running clients.
#[derive(Debug)]
pub struct DirectLoad {
    stop: Arc<AtomicBool>,
    pause_us: Arc<AtomicU64>,
    clients: JoinSet<()>,
    through_sdk: ThroughSdk,
    /// Does what workers have left, when all others have ended.
    last: Vec<Worker>,
    direct: Direct,
    limited: bool,
    mix: Mix,
    /// Scans the table at the end, at this many nodes.
    last_scanner: Option<(Client, usize)>,
}

#[derive(Clone, Debug)]
struct Client {
    direct: Direct,
    recorder: Recorder,
    seed: Seed,
    mix: Mix,
    stop: Arc<AtomicBool>,
    pause_us: Arc<AtomicU64>,
}

impl DirectLoad {
    /// The logs that exist from the start.
    #[must_use]
    pub fn created_first() -> [&'static str; 3] {
        [SHARED, FENCED, TRIMMED]
    }

    /// The logs to read back from every replica at the end.
    #[must_use]
    pub fn logs() -> Vec<String> {
        let mut logs = vec![SHARED, FENCED, TRIMMED, RECREATED, TABLE];
        for job in [QUEUE, PIPE, SPREAD, LATE, KEEPER] {
            logs.extend([Some(job.log), job.output].into_iter().flatten());
        }
        logs.sort_unstable();
        logs.dedup();
        logs.into_iter().map(str::to_owned).collect()
    }

    /// Creates the logs and starts the clients.
    ///
    /// # Errors
    /// The logs can't be created in time.
    pub async fn start(
        endpoints: &Endpoints,
        recorder: &Recorder,
        seed: &Seed,
        mix: &Mix,
    ) -> Result<Self> {
        let direct = Direct::new(endpoints, mix.deadline)?;
        let logs = Self::created_first().into_iter().chain(mix.worked_on());
        let logs = logs.chain(mix.has_table().then_some(TABLE)).map(String::from);
        for log in logs.chain(mix.session_logs.clone()).filter(|_| !mix.continues) {
            let log = log.as_str();
            let table = (log == TABLE).then(TableLimits::default);
            let mut direct = direct.clone();
            until("creating a log", TIMEOUT, || {
                let mut asking = direct.clone();
                direct.rotate();
                async move {
                    asking.create_as(log, table).await.map_err(|why| anyhow::anyhow!("{why:?}"))
                }
            })
            .await?;
        }
        let limited = mix.fed().contains(&LATE.log) || mix.fed().contains(&KEEPER.log);
        if limited && !mix.continues {
            limited::limit(&direct, recorder, seed, mix).await?;
        }
        let stop = Arc::new(AtomicBool::new(false));
        let pause_us = Arc::new(AtomicU64::new(mix.pause.as_micros() as u64));
        let mut clients = JoinSet::new();
        let client = |kind: &str, number: usize| {
            let mut direct = direct.clone();
            direct.aim(number);
            let seed = seed.fork(&format!("{kind}-{number}"));
            let (recorder, mix) = (recorder.clone(), mix.clone());
            let (stop, pause_us) = (stop.clone(), pause_us.clone());
            Client { direct, recorder, seed, mix, stop, pause_us }
        };
        let (through_sdk, producers, readers) = match &mix.runner {
            Some(runner) => {
                let client = |number| client("sdk", number);
                let (producers, readers) =
                    if mix.also_direct { (mix.producers, mix.readers) } else { (0, 0) };
                (ThroughSdk::start(runner, endpoints, mix, client).await?, producers, readers)
            }
            None => (ThroughSdk::default(), mix.producers, mix.readers),
        };
        for number in 0..producers {
            clients.spawn(client("producer", number).produce());
        }
        for number in 0..mix.plain {
            clients.spawn(client("plain", number).write_plainly());
        }
        if mix.large_records > 0 && !mix.continues {
            let mut writer = client("large", 0);
            writer.direct = Direct::new(endpoints, large_records::DEADLINE)?;
            clients.spawn(writer.write_large_records());
        }
        for number in 0..mix.wary {
            clients.spawn(client("wary", number).write_warily());
        }
        for number in 0..mix.fenced {
            clients.spawn(client("fenced", number).write_fenced());
        }
        for number in 0..readers {
            clients.spawn(client("reader", number).read());
        }
        for number in 0..mix.followers {
            let mut reader = client("follower", number);
            if let Some(long_deadline) = mix.long_deadline.filter(|_| number % 2 == 1) {
                reader.direct = Direct::new(endpoints, long_deadline)?;
            }
            clients.spawn(reader.read_bounded());
        }
        for number in 0..mix.sessions {
            clients.spawn(client("session", number).session(SHARED.to_owned()));
        }
        for log in &mix.session_logs {
            clients.spawn(client(log, 0).session(log.clone()));
        }
        for number in 0..mix.trimmers {
            clients.spawn(client("trimmer", number).trim());
        }
        for number in 0..mix.recreators {
            clients.spawn(client("outliver", number).recreate());
        }
        for number in 0..mix.feeders {
            clients.spawn(client("feeder", number).feed());
        }
        for number in 0..mix.latecomers {
            clients.spawn(client("latecomer", number).come_late());
        }
        for number in 0..mix.table_writers {
            clients.spawn(client("table-writer", number).write_keys());
        }
        for number in 0..mix.table_readers {
            clients.spawn(client("table-reader", number).read_keys());
        }
        for number in 0..mix.table_followers {
            let sdk = quorate_client::Client::builder().endpoints(endpoints.urls());
            let sdk =
                mix.table_sdk.clone().map_or_else(|| sdk.build(), Ok)?.with_timeout(mix.deadline);
            clients.spawn(client("table-follower", number).follow_keys(sdk));
        }
        if mix.expiry
            && let Some(sdk) = &mix.table_sdk
        {
            clients.spawn(
                client("expiring-writer", 0).put_expiring_keys(sdk.with_timeout(mix.deadline)),
            );
        }
        let mut last_scanner = None;
        if mix.has_table() {
            clients.spawn(client("table-trimmer", 0).trim_table());
            last_scanner = Some((client("last-scanner", 0), endpoints.urls().len()));
        }
        for (number, job) in mix.jobs.iter().enumerate() {
            let first = !mix.jobs[..number].contains(job);
            clients.spawn(Worker::new(client("worker", number), *job, first).work());
        }
        let mut jobs = mix.jobs.clone();
        jobs.sort_unstable();
        jobs.dedup();
        let last = jobs.into_iter().enumerate();
        let last = last.map(|(number, job)| Worker::new(client("last-worker", number), job, false));
        let last = last.collect();
        Ok(Self {
            stop,
            pause_us,
            clients,
            through_sdk,
            last,
            direct,
            limited,
            mix: mix.clone(),
            last_scanner,
        })
    }

    /// Changes the average pause between two operations of a client.
    pub fn set_pause(&self, pause: Duration) {
        self.pause_us.store(pause.as_micros() as u64, Ordering::Relaxed);
    }

    /// Ends the clients at once, which leaves their open calls without an answer. Returns the mix for
    /// the clients that continue at another site.
    async fn interrupt(mut self) -> Result<Mix> {
        self.clients.abort_all();
        while let Some(ended) = self.clients.join_next().await {
            match ended {
                Err(why) if why.is_cancelled() => {}
                ended => ended.context("a client panicked")?,
            }
        }
        self.through_sdk.interrupt().await?;
        Ok(Mix { continues: true, ..self.mix })
    }

    /// Stops the clients after their current operations, and does what workers have left.
    ///
    /// # Errors
    /// A client panicked, did not end in time, or gets no records that are left.
    pub async fn stop(mut self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let all = async {
            while let Some(ended) = self.clients.join_next().await {
                ended.context("a client panicked")?;
            }
            Ok::<_, anyhow::Error>(())
        };
        tokio::time::timeout(TIMEOUT, all).await.context("clients do not end")??;
        self.through_sdk.ended().await?;
        if let Some((scanner, nodes)) = self.last_scanner {
            scanner.scan_everywhere(nodes).await?;
        }
        if self.mix.expiry
            && let Some(sdk) = &self.mix.table_sdk
        {
            expiry::check(sdk, !self.mix.wrong_clocks && !self.mix.fast_clocks).await?;
        }
        if self.limited {
            limited::keep_the_rest(&self.direct).await?;
        }
        let rest = futures::future::join_all(self.last.into_iter().map(Worker::finish));
        let done = tokio::time::timeout(TIMEOUT, rest).await;
        done.map(drop).map_err(|_| Unhealthy("workers don't get all records".to_owned()).into())
    }
}

impl Client {
    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Limits the rate of a client, so that runs have a bounded size.
    async fn pause(&mut self) {
        let up_to = self.pause_us.load(Ordering::Relaxed) * 2;
        tokio::time::sleep(Duration::from_micros(self.seed.below(up_to + 1))).await;
    }

    fn new_append(&mut self, log: &str) -> Append {
        let count = 1 + self.seed.below(self.mix.max_records) as usize;
        let records = self.recorder.fresh_records(count);
        Append { log: log.to_owned(), records, ..Append::default() }
    }

    /// Makes one attempt to append what may be a large batch.
    async fn send(
        &mut self,
        append: &Append,
        producer: Option<(uuid::Uuid, u64)>,
    ) -> Result<Answer, Failure> {
        self.direct.append(append, producer, self.mix.record_bytes_in(append)).await
    }

    fn note(&self, op: OpId, result: &Result<Answer, Failure>) {
        let answer = match result {
            Ok(answer) => answer.clone(),
            Err(failure) => failure.answer(),
        };
        self.recorder.answer(op, answer);
    }
}
