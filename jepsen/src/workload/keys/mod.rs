//! A topic that is written by key, and two cursors whose workers share its partitions. All use the
//! Rust SDK. `clients` has their loops, and `checker` the rules. `changes` fences and changes another topic.

pub mod changes;
mod checker;
mod clients;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use anyhow::{Context as _, Result, ensure};
use quorate_client::topic::{Settings, Topic, TopicError, log_name};
use quorate_jepsen_core::history::Event;
use tokio::task::JoinSet;

use self::{
    changes::Changer,
    checker::{Evidence, Item},
    clients::{ATOMIC, PLAIN, Scene, item, results_of},
};
use crate::{
    finding::Finding,
    record::Recorder,
    wait::{TIMEOUT, until_slowly},
    world::World,
};

const PARTITIONS: u32 = 6;

/// For each cursor.
const WORKERS: usize = 3;

/// The running clients, which are killed when this is dropped.
#[derive(Debug)]
pub(super) struct KeysLoad {
    scene: Arc<Scene>,
    site: usize,
    recorder: Recorder,
    producer: JoinSet<()>,
    workers: JoinSet<()>,
    checked_changes: Arc<AtomicU64>,
}

impl KeysLoad {
    /// Creates a new topic at this site, and starts the clients.
    pub(super) async fn start(world: &World, site: usize) -> Result<Self> {
        let scene = Arc::new(Scene {
            client: world.site(site).client()?,
            topic: format!("keyed-{}", world.recorder.process().0),
            evidence: Default::default(),
            last_error: Default::default(),
            deaths: Default::default(),
            is_ending: Default::default(),
        });
        let recorder = world.recorder.clone();
        let mut load = Self {
            scene,
            site,
            recorder,
            producer: JoinSet::new(),
            workers: JoinSet::new(),
            checked_changes: Arc::default(),
        };
        load.insist("creating the topic", async || load.create().await).await?;
        let topic = format!("{}-changed", load.scene.topic);
        let changer = Changer {
            checked: load.checked_changes.clone(),
            ..Changer::new(world.site(site).client_for_topics()?, topic, &load.recorder)
        };
        load.insist("creating the second topic", async || changer.create().await).await?;
        load.workers.spawn(changer.run());
        let seed = world.seed.fork(&load.scene.topic);
        for cursor in [ATOMIC, PLAIN] {
            for worker in 0..WORKERS {
                load.workers.spawn(
                    load.scene.clone().work(cursor, seed.fork(&format!("{cursor} {worker}"))),
                );
            }
        }
        load.producer.spawn(load.scene.clone().produce(seed));
        Ok(load)
    }

    fn logs(&self) -> Vec<String> {
        (0..PARTITIONS).map(|index| log_name(&self.scene.topic, index)).collect()
    }

    async fn create(&self) -> Result<()> {
        let Scene { client, topic, .. } = &*self.scene;
        match client.topics().create(&Topic::new(topic, PARTITIONS, Settings::default())).await {
            Ok(_) | Err(TopicError::Exists(_)) => {}
            Err(error) => return Err(error.into()),
        }
        for log in self.logs() {
            client.create_log(&results_of(&log), true).await?;
        }
        client.create_log(&self.scene.dead_letter_log(), true).await?;
        Ok(())
    }

    /// A fault may still be on at first, so this waits for twice the usual time.
    async fn insist<T>(&self, what: &str, attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        until_slowly(what, 2 * TIMEOUT, attempt).await.map_err(|why| {
            let what = format!("{why:#}; a client's last error: {}", self.scene.last_error.lock());
            Finding { name: "keys-stalled", what }.into()
        })
    }

    /// Waits until a worker has finished another record.
    pub(super) async fn until_served(&self) -> Result<()> {
        let finished = || self.scene.evidence.lock().finished.len();
        let before = finished();
        let has_progressed = async || {
            ensure!(finished() > before, "no record was finished");
            Ok(())
        };
        self.insist("the topic's workers", has_progressed).await
    }

    /// Ends the producer, lets the workers do what is left, and checks everything.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.scene.is_ending.store(true, Ordering::Relaxed);
        self.producer.join_next().await.transpose().context("the producer panicked")?;
        let drained =
            self.insist("the topic's last records", async || self.check_drained().await).await;
        self.workers.try_join_next().transpose().context("a worker panicked")?;
        self.workers.shutdown().await;
        let evidence = self.insist("reading the results", async || self.evidence().await).await?;
        let seen = serde_json::json!({ "keys": evidence });
        self.recorder.add(Event::Application { at: self.recorder.moment(), site: self.site, seen });
        evidence.check_order()?;
        drained?;
        evidence.check_complete()?;
        let deaths = self.scene.deaths.load(Ordering::Relaxed);
        let records = evidence.produced.len();
        let dead = evidence.dead.len();
        let changes = self.checked_changes.load(Ordering::Relaxed);
        let summary = format!(
            "the topic had {records} records, {dead} dead letters, and {deaths} workers that died; \
             {changes} changes of a topic were checked"
        );
        match deaths == 0 || records == 0 || changes == 0 {
            true => self.recorder.not_covered(summary),
            false => self.recorder.summarize(summary),
        }
        Ok(())
    }

    async fn check_drained(&self) -> Result<()> {
        for log in self.logs() {
            for cursor in [ATOMIC, PLAIN] {
                let behind = self.scene.client.cursor(&log, cursor).await?.behind_records;
                ensure!(behind == 0, "the cursor {cursor} of {log} is {behind} records behind");
            }
        }
        Ok(())
    }

    async fn evidence(&self) -> Result<Evidence> {
        let mut evidence = self.scene.evidence.lock().clone();
        for log in self.logs() {
            evidence.acknowledged.push(self.read(&results_of(&log)).await?);
        }
        evidence.dead.extend(self.read(&self.scene.dead_letter_log()).await?);
        Ok(evidence)
    }

    async fn read(&self, log: &str) -> Result<Vec<Item>> {
        let records = self.scene.client.read(log).open().await?.collect().await?;
        records.iter().map(|read| item(&read.record)).collect()
    }
}
