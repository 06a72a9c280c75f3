//! The operators' API of one node.

use std::time::Duration;

use quorate_proto::admin::v1 as wire;
pub use quorate_proto::admin::v1::{
    BatchDigest, DigestAtResponse, DiskStatus, GroupStatus, LogDigest, MarkDigestResponse, Member,
    Members, PlanSplitsResponse, PlannedSplit, ReplicaProgress, StatusResponse,
};
use quorate_proto::rpc::Unary;

use crate::{
    client::Client,
    errors::{Leader, Result},
    transport::{Answers, Endpoint, Transport},
};

/// The operators' API of one node: its status, and changes of leaders, members and format levels.
/// From [`Client::admin`].
///
/// Each call makes one attempt at this node. It neither follows redirects nor retries, so send
/// calls that only the leader accepts to the leader. Calls take at most [`Client::timeout`].
///
/// ```no_run
/// # use quorate_client::Client;
/// # async fn show(client: Client) -> Result<(), quorate_client::Error> {
/// for node in client.endpoints() {
///     let status = client.admin(&node).status().await?;
///     println!("node {} runs release {}", status.node_id, status.version);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    client: Client,
    endpoint: Endpoint,
}

impl Client {
    /// Returns the operators' API of one node.
    #[must_use]
    pub fn admin(&self, endpoint: &Endpoint) -> Admin {
        Admin { client: self.clone(), endpoint: endpoint.clone() }
    }
}

fn drain_request(time: Duration, force: bool) -> wire::DrainRequest {
    let for_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    wire::DrainRequest { for_ms, end: time.is_zero(), force }
}

impl Admin {
    /// What each call needs.
    fn parts(&self) -> (&dyn Transport, &Endpoint, Duration) {
        (&**self.client.shared.transport_to(&self.endpoint), &self.endpoint, self.client.timeout())
    }

    pub(crate) async fn call<Q: Unary>(&self, request: Q) -> Result<Q::Answer> {
        let (transport, to, timeout) = self.parts();
        transport.call(to, request, timeout).await
    }

    /// Returns the node's address.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns what the node is doing: its groups, disk, requests and reads. Works without a
    /// quorum, too.
    ///
    /// # Errors
    /// The node can't be reached.
    pub async fn status(&self) -> Result<StatusResponse> {
        self.call(wire::StatusRequest {}).await
    }

    /// Hands the leadership of `group` to the voter `to`, or to one that the leader chooses (`None`).
    /// With `to`, any node passes the request on. Returns the new leader, if its address is known.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if the request did not get to the leader
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if the voter is down, lags, or reaches no majority
    /// - [`Deadline`](crate::ErrorKind::Deadline) if it takes too long; the new leader may still
    ///   take over
    pub async fn transfer_leader(&self, group: u32, to: Option<u64>) -> Result<Option<Leader>> {
        let request = wire::TransferLeaderRequest { group, to: to.unwrap_or(0) };
        let answer = self.call(request).await?;
        Ok(answer.leader.and_then(Leader::from_wire))
    }

    /// Drains the node for this long: it leads no group, and load balancers stop sending it traffic. Returns when it
    /// has no append in flight. `Duration::ZERO` ends the drain.
    ///
    /// # Errors
    /// - [`Conflict`](crate::ErrorKind::Conflict) while another voter does not answer, unless `force` is set
    /// - [`Deadline`](crate::ErrorKind::Deadline) if appends are still in flight; the node stays drained
    pub async fn drain(&self, time: Duration, force: bool) -> Result<()> {
        self.call(drain_request(time, force)).await?;
        Ok(())
    }

    /// Drains the member `node` through this node. That works even if clients can't reach the member.
    ///
    /// # Errors
    /// The same as [`Self::drain`].
    pub async fn drain_member(&self, node: u64, time: Duration, force: bool) -> Result<()> {
        let drain = Some(drain_request(time, force));
        self.call(wire::DrainMemberRequest { node_id: node, drain }).await?;
        Ok(())
    }

