//! openraft's network traits on top of [`PeerClient`]: the lane and the deadline of each message,
//! and how openraft sees its failure.

use std::{collections::BTreeMap, future::Future, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RPCTypes,
    errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{
        Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
        RaftNetworkFactory,
    },
    raft::SnapshotResponse,
};
use parking_lot::Mutex;
use quorate_proto::raft::v1::{control_frame::Request, control_reply_frame::Reply};
use quorate_state_machine::types::GroupId;

use super::{
    append_stream::AppendStream,
    client::{CallError, PeerClient},
    commit_coalescing::{CoalescedCommits, LastAppended},
    confirmed::Confirmed,
    snapshot::send,
    transport::{PeerAddress, TransportError},
    wire::{
        self, AppendRequest, AppendResult, TransferRequest, TransferResponse, VoteRequest,
        VoteResponse, WireError,
    },
};
use crate::{
    member::{Listed, NodeId, Placed, ReplicaId},
    raft::{
        catching_up::CatchingUp,
        snapshot_data::SnapshotDir,
        types::{TypeConfig, alias::Vote},
    },
};

/// Creates the connections of a group.
#[derive(Clone)]
pub struct NetworkFactory {
    client: Arc<PeerClient>,
    group: u32,
    catching_up: CatchingUp,
    /// Kept between connections: a peer may lose its disk in between.
    confirmed: Arc<Mutex<BTreeMap<(NodeId, ReplicaId), Confirmed>>>,
    last_appended: LastAppended,
    lease: Duration,
}

impl NetworkFactory {
    /// For group `group`, calling through `client`. `last_appended` returns the index of the last
    /// entry in this node's log of the group, without blocking. `lease` is the leader lease.
    #[must_use]
    pub fn new(
        client: Arc<PeerClient>,
        group: u32,
        lease: Duration,
        last_appended: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        Self {
            catching_up: client.transfers(group),
            client,
            group,
            confirmed: Arc::default(),
            last_appended: Arc::new(last_appended),
            lease,
        }
    }

    /// The replicas to which a snapshot is being sent.
    #[must_use]
    pub fn catching_up(&self) -> &CatchingUp {
        &self.catching_up
    }

