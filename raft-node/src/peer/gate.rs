//! Stands between a leader's messages and a group. It records contact with the leader, and holds
//! entries back while the disk is full. Heartbeats, votes and reads pass, so the leader keeps its role.
//! It also decides when a commit index is passed on ([`ApplyBatching`]).

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::{StreamExt, stream::BoxStream};

use super::{
    apply_batching::ApplyBatching,
    contact::Contact,
    handler::{HandlerError, PeerHandler, ReadIndex, ReadRefusal, SnapshotVerdict},
    wire::{
        AppendRequest, AppendResult, TransferRequest, TransferResponse, VoteRequest, VoteResponse,
    },
};
use crate::{
    disk::reserve::Reserve,
    raft::{
        snapshot_data::SnapshotDir,
        state_machine::GroupState,
        types::alias::{SnapshotMeta, Vote},
    },
    runtime,
};

pub struct Gated<H> {
    inner: H,
    /// Weak, because a peer's session must not keep a stopped group's store open.
    state: Weak<GroupState>,
    reserve: Arc<Reserve>,
    contact: Contact,
}

impl<H> Gated<H> {
    #[must_use]
    pub fn new(inner: H, state: &Arc<GroupState>, reserve: Arc<Reserve>, contact: Contact) -> Self {
        Self { inner, state: Arc::downgrade(state), reserve, contact }
    }
}

#[async_trait]
impl<H: PeerHandler> PeerHandler for Gated<H> {
    fn append_stream(
        &self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, Result<AppendResult, HandlerError>> {
        let reserve = self.reserve.clone();
        let (state, mut batching) = (self.state.clone(), ApplyBatching::default());
        let held = requests.then(move |mut request| {
            let has_readers = state.upgrade().is_some_and(|state| state.has_waiting_readers());
            batching.filter(&mut request, has_readers, runtime::now());
            let reserve = reserve.clone();
            async move {
                if !request.entries.is_empty() {
                    reserve.space_for_entries().await;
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
        let result = self.inner.heartbeat(request).await?;
        if result.is_ok() {
            self.contact.note();
        }
        Ok(result)
    }

    async fn vote(&self, request: VoteRequest) -> Result<VoteResponse, HandlerError> {
        self.inner.vote(request).await
    }

    async fn pre_vote(&self, request: VoteRequest) -> Result<VoteResponse, HandlerError> {
        self.inner.pre_vote(request).await
    }

    async fn transfer_leader(
        &self,
        request: TransferRequest,
    ) -> Result<TransferResponse, HandlerError> {
        self.inner.transfer_leader(request).await
    }

    async fn read_index(&self) -> Result<Result<ReadIndex, ReadRefusal>, HandlerError> {
        self.inner.read_index().await
    }

    async fn check_snapshot(
        &self,
        vote: Vote,
        meta: &SnapshotMeta,
    ) -> Result<SnapshotVerdict, HandlerError> {
        self.reserve.space_for_entries().await;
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