    /// Sets the preferred zones for the leaders of all groups, in order of preference. With none, leaders may be
    /// anywhere. Leaders elsewhere hand over to a voter there after a few seconds, while all voters are up to date.
    /// Returns the members of group 0.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0
    /// - [`Invalid`](crate::ErrorKind::Invalid) if a zone name is invalid
    pub async fn prefer_leaders(&self, zones: &[String]) -> Result<Members> {
        let request = wire::PreferLeadersRequest { zones: zones.to_vec() };
        Ok(self.call(request).await?.members.unwrap_or_default())
    }

    /// Adds the node with the id `node` to `group` as a learner: it receives everything, but has no
    /// vote. `peer` and `client` are its addresses (`HOST:PORT`) for other nodes and for clients.
    /// Returns the members.
    ///
    /// The new node has to be running, because the leader calls it first. A node that is already a
    /// member stays as it is.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the group
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the new node does not answer, or if its id or
    ///   one of its addresses belongs to another member
    pub async fn add_learner(
        &self,
        group: u32,
        node: u64,
        peer: &str,
        client: &str,
    ) -> Result<Members> {
        let request = wire::AddLearnerRequest {
            group,
            node_id: node,
            peer_address: peer.to_owned(),
            client_address: client.to_owned(),
        };
        Ok(self.call(request).await?.members.unwrap_or_default())
    }

