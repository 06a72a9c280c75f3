//! Calls to the SDK's consumer, one at a time.

use std::{
    mem,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, Weak, atomic::Ordering},
    time::Duration,
};

use pyo3::prelude::*;
use quorate_client::{AppendPart, Appended, Consume, DeadLetter, Missed, TopicEvent};
use tokio::sync::watch;

use super::state::{Arrived, Report, State, Verdict, Word, Work};
use crate::{failure::Failure, pending::Pending, process::Process, results::ToPython};

/// How long an acknowledgement waits before it interrupts a wait for records. That wait may be in the middle of a
/// claim, which would never finish if every acknowledgement interrupted it.
const SOON: Duration = Duration::from_secs(1);

/// With a time limit for jobs, an acknowledgement waits at most for the limit divided by this. The SDK counts the job
/// as running until it arrives.
const JOB_TIMEOUT_DIVISOR: u32 = 20;

enum Stage {
    Planned(Box<Consume>),
    Open(Box<quorate_client::Consumer>),
    Closed,
}

impl Stage {
    async fn open(&mut self) -> Result<&mut quorate_client::Consumer, Failure> {
        if let Self::Planned(plan) = self {
            *self = Self::Open(Box::new(Consume::clone(plan).open().await?));
        }
        match self {
            Self::Open(consumer) => Ok(consumer),
            Self::Planned(_) | Self::Closed => Err(Failure::Closed("consumer")),
        }
    }
}

/// What a consumer and its deliveries share.
pub struct Shared {
    pub ordered: bool,
    stage: tokio::sync::Mutex<Stage>,
    /// How many calls need `stage` while a wait for records may hold it.
    needed: watch::Sender<usize>,
    /// Set when closing begins.
    closing: watch::Sender<bool>,
    /// The client's timeout.
    timeout: Duration,
    state: Mutex<State>,
}

