//! One Raft group of this node, without openraft's types: only `raft` and `peer` use those. This
//! file has the calls to the group's core. `standing` reads the core's metrics, `changes`
//! watches for new leaders and members, `timers` controls heartbeats and elections, and
//! `succession` replaces a leader whose process is gone.

mod changes;
mod elections;
mod placed;
mod standing;
mod succession;
mod timers;

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    ConfigError, Raft, ReadPolicy,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, Fatal, ForwardToLeader, LinearizableReadError, RaftError},
    raft::linearizable_read::LinearizerOption,
};
use parking_lot::Mutex;
use quorate_state_machine::{
    outcome::Outcome,
    store::ReadView,
    types::{GroupId, LogIndex, LogPoint, Term},
    view::ViewError,
};
use tokio::sync::watch;

pub use self::standing::{GroupVitals, Leader, Role, Standing};
use super::{
    log_storage::term_of,
    state_machine::{GroupState, OpenState, StateMachine},
    suspicion::Suspicion,
    types::{Completion, EntryData, TypeConfig},
};
use crate::{
    member::{Listed, NodeId},
    raft::tail_cache::TailCache,
};

/// openraft's handle, for `peer/` only.
pub type RaftHandle = Raft<TypeConfig, StateMachine>;

/// Why a proposed entry got no outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteFailure {
    /// Refused before it was appended: no effect.
    NotLeader(Option<Leader>),
    /// Appended here, but this node lost its leadership before the entry was committed. It may
    /// still take effect.
    Discarded(Option<Leader>),
    /// The group's core stopped. The entry may still take effect.
    Stopped(String),
}

/// Why there is no read index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadIndexFailure {
    /// Not the leader.
    NotLeader(Option<Leader>),
    /// No quorum confirmed the leadership in time.
    NoQuorum,
    /// The group's core stopped.
    Stopped(String),
}

/// Why a group's core stopped unexpectedly.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// The log, the state or a snapshot could not be written or read, because the disk is full,
    /// failing or damaged.
    #[error("{0}")]
    Storage(String),
    /// Anything else, which is a bug.
    #[error("{0}")]
    Other(String),
}

impl From<&Fatal<TypeConfig>> for Stopped {
    fn from(fatal: &Fatal<TypeConfig>) -> Self {
        match fatal {
            Fatal::StorageError(_) => Self::Storage(fatal.to_string()),
            Fatal::Panicked | Fatal::Stopped => Self::Other(fatal.to_string()),
        }
    }
}

impl From<&RaftError<TypeConfig, ConfigError>> for Stopped {
    fn from(at_start: &RaftError<TypeConfig, ConfigError>) -> Self {
        match at_start {
            RaftError::Fatal(fatal) => fatal.into(),
            RaftError::APIError(setting) => Self::Other(setting.to_string()),
        }
    }
}

/// One group on this node.
#[derive(Clone)]
pub struct Group {
    pub id: GroupId,
    raft: RaftHandle,
    state: Arc<GroupState>,
    leader_lease: Duration,
    /// The vote, the role, the leader and the members. Closes with the core.
    changes: watch::Receiver<changes::Metrics>,
    restraints: Arc<Mutex<timers::Restraints>>,
    suspicion: Arc<Suspicion>,
}

impl Group {
    /// A group with a running core and its state. `leader_lease` is the upper election timeout.
    /// Starts a task, so it is to be called on the group's thread.
    #[must_use]
    pub fn new(
        id: GroupId,
        raft: RaftHandle,
        state: Arc<GroupState>,
        leader_lease: Duration,
    ) -> Self {
        let changes = changes::follow(&raft);
        Self {
            id,
            raft,
            state,
            leader_lease,
            changes,
            restraints: Arc::default(),
            suspicion: Arc::new(Suspicion::new(leader_lease)),
        }
    }

