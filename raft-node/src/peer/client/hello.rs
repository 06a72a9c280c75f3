//! The calling side of a Hello, the handshake between two nodes.

use std::{sync::atomic::Ordering, time::Duration};

use quorate_proto::raft::v1 as pb;

use super::{CallError, PeerClient};
use crate::{
    member::{NodeAddress, NodeId},
    membership::start::Start,
    peer::{
        book::BookError,
        endpoint::pin,
        identity::{Mismatch, check_addressing},
        start_check::{Introduction, check_start, start_frame, start_of},
        transport::{PeerAddress, PeerTransport, TransportError},
    },
    runtime,
};

/// The pause between two Hellos to one peer. All groups send to it all the time: without a pause, a
/// peer that refuses connections would be called in a busy loop.
const HELLO_PAUSE: Duration = Duration::from_millis(100);

/// What a peer answers to a Hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloAnswer {
    pub node_uuid: [u8; 16],
    /// The node ids of the first membership, as configured there.
    pub nodes: Vec<NodeId>,
    /// The groups of which its disk holds neither vote nor entry.
    pub fresh_groups: Vec<u32>,
    /// Its own addresses.
    pub address: NodeAddress,
    /// The peer addresses of other nodes, as they have reported them to it.
    pub whereabouts: Vec<(NodeId, String)>,
}

/// The expected node answers at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identified {
    /// Its start; `None` for a build that does not number its starts.
    pub start: Option<Start>,
}

impl PeerClient {
    /// The disk of this node, or the one that a Hello has pinned for another.
    #[must_use]
    pub fn disk(&self, node: NodeId) -> Option<[u8; 16]> {
        if node == self.me.node_id { Some(self.me.node_uuid) } else { self.book.known(node) }
    }

    /// What this node says about itself, without its start.
    pub(super) fn introduction(&self, identity: pb::Identity) -> pb::HelloRequest {
        pb::HelloRequest {
            identity: Some(identity),
            groups: self.me.groups,
            fresh: self.host.fresh(),
            peer_address: self.host.peer_address(),
            client_address: self.host.client_address(),
            build: Some(self.host.builds().frame()),
            ..pb::HelloRequest::default()
        }
    }

    /// Exchanges a Hello with a peer, even if there was an earlier one. The first one pins the peer's disk.
    ///
    /// # Errors
    /// [`CallError`]; [`CallError::Refused`] if the peer does not accept this node.
    pub async fn hello(
        &self,
        to: &PeerAddress,
        timeout: Duration,
    ) -> Result<HelloAnswer, CallError> {
        self.check_not_barred()?;
        let request = pb::HelloRequest {
            start: start_frame(self.me.start()),
            ..self.introduction(self.me.frame(to.node_id, 0))
        };
        let question = self.host.clock().map(|clock| (clock, clock.question()));
        let answer = self.transport.hello(to, request, timeout).await?;
        if !answer.refused.is_empty() {
            return Err(self.refused(to, answer.reason(), answer.refused));
        }
        let impostor = |mismatch| self.impostor(to, mismatch);
        let identity =
            answer.identity.as_ref().ok_or_else(|| impostor(Mismatch::Malformed("identity")))?;
        let node_uuid = check_addressing(&self.me, identity).map_err(impostor)?;
        self.check_answerer(to, identity.from)?;
        let known = async {
            pin(&self.book, to.node_id, node_uuid, self.me.node_id).await?;
            let Some(start) = start_of(answer.start.as_ref())? else { return Ok(()) };
            let address = (&*answer.peer_address, &*answer.client_address);
            let introduction = Introduction::new(to.node_id, start, address, Some(&to.address));
            check_start(&self.book, Some(self), self.me.node_id, introduction).await
        };
        match known.await {
            Ok(()) => {}
            Err(BookError::Mismatch(mismatch)) => return Err(impostor(mismatch)),
            Err(error) => return Err(CallError::Book(error)),
        }
        let builds = self.host.builds();
        builds.record(to.node_id, answer.build.as_ref()).map_err(CallError::TooOld)?;
        self.refusals.clear(to.node_id);
        if let Some(((clock, question), wall_ms)) = question.zip(answer.wall_ms) {
            clock.answered(to.node_id, question, wall_ms);
        }
        // Frames go to the routed address. A Hello to any other address was only a search for the peer.
        if self.transport.routes.of(to) == *to {
            self.peer(to).greeted.store(true, Ordering::Release);
        }
        let whereabouts = answer.whereabouts.into_iter().map(|w| (w.node_id, w.peer_address));
        Ok(HelloAnswer {
            node_uuid,
            nodes: answer.nodes,
            fresh_groups: answer.fresh_groups,
            address: NodeAddress { peer: answer.peer_address, client: answer.client_address },
            whereabouts: whereabouts.collect(),
        })
    }

    /// Asks whether `node`, with the disk that is pinned for it, answers at `address`. Neither side
    /// checks the other's start.
    pub async fn identify(
        &self,
        node: NodeId,
        address: &str,
        timeout: Duration,
    ) -> Option<Identified> {
        let to = PeerAddress { node_id: node, address: address.to_owned() };
        self.try_identify(&to, timeout).await.ok().flatten()
    }

    /// The same, with the reason if nobody answers.
    pub(in crate::peer) async fn try_identify(
        &self,
        to: &PeerAddress,
        timeout: Duration,
    ) -> Result<Option<Identified>, TransportError> {
        let node = to.node_id;
        let request = self.introduction(self.me.frame_without_start(node));
        let answer = self.transport.hello(to, request, timeout).await?;
        let Some(identity) = answer.identity else { return Ok(None) };
        let known = match node == self.me.node_id {
            true => Some(self.me.node_uuid),
            false => self.book.known(node),
        };
        let itself = identity.cluster_id == self.me.cluster_id[..]
            && identity.from == node
            && known.is_some_and(|known| identity.from_uuid == known[..]);
        Ok(itself.then(|| Identified { start: start_of(answer.start.as_ref()).ok().flatten() }))
    }

    /// Exchanges a Hello with the peer unless that has already happened. To be called before frames
    /// are sent; costs nothing afterwards.
    pub(in crate::peer) async fn greet(
        &self,
        to: &PeerAddress,
        timeout: Duration,
    ) -> Result<(), CallError> {
        self.check_not_barred()?;
        let to = &self.route(to);
        let peer = self.peer(to);
        if peer.greeted.load(Ordering::Acquire) {
            return Ok(());
        }
        let greeting = async {
            let mut failed = peer.greeting.lock().await;
            if peer.greeted.load(Ordering::Acquire) {
                return Ok(());
            }
            if let Some((at, error)) = &*failed {
                let left = HELLO_PAUSE.saturating_sub(at.elapsed());
                match error {
                    Some(error) if !left.is_zero() => return Err(error.clone().into()),
                    _ => runtime::sleep(left).await,
                }
            }
            let answer = self.hello(to, timeout).await;
            *failed = answer.as_ref().err().map(|error| match error {
                CallError::Transport(error) => (runtime::now(), Some(error.clone())),
                _ => (runtime::now(), None),
            });
            answer.map(|_| ())
        };
        // Callers queue for the lock, so each needs its own timeout.
        match runtime::timeout(timeout, greeting).await {
            Ok(result) => result,
            Err(_) => Err(TransportError::Timeout(timeout).into()),
        }
    }
}
