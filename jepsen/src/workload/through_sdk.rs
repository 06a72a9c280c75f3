//! Clients that append and read through an SDK, which automatically retries calls that get no answer.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::join_all;
use quorate_jepsen_core::{
    ids::Offset,
    op::{Answer, Append, Batch, Call},
    payload,
};
use quorate_local::Process;
use serde_json::json;
use tokio::task::JoinSet;

use super::{
    Client, Mix, PARTITIONS, SHARED,
    kafka::{Kafka, Protocol},
};
use crate::{
    sdk::{self, Runner, Said},
    world::endpoints::Endpoints,
};

/// How long appends may take. After the shortest time, the SDK often can't know their outcome.
const TIMEOUTS_MS: [u64; 3] = [500, 2_000, 10_000];

/// The most appends that a producer has in flight.
const MOST: u64 = 20;

/// Most records that a tail waits for.
const AHEAD: u64 = 200;

/// Running clients.
#[derive(Debug, Default)]
pub(super) struct ThroughSdk {
    clients: JoinSet<Result<()>>,
    _http_gateway: Option<Process>,
    kafka: Option<Kafka>,
}

impl ThroughSdk {
    /// Starts the producers and readers of a mix, and waits until all of them have reached the cluster.
    pub(super) async fn start(
        runner: &Runner,
        endpoints: &Endpoints,
        mix: &Mix,
        client: impl Fn(usize) -> Client,
    ) -> Result<Self> {
        let nodes = (0..)
            .map(|place| endpoints.node(place))
            .zip(endpoints.urls())
            .filter(|(node, _)| endpoints.has(*node));
        let nodes: Vec<_> = nodes.map(|(_, url)| url.trim_start_matches("http://")).collect();
        let recorder = client(0).recorder;
        let dir = recorder.path().parent().context("a history is in a folder")?;
        let count = mix.producers + mix.readers;
        let groups = usize::from(mix.is_kafka());
        let (mut sdks, http_gateway) = runner.start(count + groups, &nodes.join(","), dir).await?;
        let logs: &[&str] = if mix.is_kafka() { &PARTITIONS } else { &[SHARED] };
        if mix.is_kafka() && !mix.continues {
            Kafka::create_topic(&mut sdks[0]).await?;
        }
        let read = json!({"do": "read", "log": logs[0]});
        let first_users = sdks.iter_mut().filter(|_| !mix.continues);
        for answer in join_all(first_users.map(|sdk| sdk.ask(&read))).await {
            let answer = answer?;
            ensure!(answer == Said::Records(Vec::new()), "an empty log is read as {answer:?}");
        }
        let group = sdks.pop_if(|_| mix.is_kafka());
        let kafka = group.map(|sdk| Kafka::start(client(count), sdk, Protocol::of(runner.sdk())));
        let mut clients = JoinSet::new();
        for (number, sdk) in sdks.into_iter().enumerate() {
            // One partition each, so that a gateway's fault doesn't hold up the clients of the other gateways.
            let (client, log) = (client(number), logs[number % logs.len()]);
            let recorder = recorder.clone();
            match number < mix.producers {
                true => clients.spawn(recorder.noting_failure(client.append_through(sdk, log))),
                false => clients.spawn(recorder.noting_failure(client.read_through(sdk, log))),
            };
        }
        Ok(Self { clients, _http_gateway: http_gateway, kafka })
    }

    /// Ends all at once, and fails if one of them has.
    pub(super) async fn interrupt(mut self) -> Result<()> {
        while let Some(ended) = self.clients.try_join_next() {
            ended.context("a client panicked")??;
        }
        self.clients.shutdown().await;
        if let Some(kafka) = self.kafka {
            kafka.interrupt().await?;
        }
        Ok(())
    }

    /// Waits until all have ended, after the load. They have time limits of their own.
    pub(super) async fn ended(&mut self) -> Result<()> {
        while let Some(ended) = self.clients.join_next().await {
            ended.context("a client panicked")??;
        }
        match self.kafka.take() {
            Some(kafka) => kafka.end().await,
            None => Ok(()),
        }
    }
}

