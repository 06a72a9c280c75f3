//! Starts and stops the groups of a node, at its start and while it runs.
//!
//! A group that is stopped keeps its files and its place among the members. To its peers it looks
//! like a node that is down, and a start is like that node's restart.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use quorate_state_machine::types::GroupId;
use tokio::sync::Mutex;

use super::{
    Fatal,
    assembly::storage,
    parts::{Parts, keep_first},
    shares,
    unopened::{NotOpened, Waiting},
};
use crate::{
    api::context::Context,
    hand_over,
    log_store::GroupLog,
    member::ReplicaId,
    membership::identity,
    observe::exit::ExitCode,
    raft::{
        compaction::LogSize, log_storage::RaftLog, snapshot_data::DirLease,
        state_machine::GroupState,
    },
    replicas::{FIRST, Replica},
    runtime,
};

/// How long a group that stops tries to hand its leadership over.
const HAND_OVER: Duration = Duration::from_secs(2);

/// How long a start waits for requests to release the previous replica: their default deadline.
const RELEASE: Duration = Duration::from_secs(30);

const POLL: Duration = Duration::from_millis(10);

/// Why a group was not started or stopped.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error("group 0 runs on every node")]
    First,
    #[error("this cluster has no group {0}")]
    Unknown(GroupId),
    #[error("requests still use the previous replica of group {0}; try again")]
    InUse(GroupId),
    #[error(transparent)]
    Storage(#[from] Fatal),
}

impl From<GroupError> for Fatal {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Storage(fatal) => fatal,
            other => Self::new(ExitCode::Software, other.to_string()),
        }
    }
}

/// See the module. One per node.
pub struct Groups<L = GroupLog> {
    pub(super) parts: Parts<L>,
    pub(super) context: Arc<Context>,
    /// The states of the groups that were stopped. Held during each start and stop.
    stopped: Mutex<BTreeMap<ReplicaId, (Weak<GroupState>, Weak<DirLease>)>>,
    pub(super) waiting: Waiting,
}

impl<L: RaftLog + LogSize> Groups<L> {
    /// Takes over the replicas in the context's registry.
    pub(super) fn new(parts: Parts<L>, context: Arc<Context>) -> Self {
        let this = Self { parts, context, stopped: Mutex::default(), waiting: Waiting::default() };
        this.context.replicas.running().iter().for_each(|replica| this.start_proposing(replica));
        this
    }

    /// The groups of which the disk holds neither vote nor entry, and never did. Never one that a split has added: its
    /// history must not be created a second time.
    #[must_use]
    pub fn fresh(&self) -> Vec<GroupId> {
        // The log of a group that has moved away is empty too.
        if self.context.replicas.placement().is_some() {
            return Vec::new();
        }
        let is_fresh = |id: &GroupId| {
            let state = (self.parts.log_of)(*id).state();
            state.vote.is_none() && state.last.is_none() && state.purged.is_none()
        };
        (0..self.parts.settings.me.groups).map(GroupId).filter(is_fresh).collect()
    }

    pub(super) async fn divide_budget(&self) {
        let settings = &self.parts.settings;
        shares::divide(&self.context.replicas, &settings.store, settings.tail_cache_bytes).await;
    }

    pub(super) fn data_dir(&self) -> &std::path::Path {
        &self.parts.settings.data_dir
    }

    pub(super) fn log(&self, id: GroupId) -> L {
        (self.parts.log_of)(id)
    }

    pub(super) async fn was_stopped(&self, replica: ReplicaId) -> bool {
        self.stopped.lock().await.contains_key(&replica)
    }

    /// Forgets a replica that does not run, unless a request still uses its files. Returns whether none does.
    pub(super) async fn forget(&self, replica: ReplicaId) -> bool {
        let mut stopped = self.stopped.lock().await;
        stopped.retain(|id, (state, files)| {
            *id != replica || state.strong_count() + files.strong_count() > 0
        });
        !stopped.contains_key(&replica)
    }

    /// Ends the node, as a core does that stops unexpectedly.
    pub(super) fn fail(&self, fatal: Fatal) {
        keep_first(&self.parts.failed, fatal);
    }

