//! The unanswered batches of one producer in one partition on one connection: what to send, and what to answer. No
//! I/O, no clock.
//!
//! The log accepts a batch only as its producer's next one, and recognises a retry. So sending is always harmless,
//! and the difficulty is in the answers:
//!
//! - After a failure, the window waits for all other attempts, and then starts again with the oldest batch. Only the
//!   refusal of the oldest batch means anything, because the others may be refused for its sake.
//! - A batch with an attempt of unknown effect is *doubtful*. It ends with a success or with `REQUEST_TIMED_OUT`.
//! - A batch that follows a retriable failure fails in the same way, not with a sequence error.
//! - An idempotent client may have sent the batch, or the one before it, to another gateway too, where it may still
//!   be on its way. So a gap gets a moment to close, and a refusal that may pass is reported as retriable.
//!
//! Batches without a producer id are numbered here. After a failure the numbers start again in a new epoch, so a
//! batch that timed out can be appended only before the later ones.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kafka_protocol::ResponseError;
use quorate_client::{Appended, Batch, CountingOptions, Effect, Error, ErrorKind};
use tokio::{sync::oneshot, time::Instant};

use super::{
    beginning::{Beginning, Failures},
    budget::Memory as BatchMemory,
    ids::{self, Own, Sequence},
    turns::Turn,
};
use crate::refusal::Refusal;

/// A log recognises retries of this many batches of a producer.
const MAX_IN_FLIGHT: usize = 16;

/// How long a batch waits for its predecessor to arrive through another gateway.
pub(super) const GAP_TIMEOUT: Duration = Duration::from_secs(1);

/// Where a batch is appended: to its partition, or to the staging log of its transaction.
#[derive(Clone, Debug)]
pub(crate) struct Destination {
    pub log: Arc<str>,
    pub incarnation: u64,
    /// Replaces the client's producer id in a staging log.
    pub tag: Option<i64>,
    pub beginning: Beginning,
}

/// A batch of a request.
pub(super) struct Job {
    /// A batch that is refused already is queued for the sake of its successors.
    pub content: Result<(Batch, Destination), Refusal>,
    /// `None` without a producer id.
    pub sequence: Option<Sequence>,
    pub records: u32,
    /// The next job is a further piece of the same batch.
    pub is_continued: bool,
    /// It is not sent after this time.
    pub deadline: Instant,
    pub reply: oneshot::Sender<Result<Appended, Failed>>,
    /// The last piece is answered last, so it holds these for the whole batch.
    pub _memory: Option<BatchMemory>,
    pub _turn: Option<Turn>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failed {
    pub refusal: Refusal,
    /// The log doesn't know the producer, and it isn't because an earlier batch is late.
    pub forgotten: bool,
}

/// What has to be remembered after a failure, even while there is no batch.
#[derive(Clone, Debug)]
pub(super) enum Memory {
    Client(Failures),
    /// A batch of this producer may still be appended. The next one has to fence it.
    Own(Own),
}

/// What to do after [`Window::advance`].
#[derive(Debug)]
pub(super) enum Step {
    /// There is no batch.
    Idle,
    /// Wait for an answer or for another batch.
    Wait,
    /// Choose a node by this error, pause, and advance again.
    Retry(Error),
}

pub(super) enum Producer {
    Client(i64),
    Own(Own),
}

enum State {
    Unsent,
    Sent,
    Answered(Result<Appended, Error>),
}

struct Entry {
    job: Job,
    state: State,
    doubtful: bool,
    /// An attempt was refused because of its token.
    was_unauthenticated: bool,
    /// The client has shown that this is its oldest unacknowledged batch.
    is_proven_first: bool,
    /// When the log first missed its predecessor.
    gap_since: Option<Instant>,
}

pub(super) struct Window {
    pub producer: Producer,
    pub memory: Option<Memory>,
    /// Another site has taken over from this one, so clients should keep their batches for it.
    pub has_switched: bool,
    queue: VecDeque<Entry>,
    /// The latest error since the last success. While there is one, only the oldest batch is sent.
    trouble: Option<Error>,
}

impl Window {
    pub fn new(producer: Producer, memory: Option<Memory>) -> Self {
        Self { producer, memory, has_switched: false, queue: VecDeque::new(), trouble: None }
    }

    pub fn push(&mut self, job: Job) {
        let state = State::Unsent;
        self.queue.push_back(Entry {
            job,
            state,
            doubtful: false,
            was_unauthenticated: false,
            is_proven_first: false,
            gap_since: None,
        });
    }

    /// Takes the result of the oldest unanswered attempt.
    pub fn answer(&mut self, result: Result<Appended, Error>) {
        let entry = self.queue.iter_mut().find(|entry| matches!(entry.state, State::Sent));
        let entry = entry.expect("each attempt is answered once");
        // The unknown effect of these two is about other attempts.
        entry.doubtful |= result.as_ref().is_err_and(|error| {
            error.effect() == Effect::Unknown
                && !matches!(error.kind(), ErrorKind::ProducerUnknown | ErrorKind::ProducerFenced)
        });
        entry.state = State::Answered(result);
    }

