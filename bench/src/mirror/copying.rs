//! What a running mirror achieves and costs. Each measurement gets new clusters.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use quorate_client::{Batch, Client, Consistency};
use quorate_kit::exit::Failure;
use serde::Serialize;

use super::{
    RECORD_BYTES,
    pair::{FAR, NEAR, Pair, log},
};
use crate::{args::MirrorArgs, pace::Pace, payload::Payload};

/// Records of the steady load that are due at the same time.
const TOGETHER: u64 = 10;
/// Records in a bulk append: as many as a busy producer packs.
const BATCH: u64 = 512;
/// For each node. It divides no round period, so that samples meet all phases of the runner.
const SAMPLES_PER_S: f64 = 97.0;

/// The ages in the headers of reads at the target's nodes, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Age {
    /// The rate that the appends reached.
    pub records_per_s: f64,
    pub samples: usize,
    /// Reads without an age, as during an election. The percentiles omit them.
    pub unknown: usize,
    pub min_ms: u64,
    pub p50_ms: u64,
    pub p99_ms: u64,
    pub max_ms: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct CatchUp {
    pub round_trip_ms: u128,
    /// From the runner's start until each node of the target has proven that it has everything.
    pub mb_per_s: f64,
    /// One producer at the target, as fast as the cluster takes it.
    pub append_mb_per_s: f64,
    pub ratio: f64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Idle {
    pub logs: u32,
    pub elapsed_s: f64,
    pub source_entries: u64,
    pub target_entries: u64,
}

pub async fn age(args: &MirrorArgs) -> Result<Age, Failure> {
    let pair = Pair::start(args, 1, args.round_trip).await?;
    let (mut runner, source, name) = (pair.run().await?, pair.leader(FAR).await?, log(0));
    let records = (f64::from(args.rate) * args.duration.as_secs_f64()).ceil() as u64;
    let pace = Pace::new(f64::from(args.rate) / TOGETHER as f64);
    let (nodes, end) = (pair.nodes(NEAR)?, Instant::now() + args.duration);
    let sampling = try_join_all(nodes.iter().map(|node| sample(node, end)));
    let (seconds, ages) = tokio::try_join!(append(&source, &name, records, Some(pace)), sampling)?;
    pair.until_current(NEAR, &mut runner).await?;
    check_copied(&pair, records).await?;
    let samples = ages.concat();
    let mut ages: Vec<u64> = samples.iter().flatten().copied().collect();
    ages.sort_unstable();
    let at = |share: f64| ages[((ages.len() - 1) as f64 * share).ceil() as usize];
    // A proof needs a cut that was requested after its ticket.
    if u128::from(at(0.0)) < args.round_trip.as_millis() {
        return Err(runner.failed(&format!("an age of {} ms is less than the round trip", at(0.0))));
    }
    Ok(Age {
        records_per_s: records as f64 / seconds,
        samples: samples.len(),
        unknown: samples.len() - ages.len(),
        min_ms: at(0.0),
        p50_ms: at(0.5),
        p99_ms: at(0.99),
        max_ms: at(1.0),
    })
}

async fn sample(node: &Client, end: Instant) -> Result<Vec<Option<u64>>, Failure> {
    let (mut pace, mut ages) = (Pace::new(SAMPLES_PER_S), Vec::new());
    // A bound that is always met: unlike an eventual read, it waits until an age is known.
    let any_age = Consistency::bounded(Duration::from_secs(3600));
    while pace.next().await < end || ages.iter().all(Option::is_none) {
        let (_, header) = node.describe_log(&log(0), &any_age).await?;
        ages.push(header.age_ms);
    }
    Ok(ages)
}

pub async fn catch_up(args: &MirrorArgs, round_trip: Duration) -> Result<CatchUp, Failure> {
    let (pair, records) = (Pair::start(args, 1, round_trip).await?, args.size / RECORD_BYTES);
    let target = pair.leader(NEAR).await?;
    target.create_log("own", false).await?;
    let append_s = append(&target, "own", records, None).await?;
    append(&pair.leader(FAR).await?, &log(0), records, None).await?;
    let began = Instant::now();
    let _runner = pair.run().await?;
    let (seconds, mb) = (began.elapsed().as_secs_f64(), (records * RECORD_BYTES) as f64 / 1e6);
    check_copied(&pair, records).await?;
    Ok(CatchUp {
        round_trip_ms: round_trip.as_millis(),
        mb_per_s: mb / seconds,
        append_mb_per_s: mb / append_s,
        ratio: append_s / seconds,
    })
}

pub async fn idle(args: &MirrorArgs) -> Result<Idle, Failure> {
    let pair = Pair::start(args, args.idle_logs, args.round_trip).await?;
    let mut runner = pair.run().await?;
    let (before, began) = ([pair.entries(FAR).await?, pair.entries(NEAR).await?], Instant::now());
    tokio::time::sleep(args.duration / 2).await;
    // A runner that has stopped would cause no entries either.
    pair.until_current(NEAR, &mut runner).await?;
    Ok(Idle {
        logs: args.idle_logs,
        elapsed_s: began.elapsed().as_secs_f64(),
        source_entries: pair.entries(FAR).await? - before[FAR],
        target_entries: pair.entries(NEAR).await? - before[NEAR],
    })
}

/// Returns the seconds until all are acknowledged.
async fn append(
    client: &Client,
    log: &str,
    records: u64,
    mut pace: Option<Pace>,
) -> Result<f64, Failure> {
    let producer = client.producer(log).open().await?;
    let (payload, began) = (Payload::new(RECORD_BYTES as usize), Instant::now());
    let step = if pace.is_some() { TOGETHER } else { BATCH };
    for first in (0..records).step_by(step as usize) {
        let values = (first..records.min(first + step)).map(|n| payload.of(n));
        // The producer limits the bytes in flight, and the flush waits for all of them.
        match &mut pace {
            Some(pace) => {
                pace.next().await;
                drop(producer.append(values).await?);
            }
            None => drop(producer.append_batch(Batch::of(values)?).await?),
        }
    }
    producer.flush().await?;
    let seconds = began.elapsed().as_secs_f64();
    producer.close().await?;
    Ok(seconds)
}

/// The copy must have these records after its first one.
async fn check_copied(pair: &Pair, records: u64) -> Result<(), Failure> {
    let target = pair.leader(NEAR).await?;
    match target.describe_log(&log(0), &Consistency::eventual()).await?.0.next_offset {
        end if end == 1 + records => Ok(()),
        end => Err(Failure::refused(format!("the copy ends at {end} instead of {}", 1 + records))),
    }
}
