//! Merges waiting commands into Raft entries.
//!
//! Each group has one task for this. It proposes the waiting commands, up to about 1 MiB, as one
//! entry without waiting for more: entries grow by themselves while [`MAX_ENTRIES_IN_FLIGHT`]
//! others are under way. An entry has one timestamp from the leader, and each command its own
//! outcome.
//!
//! The task runs on the threads of the callers, so consensus is woken once for an entry, not for each command.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    clock::Tenure,
    command::Command,
    entry::EntryBuilder,
    level::Level,
    limits::{MAX_ENTRY_COMMANDS, TARGET_ENTRY_BYTES},
    outcome::Outcome,
    types::{Term, TimestampMs},
};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::admission::Permit;
use crate::{
    clock::{BootInstant, Clock},
    observe::Metrics,
    raft::group::{Group, WriteFailure},
    runtime::{self, Edge},
};

/// Commands in one entry. This keeps each apply short.
const MAX_COMMANDS: usize = 4096;

const _: () = assert!(MAX_COMMANDS <= MAX_ENTRY_COMMANDS, "an entry has room for all its commands");

/// Entries proposed and not yet answered. Two keep the disk and the network busy at the same time,
/// and a few more absorb jitter. With higher values entries get smaller, but throughput does not
/// rise.
const MAX_ENTRIES_IN_FLIGHT: usize = 4;

/// How often the term is checked while there is nothing to propose: the time of a leader's term
/// counts from the first check in it.
const TERM_CHECK: Duration = Duration::from_secs(1);

/// The outcome of a command, or why it has none.
pub type Answer = Result<Outcome, WriteFailure>;

struct Waiting {
    command: Command,
    /// Dropped when the answer is known.
    permit: Permit,
    answer: oneshot::Sender<Answer>,
}

/// Handle to a group's proposer. Commands from one caller keep their order.
#[derive(Clone)]
pub struct Proposer {
    /// Unbounded in number, bounded in bytes: everything in it holds a [`Permit`].
    queue: mpsc::UnboundedSender<Waiting>,
}

impl Proposer {
    /// Starts the task. It ends when the last handle is dropped.
    #[must_use]
    pub fn start(group: Group, clock: Arc<dyn Clock>, metrics: Arc<Metrics>, edge: &Edge) -> Self {
        let (queue, waiting) = mpsc::unbounded_channel();
        edge.spawn(run(group, clock, metrics, edge.clone(), waiting));
        Self { queue }
    }

    /// Queues a command. The receiver yields its answer. If the channel closes without one, the
    /// group's core has stopped, and the effect is unknown.
    #[must_use]
    pub fn submit(&self, command: Command, permit: Permit) -> oneshot::Receiver<Answer> {
        let (answer, receiver) = oneshot::channel();
        // A failed send drops `answer`: the receiver sees the closed channel, as documented.
        let _ = self.queue.send(Waiting { command, permit, answer });
        receiver
    }
}

/// How long this node has been in its term.
struct InTerm {
    term: Term,
    since: BootInstant,
}

impl InTerm {
    fn now(group: &Group, clock: &dyn Clock) -> Self {
        Self { term: group.term(), since: clock.boot() }
    }

    /// How long it has led, if it leads. If it doesn't, no entry of this term is its own.
    fn tenure(&mut self, group: &Group, clock: &dyn Clock) -> Tenure {
        if group.term() != self.term {
            *self = Self::now(group, clock);
        }
        Tenure { term: self.term, ms: clock.boot().since(self.since).as_millis() as u64 }
    }
}

async fn run(
    group: Group,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    edge: Edge,
    mut waiting: mpsc::UnboundedReceiver<Waiting>,
) {
    let in_flight = Arc::new(Semaphore::new(MAX_ENTRIES_IN_FLIGHT));
    // A command that did not fit into the previous entry.
    let mut held_back: Option<Waiting> = None;
    let mut in_term = InTerm::now(&group, &*clock);
    loop {
        let first = match held_back.take() {
            Some(first) => first,
            None => match runtime::timeout(TERM_CHECK, waiting.recv()).await {
                Ok(Some(first)) => first,
                Ok(None) => return,
                Err(_) => {
                    in_term.tenure(&group, &*clock);
                    continue;
                }
            },
        };
        // The entry grows while this waits, because the queue is drained afterwards.
        let slot = in_flight.clone().acquire_owned().await.expect("the semaphore is never closed");
        runtime::gather(|| waiting.len()).await;
        let tenure = in_term.tenure(&group, &*clock);
        let mut entry = match group.state().level() >= Level::PRODUCERS {
            true => EntryBuilder::with_tenure(tenure),
            false => EntryBuilder::new(),
        };
        let mut callers = Vec::new();
        let mut next = Some(first);
        while let Some(Waiting { command, permit, answer }) = next.take() {
            entry.push(&command);
            callers.push((answer, permit));
            if entry.len() >= TARGET_ENTRY_BYTES || callers.len() >= MAX_COMMANDS {
                break;
            }
            next = waiting.try_recv().ok();
            if let Some(big) =
                next.take_if(|w| entry.len() + w.command.encoded_len() > TARGET_ENTRY_BYTES)
            {
                held_back = Some(big);
                break;
            }
        }
        metrics.entry_proposed(group.id, callers.len(), entry.len());
        let bytes = entry.finish(TimestampMs(clock.wall_ms()));
        let edge = edge.clone();
        let proposed = group
            .propose(bytes, move |result| {
                edge.spawn(async move {
                    answer_all(callers, result);
                    drop(slot);
                });
            })
            .await;
        if let Err(failure) = proposed {
            // The closure was dropped with its callers: they see a closed channel.
            tracing::warn!(group = group.id.0, ?failure, "the proposer stops with its group");
            return;
        }
    }
}

fn answer_all(
    callers: Vec<(oneshot::Sender<Answer>, Permit)>,
    result: Result<Vec<Outcome>, WriteFailure>,
) {
    match result {
        Ok(outcomes) => {
            assert_eq!(outcomes.len(), callers.len(), "one outcome per command of an entry");
            for ((answer, permit), outcome) in callers.into_iter().zip(outcomes) {
                drop(permit);
                // The caller may have gone (deadline, closed connection).
                let _ = answer.send(Ok(outcome));
            }
        }
        Err(failure) => {
            for (answer, permit) in callers {
                drop(permit);
                let _ = answer.send(Err(failure.clone()));
            }
        }
    }
}
