//! The receiving side: checks the caller, and passes frames to their group.
//!
//! Independent of HTTP: [`super::service`], or a simulation, delivers frames and replies.

use std::sync::Arc;

use futures::{Stream, stream::BoxStream};
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::planted;
use uuid::Uuid;

use super::{
    append_lane::AppendLane,
    book::{BookError, PeerBook},
    client::PeerClient,
    control_lane::ControlLane,
    handler::{HandlerError, PeerHandler},
    host::HostTable,
    identity::{LocalIdentity, Mismatch, check, check_addressing},
    known_starts::KnownStart,
    options::PeerOptions,
    snapshot::receive::SnapshotReceiver,
    start_check::{Introduction, check_start_in_task, start_frame, start_of},
    stats::PeerStats,
    wire::WireError,
};
use crate::{member::NodeId, runtime};

/// Cheap to clone.
#[derive(Clone)]
pub struct PeerEndpoint {
    pub(super) shared: Arc<Shared>,
}

pub(super) struct Shared {
    pub(super) me: LocalIdentity,
    pub(super) book: Arc<PeerBook>,
    pub(super) host: Arc<HostTable>,
    pub(super) options: PeerOptions,
    pub(super) stats: Arc<PeerStats>,
    pub(super) snapshots: SnapshotReceiver,
    /// Asks whether the previous start of a caller still runs; `None`: does not ask.
    client: Option<Arc<PeerClient>>,
}

impl PeerEndpoint {
    /// An endpoint for `host`. Snapshots arrive through `snapshots`.
    #[must_use]
    pub fn new(
        me: LocalIdentity,
        book: Arc<PeerBook>,
        host: Arc<HostTable>,
        snapshots: SnapshotReceiver,
        options: PeerOptions,
        stats: Arc<PeerStats>,
    ) -> Self {
        let shared = Shared { me, book, host, options, stats, snapshots, client: None };
        Self { shared: Arc::new(shared) }
    }

    /// Accepts a new start of a node only if `client` does not find the previous one running.
    ///
    /// # Panics
    /// If the endpoint was cloned before.
    #[must_use]
    pub fn asking(mut self, client: Arc<PeerClient>) -> Self {
        let shared =
            Arc::get_mut(&mut self.shared).expect("invariant: the endpoint was not cloned yet");
        shared.client = Some(client);
        self
    }

    /// Answers a Hello, and pins the caller's disk if it is the first.
    ///
    /// # Errors
    /// [`BookError::Io`] if the pin could not be made durable. Refusals are not errors: they are in
    /// the response.
    pub async fn hello(&self, request: pb::HelloRequest) -> Result<pb::HelloResponse, BookError> {
        let shared = &self.shared;
        if shared.me.is_barred() {
            // A caller must not mistake it for a running node. The connection ends with the process.
            return std::future::pending().await;
        }
        let caller = request.identity.as_ref();
        let (from, known) = match caller {
            Some(identity) => (identity.from, shared.book.known(identity.from)),
            None => (0, None),
        };
        let refused = match self.admit(&request).await {
            Ok(()) => None,
            Err(BookError::Mismatch(mismatch)) => Some(mismatch),
            Err(error) => return Err(error),
        };
        if let Some(mismatch) = &refused {
            let address = &request.peer_address;
            tracing::warn!(caller = from, %address, "refused a Hello: {mismatch}");
            PeerStats::count(&shared.stats.refused_callers);
        }
        Ok(pb::HelloResponse {
            identity: Some(shared.me.frame(from, 0)),
            groups: shared.me.groups,
            fresh: shared.host.fresh(),
            nodes: shared.host.nodes(),
            fresh_groups: shared.host.fresh_groups(),
            client_address: shared.host.client_address(),
            peer_address: shared.host.peer_address(),
            known_uuid: known.map(|uuid| uuid.to_vec().into()).unwrap_or_default(),
            reason: refused.as_ref().and_then(Mismatch::reason).unwrap_or_default().into(),
            refused: refused.map(|m| m.to_string()).unwrap_or_default(),
            start: start_frame(shared.me.start()),
            whereabouts: self.whereabouts(),
            build: Some(shared.host.builds().frame()),
            wall_ms: shared.host.clock().map(|clock| clock.own_ms()),
        })
    }

    fn whereabouts(&self) -> Vec<pb::Whereabouts> {
        let met = self.shared.book.starts().all().into_iter();
        let place = |(node_id, met): (_, KnownStart)| pb::Whereabouts {
            node_id,
            peer_address: met.address.peer,
        };
        met.map(place).collect()
    }

