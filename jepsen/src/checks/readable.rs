//! A record with a good copy on a live node stays readable.
//!
//! This reads acknowledged records at random, and repeats one until some healthy node serves it.

use std::time::Duration;

use futures::future::join_all;
use quorate_jepsen_core::seed::Seed;
use quorate_proto::v1::ErrorKind;
use tokio::time::{Instant, timeout};

use super::outage::{LIMIT, Outage};
use crate::{
    direct::Failure,
    finding::{Finding, UNREADABLE},
    record::{Acknowledged, Recorder},
    world::cluster::{Cluster, View},
};

const ANSWER: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Readable {
    seed: Seed,
    /// The record that no node has served yet.
    wanted: Option<Acknowledged>,
    outage: Outage,
}

impl Readable {
    pub(super) fn new(seed: Seed) -> Self {
        Self { seed, wanted: None, outage: Outage::default() }
    }

    pub(super) async fn observe(
        &mut self,
        site: &Cluster,
        view: &View,
        recorder: &Recorder,
    ) -> Option<Finding> {
        let record = self.wanted.take().or_else(|| recorder.any_acknowledged(&mut self.seed))?;
        let group = view.layout().group_of(&record.log);
        let mut holders = view.voters(group);
        holders.retain(|node| site.machine(*node).is_healthy());
        let wanted = &record;
        let reads = holders.into_iter().map(|node| async move {
            match timeout(ANSWER, site.api(node)?.read_one(&wanted.log, wanted.offset)).await? {
                Err(status) if !is_gone(&Failure::of(&status)) => {
                    anyhow::bail!("n{node}: {}", status.message())
                }
                _ => Ok(()),
            }
        });
        let answers = join_all(reads).await;
        let refusals: Vec<_> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
        let is_failing = !answers.is_empty() && refusals.len() == answers.len();
        let what =
            format!("offset {} of {} for {LIMIT:?}: {refusals:?}", record.offset, record.log);
        self.wanted = is_failing.then_some(record);
        self.outage
            .observe(is_failing, Instant::now())
            .then_some(Finding { name: UNREADABLE, what })
    }
}

/// Whether the log has no such record. The checkers of the history decide whether it should.
fn is_gone(failure: &Failure) -> bool {
    matches!(failure.kind, ErrorKind::Trimmed | ErrorKind::LogNotFound | ErrorKind::OutOfRange)
}
