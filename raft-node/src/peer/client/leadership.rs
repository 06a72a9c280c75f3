//! The calls to a group's members that a hand-over needs.

use std::time::Duration;

use quorate_proto::raft::v1::{
    self as pb, control_frame::Request, control_reply_frame::Reply, peer_error::Kind,
};
use quorate_state_machine::types::{GroupId, Term};

use super::{CallError, PeerClient};
use crate::{
    member::{NodeId, Placed, ReplicaId},
    peer::{
        transport::{PeerAddress, TransportError},
        wire::WireError,
    },
    raft::group::Group,
};

fn locate(group: &Group, node_id: NodeId) -> Result<(PeerAddress, ReplicaId), TransportError> {
    let Some(member) = group.members().nodes.remove(&node_id) else {
        let why = format!("node {node_id} is not a member of group {}", group.id);
        return Err(TransportError::Unreachable(why));
    };
    let replica = ReplicaId { group: group.id, generation: Placed::generation(member.placed) };
    Ok((PeerAddress { node_id, address: member.address.peer }, replica))
}

impl PeerClient {
    /// Sends `request` to `node`, a member of `group`.
    pub(crate) async fn leadership(
        &self,
        group: &Group,
        node: NodeId,
        request: pb::leadership_call::Request,
        timeout: Duration,
    ) -> Result<pb::LeadershipReply, CallError> {
        let (to, _) = locate(group, node)?;
        let call =
            pb::LeadershipCall { request: Some(request), timeout_ms: timeout.as_millis() as u64 };
        let send =
            || self.control(&to, GroupId(0).into(), Request::Leadership(call.clone()), timeout);
        let answer = match send().await {
            // The node has restarted since the last call, and has not processed this one.
            Err(CallError::Remote { kind: Kind::HelloFirst, .. }) => send().await,
            answer => answer,
        };
        match answer? {
            Reply::Leadership(reply) => Ok(reply),
            _ => Err(self.malformed(&to, WireError::Missing("LeadershipReply"))),
        }
    }

    /// Calls the core of the replica on `node`, by the path that a vote takes. The call is a
    /// pre-vote for term 0, which is refused without any effect.
    pub(crate) async fn ping_replica(
        &self,
        group: &Group,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(), CallError> {
        let (to, replica) = locate(group, node)?;
        let vote = pb::Vote { term: 0, node_id: self.me.node_id, committed: false };
        let request = pb::VoteRequest { vote: Some(vote), ..pb::VoteRequest::default() };
        self.control(&to, replica, Request::PreVote(request), timeout).await.map(drop)
    }

    /// Has `node` stand for election with the entries that it has. The core's own request makes it
    /// wait for all of the leader's. Nothing committed can be lost, because the voters still compare logs.
    pub(crate) async fn elect_without_tail(
        &self,
        group: &Group,
        node: NodeId,
        term: Term,
    ) -> Result<(), CallError> {
        let (to, replica) = locate(group, node)?;
        let vote = pb::Vote { term: term.0, node_id: self.me.node_id, committed: true };
        let request = pb::TransferLeader { from_leader: Some(vote), to: node, last_log: None };
        self.control(&to, replica, Request::TransferLeader(request), group.leader_lease())
            .await
            .map(drop)
    }

    /// Exchanges a Hello with a member of `group`.
    pub(crate) async fn hello_to_member(
        &self,
        group: &Group,
        node: NodeId,
        timeout: Duration,
    ) -> Result<(), CallError> {
        let (to, _) = locate(group, node)?;
        self.hello(&self.route(&to), timeout).await.map(drop)
    }
}
