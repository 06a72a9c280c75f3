//! The producer and the workers of the workload `keys`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_client::{AppendOptions, AppendPart, Batch, Client, Consumer, Delivery, Record};
use quorate_jepsen_core::seed::Seed;
use tokio::time::{sleep, timeout};

use super::checker::{Evidence, Item};

/// Its workers append a result of each record, together with the acknowledgement.
pub(super) const ATOMIC: &str = "atomic";
/// Its workers acknowledge in the background, and have a dead-letter log.
pub(super) const PLAIN: &str = "plain";

const KEYS: usize = 24;
const PAUSE: Duration = Duration::from_millis(250);
const LEASE: Duration = Duration::from_secs(3);
const ATTEMPTS: u32 = 3;

/// One in so many records of a key always fails.
const POISON_ONE_IN: u64 = 7;

/// What all clients share.
#[derive(Debug)]
pub(super) struct Scene {
    pub client: Client,
    pub topic: String,
    pub evidence: Mutex<Evidence>,
    /// Errors are normal during a fault, but the last one may explain a stall.
    pub last_error: Mutex<String>,
    /// How often a worker has ended without releasing its claims.
    pub deaths: AtomicU64,
    /// The producer ends, and workers stop dying.
    pub is_ending: AtomicBool,
}

/// The log for a partition's results, which is always in the partition's group.
pub(super) fn results_of(log: &str) -> String {
    format!("{{{log}}}-results")
}

pub(super) fn item(record: &Record) -> Result<Item> {
    let key = str::from_utf8(record.key.as_ref().context("a record has no key")?)?.to_owned();
    Ok(Item { key, number: str::from_utf8(&record.value)?.parse()? })
}

impl Scene {
    pub fn dead_letter_log(&self) -> String {
        format!("{}-dead", self.topic)
    }

    fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }

    async fn pause_after(&self, result: Result<()>) {
        if let Err(why) = result {
            *self.last_error.lock() = format!("{why:#}");
        }
        sleep(PAUSE).await;
    }

    /// A producer that has failed may have left a gap, so the next one uses other keys.
    pub async fn produce(self: Arc<Self>, mut seed: Seed) {
        let mut generation = 0;
        while !self.is_ending() {
            self.pause_after(self.produce_generation(generation, &mut seed).await).await;
            generation += 1;
        }
    }

    async fn produce_generation(&self, generation: u64, seed: &mut Seed) -> Result<()> {
        let producer = self.client.topic_producer(&self.topic).await?;
        let mut next = [0_u64; KEYS];
        while !self.is_ending() {
            let mut sent = Vec::new();
            for _ in 0..=seed.below(8) {
                let key = seed.below(KEYS as u64) as usize;
                let record =
                    Record::new(next[key].to_string()).with_key(format!("{generation}.{key}"));
                next[key] += 1;
                sent.push((item(&record)?, producer.send(record).await?));
            }
            for (item, sent) in sent {
                sent.ticket.await?;
                self.evidence.lock().produced.push(item);
            }
            sleep(PAUSE).await;
        }
        Ok(producer.close().await?)
    }

    /// Runs one worker after another.
    pub async fn work(self: Arc<Self>, cursor: &'static str, mut seed: Seed) {
        loop {
            self.pause_after(self.live(cursor, &mut seed).await).await;
        }
    }

    /// A worker is interrupted at any point, and then either closes its consumer or drops it.
    async fn live(&self, cursor: &str, seed: &mut Seed) -> Result<()> {
        let mut consume = self.client.consume_topic(&self.topic, cursor).lease(LEASE);
        if cursor == PLAIN {
            consume = consume.dead_letter(ATTEMPTS, &self.dead_letter_log());
        }
        let mut consumer = consume.open().await?;
        let life = match self.is_ending() {
            true => Duration::MAX,
            false => Duration::from_millis(2_000 + seed.below(18_000)),
        };
        timeout(life, self.serve(cursor, &mut consumer, seed)).await.unwrap_or(Ok(()))?;
        // The first one always dies, so that short runs cover that.
        if seed.one_in(2) || self.deaths.load(Ordering::Relaxed) == 0 {
            self.deaths.fetch_add(1, Ordering::Relaxed);
            return Ok(());
        }
        Ok(consumer.close().await?)
    }

    async fn serve(&self, cursor: &str, consumer: &mut Consumer, seed: &mut Seed) -> Result<()> {
        loop {
            let delivery = consumer.next().await?;
            sleep(Duration::from_millis(seed.below(40))).await;
            if seed.one_in(20) {
                consumer.give_back(&delivery, delivery.batch.offsets(), PAUSE);
            } else if cursor == PLAIN {
                self.finish(consumer, &delivery).await?;
            } else {
                let records = delivery.batch.records().collect::<Result<Vec<_>, _>>()?;
                let batch = Batch::of(records.into_iter().map(|read| read.record))?;
                let log = results_of(delivery.log());
                let part = AppendPart { log, batch, options: AppendOptions::default() };
                consumer.append(&delivery, vec![part]).await?;
            }
        }
    }

    async fn finish(&self, consumer: &mut Consumer, delivery: &Delivery) -> Result<()> {
        for read in delivery.records() {
            let read = read?;
            let item = item(&read.record)?;
            if item.number % POISON_ONE_IN != 2 {
                self.evidence.lock().finished.push(item);
                consumer.done_with(delivery, read.offset..read.offset + 1);
            } else if consumer
                .fail(delivery, read.offset, "poison", Duration::ZERO)
                .await?
                .is_none()
            {
                break;
            }
        }
        Ok(())
    }
}