    /// Answers the batches whose outcome is known, and sends those that are due.
    pub fn advance(
        &mut self,
        now: Instant,
        send: impl FnMut(&Arc<str>, Batch, &CountingOptions),
    ) -> Step {
        while let Some(oldest) = self.queue.front() {
            let error = match (&oldest.state, &oldest.job.content) {
                (State::Answered(Ok(appended)), _) => {
                    self.finish(Ok(appended.clone()));
                    (self.memory, self.trouble) = (None, None);
                    continue;
                }
                (State::Answered(Err(error)), _) => Ok(error.clone()),
                (State::Unsent, Err(refusal)) => Err(refusal.clone()),
                (State::Unsent, _) if now >= oldest.job.deadline => Err(self.timed_out()),
                (State::Unsent | State::Sent, _) => {
                    self.send(now, send);
                    return Step::Wait;
                }
            };
            if self.window().any(|entry| matches!(entry.state, State::Sent)) {
                return Step::Wait;
            }
            for entry in self.queue.iter_mut().take(MAX_IN_FLIGHT) {
                if let State::Answered(Err(_)) = entry.state {
                    entry.state = State::Unsent;
                }
            }
            match error {
                Err(refusal) => self.fail(refusal),
                Ok(error) => {
                    self.trouble = Some(error.clone());
                    match self.judge(&error, now) {
                        Some(refusal) => self.fail(refusal),
                        None => return Step::Retry(error),
                    }
                }
            }
        }
        Step::Idle
    }

    fn window(&self) -> impl Iterator<Item = &Entry> {
        self.queue.iter().take(MAX_IN_FLIGHT)
    }

    fn send(&mut self, now: Instant, mut send: impl FnMut(&Arc<str>, Batch, &CountingOptions)) {
        let limit = if self.trouble.is_some() { 1 } else { MAX_IN_FLIGHT };
        for entry in self.queue.iter_mut().take(limit) {
            let job = &mut entry.job;
            let (batch, destination) = match (&entry.state, &job.content) {
                (State::Unsent, Ok(content)) if now < job.deadline => content,
                (State::Unsent | State::Answered(Err(_)), _) => return,
                (State::Sent | State::Answered(Ok(_)), _) => continue,
            };
            let producer = match &mut self.producer {
                Producer::Client(id) => ids::stored(destination.tag.unwrap_or(*id)),
                Producer::Own(own) => {
                    if job.sequence.is_none() {
                        job.sequence = Some(own.next);
                        own.next = own.next.after(job.records);
                    }
                    own.id
                }
            };
            let Sequence { epoch, first } = job.sequence.expect("a client numbers its batches");
            let options = CountingOptions {
                producer,
                epoch,
                sequence: first,
                may_resume: entry.is_proven_first || destination.beginning.recorded == Some(first),
                incarnation: Some(destination.incarnation),
            };
            send(&destination.log, batch.clone(), &options);
            entry.state = State::Sent;
        }
    }

    fn failures(&self) -> Option<Failures> {
        match self.memory {
            Some(Memory::Client(failures)) => Some(failures),
            Some(Memory::Own(_)) | None => None,
        }
    }

    /// How the predecessor of the oldest batch failed, if it did.
    fn predecessor_error(&self) -> Option<ResponseError> {
        self.failures()?.error_before(self.queue[0].job.sequence?)
    }

    /// What the refusal of the oldest batch means for its client. `None`: send it again.
    fn judge(&mut self, error: &Error, now: Instant) -> Option<Refusal> {
        use ErrorKind as Kind;
        let idempotent = matches!(self.producer, Producer::Client(_));
        let code = match error.kind() {
            Kind::SequenceGap | Kind::ProducerUnknown => return self.judge_gap(error, now),
            Kind::Fenced if error.stamp().is_some() => {
                // The log looks for a repetition first, and a fence is permanent.
                self.queue[0].doubtful = false;
                ResponseError::PolicyViolation
            }
            // After MESSAGE_TOO_LARGE, Java's producer would split the batch by its own limit, and retry.
            _ if error.never_fits() => ResponseError::RecordListTooLarge,
            // When these have passed, an attempt through another gateway may still succeed.
            Kind::LogFull | Kind::TableFull | Kind::QuotaExceeded if idempotent => {
                ResponseError::KafkaStorageError
            }
            Kind::ProducerFenced => ResponseError::InvalidProducerEpoch,
            Kind::Invalid => ResponseError::InvalidRecord,
            // The gateway's own token may have been renewed since the stream began, and the next stream presents the new one.
            Kind::NotAuthenticated
                if error.is_retryable() && !self.queue[0].was_unauthenticated =>
            {
                self.queue[0].was_unauthenticated = true;
                return None;
            }
            // If they end a stream, they are marked as retryable.
            Kind::NotAuthenticated | Kind::NotAllowed => return Some(error.clone().into()),
            _ if error.is_group_missing() => ResponseError::NotEnoughReplicas,
            _ if error.is_retryable() => return None,
            Kind::ReadOnly if self.has_switched => ResponseError::NotLeaderOrFollower,
            _ => return Some(error.clone().into()),
        };
        Some(Refusal::new(code, error.message()))
    }

