//! The logs of a past.
//!
//! Names in `fault/` stay at the first site, and those in `app/` are mirrored. Logs with the same
//! `{tag}` are in one group, so one request can append to all of them.

use anyhow::Result;
use futures::future::try_join_all;
use quorate_client::{AppendOptions, AppendPart, Batch, Client, LogOptions, ProducerId, Retention};
use quorate_jepsen_core::seed::Seed;

use super::{LIFETIME, inventory::Part, noise};

const COLD_LOGS: usize = 16;
const COLD_BATCHES: u64 = 256;

/// A batch fills a page, and is too small to stay in the Raft log's segment.
const COLD_BYTES: usize = 4096;

const LIMITED_LOGS: usize = 16;
const LIMITED_BYTES: usize = 1024;

/// Each limited log has to keep this many records.
pub(super) const LIMIT_RECORDS: u64 = 48;

/// More than a batch adds to the size of its only record.
const FRAMING_BYTES: usize = 64;

const EXPIRING_RECORDS: u64 = 100;

/// The logs that only a replay reads.
#[must_use]
pub fn cold() -> Vec<String> {
    (0..COLD_LOGS).map(|number| format!("fault/past/{{cold}}-{number}")).collect()
}

/// The logs that are at their retention limits.
pub(super) fn limited() -> Vec<String> {
    (0..LIMITED_LOGS).map(|number| format!("fault/past/{{limited}}-{number}")).collect()
}

/// Writes all logs, and returns those that must not change.
pub(super) async fn write(client: &Client) -> Result<Vec<Part>> {
    let cold = cold();
    let limited = limited();
    let max_bytes = LIMIT_RECORDS * (LIMITED_BYTES + FRAMING_BYTES) as u64;
    let limits = [
        Retention { max_records: Some(LIMIT_RECORDS), ..Retention::default() },
        Retention { max_bytes: Some(max_bytes), ..Retention::default() },
    ];
    let with_limits = limited.iter().zip(limits.into_iter().cycle());
    try_join_all(with_limits.map(|(log, limit)| create(client, log, Some(limit)))).await?;
    try_join_all(cold.iter().map(|log| create(client, log, None))).await?;
    tokio::try_join!(
        append_to_all(client, &cold, COLD_BATCHES, COLD_BYTES),
        append_to_all(client, &limited, 2 * LIMIT_RECORDS, LIMITED_BYTES),
    )?;
    let expiring = write_expiring(client, "app/past/old-orders").await?;
    Ok(cold.into_iter().map(Part::Records).chain([expiring]).collect())
}

/// Writes a log whose records would expire if the outage counted toward their age.
pub(super) async fn write_expiring(client: &Client, log: &str) -> Result<Part> {
    create(client, log, Some(Retention { max_age: Some(LIFETIME), ..Retention::default() }))
        .await?;
    let batch = Batch::of((0..EXPIRING_RECORDS).map(|number| number.to_string()))?;
    client.append(log, batch).await?;
    Ok(Part::Records(log.to_owned()))
}

/// Appends a record to each limited log, which then has to trim its oldest one.
pub(super) async fn exceed_limits(client: &Client) -> Result<()> {
    append_to_all(client, &limited(), 1, LIMITED_BYTES).await
}

async fn create(client: &Client, log: &str, retention: Option<Retention>) -> Result<()> {
    let options = LogOptions { if_absent: true, retention, ..LogOptions::default() };
    client.create_log_from(log, &options).await?;
    Ok(())
}

/// Appends batches of one record, as a producer that is never used again.
pub(super) async fn append_to_all(
    client: &Client,
    logs: &[String],
    batches: u64,
    bytes: usize,
) -> Result<()> {
    let producer = ProducerId::random();
    let mut seed = Seed::new(0);
    for sequence in 0..batches {
        let mut parts = Vec::new();
        for log in logs {
            let batch = Batch::of([noise(&mut seed, bytes)])?;
            let options =
                AppendOptions { producer: Some((producer, sequence)), ..AppendOptions::default() };
            parts.push(AppendPart { log: log.clone(), batch, options });
        }
        client.append_multi(parts).await?;
    }
    Ok(())
}