    async fn admit(&self, request: &pb::HelloRequest) -> Result<(), BookError> {
        let me = &self.shared.me;
        let identity = request.identity.as_ref().ok_or(Mismatch::Malformed("identity"))?;
        if request.start.is_none() && *identity == me.frame_without_start(me.node_id) {
            // This node checks whether an address is its own.
            return Ok(());
        }
        let uuid = check_addressing(me, identity)?;
        if request.groups != me.groups {
            return Err(Mismatch::GroupCount {
                theirs: request.groups,
                ours: me.groups,
                me: me.node_id,
            }
            .into());
        }
        pin(&self.shared.book, identity.from, uuid, me.node_id).await?;
        if let Some(start) = start_of(request.start.as_ref())? {
            let address = (&*request.peer_address, &*request.client_address);
            let introduction = Introduction::new(identity.from, start, address, None);
            let client = self.shared.client.as_ref();
            check_start_in_task(&self.shared.book, client, me.node_id, introduction).await?;
        }
        self.shared.host.builds().record(identity.from, request.build.as_ref())?;
        // The only way for a removed node to learn it: the others have stopped calling it.
        match self.shared.host.removed(identity.from).await {
            true => Err(Mismatch::Removed(identity.from).into()),
            false => Ok(()),
        }
    }

    /// Serves an append lane: one reply for each frame, in the order of the frames of a session.
    pub fn append(
        &self,
        frames: BoxStream<'static, pb::AppendFrame>,
    ) -> impl Stream<Item = pb::AppendReplyFrame> + Send + 'static {
        AppendLane::new(self.shared.clone(), frames)
    }

    /// Serves a control lane: one reply for each frame, in any order.
    pub fn control(
        &self,
        frames: BoxStream<'static, pb::ControlFrame>,
    ) -> impl Stream<Item = pb::ControlReplyFrame> + Send + 'static {
        ControlLane::new(self.shared.clone(), frames)
    }

    /// How far the latest snapshot transfer of each group is.
    #[must_use]
    pub fn snapshots(&self) -> Vec<pb::SnapshotProgress> {
        self.shared.snapshots.progress()
    }

    /// Lets a group's snapshot exceed the rate of moves until this much of it has arrived.
    pub fn set_snapshot_due(&self, group: u32, percent: u32) {
        self.shared.snapshots.set_due(group, percent);
    }

    /// Serves a snapshot transfer.
    pub fn snapshot(
        &self,
        frames: BoxStream<'static, pb::SnapshotFrame>,
    ) -> impl Stream<Item = pb::SnapshotReplyFrame> + Send + 'static {
        super::snapshot::receive::serve(self.shared.clone(), frames)
    }
}

/// Pins a disk without blocking the runtime on the fsync.
pub(super) async fn pin(
    book: &Arc<PeerBook>,
    node: NodeId,
    uuid: [u8; 16],
    me: NodeId,
) -> Result<(), BookError> {
    match book.known(node) {
        Some(known) if known == uuid => Ok(()),
        Some(known) => Err(Mismatch::ReplacedDisk {
            node,
            known: Uuid::from_bytes(known),
            now: Uuid::from_bytes(uuid),
        }
        .into()),
        None => {
            let book = book.clone();
            runtime::blocking(move || book.pin(node, uuid, me)).await
        }
    }
}

impl Shared {
    /// The sender of a frame and the group it is for, or the error to answer with.
    pub(super) fn route(
        &self,
        identity: Option<&pb::Identity>,
    ) -> Result<(NodeId, Arc<dyn PeerHandler>), pb::PeerError> {
        if self.me.is_barred() {
            let why =
                format!("node {} was refused by a peer and is about to stop", self.me.node_id);
            return Err(error(pb::peer_error::Kind::Unavailable, why));
        }
        let from = check(&self.me, &self.book, identity).map_err(|mismatch| {
            if mismatch.reason().is_some() {
                tracing::warn!("refused a frame: {mismatch}");
                PeerStats::count(&self.stats.refused_callers);
            }
            mismatch.to_frame()
        })?;
        let (group, generation) = identity.map_or((0, 0), |i| (i.group, i.generation));
        match self.host.group(group) {
            Some((replica, handler))
                if replica.generation == generation || planted::is("replica_id_reused") =>
            {
                Ok((from, handler))
            }
            _ => Err(error(
                pb::peer_error::Kind::Unavailable,
                format!("group {group} is not running on node {}", self.me.node_id),
            )),
        }
    }
}

/// Checks that a vote is the sender's own: a leader or candidate sends no other.
pub(super) fn check_own_vote(from: NodeId, voted_for: NodeId) -> Result<(), WireError> {
    if from == voted_for {
        return Ok(());
    }
    Err(WireError::Inconsistent(format!("node {from} sent a vote of node {voted_for}")))
}

/// An error frame without an identity reason.
pub(super) fn error(kind: pb::peer_error::Kind, message: impl Into<String>) -> pb::PeerError {
    pb::PeerError { kind: kind.into(), message: message.into(), reason: 0 }
}

impl From<HandlerError> for pb::PeerError {
    fn from(e: HandlerError) -> Self {
        error(pb::peer_error::Kind::Fatal, e.to_string())
    }
}

impl From<WireError> for pb::PeerError {
    fn from(e: WireError) -> Self {
        error(pb::peer_error::Kind::Malformed, e.to_string())
    }
}
