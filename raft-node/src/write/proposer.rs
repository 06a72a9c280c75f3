//! Merges waiting commands into Raft entries.
//!
//! Each group has one task for this. It proposes the waiting commands, up to about 1 MiB, as one
//! entry without waiting for more: entries grow naturally while [`MAX_ENTRIES_IN_FLIGHT`] others
//! are in flight. An entry has one timestamp from the leader, and each command its own outcome.
//!
//! Chores are commands that nobody waits for. They travel with the next client command, because a
//! separate entry would cost more than the chore itself.
//!
//! While a dead leader is being replaced, commands stay in the queue, in order and with their
//! permits. Their callers then get an outcome or the new leader's address, and need no pause.
//!
//! The task runs on the threads of the callers, so consensus is woken once for an entry, not for each command.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use quorate_state_machine::{
    command::Command,
    entry::EntryBuilder,
    limits::{MAX_ENTRY_COMMANDS, TARGET_ENTRY_BYTES},
    outcome::Outcome,
    types::GroupId,
};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{admission::Permit, stamps::Stamps};
use crate::{
    observe::Metrics,
    raft::group::{Group, WriteFailure},
    runtime::{self, Edge},
};

/// Commands in one entry. This keeps each apply short.
const MAX_COMMANDS: usize = 4096;

const _: () = assert!(MAX_COMMANDS <= MAX_ENTRY_COMMANDS, "an entry can hold all its commands");

/// Entries proposed and not yet answered. Two keep the disk and the network busy at the same time,
/// and a few more absorb jitter. With higher values entries get smaller, but throughput does not
/// rise.
const MAX_ENTRIES_IN_FLIGHT: usize = 4;

/// How often the term is checked while there is nothing to propose: the time of a leader's term
/// counts from the first check in it.
const TERM_CHECK: Duration = Duration::from_secs(1);

/// How long chores wait for a client's command.
const CHORES_WAIT: Duration = Duration::from_millis(5);

/// The outcome of a command, or why it has none.
pub type Answer = Result<Outcome, WriteFailure>;

struct Waiting {
    command: Command,
    /// Dropped when the answer is known.
    permit: Permit,
    answer: oneshot::Sender<Answer>,
    chore: bool,
}

/// Handle to a group's proposer. Commands from one caller keep their order.
#[derive(Clone)]
pub struct Proposer {
    /// Unbounded in number, bounded in bytes: everything in it holds a [`Permit`].
    queue: mpsc::UnboundedSender<Waiting>,
    pub(super) group: GroupId,
    pub(super) metrics: Arc<Metrics>,
}

impl Proposer {
    /// Starts the task. It ends when the last handle is dropped.
    #[must_use]
    pub fn start(group: Group, stamps: Arc<Stamps>, metrics: Arc<Metrics>, edge: &Edge) -> Self {
        let (queue, waiting) = mpsc::unbounded_channel();
        let proposer = Self { queue, group: group.id, metrics: metrics.clone() };
        edge.spawn(run(group, stamps, metrics, edge.clone(), waiting));
        proposer
    }

    /// Queues a command. The receiver yields its answer. If the channel closes without one, the
    /// group's core has stopped, and the effect is unknown.
    #[must_use]
    pub fn submit(&self, command: Command, permit: Permit) -> oneshot::Receiver<Answer> {
        self.enqueue(command, permit, false)
    }

    /// The same for a small command that may wait briefly to share an entry with others.
    #[must_use]
    pub(super) fn submit_chore(
        &self,
        command: Command,
        permit: Permit,
    ) -> oneshot::Receiver<Answer> {
        self.enqueue(command, permit, true)
    }

    fn enqueue(&self, command: Command, permit: Permit, chore: bool) -> oneshot::Receiver<Answer> {
        let (answer, receiver) = oneshot::channel();
        // A failed send drops `answer`: the receiver sees the closed channel, as documented.
        let _ = self.queue.send(Waiting { command, permit, answer, chore });
        receiver
    }
}

