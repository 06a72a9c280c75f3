//! A planned switch while transactional producers keep running.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use kafka_protocol::ResponseError;
use quorate_client::topic::{Settings, Topic, log_name};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::switch::with_clients;
use crate::{
    finding::Finding,
    operations::Context,
    wait::{TIMEOUT, until_slowly},
    world::{
        World, commands,
        kafka::{ProducerSettings, TransactionalProducer},
        mirror,
    },
};

const PARTITIONS: [i32; 4] = [0, 1, 2, 3];

/// How long each producer keeps its transactions open. The switch has to wait for the slow ones,
/// and to refuse the quick ones meanwhile.
const OPEN_FOR_MS: [u64; 4] = [20, 100, 700, 1500];

const RETRY_AFTER: Duration = Duration::from_millis(50);

pub(super) async fn switch(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let from = world.source();
    let to = 1 - from;
    let lacking = [from, to].into_iter().filter(|site| world.gateways(*site).is_none());
    let lacking: Vec<_> = lacking.collect();
    for &site in &lacking {
        world.add_gateways(&[site], 1).await?;
    }
    // The links copy the logs with this prefix.
    let name = format!("app.sdk.switched-{}", world.recorder.process());
    let topic = Topic::new(&name, PARTITIONS.len() as u32, Settings::default());
    world.site(from).client()?.topics().create(&topic).await?;

    let producers = Producers::new(world, &name);
    let switching = async {
        producers.until_all_have_committed(from).await?;
        with_clients(context, drain_and_switch(world)).await?;
        producers.until_all_have_committed(to).await?;
        producers.is_ending.set(true);
        Ok(())
    };
    let producing = (0..OPEN_FOR_MS.len()).map(|number| producers.produce(number, from));
    tokio::try_join!(switching, try_join_all(producing))?;
    producers.check(to).await?;

    let topics = world.site(to).client()?.topics();
    topics.remove(&topics.lookup(&name).await?.context("the new site lacks the topic")?).await?;
    lacking.into_iter().for_each(|site| world.remove_gateways(site));
    Ok(())
}

async fn drain_and_switch(world: &World) -> Result<()> {
    let printed = commands::run(mirror::draining_switch(world).await?).await?;
    let report: Value = serde_json::from_str(&printed).context("the switch's report")?;
    for caveat in ["transactions_unchecked", "unfinished_transactions"] {
        ensure!(report.get(caveat).is_none(), "the switch reports {caveat}: {}", report[caveat]);
    }
    Ok(())
}

/// A commit that was acknowledged.
struct Commit {
    producer: usize,
    site: usize,
    /// Each partition has one record with this value.
    value: String,
}

struct Producers<'a> {
    world: &'a World,
    topic: &'a str,
    commits: RefCell<Vec<Commit>>,
    /// How often the drain has refused a new transaction.
    refusals: Cell<u64>,
    is_ending: Cell<bool>,
}

impl<'a> Producers<'a> {
    fn new(world: &'a World, topic: &'a str) -> Self {
        Self {
            world,
            topic,
            commits: RefCell::default(),
            refusals: Cell::default(),
            is_ending: Cell::default(),
        }
    }

    /// Runs transactions at the site `from`. When one can't begin, it starts a new producer at the
    /// other site, as the manual says.
    async fn produce(&self, number: usize, from: usize) -> Result<()> {
        let mut site = from;
        let mut producer = self.start(number, site).await?;
        let mut count = 0;
        while !self.is_ending.get() {
            match self.retry(async || self.begin(&mut producer).await).await {
                Ok(()) => {}
                Err(why) if why.is::<ResponseError>() => {
                    sleep(RETRY_AFTER).await;
                    site = 1 - from;
                    producer = self.start(number, site).await?;
                    continue;
                }
                Err(why) => return Err(why),
            }
            count += 1;
            let value = format!("{number}.{count}");
            let open_for = Duration::from_millis(OPEN_FOR_MS[number]);
            self.finish(&mut producer, &value, open_for).await.map_err(|why| Finding {
                name: "txn-interrupted",
                what: format!("the open transaction {value} has failed: {why:#}"),
            })?;
            self.commits.borrow_mut().push(Commit { producer: number, site, value });
        }
        Ok(())
    }

