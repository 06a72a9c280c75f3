//! The clients that schedule and cancel jobs, and the one that keeps their log nearly full.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::Result;
use parking_lot::Mutex;
use quorate_client::{Client, Consistency, Effect, OnFull, Record, Retention, schedule::When};
use quorate_jepsen_core::seed::Seed;
use tokio::time::sleep;

use super::{
    LOG,
    checker::{Answer, Job},
};
use crate::record::Recorder;

const PAUSE: Duration = Duration::from_millis(250);
const MAX_DELAY_MS: u64 = 1500;

/// A leader delivers once a second, so a cancellation this long after the due time may be too late or not.
const MAX_LATENESS_MS: u64 = 1500;

/// The log's limit is raised this often, to fewer than this many records past its end.
const RAISE_EVERY: Duration = Duration::from_secs(1);
const MAX_HEADROOM: u64 = 40;

/// What the clients at one site share.
#[derive(Clone, Debug)]
pub(super) struct Clients {
    pub client: Client,
    pub recorder: Recorder,
    pub jobs: Arc<Mutex<Vec<Job>>>,
}

/// The record of a job. Half of them have a key.
pub(super) fn record_of(job: usize) -> Record {
    let key = job.is_multiple_of(2).then(|| format!("key-{}", job % 10).into());
    Record { key, ..Record::new(job.to_string()).with_header("made-by", "suite") }
}

impl Clients {
    fn answer(&self, result: quorate_client::Result<bool>) -> Answer {
        match result {
            Ok(true) => Answer::Yes(self.recorder.moment()),
            Err(error) if error.effect() != Effect::None => Answer::Unknown,
            Ok(false) | Err(_) => Answer::No,
        }
    }

    /// Schedules one job after another, and cancels some around the time of their delivery. It may be
    /// aborted at any point.
    pub(super) async fn schedule(self, mut seed: Seed) {
        let schedule = self.client.schedule(LOG);
        loop {
            sleep(PAUSE).await;
            let job = {
                let mut jobs = self.jobs.lock();
                jobs.push(Job { scheduled: Answer::Unknown, cancelled: Answer::No });
                jobs.len() - 1
            };
            let delay = Duration::from_millis(seed.below(MAX_DELAY_MS));
            let when = if seed.one_in(2) {
                When::After(delay)
            } else {
                When::At(SystemTime::now() + delay)
            };
            let appended =
                schedule.append(record_of(job), when, Some(job.to_string().into())).await;
            self.jobs.lock()[job].scheduled = self.answer(appended.map(|_| true));
            if seed.one_in(4) {
                sleep(delay / 2 + Duration::from_millis(seed.below(MAX_LATENESS_MS))).await;
                self.jobs.lock()[job].cancelled = Answer::Unknown;
                let cancelled = schedule.cancel(job.to_string()).await;
                self.jobs.lock()[job].cancelled = self.answer(cancelled);
            }
        }
    }

    /// Lets the log take `headroom` more records. The limit only rises, because `mirror verify` would
    /// take one that has changed and returned for a difference between the sites.
    pub(super) async fn raise_limit(&self, headroom: u64) -> Result<()> {
        let (log, _) = self.client.describe_log(LOG, &Consistency::linearizable()).await?;
        let present = log.retention.and_then(|retention| retention.max_records).unwrap_or(1);
        let retention = Retention {
            max_records: Some(present.max(log.next_offset + headroom)),
            on_full: OnFull::RefuseAppends,
            ..Retention::default()
        };
        self.client.set_retention(LOG, Some(&retention), None).await?;
        Ok(())
    }

    pub(super) async fn keep_nearly_full(self, mut seed: Seed) {
        loop {
            // During a fault, the log stays full for longer.
            let _any_outcome = self.raise_limit(seed.below(MAX_HEADROOM)).await;
            sleep(RAISE_EVERY).await;
        }
    }
}
