//! `quorate-bench workers`: how fast many workers consume a log together, with one shared cursor,
//! and how fast one client reads it without.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use quorate_client::{Client, TailEvent};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::{
    local_cluster::{Cluster, load_average},
    payload::Payload,
    profiles::Profiles,
    spread::Spread,
};
use crate::args::WorkersArgs;

const LOG: &str = "workers";
/// Records in each append while the log is filled.
const BATCH: u64 = 512;
/// Most records of a claim.
const CLAIM: u32 = 10_000;
/// The interval between checks for completion.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Workers {
    /// Workers on one cursor.
    pub workers: u32,
    /// Records in the log.
    pub records: u64,
    /// Size of each record's value.
    pub size_bytes: u64,
    /// The machine's load average before the measurement.
    pub load_average: f64,
    /// Records per second that one client read.
    pub tail_per_s: Spread,
    /// Records per second that all workers read and acknowledged.
    pub workers_per_s: Spread,
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, or a worker fails.
pub async fn run(args: &WorkersArgs, output: Output) -> Result<(), Failure> {
    let cluster = Cluster::start(&args.cluster, "workers").await?;
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    fill(&client, args).await?;
    let load_average = load_average();
    let (mut tails, mut shared) = (Vec::new(), Vec::new());
    for round in 1..=args.rounds {
        tails.push(tail(&cluster.client()?, args.records).await?);
        shared.push(work(&cluster, args, round).await?);
        let [tail, workers] = [tails.last(), shared.last()].map(|r| r.copied().unwrap_or_default());
        output.note(&format!(
            "{round:>3}: {} records/s by one tail, {} by workers",
            units::rounded(tail),
            units::rounded(workers)
        ));
    }
    let spread = |rates| Spread::of(rates).expect("there is at least one round");
    let report = Workers {
        workers: args.workers,
        records: args.records,
        size_bytes: args.size,
        load_average,
        tail_per_s: spread(tails),
        workers_per_s: spread(shared),
    };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

async fn fill(client: &Client, args: &WorkersArgs) -> Result<(), Failure> {
    let producer = client.producer(LOG).open().await?;
    let payload = Payload::new(args.size as usize);
    let mut last = None;
    for first in (0..args.records).step_by(BATCH as usize) {
        let records = (first..args.records.min(first + BATCH)).map(|number| payload.of(number));
        last = Some(producer.append(records).await?);
    }
    if let Some(ticket) = last {
        ticket.await?;
    }
    producer.close().await?;
    Ok(())
}

async fn tail(client: &Client, records: u64) -> Result<f64, Failure> {
    let (began, mut read) = (Instant::now(), 0);
    let mut tailer = client.tail(LOG).from_offset(0).open().await?;
    while read < records {
        if let TailEvent::Batch(batch) = tailer.next().await? {
            read += u64::from(batch.count());
        }
    }
    Ok(records as f64 / began.elapsed().as_secs_f64())
}

async fn work(cluster: &Cluster, args: &WorkersArgs, round: u32) -> Result<f64, Failure> {
    let (began, done) = (Instant::now(), Arc::new(AtomicU64::new(0)));
    let mut workers = JoinSet::new();
    for _ in 0..args.workers {
        // With a connection of its own, like workers on other machines.
        let client = cluster.client()?;
        let (done, records, cursor) = (done.clone(), args.records, format!("round-{round}"));
        workers.spawn(async move {
            let work = client.consume(LOG, &cursor).shared().max_records(CLAIM);
            let mut consumer = work.open().await?;
            while done.load(Ordering::Relaxed) < records {
                // Others may have the last ones.
                let next = tokio::time::timeout(LOOK_AGAIN, consumer.next());
                let Ok(delivery) = next.await else { continue };
                let delivery = delivery?;
                let count = u64::from(delivery.batch.count());
                consumer.done(&delivery);
                done.fetch_add(count, Ordering::Relaxed);
            }
            consumer.close().await
        });
    }
    let mut finished = None;
    while let Some(ended) = workers.join_next().await {
        let ended = ended.map_err(|e| Failure::refused(format!("a worker failed: {e}")))?;
        ended?;
        // The others may wait for a moment before they see that nothing is left.
        finished.get_or_insert_with(|| began.elapsed());
    }
    let took = finished.expect("there is at least one worker");
    Ok(args.records as f64 / took.as_secs_f64())
}

impl Workers {
    fn text(&self) -> String {
        let rate = |spread: Spread| {
            let [median, min, max] = [spread.median, spread.min, spread.max].map(units::rounded);
            format!("{median} records/s ({min} to {max})")
        };
        format!(
            "{} records of {}; load average {:.1}\n{:>12}  {}\n{:>12}  {}, with one shared cursor\n",
            units::grouped(self.records),
            units::bytes(self.size_bytes),
            self.load_average,
            "one tail",
            rate(self.tail_per_s),
            format!("{} workers", self.workers),
            rate(self.workers_per_s),
        )
    }
}