    /// To be called at each check of the disk. A stalled replica that does not lead sends its
    /// callers elsewhere.
    pub fn set_stalled(&self, is_stalled: bool) {
        let stall = &self.state.stall;
        stall.set_stalled(is_stalled);
        let is_sidelined = is_stalled && self.role() != Role::Leader;
        stall.set_sidelined(is_sidelined);
        if is_sidelined {
            stall.abandon_proposals(self.leader().as_ref());
        }
    }

    /// The same core, with the state of the group `id` instead of its own.
    #[must_use]
    pub fn showing(&self, id: GroupId, state: Arc<GroupState>) -> Self {
        Self { id, state, ..self.clone() }
    }

    /// The upper election timeout.
    #[must_use]
    pub fn leader_lease(&self) -> Duration {
        self.leader_lease
    }

    /// What this replica knows about a leader that may be gone.
    #[must_use]
    pub fn suspicion(&self) -> &Arc<Suspicion> {
        &self.suspicion
    }

    /// openraft's handle, for `peer/` and `raft/`.
    #[must_use]
    pub fn raft(&self) -> &RaftHandle {
        &self.raft
    }

    /// The applied state, for reading.
    #[must_use]
    pub fn store(&self) -> Arc<OpenState> {
        self.state.store()
    }

    /// A view of the applied state. Later writes don't change it.
    ///
    /// # Errors
    /// The local storage failed, or is damaged.
    pub fn view(&self) -> Result<ReadView, ViewError> {
        Ok(self.state.store().view()?)
    }

    /// The group's state.
    #[must_use]
    pub fn state(&self) -> &Arc<GroupState> {
        &self.state
    }

    /// Passes an entry to the core. The task that applies it calls `done` once. If the core stops
    /// first, `done` is dropped, and the effect is unknown.
    ///
    /// # Errors
    /// The core has stopped, and did not accept the entry.
    pub async fn propose(
        &self,
        entry: Bytes,
        done: impl FnOnce(Result<Vec<Outcome>, WriteFailure>) + Send + 'static,
    ) -> Result<(), WriteFailure> {
        if self.state.stall.is_sidelined() {
            done(Err(WriteFailure::NotLeader(self.leader())));
            return Ok(());
        }
        let proposal = self.state.stall.track(Box::new(done));
        let done = move |answer| proposal.answer(answer);
        let this = self.clone();
        let completion =
            Completion::new(move |result: openraft::raft::ClientWriteResult<TypeConfig>| {
                match result {
                    Ok(response) => done(Ok(response.data.outcomes)),
                    Err(ClientWriteError::ForwardToLeader(f)) => {
                        done(Err(WriteFailure::NotLeader(this.forwarded(f))));
                    }
                    Err(ClientWriteError::LogEntryDiscarded(f)) => {
                        done(Err(WriteFailure::Discarded(this.forwarded(f))));
                    }
                    Err(other) => done(Err(WriteFailure::Stopped(other.to_string()))),
                }
            });
        self.raft
            .client_write_ff(EntryData(entry), Some(completion))
            .await
            .map_err(|fatal| WriteFailure::Stopped(fatal.to_string()))
    }

