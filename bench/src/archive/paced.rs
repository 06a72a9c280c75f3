//! A running archiver while records arrive at a steady rate: its exposure, processor time and memory.

use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_kit::{exit::Failure, output::units};
use serde::{Deserialize, Serialize};

use super::{LOG, RECORD_BYTES, mb_per_s, place::Place};
use crate::{
    args::ArchiveArgs,
    child::{CHECK_EVERY, Child},
    pace::Pace,
    payload::Payload,
};

/// Records that are due at the same time.
const TOGETHER: u64 = 8;

/// The measurement fails if a round is this late.
const STALLED: Duration = Duration::from_secs(120);

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Paced {
    /// The rate that the appends reached.
    pub mb_per_s: f64,
    /// Seconds of load.
    pub elapsed_s: f64,
    /// The archiver's `--every`.
    pub every_s: f64,
    /// The longest time from the request of a round until the next one was complete.
    pub worst_exposure_s: f64,
    /// The archiver's processor time for all records, divided by the time of the load.
    pub core_share: f64,
    /// The archiver's peak resident memory.
    pub peak_mib: f64,
    /// The size of the archive, divided by that of the values.
    pub stored_share: f64,
}

pub async fn measure(args: &ArchiveArgs) -> Result<Paced, Failure> {
    let place = Place::new(args)?;
    let cluster = place.cluster(args).await?;
    let client = cluster.client()?;
    client.create_log(LOG, false).await?;
    let every = format!("{}ms", args.every.as_millis().max(1));
    let archiver = place.archive(&cluster, &["--every", &every])?;
    let mut watch = Watch::new(archiver, args.every + STALLED);
    watch.until_complete(units::now_ms()).await?;
    watch.worst_ms = 0;

    let (began, cpu_before) = (Instant::now(), watch.archiver.cpu()?);
    let records = tokio::select! {
        appended = append(&client, args) => appended?,
        Err(failure) = watch.until_complete(u64::MAX) => return Err(failure),
    };
    let elapsed_s = began.elapsed().as_secs_f64();
    watch.until_complete(units::now_ms()).await?;
    let cpu = watch.archiver.cpu()? - cpu_before;
    let (worst_ms, peak_mib) = (watch.worst_ms, watch.archiver.peak_mib());
    drop(watch);
    Ok(Paced {
        mb_per_s: mb_per_s(records, elapsed_s),
        elapsed_s,
        every_s: args.every.as_secs_f64(),
        worst_exposure_s: worst_ms as f64 / 1000.0,
        core_share: cpu.as_secs_f64() / elapsed_s,
        peak_mib,
        stored_share: place.verify().await? as f64 / (records * RECORD_BYTES) as f64,
    })
}

/// Returns how many records it has appended.
async fn append(client: &Client, args: &ArchiveArgs) -> Result<u64, Failure> {
    let producer = client.producer(LOG).open().await?;
    let payload = Payload::new(RECORD_BYTES as usize);
    let mut pace = Pace::new(f64::from(args.rate) * 1e6 / (TOGETHER * RECORD_BYTES) as f64);
    let (end, mut records) = (Instant::now() + args.duration, 0);
    while records == 0 || Instant::now() < end {
        pace.next().await;
        // Closing the producer waits for all of them.
        drop(producer.append((records..records + TOGETHER).map(|n| payload.of(n))).await?);
        records += TOGETHER;
    }
    producer.close().await?;
    Ok(records)
}

/// Follows the rounds that an archiver prints.
struct Watch {
    archiver: Child,
    /// Everything that was acknowledged before this time is in the archive; `None` before the first round.
    complete_until_ms: Option<u64>,
    worst_ms: u64,
    last_round: Instant,
    timeout: Duration,
}

impl Watch {
    fn new(archiver: Child, timeout: Duration) -> Self {
        Self { archiver, complete_until_ms: None, worst_ms: 0, last_round: Instant::now(), timeout }
    }

    /// Watches until the archive has everything that was acknowledged before this time.
    async fn until_complete(&mut self, time_ms: u64) -> Result<(), Failure> {
        while self.complete_until_ms < Some(time_ms) {
            tokio::time::sleep(CHECK_EVERY).await;
            if !self.archiver.check() {
                return Err(self.archiver.failed(&"it has exited"));
            }
            let newest = newest_round(&self.archiver.output()?);
            // Counts from the previous round, which was the newest until a moment ago.
            let exposure = self.complete_until_ms.map(|ms| units::now_ms().saturating_sub(ms));
            self.worst_ms = self.worst_ms.max(exposure.unwrap_or(0));
            if newest > self.complete_until_ms {
                (self.complete_until_ms, self.last_round) = (newest, Instant::now());
            } else if self.last_round.elapsed() > self.timeout {
                let why = format!("no round in {}", units::duration(self.timeout));
                return Err(self.archiver.failed(&why));
            }
        }
        Ok(())
    }
}

/// Warnings and a line that is still being written are not rounds.
fn newest_round(output: &str) -> Option<u64> {
    #[derive(Deserialize)]
    struct Round {
        complete_until_ms: u64,
    }
    let round = output.lines().rev().find_map(|line| serde_json::from_str::<Round>(line).ok());
    round.map(|round| round.complete_until_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_line_is_a_round() {
        let output = "{\"complete_until_ms\":1}\n{\"round\":2,\"complete_until_ms\":20}\n\
                      {\"warning\":\"slow\"}\n{\"complete_until_ms\":3";
        assert_eq!((newest_round(output), newest_round("")), (Some(20), None));
    }
}