    async fn start(&self, number: usize, site: usize) -> Result<TransactionalProducer> {
        let gateways = self.world.gateways(site).context("a site has lost its gateways")?;
        let id = format!("{}.{number}", self.topic);
        let settings =
            ProducerSettings { id: &id, topic: self.topic, transaction_timeout: TIMEOUT };
        let start =
            async || TransactionalProducer::start(gateways.connect(number).await?, settings).await;
        until_slowly("starting a producer", TIMEOUT, start).await
    }

    async fn begin(&self, producer: &mut TransactionalProducer) -> Result<()> {
        producer.add_partitions(&PARTITIONS).await.inspect_err(|why| {
            if why.downcast_ref() == Some(&ResponseError::ConcurrentTransactions) {
                self.refusals.set(self.refusals.get() + 1);
            }
        })
    }

    async fn finish(
        &self,
        producer: &mut TransactionalProducer,
        value: &str,
        open_for: Duration,
    ) -> Result<()> {
        let value = Bytes::from(value.to_owned());
        for partition in PARTITIONS {
            self.retry(async || producer.stage(partition, &value).await).await?;
        }
        sleep(open_for).await;
        self.retry(async || producer.commit().await).await
    }

    /// Repeats a request after the errors that Kafka's clients retry.
    async fn retry(&self, mut request: impl AsyncFnMut() -> Result<()>) -> Result<()> {
        let is_retriable = |error: &ResponseError| {
            error.is_retriable() || *error == ResponseError::ConcurrentTransactions
        };
        let began = Instant::now();
        loop {
            match request().await {
                Err(why) if why.downcast_ref().is_some_and(is_retriable) => {
                    ensure!(began.elapsed() < TIMEOUT, "it was retried for {TIMEOUT:?}: {why:#}");
                    sleep(RETRY_AFTER).await;
                }
                result => return result,
            }
        }
    }

    async fn until_all_have_committed(&self, site: usize) -> Result<()> {
        let have_committed = async || {
            let commits = self.commits.borrow();
            for number in 0..OPEN_FOR_MS.len() {
                let has_committed =
                    commits.iter().any(|commit| commit.producer == number && commit.site == site);
                ensure!(has_committed, "producer {number} has none");
            }
            Ok(())
        };
        until_slowly(&format!("commits at site {site}"), TIMEOUT, have_committed).await
    }

    async fn check(&self, site: usize) -> Result<()> {
        let committed: Vec<_> = self.commits.take().into_iter().map(|it| it.value).collect();
        let client = self.world.site(site).client()?;
        for partition in PARTITIONS {
            let log = log_name(self.topic, partition.cast_unsigned());
            let records = client.read(&log).from_offset(0).open().await?.collect().await?;
            let values = records.iter().map(|read| String::from_utf8_lossy(&read.record.value));
            compare(&log, &committed, &values.map(String::from).collect::<Vec<_>>())?;
        }
        let refusals = self.refusals.get();
        let summary = format!(
            "the transactions around a switch: {} committed, and {refusals} refusals by the drain",
            committed.len()
        );
        match refusals {
            0 => self.world.recorder.not_covered(summary),
            _ => self.world.recorder.summarize(summary),
        }
        Ok(())
    }
}

/// Every commit was acknowledged, so a partition has each of them once, and nothing else.
fn compare(log: &str, committed: &[String], stored: &[String]) -> Result<(), Finding> {
    for value in committed {
        let count = stored.iter().filter(|own| *own == value).count();
        if count != 1 {
            let name = if count == 0 { "txn-lost" } else { "txn-repeated" };
            return Err(Finding { name, what: format!("{log} has {count} records of {value}") });
        }
    }
    match stored.iter().find(|value| !committed.contains(value)) {
        Some(value) => Err(Finding { name: "txn-phantom", what: format!("{log} has {value}") }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_has_exactly_the_acknowledged_commits() {
        let words = |text: &str| text.split(' ').map(String::from).collect::<Vec<_>>();
        let finding =
            |stored| compare("out", &words("a b"), &words(stored)).err().map(|it| it.name);
        assert_eq!(finding("b a"), None);
        assert_eq!(finding("a"), Some("txn-lost"));
        assert_eq!(finding("a b a"), Some("txn-repeated"));
        assert_eq!(finding("a b c"), Some("txn-phantom"));
    }
}
