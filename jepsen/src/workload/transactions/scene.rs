//! The topics of the workload `transactions`, and the clients that feed and read them.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use parking_lot::Mutex;
use quorate_client::{Client, Consistency, Record, topic::log_name};
use quorate_jepsen_core::seed::Seed;
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use super::evidence::{Evidence, Input, Progress};
use crate::{
    finding::Unhealthy,
    record::Recorder,
    sdk::{self, Runner},
    workload::kafka::Protocol,
    world::kafka::Library,
};

pub(super) const INPUT: &str = "txn.input";

/// Each input has one output in each of these topics.
pub(super) const OUTPUTS: [&str; 2] = ["txn.left", "txn.right"];

/// Of each topic.
pub(super) const PARTITIONS: u32 = 4;

pub(super) const PAUSE: Duration = Duration::from_millis(250);

const NATIVE_READER: &str = "the Rust SDK";
const KAFKA_READER: &str = "a Kafka reader";

/// What all clients share.
#[derive(Debug)]
pub(super) struct Scene {
    pub client: Client,
    pub reader: Runner,
    /// For workers and writers.
    pub transactional: Runner,
    pub library: Library,
    /// The group protocols that the library has.
    pub groups: &'static [Protocol],
    /// The run's folder.
    pub dir: PathBuf,
    pub recorder: Recorder,
    pub evidence: Mutex<Evidence>,
    /// Errors are normal during a fault, but the last one may explain a stall.
    pub last_error: Mutex<String>,
    /// The input ends, and workers stop aborting and crashing.
    pub is_ending: AtomicBool,
}

/// A record, as the Kafka client reports it.
#[derive(Deserialize)]
struct Fetched {
    value: String,
    place: Input,
}

pub(super) fn group_name(group: Protocol) -> String {
    format!("txn-{}", group.name())
}

pub(super) fn output_logs() -> impl Iterator<Item = String> {
    OUTPUTS.into_iter().flat_map(|topic| (0..PARTITIONS).map(move |index| log_name(topic, index)))
}

/// The logs of an input's outputs. In the left topic, each group has one writer for a log. In the right one, all
/// workers share all logs.
pub(super) fn logs_of(input: Input) -> [String; 2] {
    let spread = (input.offset % u64::from(PARTITIONS)) as u32;
    [log_name(OUTPUTS[0], input.partition), log_name(OUTPUTS[1], spread)]
}

impl Scene {
    pub fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }

    /// Starts a process of the library. All but franz-go can hang or retry for minutes after a broker's restart, so
    /// their commands end after `limit`.
    pub fn transactional_client(&self, limit: Duration) -> Result<sdk::Client> {
        let client = self.transactional.client(&[], &self.dir)?;
        Ok(if self.library == Library::FranzGo { client } else { client.giving_up_after(limit) })
    }

    /// Pauses after an attempt. Only a Kafka client that has exited or hangs is a failure.
    pub async fn pause_after(&self, attempt: Result<()>) -> Result<()> {
        match attempt {
            Err(why) if why.is::<Unhealthy>() => return Err(why),
            Err(why) => *self.last_error.lock() = format!("{why:#}"),
            Ok(()) => {}
        }
        sleep(PAUSE).await;
        Ok(())
    }

    /// An input is known by its place, so it doesn't matter whether a failed append took effect.
    pub async fn feed(self: Arc<Self>, mut seed: Seed) -> Result<()> {
        while !self.is_ending() {
            let log = log_name(INPUT, seed.below(PARTITIONS.into()) as u32);
            let records: Vec<_> = (0..=seed.below(4)).map(|_| Record::new("input")).collect();
            let appended = self.client.append(&log, records).await;
            self.pause_after(appended.map(drop).map_err(Into::into)).await?;
        }
        Ok(())
    }

    /// The values of a log from an offset to its end.
    pub async fn read(&self, log: &str, from: u64) -> Result<Vec<String>> {
        let records = self.client.read(log).from_offset(from).open().await?.collect().await?;
        Ok(records.iter().map(|read| String::from_utf8_lossy(&read.record.value).into()).collect())
    }

    fn end_for(&self, reader: &'static str, log: &str) -> u64 {
        let evidence = self.evidence.lock();
        evidence.read.get(reader).and_then(|contents| contents.get(log)).map_or(0, Vec::len) as u64
    }

    fn note_read(&self, reader: &'static str, log: String, values: Vec<String>) {
        self.evidence.lock().read.entry(reader).or_default().entry(log).or_default().extend(values);
    }

    /// Follows the output logs in turns, with the Rust SDK.
    pub async fn read_natively(self: Arc<Self>) -> Result<()> {
        loop {
            for log in output_logs() {
                let values = self.read(&log, self.end_for(NATIVE_READER, &log)).await;
                let noted = values.map(|values| self.note_read(NATIVE_READER, log, values));
                self.pause_after(noted).await?;
            }
        }
    }

    /// The same through the gateways, with the isolation level `read_uncommitted`.
    pub async fn read_with_kafka(self: Arc<Self>) -> Result<()> {
        let mut kafka = self.reader.client(&[], &self.dir)?;
        loop {
            for log in output_logs() {
                let fetched = self.fetch(&mut kafka, log).await;
                self.pause_after(fetched).await?;
            }
        }
    }

    async fn fetch(&self, kafka: &mut sdk::Client, log: String) -> Result<()> {
        let from = self.end_for(KAFKA_READER, &log);
        let fetched: Vec<Fetched> =
            kafka.result(&json!({"do": "load", "log": log, "from": from})).await?;
        for (offset, record) in (from..).zip(&fetched) {
            let found = record.place.offset;
            ensure!(
                found == offset,
                Unhealthy(format!("{log} has offset {found} in place of {offset}"))
            );
        }
        self.note_read(KAFKA_READER, log, fetched.into_iter().map(|record| record.value).collect());
        Ok(())
    }

    /// A group's committed offset in an input partition, from its cursor.
    pub async fn committed(&self, group: Protocol, partition: u32) -> Result<u64> {
        let name = format!("kafka:{}", group_name(group));
        let cursors = self.client.cursors(&log_name(INPUT, partition)).await?;
        Ok(cursors.iter().find(|cursor| cursor.name == name).map_or(0, |cursor| cursor.offset))
    }

    /// Keeps comparing the groups' offsets with the output logs.
    pub async fn watch_offsets(self: Arc<Self>, mut seed: Seed) -> Result<()> {
        loop {
            let group = *seed.pick(self.groups);
            let partition = seed.below(PARTITIONS.into()) as u32;
            let watched = async {
                match self.committed(group, partition).await?.checked_sub(1) {
                    Some(offset) => self.note_progress(group, Input { partition, offset }).await,
                    None => Ok(()),
                }
            };
            self.pause_after(watched.await).await?;
        }
    }

    pub async fn end_of(&self, log: &str) -> Result<u64> {
        let described = self.client.describe_log(log, &Consistency::linearizable()).await;
        Ok(described.with_context(|| format!("describing {log}"))?.0.next_offset)
    }

    /// Records the ends of the logs that must have the outputs of an input by now.
    pub async fn note_progress(&self, group: Protocol, processed: Input) -> Result<()> {
        let logs = logs_of(processed);
        let ends = try_join_all(logs.iter().map(|log| self.end_of(log))).await?;
        let ends: BTreeMap<_, _> = logs.into_iter().zip(ends).collect();
        self.evidence.lock().progress.push(Progress { group, processed, ends });
        Ok(())
    }
}