    /// Gives the learners in `promote` a vote and removes the members in `remove` from `group`, in
    /// one change. Returns the members. If there is nothing to change, nothing happens.
    ///
    /// With `if_log_index`, the members are changed only if they are still those of that
    /// [`Members::log_index`].
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the group
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the group might have no quorum afterwards, or if
    ///   the members have changed since `if_log_index`
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) with
    ///   [`Effect::Unknown`](crate::Effect::Unknown) if the node loses the leadership during the
    ///   change; the same call at the new leader completes it
    pub async fn change_members(
        &self,
        group: u32,
        promote: &[u64],
        remove: &[u64],
        if_log_index: Option<u64>,
    ) -> Result<Members> {
        let request = wire::ChangeMembersRequest {
            group,
            promote: promote.to_vec(),
            remove: remove.to_vec(),
            if_log_index,
        };
        Ok(self.call(request).await?.members.unwrap_or_default())
    }

    /// Adds, removes or replaces nodes in all groups. It returns the members of group 0 as soon as
    /// the request is recorded. The groups change in the background; see [`Self::member_goals`].
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0
    /// - [`Invalid`](crate::ErrorKind::Invalid) as for [`Self::add_learner`] and
    ///   [`Self::change_members`]
    /// - [`Conflict`](crate::ErrorKind::Conflict) with placement, if too few nodes would be left, a
    ///   member would become a read replica, or a goal is withdrawn
    pub async fn set_member_goals(&self, request: wire::SetMemberGoalsRequest) -> Result<Members> {
        Ok(self.call(request).await?.members.unwrap_or_default())
    }

    /// Reports the nodes that are still being added or removed, and what each waits for.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0
    /// - [`Conflict`](crate::ErrorKind::Conflict) with placement; use [`Self::placement`]
    pub async fn member_goals(&self) -> Result<wire::GetMemberGoalsResponse> {
        self.call(wire::GetMemberGoalsRequest {}).await
    }

    /// Raises the format level of `group` to the highest that every member supports, and returns
    /// it. The level can't be lowered again.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the group
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) if a member runs an older release; the
    ///   message names it
    pub async fn raise_level(&self, group: u32) -> Result<u32> {
        Ok(self.call(wire::RaiseLevelRequest { group }).await?.level)
    }

    /// Lets the clock of `group` jump by more than 35 days, to the time on which the nodes agree. That
    /// must be within a minute of `time_ms`. Without `time_ms`, it only reports both clocks.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the group
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if the nodes agree on no time
    /// - [`Invalid`](crate::ErrorKind::Invalid) if they agree on another
    pub async fn accept_time(
        &self,
        group: u32,
        time_ms: Option<u64>,
    ) -> Result<wire::AcceptTimeResponse> {
        self.call(wire::AcceptTimeRequest { group, time_ms }).await
    }

    /// Replaces one batch that has no intact copy by placeholders, and returns the offset after it.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the log's group
    /// - [`Conflict`](crate::ErrorKind::Conflict) if a replica or the archive has an intact copy
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) while one may have
    pub async fn give_up_records(&self, request: wire::GiveUpRecordsRequest) -> Result<u64> {
        Ok(self.call(request).await?.next_offset)
    }

    /// Reports what is left of a group without a majority. With a decision, it forks that group.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the group has a majority, or can't be restored
    pub async fn restore_group(
        &self,
        request: wire::RestoreGroupRequest,
    ) -> Result<wire::RestoreGroupResponse> {
        self.call(request).await
    }

    /// Reports where the replicas are, and each move. Without placement, the answer has no map.
    ///
    /// # Errors
    /// [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0.
    pub async fn placement(&self) -> Result<wire::GetPlacementResponse> {
        self.call(wire::GetPlacementRequest {}).await
    }

    /// Records a change of the placement, and returns the new map. The moves follow in the background.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the cluster does not allow the change
    pub async fn change_placement(
        &self,
        change: crate::placement::Change,
    ) -> Result<wire::PlacementMap> {
        let answer = self.call(wire::ChangePlacementRequest { change: Some(change) }).await?;
        Ok(answer.map.unwrap_or_default())
    }

    /// Reports the splits that would give the cluster `groups` groups (`None`: one more), and what
    /// stands in their way. Changes nothing.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid) if no cluster can have that many groups
    /// - [`Deadline`](crate::ErrorKind::Deadline) if a group has no quorum
    pub async fn plan_splits(
        &self,
        groups: Option<u32>,
        force: bool,
    ) -> Result<PlanSplitsResponse> {
        self.call(wire::PlanSplitsRequest { groups: groups.unwrap_or(0), force }).await
    }

    /// Makes the split that adds `new_group`, unless it was made already. A split can't be undone.
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the group that is
    ///   split, which [`Self::plan_splits`] names
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the plan has an obstacle
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) while a member does not answer
    pub async fn split_group(&self, new_group: u32, force: bool) -> Result<()> {
        self.call(wire::SplitGroupRequest { new_group, force }).await.map(drop)
    }

    /// Builds a snapshot of `group` on this node and returns its log index.
    ///
    /// # Errors
    /// The snapshot could not be built, or not in time.
    pub async fn trigger_snapshot(&self, group: u32) -> Result<u64> {
        Ok(self.call(wire::TriggerSnapshotRequest { group }).await?.snapshot_index)
    }

    /// Replicates a marker. Every replica of `group` records the digest of its state when it
    /// applies the marker. To find out whether the replicas are identical, compare the digests,
    /// which [`Self::digest_at`] returns for each node.
    ///
    /// # Errors
    /// [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead the group.
    pub async fn mark_digest(&self, group: u32) -> Result<MarkDigestResponse> {
        self.call(wire::MarkDigestRequest { group }).await
    }

    /// Returns the digest that this node recorded at a marker ([`MarkDigestResponse::log_index`]).
    /// Waits until the node has applied the marker.
    ///
    /// # Errors
    /// - [`Deadline`](crate::ErrorKind::Deadline) if the node has not applied the marker in time
    /// - [`Invalid`](crate::ErrorKind::Invalid) if there was no marker at this index, or if it is
    ///   too old
    pub async fn digest_at(&self, group: u32, log_index: u64) -> Result<DigestAtResponse> {
        self.call(wire::DigestAtRequest { group, log_index }).await
    }

    /// Reads batches of a log back from this node's disk and returns their checksums: all batches
    /// with records from `from_offset` up to, but not including, `to_offset`.
    ///
    /// # Errors
    /// The node can't be reached, or it has no such group. Later errors are in the stream, which
    /// then ends.
    pub async fn batch_digests(
        &self,
        group: u32,
        log: &str,
        incarnation: u64,
        from_offset: u64,
        to_offset: u64,
    ) -> Result<Answers<wire::BatchDigestsResponse>> {
        let log = log.to_owned();
        let request = wire::BatchDigestsRequest { group, log, incarnation, from_offset, to_offset };
        let (transport, to, timeout) = self.parts();
        transport.stream(to, request, timeout).await
    }
}
