//! How a client of the application reaches a site: with franz-go, and with the Rust SDK.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use quorate_client::{Client, Consistency, Record};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::seen::{Change, Contents, DEAD, DONE, Entry, GROUP, Place, Rows, Stream, apply};
use crate::{
    sdk::{self, Runner},
    wait::{TIMEOUT, until_slowly},
    world::{World, kafka::client_token},
};

/// It outlasts most faults, so that few writes have an unknown outcome.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads and writes are not repeated, except by the client libraries.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) sdk: Client,
    /// In a soak, logs lose their oldest records, and keys are reused.
    pub(super) is_soak: bool,
    runner: Runner,
    dir: PathBuf,
    /// It starts at the first use.
    kafka: Option<sdk::Client>,
}

/// What a reader of the compacted topic has read so far.
#[derive(Debug, Default)]
pub(super) struct Cache {
    rows: Rows,
    next_offsets: Vec<u64>,
}

/// The name of a partition's log.
pub(super) fn log_of(topic: &str, partition: usize) -> String {
    if partition == 0 { topic.to_owned() } else { format!("{topic}/{partition}") }
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn entry(key: &[u8], value: &[u8], offset: u64) -> Entry {
    Entry { key: text(key), value: Some(text(value)), place: Place { partition: 0, offset } }
}

/// With `--follow`, a client of a linked site is given both, always in the same order. It has one
/// token for them.
fn sdk_at(world: &World, site: usize) -> Result<Client> {
    if !world.topology.follow || site > 1 {
        return world.site(site).client();
    }
    let builder = |number: usize| {
        let site = world.site(number);
        let builder = Client::builder().endpoints(site.urls());
        if !site.is_secured() {
            return builder;
        }
        builder.ca_file(site.own("ca.pem")).token_file(client_token(&world.site(0)))
    };
    Ok(builder(0).other_site(builder(1)).single_logs(true).build()?)
}

impl Connection {
    pub(super) fn to(world: &World, site: usize) -> Result<Self> {
        Ok(Self {
            sdk: sdk_at(world, site)?.with_timeout(CALL_TIMEOUT),
            is_soak: world.topology.soak.is_some(),
            runner: Runner::of_application()?.at(world, site),
            dir: world.dir.clone(),
            kafka: None,
        })
    }

    /// Gives the Kafka client a command.
    pub(super) async fn ask<T: DeserializeOwned>(&mut self, command: Value) -> Result<T> {
        let mut kafka = match self.kafka.take() {
            Some(kafka) => kafka,
            None => self.runner.client(&[], &self.dir)?,
        };
        let answer = kafka.exchange(&command).await?;
        self.kafka = Some(kafka);
        sdk::result_of(&command, answer)
    }

    /// Repeats the request until the topic exists.
    pub(super) async fn create_topic(
        &mut self,
        topic: &str,
        partitions: usize,
        configs: Value,
    ) -> Result<()> {
        let command =
            json!({"do": "create", "log": topic, "count": partitions, "configs": configs});
        let create = async || match self.ask(command.clone()).await {
            Err(why) if why.to_string().contains("TOPIC_ALREADY_EXISTS") => Ok(()),
            result => result,
        };
        until_slowly("creating a topic", TIMEOUT, create).await
    }

    pub(super) async fn produce(&mut self, topic: &str, changes: &[Change]) -> Result<Vec<Place>> {
        let sent = self.ask(json!({"do": "send", "log": topic, "entries": changes})).await;
        // A producer that has given up a batch can't promise the order of later ones.
        sent.inspect_err(|_| self.kafka = None)
    }

    /// Reads a partition from an offset to its end.
    pub(super) async fn fetch(
        &mut self,
        topic: &str,
        partition: usize,
        from: u64,
    ) -> Result<Vec<Entry>> {
        self.ask(json!({"do": "load", "log": log_of(topic, partition), "from": from})).await
    }

    /// The leader epoch of each partition of the orders.
    pub(super) async fn epochs(&mut self) -> Result<Vec<i32>> {
        self.ask(json!({"do": "epochs", "log": Stream::Orders.name()})).await
    }

    /// Writes a batch. After an error, any of its records may be stored.
    pub(super) async fn write(&mut self, stream: Stream, changes: &[Change]) -> Result<Vec<Place>> {
        let appended = match stream {
            Stream::Orders | Stream::Profiles => return self.produce(stream.name(), changes).await,
            Stream::Accounts => {
                let mut write = self.sdk.table(stream.name()).write();
                for Change { key, value } in changes.iter().cloned() {
                    write = match value {
                        Some(value) => write.put(key, value),
                        None => write.delete(key),
                    };
                }
                write.commit().await?
            }
            Stream::Jobs => {
                let job = |job: Change| {
                    Record::new(job.value.expect("no job is deleted")).with_key(job.key)
                };
                let jobs: Vec<_> = changes.iter().cloned().map(job).collect();
                self.sdk.append(stream.name(), jobs).await?
            }
        };
        let offsets = appended.first_offset..appended.next_offset;
        Ok(offsets.map(|offset| Place { partition: 0, offset }).collect())
    }

    /// Scans the table, or brings a cache of the compacted topic up to date.
    pub(super) async fn rows(&mut self, stream: Stream, cache: &mut Cache) -> Result<Rows> {
        if stream == Stream::Accounts {
            let rows = self.sdk.table(stream.name()).scan().open().await?.collect().await?;
            let rows =
                rows.iter().map(|row| (text(&row.key), entry(&row.key, &row.value, row.offset)));
            return Ok(rows.collect());
        }
        cache.next_offsets.resize(stream.partitions(), 0);
        for (partition, next) in cache.next_offsets.iter_mut().enumerate() {
            let entries = self.fetch(stream.name(), partition, *next).await?;
            *next = entries.last().map_or(*next, |last| last.place.offset + 1);
            apply(&mut cache.rows, entries);
        }
        Ok(cache.rows.clone())
    }

    /// The offset at which a whole log begins.
    async fn start_of(&self, log: &str) -> Result<u64> {
        if !self.is_soak {
            return Ok(0);
        }
        let (info, _) = self.sdk.describe_log(log, &Consistency::linearizable()).await?;
        Ok(info.start_offset)
    }

    /// Reads a whole log with the SDK.
    pub(super) async fn read(&self, log: &str) -> Result<Vec<Entry>> {
        let start = self.start_of(log).await?;
        let all = self.sdk.read(log).from_offset(start).open().await?.collect().await?;
        let entries = all.into_iter().map(|read| {
            entry(&read.record.key.unwrap_or_default(), &read.record.value, read.offset)
        });
        Ok(entries.collect())
    }

    pub(super) async fn contents(&mut self) -> Result<Contents> {
        let topic = Stream::Orders.name();
        let mut contents = Contents::default();
        for partition in 0..Stream::Orders.partitions() {
            let ask = json!({"do": "committed", "log": log_of(topic, partition), "group": GROUP});
            contents.committed.push(self.ask(ask).await?);
            let start = self.start_of(&log_of(topic, partition)).await?;
            contents.orders.extend(self.fetch(topic, partition, start).await?);
        }
        for log in [DONE, DEAD] {
            contents.outcomes.extend(self.read(log).await?.into_iter().filter_map(|job| job.value));
        }
        contents.jobs = self.read(Stream::Jobs.name()).await?;
        Ok(contents)
    }
}
