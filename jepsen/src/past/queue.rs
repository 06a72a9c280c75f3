//! A queue in which thousands of jobs wait for a retry. New jobs must still get done.

use std::{ops::Range, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_client::{Acknowledgement, Batch, ClaimOptions, Client, CursorMode, CursorPlace};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{LIFETIME, PAUSE};
use crate::{known, record::Recorder, wait::TIMEOUT};

pub(super) const LOG: &str = "fault/past/jobs";
pub(super) const CURSOR: &str = "workers";

const STALLED: &str = "queue-stalled";

const MAX_RETRIES: u64 = 4_000;

/// This many jobs fail, then as many succeed, and so on.
const STREAK: u64 = 2;

/// An acknowledgement takes at most 255 spans of each kind.
const JOBS_PER_CLAIM: u32 = 1_000;

/// A delayed request may take one new job from its worker, but not this many in a row.
const EMPTY_CLAIMS: u32 = 5;

/// The failed jobs of the past.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Retries {
    pub(super) waiting: u64,
    /// The offset of the first job that no worker has tried.
    untried_from: u64,
}

/// Lets jobs fail until enough of them wait, or the queue hands out no more.
pub(super) async fn write(client: &Client) -> Result<Retries> {
    client.create_log(LOG, true).await?;
    let mut retries = Retries::default();
    while retries.waiting < MAX_RETRIES {
        client.append(LOG, Batch::of((0..JOBS_PER_CLAIM).map(|_| "job"))?).await?;
        let Some(Claim { jobs, mut outcome }) = claim(client).await? else { break };
        for span in jobs {
            for first in span.clone().step_by(STREAK as usize) {
                let streak = first..span.end.min(first + STREAK);
                if (first / STREAK).is_multiple_of(2) {
                    retries.waiting += streak.end - streak.start;
                    outcome.back.push(streak);
                } else {
                    outcome.done.push(streak);
                }
            }
            retries.untried_from = span.end;
        }
        client.acknowledge(&outcome).await?;
    }
    ensure!(retries.waiting > 0, "{LOG} has handed out no job");
    Ok(retries)
}

struct Claim {
    jobs: Vec<Range<u64>>,
    /// Ends the claim. The worker adds which jobs are done, and which have failed.
    outcome: Acknowledgement,
}

async fn claim(client: &Client) -> Result<Option<Claim>> {
    let options = ClaimOptions {
        worker: "past".to_owned(),
        lease: Duration::from_secs(10),
        max_records: JOBS_PER_CLAIM,
        create: Some((CursorMode::Shared, CursorPlace::Oldest)),
        ..ClaimOptions::default()
    };
    let claimed = client.claim(LOG, CURSOR, &options).await?;
    let Some(claim) = claimed.claim else { return Ok(None) };
    let jobs = claimed.handed.iter().map(|span| Some(span.from_offset..span.to_offset?));
    let jobs = jobs.collect::<Option<_>>().context("a span of a shared cursor has no end")?;
    let outcome = Acknowledgement {
        log: LOG.to_owned(),
        cursor: CURSOR.to_owned(),
        claim,
        release: true,
        delay: LIFETIME,
        ..Acknowledgement::default()
    };
    Ok(Some(Claim { jobs, outcome }))
}

/// What the worker has seen. It counts answers instead of time, so a slow machine changes nothing.
#[derive(Debug, Default)]
struct Progress {
    done: u64,
    /// Consecutive claims that got nothing, each right after a job was added.
    empty_claims: u32,
    last_error: String,
}

impl Progress {
    /// Takes the number of new jobs that a round has finished, or `None` if it got no claim.
    fn observe(&mut self, round: Result<Option<u64>>) {
        self.empty_claims = if matches!(round, Ok(None)) { self.empty_claims + 1 } else { 0 };
        match round {
            Ok(done) => self.done += done.unwrap_or(0),
            Err(why) => self.last_error = format!("{why:#}"),
        }
    }

    fn is_stalled(&self) -> bool {
        self.empty_claims >= EMPTY_CLAIMS
    }
}

/// Adds jobs during a run, and does them.
pub(super) struct Worker {
    client: Client,
    retries: Retries,
    recorder: Recorder,
    progress: Progress,
}

impl Worker {
    pub(super) fn new(client: Client, retries: Retries, recorder: Recorder) -> Self {
        Self { client, retries, recorder, progress: Progress::default() }
    }

    pub(super) async fn run(mut self, is_ending: watch::Receiver<bool>) {
        self.work_until(|_| *is_ending.borrow()).await;
        let has_verdict = |progress: &Progress| progress.done > 0 && progress.empty_claims == 0;
        let decided = timeout(TIMEOUT, self.work_until(has_verdict)).await;
        let Progress { done, last_error, .. } = &self.progress;
        let state =
            format!("{done} new jobs were done while {} retries wait", self.retries.waiting);
        if self.progress.is_stalled() {
            let what = format!("{EMPTY_CLAIMS} claims in a row got no new job of {LOG}; {state}");
            known::judge(&self.recorder, STALLED, Some(what));
        } else if decided.is_err() {
            self.recorder.not_covered(format!("the queue of the past fails: {last_error}"));
        } else {
            known::judge(&self.recorder, STALLED, None);
            self.recorder.summarize(format!("past: {state}"));
        }
    }

    async fn work_until(&mut self, is_enough: impl Fn(&Progress) -> bool) {
        while !self.progress.is_stalled() && !is_enough(&self.progress) {
            let round = self.round().await;
            self.progress.observe(round);
            sleep(PAUSE).await;
        }
    }

    /// An old job that is handed out fails again.
    async fn round(&self) -> Result<Option<u64>> {
        self.client.append(LOG, ["job"]).await?;
        let Some(Claim { jobs, mut outcome }) = claim(&self.client).await? else { return Ok(None) };
        let is_new = |span: &Range<u64>| span.start >= self.retries.untried_from;
        (outcome.done, outcome.back) = jobs.into_iter().partition(is_new);
        self.client.acknowledge(&outcome).await?;
        Ok(Some(outcome.done.iter().map(|span| span.end - span.start).sum()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_series_of_empty_claims_is_a_stall() {
        let rounds =
            [(Ok(None), true), (Ok(Some(1)), false), (Err(anyhow::anyhow!("down")), false)];
        for (round, is_stalled) in rounds {
            let mut progress = Progress::default();
            (1..EMPTY_CLAIMS).for_each(|_| progress.observe(Ok(None)));
            assert!(!progress.is_stalled());
            progress.observe(round);
            progress.observe(Ok(None));
            assert_eq!(progress.is_stalled(), is_stalled);
        }
    }
}
