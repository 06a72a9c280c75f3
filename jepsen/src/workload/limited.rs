//! Logs that trim their oldest records, and readers that come late.

use std::time::Duration;

use bytes::Bytes;
use quorate_jepsen_core::{
    history::Event,
    ids::{Offset, Process},
    op::{Answer, Call},
    seed::Seed,
    work::Limits,
};
use quorate_proto::v1::Retention;

use super::{Client, Mix, workers::Job};
use crate::{
    direct::Direct,
    record::Recorder,
    wait::{TIMEOUT, until},
};

/// A worker of a log that trims records whether it has seen them or not.
pub const LATE: Job = Job { log: "work/limited", cursor: "late", shared: false, output: None };

/// A worker whose cursor keeps the records that it has not seen yet.
pub const KEEPER: Job = Job { log: "work/held", cursor: "keeper", shared: false, output: None };

/// This many of the newest records stay.
const KEPT: u64 = 50;

/// The cursor of [`KEEPER`] keeps this many.
const HELD: u64 = 20_000;

/// Younger records stay, where age is the limit.
const AGE_MS: u64 = 2_000;

/// What a record takes on the disk in addition to its bytes, at most.
const AROUND: u64 = 128;

/// The logs with limits.
pub(super) const LIMITED: [Job; 2] = [LATE, KEEPER];

/// Makes the logs keep what they have, so that all replicas can be compared.
pub(super) async fn keep_the_rest(direct: &Direct) -> anyhow::Result<()> {
    for job in LIMITED {
        let mut direct = direct.clone();
        until("taking the limits of a log away", TIMEOUT, || {
            let mut asking = direct.clone();
            direct.rotate();
            async move {
                asking.limit(job.log, None).await.map_err(|why| anyhow::anyhow!("{why:?}"))
            }
        })
        .await?;
    }
    Ok(())
}

/// Gives the logs their limits.
pub(super) async fn limit(
    direct: &Direct,
    recorder: &Recorder,
    seed: &Seed,
    mix: &Mix,
) -> anyhow::Result<()> {
    let record = mix.record_bytes as u64 + AROUND;
    for job in LIMITED {
        let mut limits = Limits { log: job.log.to_owned(), records: KEPT, age_ms: 0, hold: None };
        let mut retention = Retention::default();
        match seed.fork(job.log).below(3) {
            0 => retention.max_records = Some(KEPT),
            1 => retention.max_bytes = Some(KEPT * record),
            _ => {
                retention.max_age_ms = Some(AGE_MS);
                let age_ms = if mix.wrong_clocks { 0 } else { AGE_MS };
                (limits.records, limits.age_ms) = (0, age_ms);
            }
        }
        let holds = job == KEEPER;
        limits.hold = holds.then(|| (job.cursor.to_owned(), HELD));
        let mut direct = direct.clone();
        until("limiting a log", TIMEOUT, || {
            let mut asking = direct.clone();
            direct.rotate();
            async move {
                let done = async {
                    if holds {
                        asking.hold(job.log, job.cursor, HELD * record).await?;
                    }
                    asking.limit(job.log, Some(retention)).await
                };
                done.await.map_err(|why| anyhow::anyhow!("{why:?}"))
            }
        })
        .await?;
        recorder.add(Event::Limits(limits));
    }
    Ok(())
}

impl Client {
    /// Reads records from an offset on from any node.
    pub(super) async fn look(
        &mut self,
        process: Process,
        log: &str,
        from: Offset,
        most: u64,
        at_least: &Bytes,
    ) -> Answer {
        let call = Call::Read { log: log.to_owned(), from, linearizable: false };
        let op = self.recorder.invoke(process, call);
        let mut reading = self.direct.clone();
        reading.aim(self.seed.below(64) as usize);
        let answer = match reading.read_from(log, from, most, at_least).await {
            Ok(answer) => answer,
            Err(failure) => failure.answer(),
        };
        self.recorder.answer(op, answer.clone());
        answer
    }

    /// Reads all records of a log, except those that are reported as gone. Sometimes it is busy with something
    /// else for a while, or begins again.
    pub(super) async fn come_late(mut self) {
        let process = self.recorder.process();
        let mut next = Offset(0);
        while !self.stopped() {
            let answer = if self.seed.one_in(4) {
                self.follow(process, LATE.log, next).await
            } else {
                let most = 1 + self.seed.below(200);
                self.look(process, LATE.log, next, most, &Bytes::new()).await
            };
            match answer {
                Answer::Read { next_offset, .. } => next = next_offset,
                Answer::Trimmed { start, .. } => next = start,
                _ => {}
            }
            if self.seed.one_in(16) {
                tokio::time::sleep(Duration::from_millis(self.seed.below(3_000))).await;
            } else if self.seed.one_in(16) {
                next = Offset(0);
            }
            self.pause().await;
        }
    }

    async fn follow(&mut self, process: Process, log: &str, from: Offset) -> Answer {
        let call = Call::Read { log: log.to_owned(), from, linearizable: false };
        let op = self.recorder.invoke(process, call);
        self.direct.aim(self.seed.below(64) as usize);
        let time = Duration::from_millis(self.seed.below(1_000));
        let answer = match self.direct.tail(log, from, time).await {
            Ok(answer) => answer,
            Err(failure) => failure.answer(),
        };
        self.recorder.answer(op, answer.clone());
        answer
    }
}