    /// A read index: everything acknowledged before this call is at or below it. A quorum has to
    /// confirm the leadership by answering a message sent after this call (Raft dissertation, 6.4).
    /// Neither the core's own role nor a lease is enough.
    pub async fn read_index(&self, timeout: Duration) -> Result<LogPoint, ReadIndexFailure> {
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
        let asked = pin!(self.raft.get_read_linearizer(option));
        let answer = self.state.stall.unless_sidelined(asked).await;
        match answer.ok_or_else(|| ReadIndexFailure::NotLeader(self.leader()))? {
            Ok(linearizer) => {
                let id = *linearizer.read_log_id().log_id();
                Ok(LogPoint { term: Term(term_of(&id)), index: LogIndex(id.index()) })
            }
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(f))) => {
                Err(ReadIndexFailure::NotLeader(self.forwarded(f)))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ReadIndexFailure::NoQuorum)
            }
            Err(RaftError::Fatal(fatal)) => Err(ReadIndexFailure::Stopped(fatal.to_string())),
        }
    }

    /// Waits until everything up to `index` is applied here. Returns `false` if the state is
    /// dropped first.
    pub async fn wait_applied(&self, index: LogIndex) -> bool {
        let mut applied = self.state.watch_applied();
        applied.wait_for(|point| point.index >= index).await.is_ok()
    }

    /// Recently applied batches.
    #[must_use]
    pub fn recent(&self) -> &TailCache {
        self.state.recent()
    }

    /// Follows the applied point.
    #[must_use]
    pub fn watch_applied(&self) -> watch::Receiver<LogPoint> {
        self.state.watch_applied()
    }

    fn forwarded(&self, forward: ForwardToLeader<TypeConfig>) -> Option<Leader> {
        let id = forward.leader_id?;
        // A leader without a valid lease names itself, which doesn't help the caller.
        if id == *self.raft.node_id() {
            return None;
        }
        let client_address = forward.leader_node.map(|n| n.address.client).unwrap_or_default();
        Some(Leader { id, client_address, term: self.term() })
    }

    /// The id of this node.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        *self.raft.node_id()
    }

    /// Asks the core to transfer its leadership to `to`. Has no effect if this node doesn't lead.
    /// Checks nothing about `to`, which is the job of `crate::hand_over`.
    ///
    /// # Errors
    /// The core has stopped.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), String> {
        self.state.break_evidence();
        self.raft.trigger().transfer_leader(to).await.map_err(|fatal| fatal.to_string())
    }

    /// Builds a snapshot in the background.
    ///
    /// # Errors
    /// The core has stopped.
    pub async fn trigger_snapshot(&self) -> Result<(), String> {
        self.raft.trigger().snapshot().await.map_err(|fatal| fatal.to_string())
    }

    /// Purges the Raft log up to and including `upto`, but not past the newest snapshot.
    ///
    /// # Errors
    /// The core has stopped.
    pub async fn purge(&self, upto: LogIndex) -> Result<(), String> {
        self.raft.trigger().purge_log(upto.0).await.map_err(|fatal| fatal.to_string())
    }

    /// Makes `members` the first membership, if there is none. Each bootstrap node may call this
    /// with the same members.
    ///
    /// # Errors
    /// The members do not include this node, or the core has stopped.
    pub async fn initialize<M: Into<Listed>>(
        &self,
        members: BTreeMap<NodeId, M>,
    ) -> Result<(), String> {
        let members: BTreeMap<NodeId, Listed> =
            members.into_iter().map(|(id, member)| (id, member.into())).collect();
        match self.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(other) => Err(other.to_string()),
        }
    }

    /// Whether this replica has a vote or log entries.
    ///
    /// # Errors
    /// The core has stopped.
    pub async fn is_initialized(&self) -> Result<bool, String> {
        self.raft.is_initialized().await.map_err(|fatal| fatal.to_string())
    }

    /// Waits until the core stops unexpectedly, and returns why.
    pub async fn stopped(&self) -> Stopped {
        // This channel closes with the core, and seldom changes. The one with the reason changes several
        // times per entry.
        let mut changes = self.changes.clone();
        while changes.changed().await.is_ok() {}
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => fatal.into(),
            Ok(()) => (&Fatal::Panicked).into(),
        }
    }

    /// Stops the core.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.try_shutdown().await {
            tracing::error!(group = self.id.0, %error, "the core did not stop cleanly");
        }
        self.state.stopped.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use openraft::{StorageError, type_config::TypeConfigExt};

    use super::*;

    #[test]
    fn a_core_that_stops_because_of_its_storage_reports_that() {
        let full = TypeConfig::err_from_error(&io::Error::from_raw_os_error(libc::ENOSPC));
        let stopped = Stopped::from(&Fatal::StorageError(StorageError::write_logs(full)));
        assert!(matches!(&stopped, Stopped::Storage(why) if why.contains("No space left")));
        assert!(matches!(Stopped::from(&Fatal::Panicked), Stopped::Other(_)));
    }
}
