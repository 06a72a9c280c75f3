//! Calls to peers: introduces this node, checks which node answers, and records which peers refuse
//! this one. Everything that calls a peer goes through here.

mod checks;
mod copies;
mod error;
mod hello;
mod leadership;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::types::GroupId;

pub use self::{
    error::CallError,
    hello::{HelloAnswer, Identified},
};
use super::{
    book::PeerBook,
    builds::Builds,
    host::HostTable,
    identity::{LocalIdentity, Mismatch, check},
    options::PeerOptions,
    refusals::{Refusal, Refusals},
    routes::{Routed, Routes},
    stats::PeerStats,
    transport::{PeerAddress, PeerTransport, TransportError},
    unreachable::UnreachableSince,
    wire::WireError,
};
use crate::{
    member::{NodeId, ReplicaId},
    raft::catching_up::CatchingUp,
    runtime,
};

/// One per node, shared by all groups.
pub struct PeerClient {
    transport: Routed,
    me: LocalIdentity,
    book: Arc<PeerBook>,
    host: Arc<HostTable>,
    options: PeerOptions,
    stats: Arc<PeerStats>,
    refusals: Refusals,
    /// Notified when a peer has started.
    starts: tokio::sync::Notify,
    peers: Mutex<HashMap<PeerAddress, Arc<Peer>>>,
    /// The number of the next append session. Starting from 1 in each process is enough, as numbers
    /// are compared only within one connection.
    sessions: AtomicU64,
    /// The snapshots that are being sent, by group.
    transfers: Mutex<BTreeMap<u32, CatchingUp>>,
}

/// The state of a peer at one address.
#[derive(Default)]
struct Peer {
    /// A Hello was exchanged, and both sides accepted each other.
    greeted: AtomicBool,
    /// Held during a Hello, so that there is one at a time. Contains when the last one failed, with
    /// the error if there was no answer.
    greeting: tokio::sync::Mutex<Option<(runtime::Instant, Option<TransportError>)>>,
    unreachable: UnreachableSince,
}

impl PeerClient {
    /// A client that identifies itself as `me` and sends through `transport`.
    #[must_use]
    pub fn new(
        transport: Arc<dyn PeerTransport>,
        me: LocalIdentity,
        book: Arc<PeerBook>,
        host: Arc<HostTable>,
        options: PeerOptions,
        stats: Arc<PeerStats>,
    ) -> Self {
        Self {
            transport: Routed { inner: transport, routes: Routes::default() },
            me,
            book,
            host,
            options,
            stats,
            refusals: Refusals::default(),
            starts: tokio::sync::Notify::new(),
            peers: Mutex::default(),
            sessions: AtomicU64::new(1),
            transfers: Mutex::default(),
        }
    }

    /// The peers that refuse this node. Some refusals mean that it must stop
    /// ([`Refusal::must_stop`]).
    #[must_use]
    pub fn refusals(&self) -> &Refusals {
        &self.refusals
    }

    /// This node's identity.
    #[must_use]
    pub fn me(&self) -> &LocalIdentity {
        &self.me
    }

    pub(crate) fn options(&self) -> &PeerOptions {
        &self.options
    }

    pub(super) fn host(&self) -> &HostTable {
        &self.host
    }

    /// What peers have reported in Hellos.
    pub(crate) fn builds(&self) -> &Builds {
        self.host.builds()
    }

    pub(super) fn stats(&self) -> &PeerStats {
        &self.stats
    }

    pub(super) fn transport(&self) -> &dyn PeerTransport {
        &self.transport
    }

    pub(super) fn next_session(&self) -> u64 {
        self.sessions.fetch_add(1, Ordering::Relaxed)
    }

    /// The addresses at which `node` has answered.
    pub(super) fn addresses_of(&self, node: NodeId) -> Vec<String> {
        let peers = self.peers.lock();
        let of_node = peers
            .iter()
            .filter(|(to, peer)| to.node_id == node && peer.greeted.load(Ordering::Acquire));
        of_node.map(|(to, _)| to.address.clone()).collect()
    }

    /// Where a node is called whose address in the members list is `to`.
    #[must_use]
    pub fn route(&self, to: &PeerAddress) -> PeerAddress {
        self.transport.routes.of(to)
    }

    /// Calls a node at this address from here on, whatever the members list says.
    pub fn reroute(&self, at: PeerAddress) {
        self.transport.routes.set(at);
    }

    /// Resolves when a peer has started.
    pub async fn new_start(&self) {
        self.starts.notified().await;
    }

    pub(super) fn note_new_start(&self) {
        self.starts.notify_one();
    }

    /// A node that must stop calls nobody and uses no answer.
    fn check_not_barred(&self) -> Result<(), TransportError> {
        if self.me.is_barred() {
            let why = "this node was refused by a peer and is about to stop".to_owned();
            return Err(TransportError::Unreachable(why));
        }
        Ok(())
    }

