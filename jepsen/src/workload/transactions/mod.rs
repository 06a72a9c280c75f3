//! Kafka groups, one for each group protocol, copy a topic to two others in transactions. Their workers abort,
//! crash and get fenced, while readers follow the output with the Rust SDK and through the gateways.
//!
//! - `scene`: the topics, their feeder and their readers.
//! - `worker`: a worker, and the ways in which it ends.
//! - `writer`: a producer without a group, which has several batches in flight.
//! - `evidence`: what they have sent and seen.
//! - `checker`: the rules.
//! - `calm`: the errors that a worker must not get without a fault.

mod calm;
mod checker;
#[cfg(test)]
mod checker_tests;
mod evidence;
mod scene;
mod worker;
mod writer;

use std::sync::{Arc, atomic::Ordering};

use anyhow::{Context as _, Result, ensure};
use quorate_client::topic::{Settings, Topic, TopicError, log_name};
use quorate_jepsen_core::history::Event;
use quorate_proto::reserved::TRANSACTION_CURSOR_PREFIX as CURSOR_PREFIX;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use self::{
    checker::Checker,
    evidence::{Evidence, Outcome},
    scene::{INPUT, OUTPUTS, PARTITIONS, PAUSE, Scene, output_logs},
    worker::Worker,
    writer::{Sequences, Writer},
};
use super::kafka::Protocol;
use crate::{
    finding::Finding,
    sdk::Runner,
    wait::{TIMEOUT, until_slowly},
    world::{World, kafka::Library},
};

/// The clients that a library runs.
struct Cast {
    groups: &'static [Protocol],
    workers_per_group: usize,
    writers: &'static [Sequences],
}

impl Cast {
    fn of(library: Library) -> Self {
        let usual = Self { groups: &Protocol::ALL, workers_per_group: 2, writers: &[] };
        match library {
            Library::FranzGo | Library::Java => usual,
            Library::Librdkafka => Self {
                writers: &[Sequences::Restart, Sequences::Restart, Sequences::Continue],
                ..usual
            },
            // It sends offsets without the group's generation, so a group can't fence a second worker.
            Library::Kafkajs => {
                Self { groups: &[Protocol::Classic], workers_per_group: 1, ..usual }
            }
        }
    }
}

/// The running clients, which are killed when this is dropped.
#[derive(Debug)]
pub(super) struct TransactionsLoad {
    scene: Arc<Scene>,
    feeder: JoinSet<Result<()>>,
    writers: JoinSet<Result<()>>,
    /// The workers and the readers, which end only if they fail.
    clients: JoinSet<Result<()>>,
}

impl TransactionsLoad {
    /// Creates the topics, and starts the clients.
    pub(super) async fn start(world: &World, library: Library) -> Result<Self> {
        let cast = Cast::of(library);
        let scene = Arc::new(Scene {
            client: world.site(0).client()?,
            reader: Runner::of_application()?.at(world, 0),
            transactional: Runner::of_transactions(library)?.at(world, 0),
            library,
            groups: cast.groups,
            dir: world.dir.clone(),
            recorder: world.recorder.clone(),
            evidence: Default::default(),
            last_error: Default::default(),
            is_ending: Default::default(),
        });
        let mut load = Self {
            scene: scene.clone(),
            feeder: JoinSet::new(),
            writers: JoinSet::new(),
            clients: JoinSet::new(),
        };
        load.insist("creating the topics", async || load.create().await).await?;
        let seed = world.seed.fork("transactions");
        load.feeder.spawn(scene.clone().feed(seed.fork("feeder")));
        for &group in cast.groups {
            for number in 0..cast.workers_per_group {
                let seed = seed.fork(&format!("{} {number}", group.name()));
                load.spawn(Worker::new(scene.clone(), group, number, seed).work());
            }
        }
        for (number, &sequences) in (0..).zip(cast.writers) {
            let seed = seed.fork(&format!("writer {number}"));
            let writer = Writer::new(scene.clone(), number, sequences, seed);
            load.writers.spawn(scene.recorder.clone().noting_failure(writer.write()));
        }
        load.spawn(scene.clone().read_natively());
        load.spawn(scene.clone().read_with_kafka());
        load.spawn(scene.watch_offsets(seed.fork("offsets")));
        Ok(load)
    }

