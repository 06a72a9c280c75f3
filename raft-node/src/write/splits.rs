//! Ends a group's splits: deletes the logs that have moved away, and withdraws an announcement that nobody follows up.

use std::time::Duration;

use quorate_state_machine::{
    command::{Command, Split, SplitStep},
    limits::MAX_RELEASED_LOGS,
    split::{Phase, Share},
    types::{GroupId, LogName},
};

use super::{admission::Admission, chores::Chore, proposer::Proposer};
use crate::{
    raft::group::{Group, Role},
    runtime,
};

/// How long an announcement holds. Until then, sessions read the logs that would move linearizably.
pub const ANNOUNCED_FOR: Duration = Duration::from_secs(30);

/// The server's [`Finisher::check_every`].
pub const CHECK_EVERY: Duration = Duration::from_millis(20);

/// One for each replica. It proposes only while that leads.
pub struct Finisher {
    pub group: Group,
    pub proposer: Proposer,
    pub admission: Admission,
    /// After a division, the time between checks whether logs can be released.
    pub check_every: Duration,
    /// Finds another group on this node.
    pub local: Box<dyn Fn(GroupId) -> Option<Group> + Send + Sync>,
}

impl Finisher {
    /// Runs until it is aborted.
    pub async fn run(self) {
        let mut changes = self.group.state().watch_share();
        loop {
            let share = changes.borrow_and_update().clone();
            match share.as_deref().map(|share| (share, share.phase)) {
                None | Some((_, Phase::Whole)) => {
                    changes.changed().await.expect("invariant: the group keeps its state");
                }
                Some((share, Phase::Announced(index))) => {
                    if runtime::timeout(ANNOUNCED_FOR, changes.changed()).await.is_err() {
                        self.propose(share, SplitStep::Withdraw(index)).await;
                    }
                }
                Some((share, Phase::Divided | Phase::Releasing)) => {
                    if self.group.role() == Role::Leader && self.is_safe_elsewhere(share) {
                        self.release(share).await;
                    }
                    runtime::sleep(self.check_every).await;
                }
            }
        }
    }

    /// Whether a quorum of the other group has the logs that are its own.
    fn is_safe_elsewhere(&self, share: &Share) -> bool {
        // The map gets a group only from a leader that a quorum has confirmed.
        let map = (self.local)(GroupId(0)).and_then(|first| first.state().placement());
        let is_placed =
            map.zip(share.latest_child()).is_some_and(|(map, child)| map.group(child.0).is_some());
        share.phase == Phase::Releasing || is_placed || {
            let child = share.latest_child().and_then(&self.local);
            // Its first entry follows the division, and is in no log.
            let first = share.divided_at.0 + 1;
            child.is_some_and(|child| child.watch_applied().borrow().index.0 > first)
        }
    }

    /// Releases all logs of the other group, or stops at the first failure.
    async fn release(&self, share: &Share) {
        let mut after: Option<LogName> = None;
        loop {
            let store = self.group.store();
            let found = move || store.view()?.moved_logs(after.as_ref(), MAX_RELEASED_LOGS);
            let logs = match runtime::blocking(found).await {
                Ok(logs) => logs,
                Err(error) => {
                    tracing::error!(group = self.group.id.0, %error, "can't read which logs have moved");
                    return runtime::sleep(Duration::from_secs(1)).await;
                }
            };
            let is_last = logs.len() < MAX_RELEASED_LOGS;
            after = logs.last().cloned();
            if !self.propose(share, SplitStep::Release { logs, is_last }).await || is_last {
                return;
            }
        }
    }

    async fn propose(&self, share: &Share, step: SplitStep) -> bool {
        propose(&self.proposer, &self.admission, share, step).await
    }
}

/// Returns whether the step was accepted. If not, the share shows what is left to do.
pub(crate) async fn propose(
    proposer: &Proposer,
    admission: &Admission,
    share: &Share,
    step: SplitStep,
) -> bool {
    let command = Command::from(Split { group: share.group, modulus: share.modulus, step });
    let Some(step) = Chore::Split.submit(command, proposer, admission) else { return false };
    step.accepted().await.is_some()
}
