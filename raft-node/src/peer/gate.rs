//! Stands between a leader's messages and a group. It records contact with the leader, and holds
//! entries back while the disk is full. Heartbeats, votes and reads pass, so the leader keeps its role.

use std::sync::Arc;

use async_trait::async_trait;
use futures::{StreamExt, stream::BoxStream};

use super::{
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
        types::alias::{SnapshotMeta, Vote},
    },
};

pub struct Gated<H> {
    inner: H,
    reserve: Arc<Reserve>,
    contact: Contact,
}

impl<H> Gated<H> {
    #[must_use]
    pub fn new(inner: H, reserve: Arc<Reserve>, contact: Contact) -> Self {
        Self { inner, reserve, contact }
    }
}

#[async_trait]
impl<H: PeerHandler> PeerHandler for Gated<H> {
    fn append_stream(
        &self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, Result<AppendResult, HandlerError>> {
        let reserve = self.reserve.clone();
        let held = requests.then(move |request| {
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