impl Client {
    /// Makes single appends, and opens producers that have several in flight.
    async fn append_through(mut self, mut sdk: sdk::Client, log: &str) -> Result<()> {
        // One for each append in flight.
        let processes: Vec<_> = (0..MOST).map(|_| self.recorder.process()).collect();
        for round in 0.. {
            if self.stopped() {
                break;
            }
            let produces = self.seed.one_in(2);
            let count = if produces { 1 + self.seed.below(MOST) as usize } else { 1 };
            let size = 1 + self.seed.below(self.mix.max_records) as usize;
            // A single append may overtake an earlier one that has failed.
            let producer = produces.then(|| format!("client-{}-{round}", processes[0]));
            let (mut ops, mut texts) = (Vec::new(), Vec::new());
            for process in &processes[..count] {
                let records = self.recorder.fresh_records(size);
                let (log, producer) = (log.to_owned(), producer.clone());
                let append = Append { log, records, producer, ..Append::default() };
                let bytes = self.mix.record_bytes_in(&append);
                for value in payload::encode_batch(&append.records, bytes) {
                    texts.push(String::from_utf8(value)?);
                }
                ops.push(self.recorder.invoke(*process, Call::Append(append)));
            }
            let command = json!({
                "do": if produces { "produce" } else { "append" },
                "log": log,
                "records": texts,
                "batch": size,
                "timeout_ms": self.seed.pick(&TIMEOUTS_MS),
            });
            let results = match sdk.ask(&command).await? {
                Said::Results(results) => results,
                // If a producer can't be opened, this is the result of all its appends.
                result => vec![result; count],
            };
            ensure!(results.len() == count, "{} results of {count} appends", results.len());
            for (op, result) in ops.into_iter().zip(results) {
                self.recorder.answer(op, appended(result, size)?);
            }
            for _ in 0..count {
                self.pause().await;
            }
        }
        sdk.end().await
    }

    /// Reads the end of the log, and sometimes follows it.
    async fn read_through(mut self, mut sdk: sdk::Client, log: &str) -> Result<()> {
        let process = self.recorder.process();
        let mut end = Offset(0);
        while !self.stopped() {
            let from = Offset(end.0.saturating_sub(self.seed.below(100)));
            // With Kafka, the group follows the log.
            let follows = !self.mix.is_kafka() && self.seed.one_in(4);
            let command = json!({
                "do": if follows { "tail" } else { "read" },
                "log": log,
                "from": from,
                "count": end.0 - from.0 + 1 + self.seed.below(AHEAD),
            });
            let call = Call::Read { log: log.to_owned(), from, linearizable: !follows };
            let op = self.recorder.invoke(process, call);
            let said = tokio::select! {
                said = sdk.ask(&command) => said?,
                // The records that a tail waits for will never be appended.
                () = self.until_stopped(), if follows => return Ok(()),
            };
            let answer = shown(said, from)?;
            if let Answer::Read { next_offset, .. } = &answer {
                end = end.max(*next_offset);
            }
            self.recorder.answer(op, answer);
            for _ in 0..10 {
                self.pause().await;
            }
        }
        sdk.end().await
    }

    async fn until_stopped(&self) {
        while !self.stopped() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The answer to an append of this many records.
fn appended(said: Said, size: usize) -> Result<Answer> {
    let Said::Offset(first) = said else { return failed(said) };
    let (first_offset, next_offset) = (Offset(first), Offset(first).plus(size));
    Ok(Answer::Appended { first_offset, next_offset, deduplicated: false, stamp: None })
}

/// The answer to a read from this offset.
fn shown(said: Said, from: Offset) -> Result<Answer> {
    let Said::Records(values) = said else { return failed(said) };
    let batch = batch(from, &values);
    Ok(Answer::Read { next_offset: batch.next_offset(), batches: vec![batch], stamp: None })
}

/// Values as one batch. The programs do not say where batches begin.
pub(super) fn batch(first_offset: Offset, values: &[String]) -> Batch {
    Batch {
        first_offset,
        records: values.iter().map(|value| payload::decode(value.as_bytes())).collect(),
        timestamp_ms: 0,
        crc32c: 0,
        writer_epoch: None,
        producer: None,
    }
}

fn failed(said: Said) -> Result<Answer> {
    let Said::Error { kind, effect } = said else {
        bail!("this is no answer to the call: {said:?}")
    };
    Ok(match effect.as_str() {
        "NONE" => Answer::Refused { kind, next_offset: None, stamp: None },
        "APPLIED" => Answer::AppliedUnplaced { kind },
        _ => Answer::Unknown { kind },
    })
}
