//! Stands between a leader's messages and a group. It records contact with the leader, and holds
//! entries back while the disk is full. Heartbeats, votes and reads pass, so the leader keeps its role.
//! It refuses entries and snapshots for a replica that has long been unable to apply them.
//! It also decides when a commit index is passed on ([`ApplyBatching`]).
//! While the disk hangs, it notes who leads, and refuses hand-overs.
//! Once the leader was suspected, [`Suspicion`] has the last word on pre-votes.
//! No entry, heartbeat or vote passes without the consent of the [`RestoreGuard`].

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt, stream::BoxStream};
use openraft::EntryPayload;
use quorate_state_machine::types::Term;

use super::{
    apply_batching::ApplyBatching,
    builds::Builds,
    contact::Contact,
    handler::{HandlerError, PeerHandler, ReadIndex, ReadRefusal, SnapshotVerdict},
    restores::RestoreGuard,
    wire::{
        AppendRequest, AppendResult, TransferRequest, TransferResponse, VoteRequest, VoteResponse,
    },
};
use crate::{
    disk::{health::Disks, reserve::Reserve},
    member::NodeId,
    raft::{
        snapshot_data::SnapshotDir,
        stall::{Caller, Stall},
        state_machine::GroupState,
        suspicion::{PreVote, Suspicion},
        types::alias::{SnapshotMeta, Vote},
    },
    runtime,
};

/// How long a call waits for the core of a stalled node. Waiting calls would fill the control lane.
const STALLED_WAIT: Duration = Duration::from_millis(500);

pub struct Gated<H> {
    inner: H,
    /// Weak, because a peer's session must not keep a stopped group's store open.
    state: Weak<GroupState>,
    reserve: Arc<Reserve>,
    contact: Contact,
    me: NodeId,
    disks: Arc<Disks>,
    stall: Arc<Stall>,
    suspicion: Arc<Suspicion>,
    restores: RestoreGuard,
}

impl<H> Gated<H> {
    #[must_use]
    pub fn new(
        inner: H,
        state: &Arc<GroupState>,
        reserve: Arc<Reserve>,
        contact: Contact,
        me: NodeId,
        builds: &Builds,
        suspicion: Arc<Suspicion>,
    ) -> Self {
        Self {
            inner,
            state: Arc::downgrade(state),
            reserve,
            contact,
            me,
            disks: builds.disks.clone(),
            restores: RestoreGuard { known: builds.restores.clone(), replica: state.replica() },
            stall: state.stall.clone(),
            suspicion,
        }
    }

    async fn bounded<T>(
        &self,
        call: impl Future<Output = Result<T, HandlerError>>,
    ) -> Result<T, HandlerError> {
        self.restores.admit().await?;
        if !self.stall.is_stalled() {
            return call.await;
        }
        let answer = runtime::timeout(STALLED_WAIT, call).await;
        answer.map_err(|_| HandlerError("its disk is stalled".to_owned()))?
    }
}

fn refuses_entries(state: &Weak<GroupState>) -> bool {
    state.upgrade().is_some_and(|state| state.damage.refuses_entries.load(Ordering::Acquire))
}

fn payload_bytes(request: &AppendRequest) -> u64 {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(data) => data.0.len() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    sizes.sum()
}

#[async_trait]
impl<H: PeerHandler> PeerHandler for Gated<H> {
    fn append_stream(
        &self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, Result<AppendResult, HandlerError>> {
        let reserve = self.reserve.clone();
        let (state, mut batching) = (self.state.clone(), ApplyBatching::default());
        let suspicion = self.suspicion.clone();
        let restores = self.restores.clone();
        let own_state = self.state.clone();
        // Holding these back would fill the lane that all groups share.
        let requests = requests.take_while(move |request| {
            let restores = restores.clone();
            let is_refused = !request.entries.is_empty() && refuses_entries(&own_state);
            async move { !is_refused && restores.admit().await.is_ok() }
        });
        let held = requests.then(move |mut request| {
            let term = Term(request.vote.leader_id.term);
            suspicion.heard_entries(term);
            let after_death = suspicion.is_gone(term).then(|| suspicion.clone());
            let has_readers = state.upgrade().is_some_and(|state| state.has_waiting_readers());
            batching.filter(&mut request, has_readers, runtime::now());
            let reserve = reserve.clone();
            async move {
                // A log that grew between a pre-vote and the vote would make the election fail.
                if let Some(suspicion) = after_death {
                    Box::pin(suspicion.hold()).await;
                }
                if !request.entries.is_empty() {
                    reserve.space_for_entries(payload_bytes(&request)).await;
                }
                request
            }
        });
        let contact = self.contact.clone();
        let note = move |result: &Result<AppendResult, HandlerError>| {
            if matches!(result, Ok(Ok(_))) {
                contact.note();
            }
        };
        self.inner.append_stream(held.boxed()).inspect(note).boxed()
    }

    async fn heartbeat(&self, request: AppendRequest) -> Result<AppendResult, HandlerError> {
        self.suspicion.heard_heartbeat(Term(request.vote.leader_id.term));
        if self.stall.is_stalled() {
            let leader = request.vote.leader_id;
            self.stall.called_by(Caller { term: Term(leader.term), node: leader.voted_for });
            self.contact.note();
        }
        let result = self.bounded(self.inner.heartbeat(request)).await?;
        if result.is_ok() {
            self.contact.note();
        }
        Ok(result)
    }

    async fn vote(&self, request: VoteRequest) -> Result<VoteResponse, HandlerError> {
        self.bounded(self.inner.vote(request)).await
    }

    async fn pre_vote(&self, request: VoteRequest) -> Result<VoteResponse, HandlerError> {
        let candidate = request.vote.leader_id.voted_for;
        let last_log_id = request.last_log_id;
        self.suspicion.wait_for_finding().await;
        // A pre-vote changes nothing in the core, so its grant can be withheld.
        let mut response = self.bounded(self.inner.pre_vote(request)).await?;
        let pre_vote = PreVote {
            candidate,
            has_longer_log: last_log_id > response.last_log_id,
            term: Term(response.vote.leader_id.term),
        };
        response.vote_granted = response.vote_granted && self.suspicion.grants(pre_vote);
        Ok(response)
    }

    async fn transfer_leader(
        &self,
        request: TransferRequest,
    ) -> Result<TransferResponse, HandlerError> {
        if *request.to_node_id() == self.me && !self.disks.own().accepts_hand_over() {
            return Err(HandlerError("its disk was stalled within the last minute".to_owned()));
        }
        self.bounded(self.inner.transfer_leader(request)).await
    }

    async fn read_index(&self) -> Result<Result<ReadIndex, ReadRefusal>, HandlerError> {
        self.bounded(self.inner.read_index()).await
    }

    async fn check_snapshot(
        &self,
        vote: Vote,
        meta: &SnapshotMeta,
    ) -> Result<SnapshotVerdict, HandlerError> {
        // Its install would wait for apply, with its files on the disk.
        if refuses_entries(&self.state) {
            return Err(HandlerError("its replica waits for a repair".to_owned()));
        }
        self.inner.check_snapshot(vote, meta).await
    }

    async fn install_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        snapshot: SnapshotDir,
    ) -> Result<Vote, HandlerError> {
        self.inner.install_snapshot(vote, meta, snapshot).await
    }
}