    fn network(&self, target: NodeId, node: &Listed, heartbeats: bool) -> Network {
        let mut confirmed = self.confirmed.lock();
        let replica =
            ReplicaId { group: GroupId(self.group), generation: Placed::generation(node.placed) };
        Network {
            client: self.client.clone(),
            replica,
            to: PeerAddress { node_id: target, address: node.address.peer.clone() },
            catching_up: self.catching_up.clone(),
            confirmed: confirmed.entry((target, replica)).or_default().clone(),
            last_appended: self.last_appended.clone(),
            heartbeats,
            lease: self.lease,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: NodeId, node: &Listed) -> Network {
        self.network(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Listed) -> Network {
        self.network(target, node, true)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Listed) -> Network {
        // `full_snapshot` opens a connection of its own.
        self.network(target, node, false)
    }
}

/// Calls of a group to a peer. Cheap: the connections belong to the transport.
pub struct Network {
    client: Arc<PeerClient>,
    replica: ReplicaId,
    to: PeerAddress,
    /// Whether this client sends heartbeats, which take the control lane.
    heartbeats: bool,
    catching_up: CatchingUp,
    confirmed: Confirmed,
    last_appended: LastAppended,
    /// Bounds each call on the control lane. openraft suggests shorter limits, but also uses late
    /// answers. That is safe, because it dates a confirmation by when the request was made.
    lease: Duration,
}

impl Network {
    async fn control(&self, request: Request, timeout: Duration) -> Result<Reply, CallError> {
        self.client.control(&self.to, self.replica, request, timeout).await
    }

    async fn heartbeat(
        &self,
        request: AppendRequest,
        timeout: Duration,
    ) -> Result<AppendResult, CallError> {
        let frame = wire::append_frame(None, 0, request);
        match self.control(Request::Heartbeat(frame), timeout).await? {
            Reply::Heartbeat(reply) => wire::append_result(&reply)
                .map_err(|e| self.client.malformed(&self.to, e))?
                .map_err(|error| self.client.remote(&self.to, error)),
            _ => Err(self.wrong_reply()),
        }
    }

    async fn ask_vote(&self, request: Request) -> Result<VoteResponse, CallError> {
        match self.control(request, self.lease).await? {
            Reply::Vote(reply) => {
                wire::vote_reply(&reply).map_err(|e| self.client.malformed(&self.to, e))
            }
            _ => Err(self.wrong_reply()),
        }
    }

    fn wrong_reply(&self) -> CallError {
        let what = "the reply answers another kind of request".to_owned();
        self.client.malformed(&self.to, WireError::Inconsistent(what))
    }

    /// For votes and transfers, which openraft does not repeat: here a timeout is reported as such.
    fn timed_out(&self, action: RPCTypes, e: &CallError) -> RPCError<TypeConfig> {
        match e {
            CallError::Transport(TransportError::Timeout(timeout)) => Timeout {
                action,
                id: self.client.me().node_id,
                target: self.to.node_id,
                timeout: *timeout,
            }
            .into(),
            other => rpc_error(other),
        }
    }
}

/// The error of a call on the replication path, after which openraft backs off and tries again.
/// Timeouts are treated the same: the deadline is long, and the cause is unlikely to clear at once.
pub(super) fn rpc_error(e: &CallError) -> RPCError<TypeConfig> {
    Unreachable::from_string(e).into()
}

impl NetBackoff<TypeConfig> for Network {
    fn backoff(&self) -> Option<Backoff> {
        // `Config::backoff` applies (`raft::settings`).
        None
    }
}

impl NetStreamAppend<TypeConfig> for Network {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        if self.heartbeats {
            // One at a time. openraft waits for as long as the call takes, so the limit is
            // enforced here: the end of the lease that the previous heartbeat has earned.
            let interval = option.hard_ttl();
            let timeout = self.lease.saturating_sub(interval);
            let this = &*self;
            let beats = input.then(move |request| async move {
                this.heartbeat(request, timeout).await.map_err(|e| rpc_error(&e))
            });
            return Box::pin(async move { Ok(beats.boxed()) });
        }
        Box::pin(async move {
            let (client, to) = (self.client.clone(), self.to.clone());
            let requests = CoalescedCommits::new(input, self.last_appended.clone());
            let timeout = client.options().connect_timeout;
            client.greet(&to, timeout).await.map_err(|e| rpc_error(&e))?;
            Ok(AppendStream::new(client, to, self.replica, self.confirmed.clone(), requests)
                .boxed())
        })
    }
}

impl NetVote<TypeConfig> for Network {
    async fn vote(
        &mut self,
        rpc: VoteRequest,
        _option: RPCOption,
    ) -> Result<VoteResponse, RPCError<TypeConfig>> {
        let request = Request::Vote(wire::vote_frame(&rpc));
        let answer = self.ask_vote(request).await;
        answer.map_err(|e| self.timed_out(RPCTypes::Vote, &e))
    }

    /// An unreachable peer is an error: if it counted as a grant, an isolated node would raise its
    /// term.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest,
        _option: RPCOption,
    ) -> Result<VoteResponse, RPCError<TypeConfig>> {
        let request = Request::PreVote(wire::vote_frame(&rpc));
        let answer = self.ask_vote(request).await;
        answer.map_err(|e| self.timed_out(RPCTypes::PreVote, &e))
    }
}

impl NetTransferLeader<TypeConfig> for Network {
    async fn transfer_leader(
        &mut self,
        req: TransferRequest,
        _option: RPCOption,
    ) -> Result<TransferResponse, RPCError<TypeConfig>> {
        let request = Request::TransferLeader(wire::transfer_frame(&req));
        let answer = match self.control(request, self.lease).await {
            Ok(Reply::TransferLeader(reply)) => {
                wire::transfer_reply(&reply).map_err(|e| self.client.malformed(&self.to, e))
            }
            Ok(_) => Err(self.wrong_reply()),
            Err(e) => Err(e),
        };
        answer.map_err(|e| self.timed_out(RPCTypes::TransferLeader, &e))
    }
}

impl NetSnapshot<TypeConfig> for Network {
    type SnapshotData = SnapshotDir;

    /// Ignores the option's limit for the whole transfer: a transfer may last as long as it makes
    /// progress (`PeerOptions::snapshot_stall`).
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotDir>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let index = snapshot.meta.last_log_id.map_or(0, |last| last.index);
        let _catching_up = self.catching_up.begin(self.to.node_id, index);
        let transfer = send::send(&self.client, &self.to, self.replica, vote, snapshot);
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            result = transfer => result.map(SnapshotResponse::new),
        }
    }
}
