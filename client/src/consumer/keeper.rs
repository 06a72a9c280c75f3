//! Acknowledges in the background, a few times a second, and renews the lease.

mod offer;
mod slow;

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use quorate_proto::v1 as wire;
use tokio::sync::{Notify, watch};

pub(super) use self::offer::Settled;
use self::{offer::Offer, slow::TimeLimit};
use super::{
    Consume,
    outage::Outage,
    progress::{Loops, Progress},
};
use crate::{
    client::Client,
    cursors::{Acknowledgement, Claimed, Handed},
    errors::{Error, Result},
    runtime::{self, Instant},
};

/// Between two acknowledgements.
const EVERY: Duration = Duration::from_millis(50);

/// Maximum number of spans in one acknowledgement.
const SPANS: usize = 200;

/// Why a claim is lost, once that is known. Its deliveries share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Lost(Arc<OnceLock<Error>>);

impl Lost {
    pub(super) fn get(&self) -> bool {
        self.why().is_some()
    }

    pub(super) fn why(&self) -> Option<&Error> {
        self.0.get()
    }
}

fn ended(claim: u64) -> Error {
    Error::of(crate::ErrorKind::ClaimLost, format!("claim {claim} has ended"))
}

/// Records that are given back.
#[derive(Debug)]
pub(super) struct Back {
    pub span: Range<u64>,
    pub delay: Duration,
    /// This claim does not count as a delivery of them.
    pub untried: bool,
}

/// An acknowledgement that is due.
struct Due {
    ack: Acknowledgement,
    /// See [`Back::untried`].
    untried: bool,
}

/// What remains to be sent for a claim.
#[derive(Debug)]
struct Open {
    /// Of the log.
    incarnation: u64,
    /// Records that are still to be acknowledged or given back. `None`: without end.
    left: Option<u64>,
    /// Of a shared cursor: what the program has neither acknowledged nor given back.
    held: Vec<Range<u64>>,
    /// The program has not tried the records from here on.
    untried_from: u64,
    done: Vec<Range<u64>>,
    back: Vec<Back>,
    /// To be stored with the next acknowledgement.
    next_state: Option<Bytes>,
    /// To be stored with what is in `done` and `back`.
    state: Option<Bytes>,
    renewed: Instant,
    lost: Lost,
    offer: Offer,
    handed: Vec<Handed>,
    progress: Progress,
    /// Of a shared cursor: what was given back because it exceeded its time limit.
    overdue: Vec<Range<u64>>,
    /// Why the claim of an ordered cursor is lost, once what is in `back` has been sent.
    timed_out: Option<Error>,
}

impl Open {
    /// On an ordered cursor an acknowledgement covers all earlier records, so it can't follow a record that was given
    /// back. Everything after that record is redelivered.
    fn is_after_what_is_back(&self, span: &Range<u64>) -> bool {
        let back = self.back.iter().map(|back| back.span.start);
        self.left.is_none() && back.chain(self.offer.moving_offset).any(|start| span.end > start)
    }

    /// Takes `span` out of what is held, and returns the parts that were there. No record may count twice.
    fn settle(&mut self, span: Range<u64>) -> Vec<Range<u64>> {
        if self.left.is_none() {
            return vec![span];
        }
        let (mut settled, mut rest) = (Vec::new(), Vec::new());
        for held in self.held.drain(..) {
            let from = span.start.clamp(held.start, held.end);
            let to = span.end.clamp(from, held.end);
            settled.extend(Some(from..to).filter(|part| !part.is_empty()));
            rest.extend(
                [held.start..from, to..held.end].into_iter().filter(|part| !part.is_empty()),
            );
        }
        self.held = rest;
        settled
    }

    fn give_back(&mut self, back: Back) {
        if self.left.is_none() {
            self.done.iter_mut().for_each(|done| done.end = done.end.min(back.span.start));
            self.done.retain(|done| !done.is_empty());
        }
        let spans = self.settle(back.span.clone());
        self.back.extend(spans.into_iter().map(|span| Back { span, ..back }));
    }

    /// Takes what the cluster has confirmed out of `done`.
    fn confirm(&mut self, sent: &[Range<u64>]) {
        if self.left.is_none() {
            // `done` may have shrunk meanwhile, because a record was given back.
            let end = sent.iter().map(|span| span.end).max().unwrap_or(0);
            self.done.iter_mut().for_each(|span| span.start = span.start.max(end));
        } else {
            // The last one may have grown meanwhile.
            self.done.iter_mut().zip(sent).for_each(|(span, sent)| span.start = sent.end);
        }
        self.done.retain(|span| !span.is_empty());
    }
}

