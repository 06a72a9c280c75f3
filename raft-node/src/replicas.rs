//! The registry of the groups that run on this node. `node::groups` starts and stops them.
//!
//! Group 0 runs on every node, because it holds the members and the principals. Any other group may
//! be absent. A request may keep a [`Replica`] while it lasts; a task of the node looks it up each
//! time, because a group's state stays open until its last handle is dropped.
//!
//! A replica that is being moved here is hidden until it has arrived. Only [`Replicas::running`] shows it.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use futures::future::{Either, select};
use parking_lot::{Mutex, RwLock};
use quorate_proto::{admin::v1::PlacementMap, route::Layout};
use quorate_state_machine::types::{GroupId, Term};
use tokio_util::sync::CancellationToken;

use crate::{
    layout::KnownLayout,
    peer::{builds::Builds, contact::Contact},
    raft::group::{Group, Leader, Role},
    read::reader::Reader,
    runtime::{self, Task},
    write::{proposer::Proposer, stamps::Stamps},
};

/// The group that runs on every node.
pub const FIRST: GroupId = GroupId(0);

/// The group does not run on this node. The second field is the node to ask instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has no replica of group {0}")]
pub struct NoReplica(pub GroupId, pub Option<Leader>);

/// One group on this node, with its tasks.
pub struct Replica {
    pub proposer: Proposer,
    /// The time of its next entry.
    pub stamps: Arc<Stamps>,
    pub reader: Reader,
    /// When its leader was last heard.
    pub contact: Contact,
    /// Every member shows everything up to this log index, also right after a crash (`api::append::copies`).
    pub durable_applied_index: AtomicU64,
    /// The tasks of the proposer and the reader are not listed: they end with their handles.
    tasks: Mutex<Vec<Task<()>>>,
    /// Cancelled when it leaves the registry.
    removed: CancellationToken,
    arrived: AtomicBool,
}

impl Replica {
    #[must_use]
    pub fn new(proposer: Proposer, stamps: Arc<Stamps>, reader: Reader, contact: Contact) -> Self {
        let (durable_applied_index, tasks, removed, arrived) = Default::default();
        Self { proposer, stamps, reader, contact, durable_applied_index, tasks, removed, arrived }
    }

    #[must_use]
    pub fn group(&self) -> &Group {
        self.reader.group()
    }

    fn has_arrived(&self) -> bool {
        if !self.arrived.load(Ordering::Acquire) && self.group().has_arrived() {
            self.arrived.store(true, Ordering::Release);
        }
        self.arrived.load(Ordering::Acquire)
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
        runtime::join_all(tasks).await;
    }

    /// For requests that last, such as tails.
    ///
    /// # Errors
    /// The replica has left the registry.
    pub fn check_present(&self) -> Result<(), NoReplica> {
        match self.removed.is_cancelled() {
            true => Err(NoReplica(self.group().id, None)),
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
            Either::Right(_) => Err(NoReplica(self.group().id, None)),
        }
    }
}

/// See the module. One per node.
pub struct Replicas {
    pub(crate) known: Arc<KnownLayout>,
    builds: Arc<Builds>,
    /// Outside the lock, because every request reads its table of principals.
    first: Arc<Replica>,
    others: RwLock<BTreeMap<GroupId, Arc<Replica>>>,
}

impl Replicas {
    /// A registry with only group 0.
    #[must_use]
    pub fn new(known: Arc<KnownLayout>, builds: Arc<Builds>, first: Arc<Replica>) -> Self {
        assert_eq!(first.group().id, FIRST, "invariant: every node has group 0");
        Self { known, builds, first, others: RwLock::default() }
    }

    /// The number of groups in the cluster, whether they run here or not.
    #[must_use]
    pub fn group_count(&self) -> u32 {
        self.layout().groups()
    }

    /// Which group each log belongs to. A split that this node has not applied yet is missing.
    #[must_use]
    pub fn layout(&self) -> Layout {
        self.known.get()
    }

    /// The groups of the cluster, whether they run here or not.
    pub fn ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        (0..self.group_count()).map(GroupId)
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
            _ => {
                let running = self.others.read().get(&id).cloned();
                running.filter(|replica| replica.has_arrived()).ok_or_else(|| self.absent(id))
            }
        }
    }

    /// The refusal of a request for a group that this node does not serve.
    #[must_use]
    pub fn absent(&self, id: GroupId) -> NoReplica {
        NoReplica(id, self.holders(id).into_iter().next())
    }

    /// The placement map, as this node has applied it; `None` without placement.
    #[must_use]
    pub fn placement(&self) -> Option<Arc<PlacementMap>> {
        // Every read asks, and most clusters need no lock for the answer.
        (self.layout().heir() > 0).then(|| self.first.group().state().placement()).flatten()
    }

    /// Whether placement has left the reads of this group to other nodes. That includes a replica that is being moved
    /// away, because it won't notice when its leader stops waiting for it.
    #[must_use]
    pub fn is_read_elsewhere(&self, id: GroupId) -> bool {
        let Some(map) = self.placement() else { return false };
        let Some(replica) = self.running_one(id).filter(|replica| replica.has_arrived()) else {
            return true;
        };
        let (group, me) = (replica.group(), replica.group().node_id());
        map.group(id.0).is_some_and(|placed| {
            placed.generation_on(me) != Some(group.state().replica().generation)
                || placed.is_leaving(me) && group.role() != Role::Leader
        })
    }

    /// With placement: the other nodes that have a group. Its latest known leader is first; the others have term 0.
    #[must_use]
    pub fn holders(&self, id: GroupId) -> Vec<Leader> {
        let Some(map) = self.placement() else { return Vec::new() };
        let mut members = self.first.group().members().nodes;
        members.remove(&self.first.group().node_id());
        // A new group is where its parent is.
        let placed = map.group(id.0).or_else(|| map.group(self.known.parent_of(id)?.0.0));
        let is_placed = |(_, node): &(Term, _)| {
            placed.is_none_or(|placed| placed.generation_on(*node).is_some())
        };
        let replicas = placed
            .iter()
            .flat_map(|placed| &placed.replicas)
            .map(|replica| (Term(0), replica.node_id));
        let all = self.builds.leaders.of(id).filter(is_placed).into_iter().chain(replicas);
        all.filter_map(|(term, id)| {
            Some(Leader { id, term, client_address: members.remove(&id)?.address.client })
        })
        .collect()
    }

    /// The groups that this node has to serve, whether they run or not.
    #[must_use]
    pub fn expected(&self) -> Vec<GroupId> {
        let Some(map) = self.placement() else { return self.ids().collect() };
        let me = self.first.group().node_id();
        let own = map
            .groups
            .iter()
            .filter(|group| group.replica_on(me).is_some() && !group.is_leaving(me));
        std::iter::once(FIRST).chain(own.map(|group| GroupId(group.group))).collect()
    }

    /// The local replica of a group, even if it has not arrived.
    #[must_use]
    pub fn running_one(&self, id: GroupId) -> Option<Arc<Replica>> {
        if id == FIRST { Some(self.first.clone()) } else { self.others.read().get(&id).cloned() }
    }

    /// The replicas on this node, in the order of their groups.
    #[must_use]
    pub fn local(&self) -> Vec<Arc<Replica>> {
        self.running().into_iter().filter(|replica| replica.has_arrived()).collect()
    }

    /// The same, including those that have not arrived.
    #[must_use]
    pub fn running(&self) -> Vec<Arc<Replica>> {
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
        assert!(
            id.0 < self.group_count(),
            "invariant: a replica is of one of the cluster's groups"
        );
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