    /// Asks a peer for its report, or has it take a step of a move.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn placement(
        &self,
        to: &PeerAddress,
        call: pb::PlacementCall,
        timeout: Duration,
    ) -> Result<pb::NodeReport, CallError> {
        let request = pb::control_frame::Request::Placement(call);
        match self.control(to, GroupId(0).into(), request, timeout).await? {
            pb::control_reply_frame::Reply::Placement(report) => Ok(report),
            _ => Err(self.malformed(to, WireError::Missing("NodeReport"))),
        }
    }

    /// Sends a request on the control lane.
    ///
    /// # Errors
    /// [`CallError`], also if the peer answers with an error frame.
    pub(super) async fn control(
        &self,
        to: &PeerAddress,
        replica: ReplicaId,
        request: pb::control_frame::Request,
        timeout: Duration,
    ) -> Result<pb::control_reply_frame::Reply, CallError> {
        let answer = self.try_control(to, replica, request, timeout).await;
        self.note(to, answer.as_ref().err());
        answer
    }

    async fn try_control(
        &self,
        to: &PeerAddress,
        replica: ReplicaId,
        request: pb::control_frame::Request,
        timeout: Duration,
    ) -> Result<pb::control_reply_frame::Reply, CallError> {
        self.greet(to, timeout).await?;
        let identity = Some(self.me.frame_to(to.node_id, replica));
        let frame = pb::ControlFrame { identity, seq: 0, request: Some(request) };
        let answer = self.transport.control(to, frame, timeout).await.inspect_err(|e| {
            if matches!(e, TransportError::Timeout(_)) {
                PeerStats::count(&self.stats.timeouts);
            }
        })?;
        self.check_reply(to, answer.identity.as_ref())?;
        match answer.reply {
            Some(pb::control_reply_frame::Reply::Error(error)) => Err(self.remote(to, error)),
            Some(reply) => Ok(reply),
            None => Err(self.malformed(to, WireError::Missing("ControlReplyFrame.reply"))),
        }
    }

    /// Whether the last call on the control lane failed.
    pub(super) fn is_silent(&self, to: &PeerAddress) -> bool {
        self.peer(to).unreachable.lasts()
    }

    /// Logs when a peer stops answering and when it answers again. Heartbeats, votes and probes all
    /// pass here, so one line covers everything that fails in between.
    fn note(&self, to: &PeerAddress, error: Option<&CallError>) {
        let peer = self.peer(to);
        let (id, address) = (to.node_id, &to.address);
        if let Some(CallError::Impostor { .. }) = error {
            // Another node answers there; nothing is known of the peer.
        } else if let Some(CallError::Transport(error)) = error {
            if let Some(silent) = peer.unreachable.failed() {
                let silent_s = silent.as_secs();
                tracing::warn!(peer = id, %address, silent_s, "a peer does not answer: {error}");
            }
        } else if let Some(silent) = peer.unreachable.answered() {
            let silent_s = silent.as_secs();
            tracing::info!(peer = id, %address, silent_s, "a peer answers again");
        }
    }

    /// Checks that an answer comes from the node that was called, with its pinned disk.
    pub(super) fn check_reply(
        &self,
        to: &PeerAddress,
        identity: Option<&pb::Identity>,
    ) -> Result<(), CallError> {
        self.check_not_barred()?;
        let from = check(&self.me, &self.book, identity).map_err(|m| self.impostor(to, m))?;
        self.check_answerer(to, from)
    }

    fn check_answerer(&self, to: &PeerAddress, from: NodeId) -> Result<(), CallError> {
        if from == to.node_id {
            return Ok(());
        }
        Err(self.impostor(to, Mismatch::WrongTarget { target: to.node_id, me: from }))
    }

    /// Turns an error frame into an error, and updates what is known of the peer.
    pub(super) fn remote(&self, to: &PeerAddress, error: pb::PeerError) -> CallError {
        match error.kind() {
            pb::peer_error::Kind::Identity => self.refused(to, error.reason(), error.message),
            kind => {
                if kind == pb::peer_error::Kind::HelloFirst {
                    self.peer(to).greeted.store(false, Ordering::Release);
                }
                CallError::Remote { by: to.node_id, kind, message: error.message }
            }
        }
    }

    pub(super) fn malformed(&self, to: &PeerAddress, source: WireError) -> CallError {
        let (peer, address) = (to.node_id, &to.address);
        tracing::error!(peer, %address, "a peer sent a malformed answer: {source}");
        CallError::Malformed { by: to.node_id, source }
    }

    fn refused(&self, to: &PeerAddress, reason: pb::IdentityReason, message: String) -> CallError {
        self.peer(to).greeted.store(false, Ordering::Release);
        let address = to.address.clone();
        let refusal = Refusal { address: address.clone(), reason, message: message.clone() };
        if refusal.must_stop() {
            self.me.bar();
        }
        self.refusals.record(to.node_id, refusal);
        CallError::Refused { by: to.node_id, address, reason, message }
    }

    fn impostor(&self, to: &PeerAddress, mismatch: Mismatch) -> CallError {
        self.peer(to).greeted.store(false, Ordering::Release);
        let (peer, address) = (to.node_id, &to.address);
        // A Hello resolves the other errors.
        if mismatch.reason().is_some() {
            tracing::error!(peer, %address, "the wrong node answered: {mismatch}");
        }
        CallError::Impostor { node: to.node_id, address: to.address.clone(), mismatch }
    }

    fn peer(&self, to: &PeerAddress) -> Arc<Peer> {
        let to = &self.route(to);
        let mut peers = self.peers.lock();
        if let Some(peer) = peers.get(to) {
            return peer.clone();
        }
        // A node has one address at a time. Without this, old ones would pile up.
        peers.retain(|known, _| known.node_id != to.node_id);
        peers.entry(to.clone()).or_default().clone()
    }
}