/// See the module. Its task ends when the last handle is dropped.
#[derive(Debug)]
pub(super) struct Keeper {
    client: Client,
    log: String,
    cursor: String,
    lease: Duration,
    time_limit: Option<TimeLimit>,
    /// What the program has done with its records so far.
    has_acknowledged: AtomicBool,
    pub(super) has_appended: AtomicBool,
    /// By the number of the claim.
    open: Mutex<BTreeMap<u64, Open>>,
    /// One acknowledgement at a time, so that none overtakes another.
    sending: tokio::sync::Mutex<()>,
    /// A claim that has ended, and why.
    lost: watch::Sender<Option<(u64, Error)>>,
    pub(super) outage: Outage,
    /// The last refusal, until the `flush` of a topic's consumer reports it.
    pub(super) refusal: watch::Sender<Option<Error>>,
    /// Wakes [`Self::settled`].
    changed: Notify,
    /// How many records this worker has moved to the dead-letter log.
    pub(super) dead_letters: AtomicU64,
}

/// Adds a span, which usually continues the last one.
fn add(spans: &mut Vec<Range<u64>>, span: Range<u64>) {
    match spans.last_mut() {
        Some(last) if last.end == span.start => last.end = span.end,
        _ => spans.push(span),
    }
}

fn records<'a>(spans: impl IntoIterator<Item = &'a Range<u64>>) -> u64 {
    spans.into_iter().map(|span| span.end - span.start).sum()
}

impl Keeper {
    pub(super) fn start(settings: &Consume, outage: Outage) -> Arc<Self> {
        let delay = settings.retry_delay;
        let this = Arc::new(Self {
            client: settings.client.detached(),
            log: settings.log.clone(),
            cursor: settings.cursor.clone(),
            lease: settings.claim.lease,
            time_limit: settings.job_timeout.map(|limit| TimeLimit { limit, delay }),
            has_acknowledged: AtomicBool::new(false),
            has_appended: AtomicBool::new(false),
            open: Mutex::default(),
            sending: tokio::sync::Mutex::default(),
            lost: watch::Sender::new(None),
            outage,
            refusal: watch::Sender::new(None),
            changed: Notify::new(),
            dead_letters: AtomicU64::new(0),
        });
        runtime::spawn(keep(Arc::downgrade(&this)));
        this
    }

    fn with<T>(&self, change: impl FnOnce(&mut BTreeMap<u64, Open>) -> T) -> T {
        change(&mut self.open.lock().expect("nothing panics while holding it"))
    }

    fn loops(&self) -> Loops {
        if self.time_limit.is_some() {
            Loops::Agreed
        } else if self.has_acknowledged.load(Relaxed) && !self.has_appended.load(Relaxed) {
            Loops::Guessed
        } else {
            Loops::Whole
        }
    }

    /// Keeps the claim in this answer, if there is one.
    pub(super) fn begin(&self, claimed: &Claimed) {
        let Some(claim) = claimed.claim else { return };
        let span = |handed: &Handed| handed.to_offset.map(|to| handed.from_offset..to);
        let held: Option<Vec<Range<u64>>> = claimed.handed.iter().map(span).collect();
        let open = Open {
            incarnation: claimed.incarnation,
            left: held.as_ref().map(records),
            held: held.unwrap_or_default(),
            untried_from: 0,
            done: Vec::new(),
            back: Vec::new(),
            next_state: None,
            state: None,
            renewed: runtime::now(),
            lost: Lost::default(),
            offer: Offer::default(),
            handed: claimed.handed.clone(),
            progress: Progress::new(self.time_limit.is_some(), self.loops()),
            overdue: Vec::new(),
            timed_out: None,
        };
        self.with(|all| all.insert(claim, open));
    }

    /// The flag of a claim. One that has ended already counts as lost.
    pub(super) fn flag(&self, claim: u64) -> Lost {
        let flag = self.with(|all| all.get(&claim).map(|open| open.lost.clone()));
        flag.unwrap_or_else(|| Lost(Arc::new(ended(claim).into())))
    }

    /// The progress of a claim. That of one which has ended is shared with nothing.
    pub(super) fn progress(&self, claim: u64) -> Progress {
        let shared = self.with(|all| all.get(&claim).map(|open| open.progress.clone()));
        shared.unwrap_or_else(|| Progress::new(false, Loops::Whole))
    }

    /// Removes a claim that is lost. False if it had ended before.
    fn lose(&self, claim: u64, why: &Error) -> bool {
        let open = self.with(|all| all.remove(&claim));
        let is_new = open.is_some_and(|open| open.lost.0.set(why.clone()).is_ok());
        self.changed.notify_one();
        is_new
    }