    fn judge_gap(&mut self, error: &Error, now: Instant) -> Option<Refusal> {
        let predecessor_error = self.predecessor_error();
        let failures = self.failures();
        let oldest = &mut self.queue[0];
        let sequence = oldest.job.sequence.expect("a batch that was sent has a sequence");
        let (_, destination) = oldest.job.content.as_ref().expect("a refused batch is not sent");
        let may_be_first = destination.beginning.may_be_forgotten
            && !failures.is_some_and(|failures| failures.precede(sequence));
        let unknown = error.kind() == ErrorKind::ProducerUnknown;
        match (&self.producer, predecessor_error) {
            (Producer::Own(_), _) if !oldest.doubtful => {
                self.renumber();
                return None;
            }
            (Producer::Client(_), Some(code)) if code.is_retriable() => return Some(behind(code)),
            (Producer::Client(_), None) if unknown && may_be_first && !oldest.is_proven_first => {
                oldest.is_proven_first =
                    failures.is_some_and(|failures| failures.are_retried_from(sequence));
                return (!oldest.is_proven_first).then(repeat_from_oldest);
            }
            (Producer::Client(_), None) => {
                let waiting_since = *oldest.gap_since.get_or_insert(now);
                if now < waiting_since + GAP_TIMEOUT {
                    return None;
                }
            }
            _ => {}
        }
        let code = match unknown {
            true => ResponseError::UnknownProducerId,
            false => ResponseError::OutOfOrderSequenceNumber,
        };
        Some(Refusal::new(code, error.message()))
    }

    fn timed_out(&self) -> Refusal {
        let why = self.trouble.as_ref().map_or("the cluster is busy", Error::message);
        let message = format!("the batch was not acknowledged in time: {why}");
        Refusal::new(ResponseError::RequestTimedOut, message)
    }

    /// Ends the oldest batch. No attempt is unanswered.
    fn fail(&mut self, refusal: Refusal) {
        let retried = self.memory.is_some() && self.predecessor_error().is_none();
        let Entry { job, doubtful, .. } = &self.queue[0];
        let refusal = if *doubtful { in_doubt(refusal) } else { refusal };
        let (error, mut doubtful) = (refusal.error, *doubtful);
        let failures =
            job.sequence.map(|batch| Failures::with(self.failures(), batch, job.records, error));
        let mut is_continued = job.is_continued;
        self.finish(Err(Failed {
            refusal,
            forgotten: retried && error == ResponseError::UnknownProducerId,
        }));
        if let (Producer::Client(_), Some(failures)) = (&self.producer, failures) {
            self.memory = Some(Memory::Client(failures));
            return;
        }
        // If the later batches were appended, the client's retry of this one would come after them. The later pieces
        // of this batch must not be appended without it in any case.
        while let Some(later) = self.queue.front().filter(|_| error.is_retriable() || is_continued)
        {
            is_continued = later.job.is_continued;
            doubtful |= later.doubtful;
            let refusal = if later.doubtful { in_doubt(behind(error)) } else { behind(error) };
            self.finish(match &later.state {
                State::Answered(Ok(appended)) => Ok(appended.clone()),
                _ => Err(Failed { refusal, forgotten: false }),
            });
        }
        self.renumber();
        if let Producer::Own(own) = self.producer
            && (doubtful || self.memory.is_some())
        {
            self.memory = Some(Memory::Own(own));
        }
    }

    /// Continues in a new epoch. Only if the oldest numbered batch can never be appended, so that no later one can.
    fn renumber(&mut self) {
        let Producer::Own(own) = &mut self.producer else { return };
        own.restart();
        for entry in self.queue.iter_mut().take(MAX_IN_FLIGHT) {
            (entry.job.sequence, entry.doubtful) = (None, false);
        }
    }

    fn finish(&mut self, outcome: Result<Appended, Failed>) {
        let oldest = self.queue.pop_front().expect("the outcome is that of a batch");
        // The request may have been answered with a timeout.
        let _ = oldest.job.reply.send(outcome);
    }
}

/// The refusal of a batch whose predecessor failed with a retriable `code`.
fn behind(code: ResponseError) -> Refusal {
    // Some clients don't retry after this code, and the batch isn't damaged.
    let code =
        if code == ResponseError::CorruptMessage { ResponseError::RequestTimedOut } else { code };
    Refusal::new(code, "an earlier batch for this partition failed; send both again")
}

/// Every client retries after this code.
fn repeat_from_oldest() -> Refusal {
    let message = "the batch was not appended, because the partition has forgotten this idle producer; \
                   send all unacknowledged batches again, oldest first";
    Refusal::new(ResponseError::RequestTimedOut, message)
}

fn in_doubt(refusal: Refusal) -> Refusal {
    match refusal.error {
        ResponseError::DuplicateSequenceNumber => refusal,
        _ => Refusal {
            error: ResponseError::RequestTimedOut,
            message: format!("the batch may have been appended; {}", refusal.message),
            invalid_records: Box::default(),
            ..refusal
        },
    }
}
