//! Submits the steps of a leader's chores, and logs and counts their results.
//!
//! No caller waits for such a step. If it fails, the replicated state still lists its work as due,
//! so this leader or the next one proposes it again.

use quorate_state_machine::{command::Command, outcome::Accepted};
use tokio::sync::oneshot;

use super::{
    admission::Admission,
    proposer::{Answer, Proposer},
};
use crate::observe::metrics::Name;

/// Work that a leader proposes on its own.
#[derive(Clone, Copy, Debug)]
pub(super) enum Chore {
    Retention,
    /// The expiry of rows, and with it the delivery of scheduled records.
    Expiry,
    /// The removal of expired producers.
    Producers,
    Compaction,
    Split,
}

/// A step that the proposer has taken.
#[must_use = "a step is logged and counted when it is awaited"]
pub(super) struct Step<'a> {
    chore: Chore,
    proposer: &'a Proposer,
    answer: oneshot::Receiver<Answer>,
}

impl Chore {
    /// Queues a step. Returns `None` at the admission limit, because clients go first.
    pub(super) fn submit<'a>(
        self,
        command: Command,
        proposer: &'a Proposer,
        admission: &Admission,
    ) -> Option<Step<'a>> {
        let Ok(permit) = admission.admit(command.encoded_len()) else {
            let group = proposer.group.0;
            tracing::info!(group, chore = ?self, "a chore is put off: too many bytes are in flight");
            return None;
        };
        let answer = match self {
            Self::Retention | Self::Expiry => proposer.submit_chore(command, permit),
            // The next step of these waits for this one, so a delay would add up.
            Self::Producers | Self::Compaction | Self::Split => proposer.submit(command, permit),
        };
        Some(Step { chore: self, proposer, answer })
    }
}

impl Step<'_> {
    /// What the step did. `None` if it was refused, or its outcome is unknown.
    pub(super) async fn accepted(self) -> Option<Accepted> {
        let Self { chore, proposer, answer } = self;
        let group = proposer.group.0;
        match answer.await.map(|answer| answer.map(|outcome| outcome.result)) {
            Ok(Ok(Ok(accepted))) => {
                count(proposer, &accepted);
                return Some(accepted);
            }
            // This need not be a fault: the log may have been deleted since it was listed.
            Ok(Ok(Err(why))) => tracing::info!(group, ?chore, %why, "a chore was refused"),
            // A change of leader and the end of a group have their own lines.
            Ok(Err(failure)) => tracing::debug!(group, ?chore, ?failure, "a chore has no outcome"),
            Err(_) => tracing::debug!(group, ?chore, "a chore's group has stopped"),
        }
        None
    }
}

fn count(proposer: &Proposer, accepted: &Accepted) {
    let add = |name: Name, amount: u64| proposer.metrics.add(name, proposer.group, amount);
    match accepted {
        Accepted::Retained { records, bytes, .. } => {
            add(Name::RetentionRecords, *records);
            add(Name::RetentionBytes, *bytes);
        }
        Accepted::RowsRemoved(removed) => add(Name::TableExpired, removed.deletions.records()),
        _ => {}
    }
}