    /// Sets the first record of a claim that the program has not tried.
    pub(super) fn untried_from(&self, claim: u64, offset: u64) {
        self.with(|all| {
            if let Some(open) = all.get_mut(&claim) {
                open.untried_from = offset;
            }
        });
    }

    pub(super) fn done(&self, claim: u64, span: Range<u64>) {
        self.has_acknowledged.store(true, Relaxed);
        self.with(|all| {
            if let Some(open) = all.get_mut(&claim)
                && !open.is_after_what_is_back(&span)
            {
                open.progress.acknowledge(span.end);
                open.offer.done_to = open.offer.done_to.max(span.end);
                self.changed.notify_one();
                open.settle(span).into_iter().for_each(|span| add(&mut open.done, span));
                open.state = open.next_state.take().or(open.state.take());
            }
        });
    }

    pub(super) fn back(&self, claim: u64, back: Back) {
        self.with(|all| {
            if let Some(open) = all.get_mut(&claim) {
                open.give_back(back);
                open.state = open.next_state.take().or(open.state.take());
            }
        });
    }

    /// Goes with the next acknowledgement.
    pub(super) fn state(&self, claim: u64, state: Bytes) {
        self.with(|all| {
            if let Some(open) = all.get_mut(&claim) {
                open.offer.state = Some(state.clone());
                open.next_state = Some(state);
            }
        });
    }

    /// The same, for an acknowledgement that is sent by another call.
    pub(super) fn next_state(&self, claim: u64) -> Option<Bytes> {
        self.with(|all| all.get(&claim).and_then(|open| open.next_state.clone()))
    }

    /// Whether these records of an ordered cursor come again, because they or earlier ones were given back.
    pub(super) fn come_again(&self, claim: u64, span: &Range<u64>) -> bool {
        self.with(|all| all.get(&claim).is_some_and(|open| open.is_after_what_is_back(span)))
    }

    /// Something else has acknowledged these records.
    pub(super) fn was_done(&self, claim: u64, span: &Range<u64>) {
        self.with(|all| {
            if let Some(open) = all.get_mut(&claim) {
                open.offer.done_to = open.offer.done_to.max(span.end);
                self.changed.notify_one();
                let settled = records(&open.settle(span.clone()));
                open.left = open.left.map(|left| left.saturating_sub(settled));
                open.next_state = None;
                if open.left == Some(0) {
                    all.remove(&claim);
                }
            }
        });
    }

    /// Stops sending for a claim whose loss was reported to its worker.
    pub(super) fn forget(&self, claim: u64, why: &Error) {
        self.lose(claim, why);
        self.lost.send_if_modified(|lost| lost.take_if(|(of, _)| *of == claim).is_some());
    }

    /// Stops sending altogether.
    pub(super) fn forget_all(&self) {
        self.with(BTreeMap::clear);
    }

    /// Returns when a claim is lost: its number and the reason, once.
    pub(super) async fn lost(&self) -> (u64, Error) {
        let mut lost = self.lost.subscribe();
        // Nothing of this may be held while the value is taken.
        let ended = lost.wait_for(Option::is_some).await.is_ok();
        if ended && let Some(lost) = self.lost.send_replace(None) {
            return lost;
        }
        std::future::pending().await
    }

    /// Fails if a claim was lost and the loss has not been reported yet.
    pub(super) fn check(&self) -> Result<()> {
        let lost = self.lost.borrow().as_ref().map(|(_, why)| why.clone());
        lost.map_or(Ok(()), Err)
    }

    /// The next acknowledgement to send, if any. It stays in [`Open`] until it has arrived.
    fn next(&self) -> Option<Due> {
        self.with(|all| {
            let due = |open: &Open| {
                !open.done.is_empty()
                    || !open.back.is_empty()
                    || open.state.is_some()
                    || open.renewed.elapsed() >= self.lease / 3
            };
            let (claim, open) = all.iter().find(|(_, open)| due(open))?;
            let first = open.back.first().map(|back| (back.delay, back.untried));
            let (delay, untried) = first.unwrap_or_default();
            let same = |back: &&Back| (back.delay, back.untried) == (delay, untried);
            let back = open.back.iter().take(SPANS).take_while(same);
            let ack = Acknowledgement {
                log: self.log.clone(),
                cursor: self.cursor.clone(),
                claim: *claim,
                incarnation: Some(open.incarnation),
                done: open.done.iter().take(SPANS).cloned().collect(),
                back: back.map(|back| back.span.clone()).collect(),
                delay,
                lease: Some(self.lease),
                state: open.state.clone(),
                release: false,
            };
            Some(Due { ack, untried })
        })
    }

