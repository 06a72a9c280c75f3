//! The appends of a producer that are not answered yet: how they are combined into batches and
//! numbered, and what a refusal means for the batches after it. No I/O, no clock.
//!
//! Batches can be sent again without being appended twice or out of order, for three reasons. A
//! numbered batch keeps its sequence and its bytes. The log accepts a sequence only as the
//! producer's next one, and recognises a retry. And the producer always starts again with the
//! oldest unanswered batch. So old connections may still deliver copies of a batch: it is appended
//! once, and never before its predecessor.
//!
//! A log forgets a producer a day after its last append, and when the producer ends. After that:
//!
//! - The log accepts a batch with sequence 0 as new. So it must not forget a producer while a copy
//!   of its first batch may still be on an old connection ([`Window::may_end`]).
//! - The log refuses any other sequence with `PRODUCER_UNKNOWN`. This copy was not appended, and no
//!   later one will be. But an earlier copy may have been appended before the log forgot the
//!   producer. The time since it was sent proves nothing, because any caller may end a producer. The
//!   batch was certainly not appended if there was no other copy, or if the log has not grown since
//!   this producer's last append ([`Window::refuse`]). Then its records can be sent again under
//!   another id.

use std::{collections::VecDeque, time::Duration};

use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::{
    append::{Appended, Receipt},
    backoff::Backoff,
    batch::{Batch, MAX_BATCH_RECORDS},
    errors::{Effect, Error, ErrorKind, Result},
    runtime::{Instant, Moment},
};

/// While fewer batches than this are in flight, waiting records are sent at once, however few they
/// are. Otherwise they wait for a full batch or for an answer. That combines the records of many
/// callers without a timer. `driver` gives callers that were just answered the chance to be part of
/// the next batch.
pub(super) const EAGER_BATCHES: usize = 4;

/// One caller's records.
pub(super) struct Submission {
    pub(super) batch: Batch,
    /// The batch keeps its records and is not combined with others.
    pub(super) exact: bool,
    pub(super) at: Instant,
    pub(super) caller: Caller,
}

/// A caller that waits for an answer.
pub(super) struct Caller {
    pub(super) answer: oneshot::Sender<Result<Appended>>,
    /// Set if the caller wants a receipt, which is sent before a successful answer.
    pub(super) receipt: Option<oneshot::Sender<Receipt>>,
    /// Its share of the limit on bytes in flight, returned with the answer.
    pub(super) _bytes: OwnedSemaphorePermit,
}

/// A numbered batch.
struct InFlight {
    sequence: u64,
    batch: Batch,
    /// The callers in order, each with its number of records.
    callers: Vec<(u32, Caller)>,
    /// When the first of them began to wait.
    since: Instant,
    /// Sent on the current connection.
    sent: bool,
    /// An earlier copy may have reached the log, and may take effect.
    doubtful: bool,
    first_sent: Option<Moment>,
}

/// What a refusal means.
#[derive(Debug)]
pub(super) enum Verdict {
    /// The batch was appended long ago. It is answered, and the others continue.
    Answered,
    /// Connect again and send everything again.
    Resend(Error),
    /// The batch is appended, but copies of it are missing. A retry waits for them again.
    CopiesMissing(Error),
    /// The log forgot this producer and has appended none of the unanswered batches: the producer
    /// can continue under another id.
    Forgotten(Error),
    /// The producer can't continue.
    Fatal(Error),
}

pub(super) struct Window {
    max_batches: usize,
    target_bytes: usize,
    pending: VecDeque<Submission>,
    pending_bytes: usize,
    in_flight: VecDeque<InFlight>,
    next_sequence: u64,
    /// The log's next offset after the last acknowledged batch.
    reached: Option<u64>,
    /// Another copy of batch 0 may still reach the log.
    first_may_come_again: bool,
    submitted: u64,
    answered: u64,
    /// Callers that wait until this many submissions are answered.
    flushes: VecDeque<(u64, oneshot::Sender<Result<()>>)>,
}

impl Window {
    pub(super) fn new(next_sequence: u64, max_batches: usize, target_bytes: usize) -> Self {
        Self {
            max_batches,
            target_bytes,
            pending: VecDeque::new(),
            pending_bytes: 0,
            in_flight: VecDeque::new(),
            next_sequence,
            reached: None,
            first_may_come_again: false,
            submitted: 0,
            answered: 0,
            flushes: VecDeque::new(),
        }
    }

    pub(super) fn submit(&mut self, submission: Submission) {
        self.submitted += 1;
        self.pending_bytes += submission.batch.bytes().len();
        self.pending.push_back(submission);
    }

