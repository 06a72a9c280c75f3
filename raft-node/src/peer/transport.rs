//! How frames get from one node to another, and nothing else: the seam for simulations.
//!
//! Identity, sessions, deadlines and openraft's network traits are built on [`PeerTransport`] on
//! the calling side and on [`super::endpoint::PeerEndpoint`] on the called side. [`super::grpc`]
//! connects the two over HTTP/2, a simulation with a seeded network.

use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use quorate_proto::raft::v1 as pb;

use crate::member::NodeId;

/// A node, and where to call it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PeerAddress {
    pub node_id: NodeId,
    /// `host:port`.
    pub address: String,
}

/// A frame could not be delivered, or no answer came. Whether it took effect is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// No connection, or it broke.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// Nothing listens at the address. Calls on a lane report this as [`Self::Unreachable`].
    #[error("unreachable: {0}")]
    ConnectionRefused(String),
    /// No answer in time.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// Too many requests to this peer wait for an answer.
    #[error("{0} requests are already waiting for this peer")]
    Overloaded(usize),
}

/// Delivers frames. Dropping a call or stream discards its answers and has no other effect.
#[async_trait]
pub trait PeerTransport: Send + Sync + 'static {
    /// Sends a Hello.
    async fn hello(
        &self,
        to: &PeerAddress,
        request: pb::HelloRequest,
        timeout: Duration,
    ) -> Result<pb::HelloResponse, TransportError>;

    /// Sends a request on the control lane, where no bulk data delays it. The transport sets `seq`.
    async fn control(
        &self,
        to: &PeerAddress,
        frame: pb::ControlFrame,
        timeout: Duration,
    ) -> Result<pb::ControlReplyFrame, TransportError>;

    /// Sends the frames of one session of `group` in order, without waiting for each reply, and
    /// yields the replies in the same order. Takes a frame from `frames` only when it fits into the
    /// group's window. Ends after the last reply or the first error. The transport sets `seq`, and
    /// no deadline.
    fn append(
        &self,
        to: &PeerAddress,
        group: u32,
        frames: BoxStream<'static, pb::AppendFrame>,
    ) -> BoxStream<'static, Result<pb::AppendReplyFrame, TransportError>>;

    /// The time since the peer last reported that append frames are arriving slowly. `None` if it
    /// never has, as with a transport that delivers whole frames.
    fn append_progress_age(&self, _to: NodeId) -> Option<Duration> {
        None
    }

    /// Opens a snapshot transfer. The stream of replies ends after the first error.
    async fn snapshot(
        &self,
        to: &PeerAddress,
        frames: BoxStream<'static, pb::SnapshotFrame>,
        timeout: Duration,
    ) -> Result<BoxStream<'static, Result<pb::SnapshotReplyFrame, TransportError>>, TransportError>;
}
