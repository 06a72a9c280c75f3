//! The registry of the groups that run on this node. `node::groups` starts and stops them.
//!
//! Group 0 runs on every node, because it holds the members and the principals. Any other group may
//! be absent. A request may keep a [`Replica`] while it lasts; a task of the node looks it up each
//! time, because a group's state stays open until its last handle is dropped.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::AtomicU64},
};

use futures::future::{Either, select};
use parking_lot::{Mutex, RwLock};
use quorate_state_machine::types::GroupId;
use tokio_util::sync::CancellationToken;

use crate::{
    peer::contact::Contact, raft::group::Group, read::reader::Reader, runtime::Task,
    write::proposer::Proposer,
};

/// The group that runs on every node.
pub const FIRST: GroupId = GroupId(0);

/// The group does not run on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has no replica of group {0}")]
pub struct NoReplica(pub GroupId);

/// One group on this node, with its tasks.
pub struct Replica {
    pub proposer: Proposer,
    pub reader: Reader,
    /// When its leader was last heard.
    pub contact: Contact,
    /// Every member shows everything up to this log index, also right after a crash (`api::copies`).
    pub durable_applied_index: AtomicU64,
    /// The tasks of the proposer and the reader are not listed: they end with their handles.
    tasks: Mutex<Vec<Task<()>>>,
    /// Cancelled when it leaves the registry.
    removed: CancellationToken,
}

impl Replica {
    #[must_use]
    pub fn new(proposer: Proposer, reader: Reader, contact: Contact) -> Self {
        let (durable_applied_index, tasks, removed) = Default::default();
        Self { proposer, reader, contact, durable_applied_index, tasks, removed }
    }

    #[must_use]
    pub fn group(&self) -> &Group {
        self.reader.group()
    }

    /// Keeps these tasks until [`Self::end_tasks`].
    pub fn own(&self, tasks: impl IntoIterator<Item = Task<()>>) {
        self.tasks.lock().extend(tasks);
    }

    /// Aborts the replica's tasks, and waits until they have ended.
    pub async fn end_tasks(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(Task::abort);
        // The only error is the cancellation: a panic aborts the process.
        futures::future::join_all(tasks).await;
    }

    /// For requests that last, such as tails.
    ///
    /// # Errors
    /// The replica has left the registry.
    pub fn check_present(&self) -> Result<(), NoReplica> {
        match self.removed.is_cancelled() {
            true => Err(NoReplica(self.group().id)),
            false => Ok(()),
        }
    }

    /// Waits for `work`. Costs nothing if that is ready at once.
    ///
    /// # Errors
    /// The replica left the registry first.
    pub async fn while_present<T>(&self, work: impl Future<Output = T>) -> Result<T, NoReplica> {
        let removed = async { self.removed.cancelled().await };
        match select(pin!(work), pin!(removed)).await {
            Either::Left((done, _)) => Ok(done),
            Either::Right(_) => Err(NoReplica(self.group().id)),
        }
    }
}

/// See the module. One per node.
pub struct Replicas {
    group_count: u32,
    /// Outside the lock, because every request reads its table of principals.
    first: Arc<Replica>,
    others: RwLock<BTreeMap<GroupId, Arc<Replica>>>,
}

impl Replicas {
    /// A registry with only group 0, in a cluster of `group_count` groups.
    #[must_use]
    pub fn new(group_count: u32, first: Arc<Replica>) -> Self {
        assert_eq!(first.group().id, FIRST, "invariant: every node has group 0");
        Self { group_count, first, others: RwLock::default() }
    }

    /// The number of groups in the cluster, whether they run here or not.
    #[must_use]
    pub fn group_count(&self) -> u32 {
        self.group_count
    }

    /// The groups of the cluster, whether they run here or not.
    pub fn ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        (0..self.group_count).map(GroupId)
    }

    /// The replica of group 0.
    #[must_use]
    pub fn first(&self) -> &Replica {
        &self.first
    }

    /// The local replica of a group.
    ///
    /// # Errors
    /// There is none.
    pub fn get(&self, id: GroupId) -> Result<Arc<Replica>, NoReplica> {
        match id {
            FIRST => Ok(self.first.clone()),
            _ => self.others.read().get(&id).cloned().ok_or(NoReplica(id)),
        }
    }

    /// The replicas on this node, in the order of their groups.
    #[must_use]
    pub fn local(&self) -> Vec<Arc<Replica>> {
        std::iter::once(&self.first).chain(self.others.read().values()).cloned().collect()
    }

    /// The groups of [`Self::local`].
    #[must_use]
    pub fn local_groups(&self) -> Vec<Group> {
        self.local().iter().map(|replica| replica.group().clone()).collect()
    }

    /// Every group of the cluster, in order, for a conclusion that a part of them can't support.
    ///
    /// # Errors
    /// One of them does not run here.
    pub fn all_groups(&self) -> Result<Vec<Group>, NoReplica> {
        self.ids().map(|id| Ok(self.get(id)?.group().clone())).collect()
    }

    pub(crate) fn insert(&self, replica: Arc<Replica>) {
        let id = replica.group().id;
        assert!(id.0 < self.group_count, "invariant: a replica is of one of the cluster's groups");
        let is_new = id != FIRST && self.others.write().insert(id, replica).is_none();
        assert!(is_new, "invariant: a node has at most one replica of a group");
    }

    /// Takes a replica out, and ends the requests that wait for it. Never that of group 0.
    pub(crate) fn remove(&self, id: GroupId) -> Option<Arc<Replica>> {
        let replica = self.others.write().remove(&id)?;
        replica.removed.cancel();
        Some(replica)
    }
}
