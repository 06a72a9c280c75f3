//! What a run with a Kafka client has in addition to producers and readers: a topic and a consumer
//! group.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::{
    handover::Branches,
    ids::{Offset, Process, RecordId},
    op::{Answer, Call},
};
use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;

use super::{Client, through_sdk::batch};
use crate::{
    finding::Unhealthy,
    sdk::{self, Said, Sdk},
    wait::TIMEOUT,
};

/// The logs of the topic's partitions. The first one has the topic's name.
pub const PARTITIONS: [&str; 6] = ["topic", "topic/1", "topic/2", "topic/3", "topic/4", "topic/5"];

/// Less than a large batch of random letters with any codec, so that the gateway refuses each of those.
const MAX_MESSAGE_BYTES: usize = 10 << 10;

/// How the members of a group get their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Protocol {
    Classic,
    /// KIP-848.
    Consumer,
}

impl Protocol {
    pub(super) const ALL: [Self; 2] = [Self::Classic, Self::Consumer];

    /// Its value of Kafka's setting `group.protocol`.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }

    pub(super) fn of(sdk: Sdk) -> Self {
        if sdk.uses_kip_848() { Self::Consumer } else { Self::Classic }
    }
}

/// The consumer group, while it runs.
#[derive(Debug)]
pub(super) struct Kafka {
    group: JoinSet<Result<Group>>,
}

impl Kafka {
    pub(super) async fn create_topic(sdk: &mut sdk::Client) -> Result<()> {
        let create = json!({
            "do": "create",
            "log": PARTITIONS[0],
            "count": PARTITIONS.len(),
            "configs": {"max.message.bytes": MAX_MESSAGE_BYTES.to_string()},
        });
        let said = sdk.ask(&create).await?;
        ensure!(said == Said::Offset(0), Unhealthy(format!("creating the topic: {said:?}")));
        Ok(())
    }

    /// Lets `sdk` run the members of the group.
    pub(super) fn start(client: Client, sdk: sdk::Client, protocol: Protocol) -> Self {
        let mut kafka = Self { group: JoinSet::new() };
        let recorder = client.recorder.clone();
        // After a handover, a new group reads everything again. The workload `application` checks
        // that a group can continue.
        let name = format!("group-{}", recorder.process());
        let mut group =
            Group { name, protocol, client, sdk, members: HashMap::new(), seen: BTreeSet::new() };
        kafka.group.spawn(recorder.noting_failure(async move {
            while !group.client.stopped() {
                group.poll().await?;
            }
            Ok(group)
        }));
        kafka
    }

    /// Ends the group at once, and fails if it has.
    pub(super) async fn interrupt(mut self) -> Result<()> {
        if let Some(ended) = self.group.try_join_next() {
            ended.context("a client panicked")??;
        }
        self.group.shutdown().await;
        Ok(())
    }

    /// After the other clients have ended, waits until the group has every acknowledged record.
    pub(super) async fn end(mut self) -> Result<()> {
        let ended = self.group.join_next().await.expect("it was spawned");
        ended.context("a client panicked")??.finish().await
    }
}

/// The members run in one program, which compares the offset where each resumes with the commits of all.
#[derive(Debug)]
struct Group {
    name: String,
    protocol: Protocol,
    client: Client,
    sdk: sdk::Client,
    members: HashMap<u32, Process>,
    seen: BTreeSet<RecordId>,
}

impl Group {
    /// Records what the members have received since the last call, as reads from where they should have continued.
    async fn poll(&mut self) -> Result<()> {
        let recorder = &self.client.recorder;
        let asked = recorder.moment();
        tokio::time::sleep(Duration::from_millis(100)).await;
        let consume = json!({
            "do": "consume",
            "log": PARTITIONS[0],
            "group": self.name,
            "protocol": self.protocol.name(),
        });
        let said = self.sdk.ask(&consume).await?;
        let Said::Polled(all) = said else { bail!("this is no answer of a group: {said:?}") };
        for polled in all {
            let process = *self.members.entry(polled.member).or_insert_with(|| recorder.process());
            let log = PARTITIONS.get(polled.partition).context("there is no such partition")?;
            let (log, from) = ((*log).to_owned(), Offset(polled.expected));
            let op =
                recorder.invoke_at(process, Call::Read { log, from, linearizable: false }, asked);
            let batch = batch(Offset(polled.offset), &polled.records);
            self.seen.extend(batch.records.iter().flatten());
            let next_offset = batch.next_offset();
            recorder.answer(op, Answer::Read { next_offset, batches: vec![batch], stamp: None });
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<()> {
        let mut missing = Vec::new();
        for op in Branches::of(&self.client.recorder.history()?).surviving.into_owned().ops {
            if let (Call::Append(append), Answer::Appended { .. }) = (op.call, op.answer) {
                missing.extend(append.records);
            }
        }
        let began = Instant::now();
        loop {
            missing.retain(|record| !self.seen.contains(record));
            let Some(first) = missing.first() else { return self.sdk.end().await };
            let what = format!("{} acknowledged records, such as record {first}", missing.len());
            ensure!(began.elapsed() < TIMEOUT, Unhealthy(format!("the group never got {what}")));
            self.poll().await?;
        }
    }
}
