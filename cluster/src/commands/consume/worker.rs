//! Runs the command for each record: claims no more than it can start soon, starts nothing for a lost claim, and
//! acknowledges or gives back each result.

use std::{
    collections::HashMap,
    iter::Peekable,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_client::{Consumer, Delivery, ErrorKind, Jobs, ReadRecords};
use quorate_kit::{
    exit::{Failure, interrupt},
    output::{Output, units},
};
use tokio::{
    sync::watch,
    task::{self, JoinError, JoinSet},
    time,
};

use super::{
    Scope,
    job::{self, Failed, Outcome},
    variables::Input,
    watchdog::{self, Watchdog},
};
use crate::args::ConsumeArgs;

const DEFAULT_CLAIM_SIZE: u32 = 100;

/// How much work is claimed in addition to what can start at once.
const AHEAD: Duration = Duration::from_millis(250);

/// Records that have waited this long for their turn are released: they were slower than expected.
const RELEASE_AFTER: Duration = Duration::from_secs(1);

/// After this long without records, the next ones may take any time.
const IDLE_AFTER: Duration = Duration::from_millis(500);

/// The records of a delivery that have not started.
struct Waiting {
    delivery: Delivery,
    records: Peekable<ReadRecords>,
    /// Ends when the consumer has given the rest to other workers.
    jobs: Jobs,
    /// The offsets of deletions, once they were needed.
    deletions: Option<Vec<u64>>,
}

struct Running {
    delivery: Delivery,
    offset: u64,
    since: Instant,
}

type Ended = Result<(task::Id, Result<Outcome, Failure>), JoinError>;

pub(super) struct Worker<'a> {
    args: &'a ConsumeArgs,
    scope: Scope,
    consumer: &'a mut Consumer,
    output: Output,
    waiting: Option<Waiting>,
    jobs: JoinSet<Result<Outcome, Failure>>,
    running: HashMap<task::Id, Running>,
    /// The newest claim, and when its first record started.
    claim: Option<(u64, Instant)>,
    /// How long recent jobs took.
    job_time: Option<Duration>,
    /// How many more records have to succeed.
    left: u64,
    /// Nothing is claimed or started until all running jobs have ended, because of a last attempt.
    exclusive: bool,
    stop: watch::Sender<bool>,
    watchdog: Option<Arc<Watchdog>>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        args: &'a ConsumeArgs,
        scope: Scope,
        consumer: &'a mut Consumer,
        output: Output,
    ) -> Self {
        let watchdog = Watchdog::start().inspect_err(|error| {
            output.note(&format!(
                "commands will outlive this worker if it is killed: can't start {}: {error}",
                watchdog::NAME
            ));
        });
        Self {
            args,
            scope,
            consumer,
            output,
            waiting: None,
            jobs: JoinSet::new(),
            running: HashMap::new(),
            claim: None,
            job_time: None,
            left: args.limit.unwrap_or(u64::MAX),
            exclusive: false,
            stop: watch::Sender::new(false),
            watchdog: watchdog.ok().map(Arc::new),
        }
    }

    /// Works until `--limit` is reached. If the future is dropped, [`Self::finish`] takes over the running jobs.
    pub(super) async fn work(&mut self) -> Result<(), Failure> {
        while self.left > 0 {
            // A failure on an ordered cursor, or a lost claim, must be known before more is started.
            while let Some(ended) = self.jobs.try_join_next_with_id() {
                self.settle(ended).await?;
            }
            self.exclusive &= !self.running.is_empty();
            let free = match self.exclusive {
                true => 0,
                false => self.left.min(self.args.concurrency.into()) - self.running.len() as u64,
            };
            if self.left == 0 || free > 0 && self.start().await? {
                continue;
            }
            let wants_records = free > 0 && self.waiting.is_none();
            if self.scope == Scope::Log {
                self.consumer.set_max_records(self.claim_size(free));
            }
            tokio::select! {
                Some(ended) = self.jobs.join_next_with_id() => self.settle(ended).await?,
                delivery = super::next(self.consumer, self.output), if wants_records => {
                    let delivery = delivery?;
                    let records = delivery.batch.records().peekable();
                    let jobs = delivery.jobs();
                    self.waiting = Some(Waiting { delivery, records, jobs, deletions: None });
                }
                () = time::sleep(IDLE_AFTER), if wants_records && self.job_time.is_some() => {
                    self.job_time = None;
                }
            }
        }
        super::flush(self.consumer, self.scope, self.output).await
    }

    fn claim_size(&self, free: u64) -> u32 {
        let ahead = self.job_time.map_or(0, |time| AHEAD.as_micros() / time.as_micros().max(1));
        let size = free + ahead as u64 * u64::from(self.args.concurrency);
        let most = self.args.claim_size.unwrap_or(DEFAULT_CLAIM_SIZE);
        size.min(self.left).clamp(1, most.into()) as u32
    }

    /// Starts the next waiting record, or disposes of those that must not start. False if nothing can be done now.
    async fn start(&mut self) -> Result<bool, Failure> {
        let Some(Waiting { delivery, records, jobs, deletions }) = &mut self.waiting else {
            return Ok(false);
        };
        if records.peek().is_none() || !self.consumer.confirm(delivery).await {
            self.waiting = None;
            return Ok(true);
        }
        let claim = delivery.claim();
        let began = self.claim.filter(|(known, _)| *known == claim).map(|(_, began)| began);
        let offset = records.peek().expect("it was checked").as_ref().map_err(Clone::clone)?.offset;
        // A record is alone in its last attempt, so that no other one can crash the worker then.
        let attempts = self.args.attempts;
        self.exclusive = self.args.dead_letter.is_some()
            && attempts > 1
            && delivery.attempts(offset) == attempts;
        let is_stale =
            self.args.shared && began.is_some_and(|began| began.elapsed() > RELEASE_AFTER);
        if is_stale || self.exclusive && !self.running.is_empty() {
            // A release ends the whole claim, and no other worker would take a topic's record.
            if self.scope == Scope::Topic
                || self.running.values().any(|job| job.delivery.claim() == claim)
            {
                return Ok(false);
            }
            self.consumer.release(delivery, offset).await?;
            self.waiting = None;
            return Ok(true);
        }
        if jobs.next().is_none() {
            self.waiting = None;
            return Ok(true);
        }
        self.claim = Some((claim, began.unwrap_or_else(Instant::now)));
        let record = records.next().expect("it was peeked at")?;
        if deletions.is_none() && record.record.value.is_empty() {
            *deletions = Some(delivery.batch.deletions()?);
        }
        let deleted = deletions.as_ref().is_some_and(|all| all.binary_search(&offset).is_ok());
        let log = delivery.log().to_owned();
        let partition = (self.scope == Scope::Topic).then(|| delivery.partition());
        let deliveries = delivery.attempts(offset);
        let input = Input { log, partition, record, deliveries, deleted };
        let (command, timeout) = (self.args.command.clone(), self.args.command_timeout);
        let task = self.jobs.spawn(job::run(
            command,
            input,
            timeout,
            self.stop.subscribe(),
            self.watchdog.clone(),
        ));
        let running = Running { delivery: delivery.clone(), offset, since: Instant::now() };
        self.running.insert(task.id(), running);
        Ok(true)
    }

    fn location(&self, delivery: &Delivery, offset: u64) -> String {
        match self.scope {
            Scope::Log => format!("offset {offset}"),
            Scope::Topic => format!("partition {}, offset {offset}", delivery.partition()),
        }
    }

    fn take(&mut self, ended: Ended) -> (Running, Result<Outcome, Failure>) {
        let (id, result) = ended.expect("jobs are not aborted, and a panic ends the process");
        (self.running.remove(&id).expect("every job is listed"), result)
    }

    async fn settle(&mut self, ended: Ended) -> Result<(), Failure> {
        let (Running { delivery, offset, since }, result) = self.take(ended);
        // One slow job counts at once, fast ones gradually.
        let took = since.elapsed();
        self.job_time = Some(self.job_time.map_or(took, |time| took.max((time * 3 + took) / 4)));
        let Err(Failed { why, code }) = result? else {
            self.consumer.done_with(&delivery, offset..offset + 1);
            self.left -= 1;
            return Ok(());
        };
        let location = self.location(&delivery, offset);
        let is = |option: Option<u8>| code.is_some() && option.map(i32::from) == code;
        let delay = self.consumer.retry_delay(&delivery, offset);
        let settled = if is(self.args.postpone_on) {
            let postponed = self.consumer.postpone(&delivery, offset..offset + 1, delay);
            postponed.map_err(|error| Failure::from(error).at("--postpone-on"))?;
            Ok(None)
        } else if is(self.args.reject_on) {
            self.consumer.reject(&delivery, offset, &why).await
        } else {
            self.consumer.fail(&delivery, offset, &why, delay).await
        };
        match settled {
            // The consumer's callback has reported the move.
            Ok(Some(_)) => return Ok(()),
            Ok(None) if delivery.is_lost() => self.output.remark(&format!("{location}: {why}")),
            Ok(None) => {
                let again = units::duration(delay);
                self.output.remark(&format!("{location}: {why}; again in {again}"));
            }
            Err(error) if error.kind() == ErrorKind::ClaimLost => {
                super::report_loss(&error, self.output)
            }
            Err(error) => return Err(Failure::from(error).at("--dead-letter")),
        }
        if !self.args.shared && self.scope == Scope::Log {
            self.waiting = None;
        }
        Ok(())
    }

    /// Lets running jobs finish within the grace period, and then stops them. Those that don't succeed are not
    /// counted as attempts: the signal may have reached them too.
    pub(super) async fn finish(mut self) {
        if !self.running.is_empty() && !self.args.grace.is_zero() {
            let (count, grace) = (self.running.len(), units::duration(self.args.grace));
            self.output.note(&format!(
                "stopping: waiting up to {grace} for running commands ({count}); another signal stops them now"
            ));
        }
        let mut hurry = std::pin::pin!(time::timeout(self.args.grace, interrupt()));
        let mut unfinished = Vec::new();
        while !self.running.is_empty() {
            tokio::select! {
                _ = &mut hurry, if !*self.stop.borrow() => drop(self.stop.send_replace(true)),
                Some(ended) = self.jobs.join_next_with_id() => match self.take(ended) {
                    (job, Ok(Ok(()))) => self.consumer.done_with(&job.delivery, job.offset..job.offset + 1),
                    (job, Ok(Err(Failed { why, .. })) | Err(Failure { what: why, .. })) => {
                        let location = self.location(&job.delivery, job.offset);
                        self.output.remark(&format!("{location}: {why}; it will be delivered again"));
                        unfinished.push(job);
                    }
                },
            }
        }
        // For each claim, the last call counts.
        unfinished.sort_by_key(|job| std::cmp::Reverse(job.offset));
        unfinished.iter().for_each(|job| self.consumer.untried(&job.delivery));
    }
}
