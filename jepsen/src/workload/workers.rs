//! Workers that claim records of a cursor, do something with them, and acknowledge them. Now and then one leaves
//! silently, as if it were killed, or stalls for longer than its lease and then goes on as if nothing
//! had happened.

use std::time::Duration;

use quorate_jepsen_core::{
    ids::{Offset, Process, RecordId},
    op::{Answer, Append, Call},
    work::{Ack, Ask, Grant, Input, Span},
};
use quorate_proto::v1::Effect;

use super::Client;

/// The lease: how long a worker may be silent before others take over.
const LEASE_MS: u64 = 1_500;

/// The pause before an idle worker polls again.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The maximum number of records in a step.
const MOST: u64 = 20;

/// The limits on records and bytes of a step when the load has ended.
const MOST_OF_THE_REST: (u64, u64) = (500, 500_000);

/// One step in this many is the last one of its claim, and as many are late.
const TROUBLE_ONE_IN: u64 = 48;

/// After this many failed reads, a worker gives up.
const FAILED_READS: usize = 10;

/// What workers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// The log with the records.
    pub log: &'static str,
    pub cursor: &'static str,
    /// Whether many workers get some records each.
    pub shared: bool,
    /// Where a result of each record is appended.
    pub output: Option<&'static str>,
}

/// Many workers share the records of a log.
pub const QUEUE: Job = Job { log: "work/queue", cursor: "workers", shared: true, output: None };

/// The same records for a second service, which fails every second one at first. So many retries then wait that they
/// move to pages.
pub const RETRYING: Job = Job { cursor: "retrying", ..QUEUE };

/// How many records a worker of [`RETRYING`] claims, and how long half of them wait at least.
const RETRYING_CLAIM: u64 = 200;
const RETRYING_DELAY_MS: u64 = 4_000;

/// Results go to another log in the order of the records.
pub const PIPE: Job = Job {
    log: "work/{pipe}-in",
    cursor: "in-order",
    shared: false,
    output: Some("work/{pipe}-out"),
};

/// Results go to another log, by many workers.
pub const SPREAD: Job =
    Job { log: "work/{pipe}-in", cursor: "by-many", shared: true, output: Some("work/{pipe}-any") };

/// A worker, and what it remembers between two claims.
#[derive(Debug)]
pub(super) struct Worker {
    client: Client,
    job: Job,
    process: Process,
    /// The producer id and the next sequence of its results.
    producer: (uuid::Uuid, u64),
    /// Stalls at its first record, so that every run has a worker that is replaced.
    starts_slowly: bool,
    /// Does everything at once, and never leaves anything.
    diligent: bool,
}