    /// Answers `done` when everything submitted so far is answered.
    pub(super) fn flush(&mut self, done: oneshot::Sender<Result<()>>) {
        self.flushes.push_back((self.submitted, done));
        self.answer_flushes();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.pending.is_empty()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Number of submissions so far.
    pub(super) fn submitted(&self) -> u64 {
        self.submitted
    }

    /// Number of answered submissions.
    pub(super) fn answered(&self) -> u64 {
        self.answered
    }

    /// Whether the waiting records fill a batch.
    pub(super) fn has_full_batch(&self) -> bool {
        self.pending_bytes >= self.target_bytes
    }

    /// When the first unanswered caller began to wait.
    pub(super) fn oldest(&self) -> Option<Instant> {
        let numbered = self.in_flight.front().map(|front| front.since);
        numbered.or(self.pending.front().map(|front| front.at))
    }

    /// Whether the log may forget this producer: it has appended something, everything is answered,
    /// and no copy of its first batch can still reach the log, which would append it again.
    pub(super) fn may_end(&self) -> bool {
        self.is_idle() && self.next_sequence > 0 && !self.first_may_come_again
    }

    /// Starts the sequences again, for another producer id. Allowed only if nothing is in flight,
    /// or after
    /// [`Verdict::Forgotten`]: then no batch with an old sequence can still be appended.
    pub(super) fn renumber(&mut self) {
        (self.next_sequence, self.first_may_come_again) = (0, false);
        for batch in &mut self.in_flight {
            batch.sequence = self.next_sequence;
            (batch.sent, batch.doubtful, batch.first_sent) = (false, false, None);
            self.next_sequence += 1;
        }
    }

    /// When the oldest batch was first sent, if an earlier copy may have been appended.
    pub(super) fn in_doubt_since(&self) -> Option<Moment> {
        let oldest = self.in_flight.front().filter(|front| front.doubtful);
        oldest.and_then(|front| front.first_sent)
    }

    /// The sequence after the last answered batch.
    pub(super) fn acknowledged(&self) -> u64 {
        self.in_flight.front().map_or(self.next_sequence, |front| front.sequence)
    }

    /// Combines waiting submissions into batches, and numbers those that may be sent now.
    pub(super) fn pack(&mut self) {
        while self.in_flight.len() < self.max_batches {
            let Some(first) = self.pending.front() else { return };
            let gathering = self.in_flight.len() >= EAGER_BATCHES
                && !first.exact
                && self.pending_bytes < self.target_bytes;
            if gathering {
                return;
            }
            let since = first.at;
            let (mut batches, mut callers) = (Vec::new(), Vec::new());
            let (mut bytes, mut records) = (0, 0);
            while let Some(next) = self.pending.front() {
                let exact = next.exact;
                let fits = !exact
                    && bytes + next.batch.bytes().len() <= self.target_bytes
                    && records + next.batch.record_count() as usize <= MAX_BATCH_RECORDS;
                if !callers.is_empty() && !fits {
                    break;
                }
                let next = self.pending.pop_front().expect("it was just looked at");
                bytes += next.batch.bytes().len();
                records += next.batch.record_count() as usize;
                callers.push((next.batch.record_count(), next.caller));
                batches.push(next.batch);
                if exact {
                    break;
                }
            }
            self.pending_bytes -= bytes;
            let sequence = self.next_sequence;
            self.next_sequence += 1;
            let batch = Batch::concat(&batches);
            self.in_flight.push_back(InFlight {
                sequence,
                batch,
                callers,
                since,
                sent: false,
                doubtful: false,
                first_sent: None,
            });
        }
    }

    /// Passes to `send`, in order, the batches that were not sent on the current connection, and
    /// whether to ask for a receipt. Returns whether no other batch was waiting for an answer there.
    pub(super) fn send(&mut self, now: Moment, mut send: impl FnMut(u64, &Batch, bool)) -> bool {
        let from = self.in_flight.partition_point(|batch| batch.sent);
        let first = from == 0 && !self.in_flight.is_empty();
        for batch in self.in_flight.range_mut(from..) {
            batch.sent = true;
            batch.first_sent.get_or_insert(now);
            let receipt = batch.callers.iter().any(|(_, caller)| caller.receipt.is_some());
            send(batch.sequence, &batch.batch, receipt);
        }
        first
    }

    /// The connection is lost. `delivered`: the node may have received what was sent on it.
    pub(super) fn disconnected(&mut self, delivered: bool) {
        for batch in &mut self.in_flight {
            batch.doubtful |= batch.sent && delivered;
            batch.sent = false;
        }
    }

    /// The oldest batch, if `tag` is its answer. Answers come in the order of requests.
    fn front(&self, tag: u64) -> Result<&InFlight> {
        match self.in_flight.front() {
            Some(front) if front.sequence == tag && front.sent => Ok(front),
            front => {
                let expected = front.map(|front| front.sequence);
                let message = format!("an answer to batch {tag} came instead of {expected:?}");
                Err(Error::broken(Effect::Unknown, message))
            }
        }
    }

    /// Batch `tag` was appended: answers its callers, each with its own offsets.
    ///
    /// # Errors
    /// The answer does not match the batch, so the connection can't be trusted.
    pub(super) fn acknowledge(
        &mut self,
        tag: u64,
        answer: &Appended,
        durable_on: &[u64],
    ) -> Result<()> {
        let front = self.front(tag)?;
        let records = u64::from(front.batch.record_count());
        if answer.first_offset.checked_add(records) != Some(answer.next_offset) {
            let message = format!(
                "{records} records were sent, but the answer reports the offsets {}..{}",
                answer.first_offset, answer.next_offset
            );
            return Err(Error::broken(Effect::Unknown, message));
        }
        let done = self.in_flight.pop_front().expect("it was just looked at");
        self.reached = Some(answer.next_offset);
        self.first_may_come_again |= done.sequence == 0 && done.doubtful;
        let mut first_offset = answer.first_offset;
        for (records, caller) in done.callers {
            let next_offset = first_offset + u64::from(records);
            // A caller may have stopped waiting. Its records are appended anyway.
            if let Some(receipt) = caller.receipt {
                let _ = receipt.send(Receipt { durable_on: durable_on.to_vec() });
            }
            let _ =
                caller.answer.send(Ok(Appended { first_offset, next_offset, ..answer.clone() }));
            first_offset = next_offset;
            self.answered += 1;
        }
        self.answer_flushes();
        Ok(())
    }

    /// Batch `tag` was refused.
    pub(super) fn refuse(&mut self, tag: u64, error: Error) -> Verdict {
        if let Err(error) = self.front(tag) {
            return Verdict::Resend(error);
        }
        if error.kind() == ErrorKind::SequenceStale {
            let done = self.in_flight.pop_front().expect("it was just looked at");
            for (_, caller) in done.callers {
                let _ = caller.answer.send(Err(error.clone()));
                self.answered += 1;
            }
            self.answer_flushes();
            return Verdict::Answered;
        }
        let front = self.in_flight.front_mut().expect("it was just looked at");
        // The error tells the effect of this copy.
        front.sent = false;
        // See the module documentation. Later batches can't be in the log unless this one is.
        let unknown = error.kind() == ErrorKind::ProducerUnknown && front.sequence > 0;
        let not_grown = self.reached.is_some() && error.next_offset() == self.reached;
        if unknown && (!front.doubtful || not_grown) {
            return Verdict::Forgotten(error);
        }
        if error.effect() == Effect::Applied
            && matches!(error.kind(), ErrorKind::Deadline | ErrorKind::Unavailable)
        {
            front.doubtful = true;
            return Verdict::CopiesMissing(error);
        }
        if error.is_retryable() {
            front.doubtful |= error.effect() == Effect::Unknown;
            return Verdict::Resend(error);
        }
        Verdict::Fatal(error)
    }

    /// Answers the callers of the oldest batch with `error`, which has the effect APPLIED. Returns the
    /// error with which the producer has to fail: it must not make that claim for other appends.
    pub(super) fn give_up_on_copies(&mut self, error: Error) -> Error {
        let done = self.in_flight.pop_front().expect("the error is about a batch in flight");
        for (_, caller) in done.callers {
            let _ = caller.answer.send(Err(error.clone()));
        }
        if self.is_empty() { error } else { secondary(&error, Effect::Unknown) }
    }

    /// Answers all callers, because the producer can't continue after `error`, which concerns the
    /// oldest batch. Later batches can't be in the log unless that one is.
    pub(super) fn fail(&mut self, error: &Error) {
        let mut oldest = None;
        for batch in self.in_flight.drain(..) {
            let own = match oldest {
                None => {
                    let doubtful = batch.doubtful || batch.sent;
                    let own = error.clone().after_unknown(doubtful, true);
                    oldest = Some(own.effect());
                    own
                }
                Some(Effect::None) => secondary(error, Effect::None),
                Some(_) if !batch.doubtful && !batch.sent => secondary(error, Effect::None),
                Some(_) => secondary(error, Effect::Unknown),
            };
            for (_, caller) in batch.callers {
                let _ = caller.answer.send(Err(own.clone()));
            }
        }
        for submission in self.pending.drain(..) {
            let _ = submission.caller.answer.send(Err(secondary(error, Effect::None)));
        }
        self.pending_bytes = 0;
        for (_, done) in self.flushes.drain(..) {
            let _ = done.send(Err(error.clone()));
        }
    }

    fn answer_flushes(&mut self) {
        let due = self.flushes.partition_point(|(at, _)| *at <= self.answered);
        for (_, done) in self.flushes.drain(..due) {
            let _ = done.send(Ok(()));
        }
    }
}

/// The error for appends after the one that failed.
pub(super) fn secondary(error: &Error, effect: Effect) -> Error {
    let message = format!("an earlier append of this producer failed: {}", error.message());
    error.clone().into_secondary(effect, message)
}

/// How long to wait for an answer before a connection is abandoned. The time doubles with each such
/// connection in a row, so that sending everything again does not make a slow cluster slower.
pub(super) fn answer_timeout(in_a_row: u32) -> Duration {
    const FIRST: Duration = Duration::from_secs(3);
    /// As long as a node waits for a quorum.
    const LAST: Duration = Duration::from_secs(30);
    Backoff::new(FIRST, LAST).doubled(in_a_row)
}

#[cfg(test)]
#[path = "window_tests.rs"]
mod tests;
