//! The replicas that damage keeps from starting. Each waits for a new state, while the node's other
//! replicas run. To its group it looks like a node that is down.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_state_machine::types::GroupId;

use super::Fatal;
use crate::{member::ReplicaId, repair::unopened::Unopened, runtime::Task};

/// Why a replica was not opened.
pub(super) enum NotOpened {
    Damaged(Box<Damaged>),
    Failed(Fatal),
}

/// Damage that a new state repairs.
pub(super) struct Damaged {
    pub replica: Unopened,
    /// The node's exit, if there can be no repair.
    pub fatal: Fatal,
}

impl From<Fatal> for NotOpened {
    fn from(fatal: Fatal) -> Self {
        Self::Failed(fatal)
    }
}

impl From<NotOpened> for Fatal {
    fn from(why: NotOpened) -> Self {
        match why {
            NotOpened::Damaged(damaged) => damaged.fatal,
            NotOpened::Failed(fatal) => fatal,
        }
    }
}

/// The task that gets a replica's new state.
pub(super) struct Repairing(pub Task<Result<String, Fatal>>);

impl Repairing {
    /// Waits for the new state, and returns the names of its sources.
    pub(super) async fn done(self) -> Result<String, Fatal> {
        self.0.await.expect("a panic aborts, and only the task's owner cancels it")
    }
}

/// The replicas that wait, with at most one for each group.
#[derive(Default)]
pub(super) struct Waiting(Mutex<BTreeMap<ReplicaId, Repairing>>);

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub(super) fn of(&self, group: GroupId) -> Option<ReplicaId> {
        self.0.lock().keys().copied().find(|replica| replica.group == group)
    }

    pub(super) fn add(&self, replica: ReplicaId, repairing: Repairing) {
        assert_eq!(self.of(replica.group), None, "invariant: a group has one repair at a time");
        self.0.lock().insert(replica, repairing);
    }

    /// Takes a replica's repair out if it has ended.
    pub(super) fn take_ended(&self, replica: ReplicaId) -> Option<Repairing> {
        let mut all = self.0.lock();
        if all.get(&replica)?.0.is_finished() { all.remove(&replica) } else { None }
    }

    /// Ends the repair of a replica that is going to be deleted.
    pub(super) async fn cancel(&self, replica: ReplicaId) {
        let Some(Repairing(task)) = self.0.lock().remove(&replica) else { return };
        task.abort();
        // Neither its state nor its failure matters any more.
        let _ended = task.await;
    }
}