    /// Returns why the claim is lost, if this acknowledgement has ended it against the program's will.
    fn said(&self, said: &Acknowledgement) -> Option<Error> {
        self.with(|all| {
            let open = all.get_mut(&said.claim)?;
            open.confirm(&said.done);
            open.back.drain(..said.back.len());
            if open.state == said.state {
                open.state = None;
            }
            open.renewed = runtime::now();
            let settled = records(said.done.iter().chain(&said.back));
            open.left = open.left.map(|left| left.saturating_sub(settled));
            // What is given back ends a claim without end.
            if open.left == Some(0) || open.left.is_none() && !said.back.is_empty() {
                if open.timed_out.is_some() {
                    return open.timed_out.take();
                }
                all.remove(&said.claim);
            }
            None
        })
    }

    /// Whether the cluster has yet to confirm records that the program has settled.
    pub(super) fn has_unsent(&self) -> bool {
        self.with(|all| all.values().any(|open| !open.done.is_empty() || !open.back.is_empty()))
    }

    /// Sends everything, and fails if a claim was lost without the program knowing.
    pub(super) async fn flush(&self) -> Result<()> {
        self.send_all().await?;
        self.check()
    }

    /// Sends all acknowledgements and renewals that are due. A refusal ends only its own claim.
    pub(super) async fn send_all(&self) -> Result<()> {
        let _one = self.sending.lock().await;
        while let Some(next) = self.next() {
            match self.say(&next).await {
                Err(error) if error.is_retryable() => return Err(error),
                // `say` has recorded a refusal for the worker.
                _ => {}
            }
        }
        Ok(())
    }

    /// Stores the states that wait, so that none of them replaces a later one that is sent in another way.
    pub(super) async fn flush_states(&self) -> Result<()> {
        let waits = || self.with(|all| all.values().any(|open| open.state.is_some()));
        if !waits() {
            return Ok(());
        }
        let _one = self.sending.lock().await;
        while waits()
            && let Some(next) = self.next()
        {
            match self.say(&next).await {
                Err(error) if error.is_retryable() => return Err(error),
                // After a refusal the claim has ended, and its worker is told.
                _ => {}
            }
        }
        Ok(())
    }

    /// The caller holds [`Self::sending`].
    async fn say(&self, Due { ack: next, untried }: &Due) -> Result<()> {
        let sent = wire::Acknowledgement { untried: *untried, ..next.to_wire() };
        let answer = self.client.send_acknowledgement(sent).await;
        self.outage.note(answer.as_ref().err());
        match &answer {
            Ok(_) => {
                if let Some(why) = self.said(next).filter(|why| self.lose(next.claim, why)) {
                    self.lost.send_replace(Some((next.claim, why)));
                }
            }
            Err(error) => {
                // Otherwise its worker has been told in the meantime.
                if !error.is_retryable() && self.lose(next.claim, error) {
                    self.lost.send_replace(Some((next.claim, error.clone())));
                    self.refusal.send_replace(Some(error.clone()));
                }
            }
        }
        answer.map(drop)
    }

    /// Gives back what is left, and ends all claims.
    pub(super) async fn release(&self) -> Result<()> {
        self.send_all().await?;
        for claim in self.with(|all| all.keys().copied().collect::<Vec<_>>()) {
            self.release_claim(claim).await?;
        }
        Ok(())
    }

    /// Gives back what is left of a claim, and ends it.
    pub(super) async fn release_claim(&self, claim: u64) -> Result<()> {
        self.send_all().await?;
        let _one = self.sending.lock().await;
        let open =
            self.with(|all| all.get(&claim).map(|open| (open.incarnation, open.untried_from)));
        let Some((incarnation, untried_from)) = open else { return Ok(()) };
        let ack = Acknowledgement {
            log: self.log.clone(),
            cursor: self.cursor.clone(),
            claim,
            incarnation: Some(incarnation),
            release: true,
            ..Acknowledgement::default()
        };
        match self.client.acknowledge_untried(&ack, Some(untried_from)).await {
            Err(error) if !error.is_lost_claim() => return Err(error),
            _ => self.lose(claim, &ended(claim)),
        };
        Ok(())
    }
}

async fn keep(keeper: Weak<Keeper>) {
    loop {
        runtime::sleep(EVERY).await;
        let Some(keeper) = keeper.upgrade() else { return };
        keeper.give_back_slow_work();
        // Tried again at the next turn.
        if let Err(error) = keeper.send_all().await {
            tracing::debug!(log = keeper.log, cursor = keeper.cursor, %error, "not acknowledged");
        }
    }
}