    /// Resolves when the core of a group has stopped unexpectedly.
    pub async fn failed(&self) -> Fatal {
        self.parts.failure().await
    }

    /// Starts a group, unless it runs. A damaged replica waits for its repair instead, and the first call
    /// after that starts it. Not safe to cancel.
    ///
    /// # Errors
    /// See [`GroupError`]. The group stays stopped.
    pub async fn start(&self, replica: ReplicaId) -> Result<(), GroupError> {
        let id = replica.group;
        let (stopped, replicas) = (self.stopped.lock().await, &self.context.replicas);
        if id.0 >= replicas.group_count() {
            return Err(GroupError::Unknown(id));
        } else if replicas.running_one(id).is_some() {
            return Ok(());
        }
        // Opening a state removes unfinished snapshots, which the previous one may still be writing.
        let released = async {
            while stopped.get(&replica).is_some_and(|(state, _)| state.strong_count() > 0) {
                runtime::sleep(POLL).await;
            }
        };
        runtime::timeout(RELEASE, released).await.map_err(|_| GroupError::InUse(id))?;
        let Some(replica) = self.open_unless_damaged(replica).await? else { return Ok(()) };
        self.start_proposing(&replica);
        replicas.insert(replica);
        tracing::info!(group = id.0, "the group was started");
        Ok(())
    }

    async fn open_unless_damaged(&self, replica: ReplicaId) -> Result<Option<Arc<Replica>>, Fatal> {
        let opened = if let Some(repairing) = self.waiting.take_ended(replica) {
            let sources = repairing.done().await?;
            self.parts.open_repaired(replica, &sources).await
        } else if self.waiting.of(replica.group).is_some() {
            return Ok(None);
        } else {
            self.parts.open(replica).await
        };
        match opened {
            Ok(opened) => Ok(Some(opened)),
            Err(NotOpened::Failed(fatal)) => Err(fatal),
            Err(NotOpened::Damaged(damaged)) => {
                self.waiting.add(replica, self.parts.begin_repair(*damaged));
                // Only the damaged state may have known of the latest split.
                let found = runtime::in_place(|| identity::replicas_on_disk(self.data_dir()));
                for on_disk in found.map_err(|e| storage("the data directory", e))? {
                    if self.log(on_disk.group).state().vote.is_some() {
                        self.parts.layout.include(on_disk.group);
                    }
                }
                Ok(None)
            }
        }
    }

    /// Stops a group, if it runs. New requests are refused with no effect; writes that were accepted
    /// may end with an unknown one. Not safe to cancel.
    ///
    /// # Errors
    /// It is group 0, or the disk failed.
    pub async fn stop(&self, id: GroupId) -> Result<(), GroupError> {
        if id == FIRST {
            return Err(GroupError::First);
        }
        let mut stopped = self.stopped.lock().await;
        let Some(replica) = self.context.replicas.remove(id) else { return Ok(()) };
        let (group, Parts { host, freshness, log_of, .. }) = (replica.group(), &self.parts);
        let state = group.state();
        stopped.insert(state.replica(), (Arc::downgrade(state), state.lease()));
        let handed_over = hand_over::before_stop(&self.parts.peer_client, group);
        if runtime::timeout(HAND_OVER, handed_over).await.is_err() {
            tracing::warn!(group = id.0, "no voter took over in time; the others will elect one");
        }
        host.set_group(state.replica(), None);
        host.builds().unfollow(id);
        freshness.remove(id);
        replica.end_tasks().await;
        group.shutdown().await;
        // The next core takes everything in the log for durable. The log is written in order, so
        // that holds once the vote is saved again.
        let log = log_of(id);
        if let Some(vote) = log.state().vote {
            log.save_vote(vote).await.map_err(|e| storage("the Raft log", e))?;
        }
        let store = group.store();
        if let Err(error) = runtime::blocking(move || store.flush()).await {
            // A full disk is one reason to move a replica away.
            tracing::warn!(group = id.0, %error, "the state was not flushed; a start applies the Raft log again");
        }
        tracing::info!(group = id.0, "the group was stopped");
        Ok(())
    }
}
