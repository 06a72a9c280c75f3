//! One round with a large log: appends it, archives it, reads it from the archive, and restores it.

use std::time::Instant;

use quorate_client::{Batch, Client, Consistency, Retention};
use quorate_kit::exit::Failure;
use serde::Serialize;

use super::{LOG, RECORD_BYTES, mb_per_s, place::Place};
use crate::{args::ArchiveArgs, local_cluster::REQUEST_TIMEOUT, payload::Payload, spread::Spread};

/// Records in a batch: as many as a busy producer packs.
const BATCH: u64 = 512;

/// The figures of one round, or their spreads, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Figures<T> {
    /// One producer, as fast as the cluster takes it.
    pub append_mb_per_s: T,
    /// `quorate archive run --once`, from its start until it exits.
    pub archive_s: T,
    /// Its peak resident memory.
    pub archive_peak_mib: T,
    /// `quorate restore`, from its start until it exits.
    pub restore_s: T,
    pub restore_mb_per_s: T,
    /// The rate of the restore, divided by that of the appends in the same round.
    pub restore_ratio: T,
    pub restore_peak_mib: T,
    /// From the request of a read until its first batch, from a node that has not read the archive yet.
    pub first_record_ms: T,
    pub read_mb_per_s: T,
}

impl Figures<Spread> {
    pub fn of(rounds: &[Figures<f64>]) -> Self {
        let spread = |figure: fn(&Figures<f64>) -> f64| {
            Spread::of(rounds.iter().map(figure)).expect("there is at least one round")
        };
        Self {
            append_mb_per_s: spread(|round| round.append_mb_per_s),
            archive_s: spread(|round| round.archive_s),
            archive_peak_mib: spread(|round| round.archive_peak_mib),
            restore_s: spread(|round| round.restore_s),
            restore_mb_per_s: spread(|round| round.restore_mb_per_s),
            restore_ratio: spread(|round| round.restore_ratio),
            restore_peak_mib: spread(|round| round.restore_peak_mib),
            first_record_ms: spread(|round| round.first_record_ms),
            read_mb_per_s: spread(|round| round.read_mb_per_s),
        }
    }
}

/// The appends and the restore each get a new cluster, so that they meet the same conditions.
pub async fn measure(args: &ArchiveArgs, records: u64) -> Result<Figures<f64>, Failure> {
    let place = Place::new(args)?;
    let cluster = place.cluster(args).await?;
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    let append_s = append(&client, records).await?;
    let mut archiver = place.archive(&cluster, &["--once"])?;
    let archive_s = archiver.finish().await?;
    let expired = expire(&client).await?;
    let (first_record_s, read_s) = read(&client, expired).await?;
    drop((client, cluster));

    let cluster = place.cluster(args).await?;
    let mut restore = place.restore(&cluster)?;
    let restore_s = restore.finish().await?;
    let restored = cluster.next_offset(&cluster.client()?, LOG).await?;
    if restored != records {
        return Err(restore.failed(&format!("the log has {restored} records instead of {records}")));
    }
    Ok(Figures {
        append_mb_per_s: mb_per_s(records, append_s),
        archive_s,
        archive_peak_mib: archiver.peak_mib(),
        restore_s,
        restore_mb_per_s: mb_per_s(records, restore_s),
        restore_ratio: append_s / restore_s,
        restore_peak_mib: restore.peak_mib(),
        first_record_ms: first_record_s * 1000.0,
        read_mb_per_s: mb_per_s(expired, read_s),
    })
}

/// Returns the seconds until all are acknowledged.
async fn append(client: &Client, records: u64) -> Result<f64, Failure> {
    let producer = client.producer(LOG).open().await?;
    let (payload, began) = (Payload::new(RECORD_BYTES as usize), Instant::now());
    for first in (0..records).step_by(BATCH as usize) {
        let batch = Batch::of((first..records.min(first + BATCH)).map(|n| payload.of(n)))?;
        // The producer limits the bytes in flight, and the flush waits for all of them.
        drop(producer.append_batch(batch).await?);
    }
    producer.flush().await?;
    let seconds = began.elapsed().as_secs_f64();
    producer.close().await?;
    Ok(seconds)
}

/// Lets all but the last batch expire, and returns the new start offset. After a manual trim, the archive would not be
/// read.
async fn expire(client: &Client) -> Result<u64, Failure> {
    client.set_archive_reads(LOG, true, None).await?;
    let limit = Retention { max_records: Some(1), ..Retention::default() };
    client.set_retention(LOG, Some(&limit), None).await?;
    let start = || async {
        let (log, _) = client.describe_log(LOG, &Consistency::linearizable()).await?;
        match log.next_offset - log.start_offset {
            ..=BATCH => Ok(log.start_offset),
            left => Err(Failure::refused(format!("{left} records have not expired"))),
        }
    };
    let expired = quorate_local::until(REQUEST_TIMEOUT, start).await;
    expired.map_err(|e| Failure::refused(format!("retention: {e}")))
}

/// Reads the records before `end`. Returns the seconds until the first batch, and until the last.
async fn read(client: &Client, end: u64) -> Result<(f64, f64), Failure> {
    let (began, mut first, mut records) = (Instant::now(), None, 0);
    let read = client.read(LOG).from_offset(0).to_offset(end);
    let mut reader = read.consistency(Consistency::linearizable()).open().await?;
    while let Some(batch) = reader.next_batch().await? {
        first.get_or_insert_with(|| began.elapsed());
        records += u64::from(batch.count());
    }
    match first {
        Some(first) if records == end => Ok((first.as_secs_f64(), began.elapsed().as_secs_f64())),
        _ => {
            Err(Failure::refused(format!("the archive served {records} records instead of {end}")))
        }
    }
}