/// A request that can be repeated until its outcome is known.
enum Request<'a> {
    Claim(&'a Ask, uuid::Uuid, u64),
    Acknowledge(&'a Ack),
    Results(&'a Append),
}

impl Worker {
    pub(super) fn new(client: Client, job: Job, starts_slowly: bool) -> Self {
        let process = client.recorder.process();
        let producer = (uuid::Uuid::new_v4(), 0);
        Self { client, job, process, producer, starts_slowly, diligent: false }
    }

    /// Works until the clients are stopped.
    pub(super) async fn work(mut self) {
        while !self.client.stopped() {
            if let Some((claim, grant)) = self.claim().await {
                self.carry_out(claim, &grant).await;
            } else {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            self.client.pause().await;
        }
    }

    /// Does everything that is left, also by workers that are gone.
    pub(super) async fn finish(mut self) {
        self.diligent = true;
        loop {
            match self.ask().await {
                Answer::Claimed(Grant { claim: None, position: Some(_), .. }) => return,
                Answer::Claimed(grant) if grant.claim.is_some() => {
                    let claim = grant.claim.unwrap_or_default();
                    if self.carry_out(claim, &grant).await && !self.job.shared {
                        return;
                    }
                }
                _ => tokio::time::sleep(LOOK_EVERY).await,
            }
        }
    }

    async fn claim(&mut self) -> Option<(u64, Grant)> {
        match self.ask().await {
            Answer::Claimed(grant) => Some((grant.claim?, grant)),
            _ => None,
        }
    }

    async fn ask(&mut self) -> Answer {
        let ask = Ask {
            log: self.job.log.to_owned(),
            cursor: self.job.cursor.to_owned(),
            shared: self.job.shared,
            lease_ms: self.promised_ms(),
        };
        let most = self.most();
        let request = Request::Claim(&ask, uuid::Uuid::new_v4(), most);
        self.settle(Call::Claim(ask.clone()), &request).await
    }

    /// The time before which nobody may take over, as the checkers may rely on it.
    fn promised_ms(&self) -> u64 {
        if self.client.mix.fast_clocks { 0 } else { LEASE_MS }
    }

    fn most(&mut self) -> u64 {
        let (records, bytes) = MOST_OF_THE_REST;
        match self.diligent {
            true => records.min(bytes / self.client.mix.record_bytes as u64).max(1),
            false if self.job == RETRYING => RETRYING_CLAIM,
            false => 1 + self.client.seed.below(MOST),
        }
    }

    fn happens(&mut self, one_in: u64) -> bool {
        !self.diligent && self.client.seed.one_in(one_in)
    }

    /// Processes the records of a claim. Returns whether it has finished all of them.
    async fn carry_out(&mut self, claim: u64, grant: &Grant) -> bool {
        let at_least = self.client.direct.position().clone();
        let mut next = grant.position.unwrap_or_default();
        let mut handed = grant.handed.iter().copied().peekable();
        let mut failures = 0;
        while self.diligent || !self.client.stopped() {
            let (from, most) = match (self.job.shared, handed.peek()) {
                (true, Some(span)) => (span.from, span.to.0 - span.from.0),
                (true, None) => return true,
                (false, _) => (next, self.most()),
            };
            // An old replica does not have them yet: the position makes it wait.
            let log = self.job.log;
            let records: Vec<RecordId> =
                match self.client.look(self.process, log, from, most, &at_least).await {
                    Answer::Read { batches, .. } => {
                        batches.into_iter().flat_map(|batch| batch.records).flatten().collect()
                    }
                    // The next claim reports what was trimmed.
                    Answer::Trimmed { .. } => {
                        self.acknowledge(Ack { release: true, ..self.ack(claim) }).await;
                        return false;
                    }
                    _ if failures == FAILED_READS => return false,
                    _ => {
                        failures += 1;
                        self.client.pause().await;
                        continue;
                    }
                };
            if std::mem::take(&mut self.starts_slowly) {
                tokio::time::sleep(Duration::from_millis(2 * LEASE_MS)).await;
            } else if self.happens(TROUBLE_ONE_IN) {
                let ms = LEASE_MS / 2 + self.client.seed.below(2 * LEASE_MS);
                tokio::time::sleep(Duration::from_millis(ms)).await;
            }
            if self.happens(TROUBLE_ONE_IN) {
                return false;
            }
            if records.is_empty() && self.job.shared {
                return false;
            }
            if records.is_empty() {
                // It has reached the end.
                if self.diligent || self.happens(4) {
                    let release = Ack { release: true, ..self.ack(claim) };
                    return self.acknowledge(release).await;
                }
                tokio::time::sleep(LOOK_EVERY).await;
                continue;
            }
            handed.next();
            next = from.plus(records.len());
            if !self.step(claim, Span { from, to: next }, records).await {
                return false;
            }
            // Each retry takes a step, so at a low rate the pauses would outlast the time limit.
            if !self.diligent {
                self.client.pause().await;
            }
        }
        false
    }

    fn ack(&self, claim: u64) -> Ack {
        let (log, cursor) = (self.job.log.to_owned(), self.job.cursor.to_owned());
        Ack { log, cursor, claim, lease_ms: Some(LEASE_MS), ..Ack::default() }
    }

    /// Acknowledges records, with their results if there are any, or gives them back. Returns whether the worker
    /// still has its claim.
    async fn step(&mut self, claim: u64, span: Span, records: Vec<RecordId>) -> bool {
        if self.job == RETRYING && !self.diligent && records.len() > 1 {
            let each =
                (span.from.0..span.to.0).map(|at| Span { from: Offset(at), to: Offset(at + 1) });
            let (done, back) = each.partition(|one| one.from.0.is_multiple_of(2));
            return self.acknowledge(Ack { done, back, ..self.ack(claim) }).await;
        }
        if self.job.shared && self.happens(8) {
            // Others may try the second half; without results, the first one is done.
            let half = if self.job.output.is_some() { 0 } else { (span.to.0 - span.from.0) / 2 };
            let middle = Offset(span.from.0 + half);
            let done = Some(Span { from: span.from, to: middle }).filter(|_| half > 0);
            let (done, back) =
                (done.into_iter().collect(), vec![Span { from: middle, to: span.to }]);
            return self.acknowledge(Ack { done, back, ..self.ack(claim) }).await;
        }
        let ack = Ack { done: vec![span], ..self.ack(claim) };
        let Some(output) = self.job.output else {
            return self.acknowledge(ack).await;
        };
        let append = Append {
            log: output.to_owned(),
            records: self.client.recorder.fresh_records(records.len()),
            input: Some(Input { ack, records }),
            ..Append::default()
        };
        let answer = self.settle(Call::Append(append.clone()), &Request::Results(&append)).await;
        match answer {
            Answer::Appended { .. } => self.producer.1 += 1,
            // It took no sequence.
            Answer::Refused { .. } => {}
            _ => self.producer = (uuid::Uuid::new_v4(), 0),
        }
        matches!(answer, Answer::Appended { .. })
    }

    async fn acknowledge(&mut self, ack: Ack) -> bool {
        let answer = self.settle(Call::Acknowledge(ack.clone()), &Request::Acknowledge(&ack)).await;
        matches!(answer, Answer::Acknowledged { .. })
    }

    /// Repeats a request until its outcome is known.
    async fn settle(&mut self, mut call: Call, request: &Request<'_>) -> Answer {
        if self.client.mix.fast_clocks {
            promise_nothing(&mut call);
        }
        let op = self.client.recorder.invoke(self.process, call);
        // After a lost answer, a refusal proves nothing about the attempt whose answer was lost.
        let mut lost = false;
        let answer = loop {
            let failure = match self.send(request).await {
                Ok(answer) => break answer,
                Err(failure) => failure,
            };
            lost |= !matches!(failure.effect, Effect::None | Effect::Applied);
            let retryable = failure.detail.as_ref().is_none_or(|why| why.retryable);
            let settled = match failure.effect {
                Effect::Applied => true,
                Effect::None => !retryable,
                _ => false,
            };
            if settled || self.client.stopped() {
                break match failure.answer() {
                    Answer::Refused { kind, .. } if lost => Answer::Unknown { kind },
                    answer => answer,
                };
            }
            self.client.pause().await;
        };
        self.client.recorder.answer(op, answer.clone());
        answer
    }

    async fn send(&mut self, request: &Request<'_>) -> Result<Answer, crate::direct::Failure> {
        let direct = &mut self.client.direct;
        match request {
            Request::Claim(ask, attempt, most) => {
                direct.claim(ask, *attempt, Duration::from_millis(LEASE_MS), *most as u32).await
            }
            Request::Acknowledge(ack) => {
                let is_retry = self.job == RETRYING && !ack.done.is_empty();
                let least_ms = if is_retry { RETRYING_DELAY_MS } else { 0 };
                let delay = Duration::from_millis(least_ms + self.client.seed.below(200));
                direct.acknowledge(ack, delay).await
            }
            Request::Results(append) => {
                let bytes = self.client.mix.record_bytes;
                direct.append_results(append, self.producer, bytes).await
            }
        }
    }
}

/// With clocks that run fast, a lease ends early.
fn promise_nothing(call: &mut Call) {
    match call {
        Call::Acknowledge(ack) => ack.lease_ms = None,
        Call::Append(Append { input: Some(input), .. }) => input.ack.lease_ms = None,
        _ => {}
    }
}
