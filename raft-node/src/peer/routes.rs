//! Routes calls to the current address of a node that has moved.
//!
//! The members list gets the new address only once there is a leader to write it, and a leader
//! needs votes from nodes that may have moved as well.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::stream::BoxStream;
use parking_lot::RwLock;
use quorate_proto::raft::v1 as pb;

use super::transport::{PeerAddress, PeerTransport, TransportError};
use crate::member::NodeId;

/// The addresses of nodes that have moved.
#[derive(Debug, Default)]
pub(super) struct Routes(RwLock<HashMap<NodeId, String>>);

impl Routes {
    /// Where to call a node whose address in the members list is `to`.
    pub fn of(&self, to: &PeerAddress) -> PeerAddress {
        let found = self.0.read();
        match found.get(&to.node_id) {
            Some(address) => PeerAddress { node_id: to.node_id, address: address.clone() },
            None => to.clone(),
        }
    }

    pub fn set(&self, to: PeerAddress) {
        let mut routes = self.0.write();
        routes.insert(to.node_id, to.address);
    }
}

/// A transport that uses the routes, except for a Hello, which looks for nodes.
pub(super) struct Routed {
    pub inner: Arc<dyn PeerTransport>,
    pub routes: Routes,
}

#[async_trait]
impl PeerTransport for Routed {
    async fn hello(
        &self,
        to: &PeerAddress,
        request: pb::HelloRequest,
        timeout: Duration,
    ) -> Result<pb::HelloResponse, TransportError> {
        self.inner.hello(to, request, timeout).await
    }

    async fn control(
        &self,
        to: &PeerAddress,
        frame: pb::ControlFrame,
        timeout: Duration,
    ) -> Result<pb::ControlReplyFrame, TransportError> {
        self.inner.control(&self.routes.of(to), frame, timeout).await
    }

    fn append(
        &self,
        to: &PeerAddress,
        group: u32,
        frames: BoxStream<'static, pb::AppendFrame>,
    ) -> BoxStream<'static, Result<pb::AppendReplyFrame, TransportError>> {
        self.inner.append(&self.routes.of(to), group, frames)
    }

    fn append_progress_age(&self, to: NodeId) -> Option<Duration> {
        self.inner.append_progress_age(to)
    }

    async fn snapshot(
        &self,
        to: &PeerAddress,
        frames: BoxStream<'static, pb::SnapshotFrame>,
        timeout: Duration,
    ) -> Result<BoxStream<'static, Result<pb::SnapshotReplyFrame, TransportError>>, TransportError>
    {
        self.inner.snapshot(&self.routes.of(to), frames, timeout).await
    }
}