    fn spawn(&mut self, client: impl Future<Output = Result<()>> + Send + 'static) {
        self.clients.spawn(self.scene.recorder.clone().noting_failure(client));
    }

    async fn create(&self) -> Result<()> {
        for name in OUTPUTS.into_iter().chain([INPUT]) {
            let topic = Topic::new(name, PARTITIONS, Settings::default());
            match self.scene.client.topics().create(&topic).await {
                Ok(_) | Err(TopicError::Exists(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Sessions and transactions have to expire after a fault, so this waits for twice the usual time.
    async fn insist<T>(&self, what: &str, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        until_slowly(what, 2 * TIMEOUT, attempt).await.map_err(|why| {
            let what = format!("{why:#}; a client's last error: {}", self.scene.last_error.lock());
            Finding { name: "txn-stalled", what }.into()
        })
    }

    fn count(&self, group: Option<Protocol>, outcome: Outcome) -> usize {
        let evidence = self.scene.evidence.lock();
        evidence
            .transactions
            .iter()
            .filter(|own| own.group == group && own.outcome == outcome)
            .count()
    }

    /// Waits until each group has committed another transaction.
    pub(super) async fn until_served(&self) -> Result<()> {
        let commits = |group| self.count(Some(group), Outcome::Committed);
        let before: Vec<_> =
            self.scene.groups.iter().map(|&group| (group, commits(group))).collect();
        let has_progressed = async || {
            for &(group, before) in &before {
                let has_committed = commits(group) > before;
                ensure!(has_committed, "the {} group commits nothing", group.name());
            }
            Ok(())
        };
        self.insist("transactions", has_progressed).await
    }

    /// Ends the input, lets the workers do what is left, and checks everything.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.wait_for_coverage().await;
        self.scene.is_ending.store(true, Ordering::Relaxed);
        self.feeder.join_next().await.expect("it was spawned").context("the feeder panicked")??;
        let has_writers = !self.writers.is_empty();
        let drained = self.drain().await.and(self.join_writers().await);
        let failed = self.clients.try_join_next();
        self.clients.shutdown().await;
        let mut evidence = self.scene.evidence.lock().clone();
        if drained.is_ok() {
            evidence.cursors_left = self.wait_for_cursors().await?;
        }
        self.insist("reading the output", async || self.complete(&mut evidence).await).await?;
        let seen = serde_json::json!({ "transactions": evidence });
        self.scene.recorder.add(Event::Application {
            at: self.scene.recorder.moment(),
            site: 0,
            seen,
        });

        let checker = Checker::new(&evidence);
        if let Err(finding) = checker.check_sequences() {
            self.scene.recorder.found(&finding);
        }
        checker.check_always()?;
        failed.transpose().context("a client panicked")?.transpose()?;
        drained?;
        checker.check_settled()?;
        self.report_coverage(&evidence);
        if has_writers {
            self.report_writers();
        }
        Ok(())
    }

    fn is_covered(&self, group: Protocol) -> bool {
        let required = [Outcome::Committed, Outcome::Aborted, Outcome::Abandoned, Outcome::Fenced];
        required.into_iter().all(|outcome| self.count(Some(group), outcome) > 0)
    }

    /// Gives the workers of a short run, or on a busy machine, more time to reach every outcome.
    async fn wait_for_coverage(&self) {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline
            && !self.scene.groups.iter().all(|group| self.is_covered(*group))
        {
            sleep(PAUSE).await;
        }
    }

    /// Waits until each writer has ended its last transaction.
    async fn join_writers(&mut self) -> Result<()> {
        let mut writers = std::mem::take(&mut self.writers);
        let mut results = Vec::new();
        let have_ended = async || {
            results.extend(std::iter::from_fn(|| writers.try_join_next()));
            ensure!(writers.is_empty(), "a writer can't end its transaction");
            Ok(())
        };
        self.insist("the writers", have_ended).await?;
        results.into_iter().try_for_each(|result| result.context("a writer panicked")?)
    }

    /// Waits until all groups have committed all input. A busy machine may take long, so only a lag
    /// that stops shrinking is a stall.
    async fn drain(&self) -> Result<()> {
        let mut before = u64::MAX;
        while before > 0 {
            let shrunk = async || {
                let lag = self.lag().await?;
                ensure!(lag < before, "the groups stay {lag} records behind");
                Ok(lag)
            };
            let lag = self.insist("the last input", shrunk).await?;
            before = lag;
        }
        Ok(())
    }

    /// The inputs that are not committed, added up over all groups.
    async fn lag(&self) -> Result<u64> {
        let mut lag = 0;
        for partition in 0..PARTITIONS {
            let end = self.scene.end_of(&log_name(INPUT, partition)).await?;
            for &group in self.scene.groups {
                lag += end.saturating_sub(self.scene.committed(group, partition).await?);
            }
        }
        Ok(lag)
    }

    /// Gives the gateways time to delete the cursors of transactions, and returns those that stay.
    async fn wait_for_cursors(&self) -> Result<Vec<String>> {
        let began = Instant::now();
        let settled = async || {
            let mut left = Vec::new();
            for log in output_logs() {
                let cursors = self.scene.client.cursors(&log).await?;
                let own = cursors.iter().filter(|cursor| cursor.name.starts_with(CURSOR_PREFIX));
                left.extend(own.map(|cursor| format!("the cursor {} of {log}", cursor.name)));
            }
            ensure!(left.is_empty() || began.elapsed() > TIMEOUT, "{left:?} still exist");
            Ok(left)
        };
        self.insist("listing cursors", settled).await
    }

    /// Adds the final state. The offsets are read first, so the logs must have all outputs below them.
    async fn complete(&self, evidence: &mut Evidence) -> Result<()> {
        for &group in self.scene.groups {
            let mut offsets = Vec::new();
            for partition in 0..PARTITIONS {
                offsets.push(self.scene.committed(group, partition).await?);
            }
            evidence.committed.insert(group, offsets);
        }
        for log in output_logs() {
            let values = self.scene.read(&log, 0).await?;
            evidence.stored.insert(log, values);
        }
        Ok(())
    }

    fn report_writers(&self) {
        let committed = self.count(None, Outcome::Committed);
        let unknown = self.count(None, Outcome::Unknown);
        let summary = format!(
            "the transactions of the writers: {committed} committed, {unknown} without an answer"
        );
        match committed {
            0 => self.scene.recorder.not_covered(summary),
            _ => self.scene.recorder.summarize(summary),
        }
    }

    fn report_coverage(&self, evidence: &Evidence) {
        for &group in self.scene.groups {
            let count = |outcome| self.count(Some(group), outcome);
            let committed = count(Outcome::Committed);
            let aborted = count(Outcome::Aborted);
            let abandoned = count(Outcome::Abandoned);
            let fenced = count(Outcome::Fenced);
            let summary = format!(
                "the transactions of the {} group: {committed} committed, {aborted} aborted, \
                 {abandoned} abandoned, {fenced} fenced, {} without an answer",
                group.name(),
                count(Outcome::Unknown),
            );
            match self.is_covered(group) {
                true => self.scene.recorder.summarize(summary),
                false => self.scene.recorder.not_covered(summary),
            }
        }
        let has_read =
            |contents: &&evidence::Contents| contents.values().any(|values| !values.is_empty());
        if evidence.read.values().filter(has_read).count() < 2 {
            self.scene
                .recorder
                .not_covered("a reader of the transactions got no record".to_owned());
        }
    }
}