impl Shared {
    pub fn new(plan: Consume, ordered: bool, timeout: Duration) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| {
            let sharing = this.clone();
            let plan = plan.on_topic_event(move |event| {
                if let TopicEvent::Assigned { partitions, .. } = event
                    && let Some(this) = sharing.upgrade()
                {
                    this.state().partitions.clone_from(partitions);
                }
            });
            let this = this.clone();
            let report = move |report| {
                if let Some(this) = this.upgrade() {
                    this.update(|state| {
                        state.dead_letters += u64::from(matches!(report, Report::DeadLetter(_)));
                        state.reports.push_back(report);
                    });
                }
            };
            let missed = report.clone();
            let moved = report.clone();
            let full = report.clone();
            let plan = plan
                .on_missed(move |records| missed(Report::Missed(records.clone())))
                .on_dead_letter(move |letter| moved(Report::DeadLetter(letter.clone())))
                .on_full(move || full(Report::Full))
                .on_outage(move |error| report(Report::Outage(error.cloned())));
            Self {
                ordered,
                stage: tokio::sync::Mutex::new(Stage::Planned(Box::new(plan))),
                needed: watch::Sender::new(0),
                closing: watch::Sender::new(false),
                timeout,
                state: Mutex::default(),
            }
        })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// Changes the state, and wakes everything that waits for a change.
    fn update(&self, change: impl FnOnce(&mut State)) {
        let waiting = {
            let mut state = self.state();
            change(&mut state);
            mem::take(&mut state.waiting)
        };
        for promise in waiting {
            promise.keep(Ok(Box::new(())));
        }
    }

    /// Starts a call whose end is a change, so that Python can wait for it and for reports at once.
    pub fn spawn<T, F>(
        self: &Arc<Self>,
        py: Python<'_>,
        call: impl FnOnce(Arc<Self>) -> F,
    ) -> Pending
    where
        T: ToPython + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let (pending, promise) = Pending::new();
        let call = call(self.clone());
        let this = self.clone();
        Process::current(py).spawn(Box::pin(async move {
            // Dropped in reverse order: the result is set before Python wakes up.
            let _waking = Waking(this);
            let promise = promise;
            let result = call.await;
            promise.keep(result.map(|value| Box::new(value) as _));
        }));
        pending
    }

    /// Runs a call that waits out outages, but only for one more timeout once closing has begun.
    async fn unless_abandoned<T>(
        &self,
        call: impl Future<Output = quorate_client::Result<T>>,
    ) -> Result<T, Failure> {
        let abandoned = async {
            // It fails only without a sender, and `self` is one.
            let _ = self.closing.subscribe().wait_for(|closing| *closing).await;
            tokio::time::sleep(self.timeout).await;
        };
        tokio::select! {
            biased;
            () = abandoned => Err(Failure::Abandoned),
            result = call => Ok(result?),
        }
    }

    /// Forwards Python's reports.
    fn tell(&self, stage: &mut Stage) {
        let said = mem::take(&mut self.state().said);
        let Stage::Open(consumer) = stage else { return };
        for (work, word) in said {
            match word {
                Word::Done(offsets) => consumer.done_with(&work.delivery, offsets),
                Word::Back(offsets, delay) => consumer.give_back(&work.delivery, offsets, delay),
                Word::State(state) => consumer.set_state(&work.delivery, state),
            }
        }
    }

    /// Gets the consumer, after forwarding all reports to it.
    async fn enter(&self) -> tokio::sync::MutexGuard<'_, Stage> {
        self.needed.send_modify(|calls| *calls += 1);
        let mut stage = self.stage.lock().await;
        self.needed.send_modify(|calls| *calls -= 1);
        self.tell(&mut stage);
        stage
    }

    /// Makes sure that Python's reports are forwarded soon.
    pub async fn hear(&self) {
        let delay = match *self.state() {
            // A topic's claims run in tasks of their own, and its next delivery waits for the report.
            State { is_topic: true, .. } => Duration::ZERO,
            State { job_timeout: Some(limit), .. } => SOON.min(limit / JOB_TIMEOUT_DIVISOR),
            State { job_timeout: None, .. } => SOON,
        };
        match tokio::time::timeout(delay, self.stage.lock()).await {
            Ok(mut stage) => self.tell(&mut stage),
            Err(_) => drop(self.enter().await),
        }
    }

    pub async fn open(&self) -> Result<(), Failure> {
        let mut stage = self.enter().await;
        let left = stage.open().await?.state().clone();
        self.state().left = left;
        Ok(())
    }

    /// Waits for records, and ends the wait of Python.
    pub async fn next(&self) {
        let mut needed = self.needed.subscribe();
        loop {
            // It fails only without a sender, and `self` is one.
            let _ = needed.wait_for(|calls| *calls == 0).await;
            let mut stage = self.stage.lock().await;
            self.tell(&mut stage);
            let consumer = match stage.open().await {
                Ok(consumer) => consumer,
                Err(failure) => return self.arrive(Err(failure)),
            };
            let delivery = tokio::select! {
                biased;
                () = async { drop(needed.wait_for(|calls| *calls > 0).await) } => continue,
                delivery = consumer.next() => delivery,
            };
            {
                let mut state = self.state();
                state.left = consumer.state().clone();
                state.missed =
                    state.missed.take().into_iter().chain(consumer.missed()).reduce(Missed::and);
            }
            let next = delivery.and_then(Arrived::new);
            // While `stage` is locked: the consumer must not get records back in between.
            return self.arrive(next.map(Box::new).map_err(Failure::Sdk));
        }
    }

    fn arrive(&self, mut next: Result<Box<Arrived>, Failure>) {
        self.update(|state| {
            let is_return = |(_, word): &(_, Word)| matches!(word, Word::Back(..));
            // An ordered cursor gets records back, so those that follow come again.
            let again =
                self.ordered && !state.is_topic && next.is_ok() && state.said.iter().any(is_return);
            if let Ok(arrived) = &mut next {
                arrived.work.round = state.round;
            }
            if !again {
                state.next = Some(next);
            }
            state.getting = false;
        });
    }

    pub async fn append(
        &self,
        work: &Work,
        parts: Vec<AppendPart>,
    ) -> Result<Vec<Appended>, Failure> {
        let mut stage = self.enter().await;
        let Stage::Open(consumer) = &mut *stage else { return Err(Failure::Closed("consumer")) };
        let all = work.delivery.batch.offsets();
        if work.appended.load(Ordering::Acquire) {
            return Err(Failure::Repeated);
        }
        let returned = self.ordered && work.round != self.state().round;
        if returned || *work.open() != [all.clone()] {
            let message = "records of this delivery were acknowledged or given back before";
            return Err(Failure::Invalid(message.to_owned()));
        }
        let appended = self.unless_abandoned(consumer.append(&work.delivery, parts)).await?;
        work.appended.store(true, Ordering::Release);
        work.settle(&all);
        Ok(appended)
    }

    /// Moves a record to the dead letters, or gives it back.
    pub async fn fail(
        &self,
        work: &Work,
        offset: u64,
        error: &str,
        verdict: Verdict,
    ) -> Result<Option<DeadLetter>, Failure> {
        let mut stage = self.enter().await;
        let Stage::Open(consumer) = &mut *stage else { return Err(Failure::Closed("consumer")) };
        if !work.open().iter().any(|span| span.contains(&offset)) {
            let message =
                format!("the record at offset {offset} was acknowledged or given back before");
            return Err(Failure::Invalid(message));
        }
        // After a return, an ordered cursor's claim has ended, and the record comes again anyway.
        let returned = self.ordered && work.round != self.state().round;
        let failing = async {
            match verdict {
                Verdict::Fail(delay) => consumer.fail(&work.delivery, offset, error, delay).await,
                Verdict::Retry => consumer.retry(&work.delivery, offset, error).await,
                Verdict::Reject => consumer.reject(&work.delivery, offset, error).await,
            }
        };
        let moved = if returned { None } else { self.unless_abandoned(failing).await? };
        let settled = match (self.ordered, &moved) {
            (false, _) => offset..offset + 1,
            (true, Some(_)) => 0..offset + 1,
            (true, None) => {
                self.state().allows(work, &Word::Back(offset..u64::MAX, Duration::ZERO));
                offset..u64::MAX
            }
        };
        work.settle(&settled);
        Ok(moved)
    }

    /// Gives back those of `offsets` that are open, without counting an attempt.
    pub async fn postpone(
        &self,
        work: &Work,
        offsets: Range<u64>,
        delay: Duration,
    ) -> Result<(), Failure> {
        let mut stage = self.enter().await;
        let Stage::Open(consumer) = &mut *stage else { return Err(Failure::Closed("consumer")) };
        // After a return, an ordered cursor's claim has ended, and the records come again anyway.
        let returned = self.ordered && work.round != self.state().round;
        if !returned {
            for open in work.open().iter() {
                let span = open.start.max(offsets.start)..open.end.min(offsets.end);
                consumer.postpone(&work.delivery, span, delay)?;
            }
        }
        for span in work.settle(&offsets) {
            if self.ordered {
                self.state().allows(work, &Word::Back(span, delay));
            }
        }
        Ok(())
    }

    /// Ends Python's loops, and limits the time of the calls in progress.
    pub fn stop(&self) {
        self.update(|state| state.closed = true);
        self.closing.send_replace(true);
    }

    /// Acknowledges what is done, and gives back the rest.
    pub async fn close(&self) -> Result<(), Failure> {
        self.stop();
        // Locked until the end, so that a concurrent close waits too.
        let mut stage = self.enter().await;
        let unseen = self.state().next.take();
        let untried = self.state().untried.take();
        match mem::replace(&mut *stage, Stage::Closed) {
            Stage::Open(consumer) => {
                if let Some(Ok(unseen)) = unseen {
                    consumer.untried(&unseen.work.delivery);
                }
                if let Some(untried) = untried {
                    consumer.untried(&untried.delivery);
                }
                Ok(consumer.close().await?)
            }
            Stage::Planned(_) | Stage::Closed => Ok(()),
        }
    }
}

/// Wakes Python when a task ends, even if it panics.
struct Waking(Arc<Shared>);

impl Drop for Waking {
    fn drop(&mut self) {
        self.0.update(|_| {});
    }
}

/// Ends the wait for records if its task panics.
pub struct Getting(pub Arc<Shared>);

impl Drop for Getting {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.arrive(Err(Failure::Lost));
        }
    }
}
