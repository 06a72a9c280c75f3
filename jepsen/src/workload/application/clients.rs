//! The loops of the application's writers, readers, consumers and workers.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Result;
use quorate_client::{AppendOptions, AppendPart, Batch, Client};
use quorate_jepsen_core::seed::Seed;
use serde::Deserialize;
use serde_json::json;
use tokio::{sync::watch, time::sleep};

use super::{
    connection::{Cache, Connection, text},
    journal::{Activity, Journal},
    seen::{Change, DEAD, DONE, GROUP, Id, Place, Seen, Stream},
};
use crate::sdk::Polled;

/// Between two steps of a client. The load is light whatever the rate of the run.
const PAUSE: Duration = Duration::from_millis(300);

/// So many keys are in use at a time. Each second one of them is replaced, and its last record then
/// has to survive compaction and all operations.
const ACTIVE_KEYS: u64 = 8;

/// A soak reuses so many keys, so that the table and the compacted topic don't grow.
const SOAK_KEYS: u64 = 32;

/// One in so many jobs always fails.
const POISON_ONE_IN: Id = 5;

const ATTEMPTS: u32 = 2;
const LEASE: Duration = Duration::from_secs(3);

pub(super) async fn write(
    journal: Journal,
    mut connection: Connection,
    stream: Stream,
    mut seed: Seed,
) {
    let keys = if connection.is_soak { SOAK_KEYS } else { u64::MAX };
    loop {
        let oldest_key = Duration::from_nanos(journal.recorder.moment().0).as_secs();
        let count = if stream == Stream::Jobs { 1 } else { 1 + seed.below(4) as usize };
        let ids = journal.recorder.fresh_records(count);
        let mut changes = Vec::new();
        for id in &ids {
            let key = format!("key-{}", (oldest_key + seed.below(ACTIVE_KEYS)) % keys);
            let deletes = Stream::KEYED.contains(&stream) && seed.one_in(4);
            let change = Change { key, value: (!deletes).then(|| id.0.to_string()) };
            journal.add(&Seen::Sent { stream, id: id.0, change: change.clone() });
            changes.push(change);
        }
        let began = Instant::now();
        let written = connection.write(stream, &changes).await.map(|places| {
            journal.recorder.timed(format!("writing {}", stream.name()), began.elapsed());
            for (id, place) in ids.iter().zip(places) {
                journal.add(&Seen::Acknowledged { id: id.0, place });
            }
        });
        journal.attempted(Activity::Writing(stream), written);
        sleep(PAUSE).await;
    }
}

/// Reads all rows again and again. Of the compacted topic, it has a cache that follows closely and
/// is sometimes loaded anew, and one that continues so rarely that compaction overtakes it.
pub(super) async fn read(journal: Journal, mut connection: Connection, stream: Stream) {
    let mut close = Cache::default();
    let mut slow = Cache::default();
    let mut successes = 0_u32;
    loop {
        if successes.is_multiple_of(5) {
            close = Cache::default();
        }
        let cache = if successes % 16 == 1 { &mut slow } else { &mut close };
        let result = read_once(&journal, &mut connection, stream, cache).await;
        successes += u32::from(result.is_ok());
        journal.attempted(Activity::Reading(stream), result);
        sleep(2 * PAUSE).await;
    }
}

pub(super) async fn read_once(
    journal: &Journal,
    connection: &mut Connection,
    stream: Stream,
    cache: &mut Cache,
) -> Result<()> {
    let began = journal.recorder.moment();
    let timer = Instant::now();
    let rows = connection.rows(stream, cache).await?;
    journal.recorder.timed(format!("reading {}", stream.name()), timer.elapsed());
    journal.add(&Seen::Rows { stream, began, rows });
    Ok(())
}

/// What the members of the group have done since the last report.
#[derive(Deserialize)]
struct Report {
    polled: Vec<Polled>,
    /// The last acknowledged commit, by partition.
    commits: BTreeMap<usize, u64>,
}

/// Runs the members of the group, which should begin at these offsets. The last report freezes
/// them, so that they can't commit an order that the journal lacks.
pub(super) async fn consume(
    journal: Journal,
    mut connection: Connection,
    offsets: Vec<u64>,
    halt: watch::Receiver<bool>,
) -> Result<()> {
    loop {
        let is_last = *halt.borrow();
        let topic = Stream::Orders.name();
        let command = json!({"do": "report", "log": topic, "group": GROUP, "offsets": offsets, "last": is_last});
        let report: Report = connection.ask(command).await?;
        for Polled { partition, offset, expected, records, .. } in report.polled {
            journal.add(&Seen::Received {
                first: Place { partition, offset },
                expected,
                values: records,
            });
        }
        for (partition, offset) in report.commits {
            journal.add(&Seen::Committed(Place { partition, offset }));
            journal.attempted(Activity::Committing, Ok(()));
        }
        if is_last {
            return Ok(());
        }
        sleep(PAUSE / 2).await;
    }
}

/// A worker that is restarted after each error, as by a service manager.
pub(super) async fn work(journal: Journal, sdk: Client) {
    loop {
        journal.attempted(Activity::Working, work_until_error(&journal, &sdk).await);
        sleep(PAUSE).await;
    }
}

async fn work_until_error(journal: &Journal, sdk: &Client) -> Result<()> {
    let settings = sdk.consume(Stream::Jobs.name(), "app-workers").shared().lease(LEASE);
    let mut consumer = settings.max_records(1).dead_letter(ATTEMPTS, DEAD).open().await?;
    loop {
        let delivery = consumer.next().await?;
        // A delivery has no records once its claim is lost.
        let Some(job) = delivery.records().next().transpose()? else { continue };
        let value = text(&job.record.value);
        if value.parse::<Id>()?.is_multiple_of(POISON_ONE_IN) {
            if consumer.fail(&delivery, job.offset, "poison", Duration::ZERO).await?.is_none() {
                continue;
            }
        } else {
            let batch = Batch::of([value.clone()])?;
            let result = AppendPart { log: DONE.into(), batch, options: AppendOptions::default() };
            consumer.append(&delivery, vec![result]).await?;
        }
        journal.add(&Seen::Finished(value));
        journal.attempted(Activity::Working, Ok(()));
    }
}