async fn run(
    group: Group,
    stamps: Arc<Stamps>,
    metrics: Arc<Metrics>,
    edge: Edge,
    mut waiting: mpsc::UnboundedReceiver<Waiting>,
) {
    let in_flight = Arc::new(Semaphore::new(MAX_ENTRIES_IN_FLIGHT));
    // Taken from the queue, and not in an entry yet.
    let mut taken: VecDeque<Waiting> = VecDeque::new();
    loop {
        if taken.is_empty() {
            match runtime::timeout(TERM_CHECK, waiting.recv()).await {
                Ok(Some(first)) => taken.push_back(first),
                Ok(None) => return,
                Err(_) => {
                    stamps.check_term();
                    continue;
                }
            }
        }
        if group.state().is_below_floor() {
            // Such a group can't decode this task's entries. `floor` proposes its only one.
            let callers = taken.drain(..).map(|taken| (taken.answer, taken.permit)).collect();
            answer_all(callers, Err(WriteFailure::NotLeader(None)));
            continue;
        }
        wait_for_company(&mut taken, &mut waiting).await;
        // The entry grows while this waits, because the queue is drained afterwards.
        let slot = in_flight.clone().acquire_owned().await.expect("the semaphore is never closed");
        group.suspicion().hold().await;
        stamps.prepare().await;
        runtime::gather(|| waiting.len()).await;
        let stamp = stamps.now();
        let mut entry = EntryBuilder::for_stamp(stamp);
        let (mut packed, mut bytes) = (Vec::new(), entry.len());
        while bytes < TARGET_ENTRY_BYTES
            && packed.len() < MAX_COMMANDS
            && let Some(next) = taken.pop_front().or_else(|| waiting.try_recv().ok())
        {
            let more = next.command.encoded_len();
            if !packed.is_empty() && bytes + more > TARGET_ENTRY_BYTES {
                taken.push_front(next);
                break;
            }
            bytes += more;
            packed.push(next);
        }
        entry.reserve(bytes - entry.len());
        let mut callers = Vec::with_capacity(packed.len());
        for Waiting { command, answer, permit, .. } in packed {
            entry.push(&command);
            callers.push((answer, permit));
        }
        metrics.entry_proposed(group.id, callers.len(), entry.len());
        let bytes = entry.finish(stamp.time);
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

/// While there are only chores, takes more commands from the queue, for at most [`CHORES_WAIT`].
async fn wait_for_company(
    taken: &mut VecDeque<Waiting>,
    waiting: &mut mpsc::UnboundedReceiver<Waiting>,
) {
    if !taken.iter().all(|taken| taken.chore) {
        return;
    }
    let company = async {
        while let Some(next) = waiting.recv().await {
            let chore = next.chore;
            taken.push_back(next);
            if !chore {
                return;
            }
        }
    };
    // If nothing else arrives, they are proposed alone.
    let _alone = runtime::timeout(CHORES_WAIT, company).await;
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

#[cfg(test)]
mod tests {
    use quorate_state_machine::command::MarkDigest;

    use super::*;
    use crate::write::admission::Admission;

    #[tokio::test(start_paused = true)]
    async fn chores_wait_for_a_client_and_clients_wait_for_nobody() {
        let admission = Admission::new(1 << 20);
        // What is submitted, `true` for a chore; how many of them are taken; how long that takes.
        let table: [(&[bool], usize, Duration); 3] = [
            (&[false, true], 1, Duration::ZERO),
            (&[true, true, false, true], 3, Duration::ZERO),
            (&[true, true], 2, CHORES_WAIT),
        ];
        for (chores, count, time) in table {
            let (queue, mut waiting) = mpsc::unbounded_channel();
            let proposer = Proposer { queue, group: GroupId(0), metrics: Arc::new(Metrics::new()) };
            for chore in chores {
                drop(proposer.enqueue(MarkDigest.into(), admission.admit(1).unwrap(), *chore));
            }
            let (mut taken, began) = ([waiting.try_recv().unwrap()].into(), runtime::now());
            wait_for_company(&mut taken, &mut waiting).await;
            assert_eq!((taken.len(), began.elapsed()), (count, time), "{chores:?}");
        }
    }
}
