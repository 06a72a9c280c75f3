//! What peers ask of a group. [`super::raft_handler`] answers with openraft; wrappers watch it or
//! plant faults.

use async_trait::async_trait;
use futures::stream::BoxStream;

use super::wire::{
    AppendRequest, AppendResult, TransferRequest, TransferResponse, VoteRequest, VoteResponse,
};
use crate::{
    member::NodeId,
    raft::{
        snapshot_data::SnapshotDir,
        types::alias::{SnapshotMeta, Vote},
    },
};

/// A request could not be answered: the group's core has stopped, for this reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the group has stopped: {0}")]
pub struct HandlerError(pub String);

/// What to do with a snapshot that a leader offers, decided before any of it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotVerdict {
    /// It is needed.
    Transfer,
    /// It is not needed: this replica has committed all of it, or follows a later leader. Answer
    /// with this vote.
    Answer(Vote),
    /// No correct leader could have sent it.
    Refuse(String),
}

/// A confirmed read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadIndex {
    /// The leader's term.
    pub term: u64,
    /// Everything acknowledged before the request was sent is at or below this log index.
    pub read_index: u64,
}

/// Why there is no read index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadRefusal {
    /// A human-readable reason.
    pub message: String,
    /// The node to ask instead.
    pub leader: Option<NodeId>,
}

/// One group of this node, as its peers reach it.
#[async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// Takes a stream of AppendEntries and yields one result each, in order, when it is durable.
    /// Ends after the first result that is not a success.
    fn append_stream(
        &self,
        requests: BoxStream<'static, AppendRequest>,
    ) -> BoxStream<'static, Result<AppendResult, HandlerError>>;

    /// A heartbeat, or a single AppendEntries.
    async fn heartbeat(&self, request: AppendRequest) -> Result<AppendResult, HandlerError>;

    /// A candidate asks for a vote.
    async fn vote(&self, request: VoteRequest) -> Result<VoteResponse, HandlerError>;

    /// A candidate asks whether it would get a vote.
    async fn pre_vote(&self, request: VoteRequest) -> Result<VoteResponse, HandlerError>;

    /// The leader asks this node to take over.
    async fn transfer_leader(
        &self,
        request: TransferRequest,
    ) -> Result<TransferResponse, HandlerError>;

    /// A follower asks for a read index that a quorum confirms after the request has arrived.
    async fn read_index(&self) -> Result<Result<ReadIndex, ReadRefusal>, HandlerError>;

    /// Decides about an offered snapshot. `meta` is consistent in itself and with `vote`.
    async fn check_snapshot(
        &self,
        vote: Vote,
        meta: &SnapshotMeta,
    ) -> Result<SnapshotVerdict, HandlerError>;

    /// Installs a complete snapshot, and returns this replica's vote. May rename or link the files;
    /// those that are left are removed afterwards.
    async fn install_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        snapshot: SnapshotDir,
    ) -> Result<Vote, HandlerError>;
}
