//! The operators' RPCs, and the permissions that they need. `status`, `digests`, `members` and `levels`
//! implement most of them.

use std::{sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{self as wire, admin_service_server::AdminService},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{access::Action, types::GroupId};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{
    access::{Need, Needs, needs},
    context::{Context, Deadline, open, unary},
    drain,
    errors::ApiError,
    join::{Joining, ids},
    placement, restore_group, splits,
};
use crate::{
    alarms::Monitor, join::invitations::NotInvited, membership::past::PastMembers,
    peer::client::PeerClient, raft::group::Group, runtime,
};

/// Time between checks while an RPC waits for progress.
const POLL: Duration = Duration::from_millis(20);
const TRIGGER_AGAIN: Duration = Duration::from_millis(500);

/// What `Status` reports about the node itself.
pub struct NodeFacts {
    /// This disk's identity.
    pub node_uuid: [u8; 16],
    /// Advertised to clients.
    pub client_address: String,
    /// Advertised to peers.
    pub peer_address: String,
    /// Data directory.
    pub data_dir: std::path::PathBuf,
    /// When the process started.
    pub started: runtime::Instant,
    /// How writes of the Raft log become durable.
    pub durability: &'static str,
}

pub struct Admin {
    /// Shared with the other services.
    pub context: Arc<Context>,
    /// Size of the Raft log's files.
    pub log_bytes: Box<dyn Fn() -> u64 + Send + Sync>,
    /// Calls new nodes before they are added.
    pub peers: Arc<PeerClient>,
    /// Nodes that were removed and must not come back.
    pub past_members: Arc<PastMembers>,
    /// Admits new nodes; `None`: no node can join here.
    pub joining: Option<Arc<Joining>>,
    /// Alarms and recent activity; `None`: not monitored.
    pub monitor: Option<Arc<Monitor>>,
    /// What the status page shows of topics.
    pub topic_walks: super::topic_shares::TopicWalks,
    /// Fixed facts.
    pub facts: NodeFacts,
}

impl Admin {
    /// The group that a request names.
    pub(super) fn group(&self, number: u32) -> Result<Group, ApiError> {
        let replicas = &self.context.replicas;
        if number < replicas.group_count() {
            return Ok(replicas.get(GroupId(number))?.group().clone());
        }
        Err(ApiError::invalid(format!(
            "there is no group {number}; this cluster has groups 0 to {}",
            replicas.group_count() - 1
        )))
    }

    async fn snapshot(
        &self,
        request: wire::TriggerSnapshotRequest,
        deadline: Deadline,
    ) -> Result<wire::TriggerSnapshotResponse, ApiError> {
        let group = self.group(request.group)?;
        let wanted = group.vitals().applied_index;
        let built = || Some(group.vitals().snapshot_index).filter(|index| *index >= wanted);
        // openraft ignores the trigger while it builds a snapshot, which may be of an earlier index.
        loop {
            group.trigger_snapshot().await.map_err(|why| ApiError::write_lost(&why))?;
            if let Ok(index) = runtime::timeout(TRIGGER_AGAIN, until(deadline, built)).await {
                return Ok(wire::TriggerSnapshotResponse { snapshot_index: index?.0 });
            }
        }
    }
}

/// Waits until `done` returns something. What was requested may happen after the deadline as well.
pub(super) async fn until<T>(
    deadline: Deadline,
    done: impl Fn() -> Option<T>,
) -> Result<T, ApiError> {
    let wait = async {
        loop {
            if let Some(result) = done() {
                return Ok(result);
            }
            runtime::sleep(POLL).await;
        }
    };
    deadline.run(wait, Effect::Unknown).await
}

#[tonic::async_trait]
impl AdminService for Admin {
    unary! {
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse =
            |admin, _, request, deadline| admin.transfer(request, deadline);
        drain(DrainRequest) -> DrainResponse =
            |admin, _, request, deadline| drain::drain(&admin.context, request, deadline);
        drain_member(DrainMemberRequest) -> DrainResponse =
            |admin, _, request, deadline| drain::drain_member(&admin.context, request, deadline);
        record_drain(RecordDrainRequest) -> MembersResponse =
            |admin, _, request, deadline| {
                deadline.run(drain::record(&admin.context, request), Effect::Unknown)
            };
        reserve_node_id(ReserveNodeIdRequest) -> ReserveNodeIdResponse =
            |admin, _, request, deadline| {
                let reserve = ids::reserve(&admin.context, &admin.past_members, request);
                deadline.run(reserve, Effect::Unknown)
            };
        prefer_leaders(PreferLeadersRequest) -> MembersResponse =
            |admin, _, request, deadline| admin.prefer_leaders(request, deadline);
        add_learner(AddLearnerRequest) -> MembersResponse =
            |admin, _, request, deadline| admin.add_learner(request, deadline);
        change_members(ChangeMembersRequest) -> MembersResponse =
            |admin, _, request, deadline| admin.change_members(request, deadline);
        set_member_goals(SetMemberGoalsRequest) -> MembersResponse =
            |admin, _, request, deadline| admin.set_goals(request, deadline);
        get_member_goals(GetMemberGoalsRequest) -> GetMemberGoalsResponse =
            |admin, _, _request, deadline| admin.goals(deadline);
        raise_level(RaiseLevelRequest) -> RaiseLevelResponse =
            |admin, caller, request, deadline| admin.raise(caller, request, deadline);
        accept_time(AcceptTimeRequest) -> AcceptTimeResponse =
            |admin, caller, request, deadline| admin.accept_jump(caller, request, deadline);
        plan_splits(PlanSplitsRequest) -> PlanSplitsResponse =
            |admin, caller, request, deadline| splits::plan(&admin.context, caller, request, deadline);
        split_group(SplitGroupRequest) -> SplitGroupResponse =
            |admin, caller, request, deadline| splits::split(&admin.context, caller, request, deadline);
        get_placement(GetPlacementRequest) -> GetPlacementResponse =
            |admin, _, _request, deadline| placement::get(&admin.context, deadline);
        change_placement(ChangePlacementRequest) -> ChangePlacementResponse =
            |admin, caller, request, deadline| placement::change(&admin.context, caller, request, deadline);
        restore_group(RestoreGroupRequest) -> RestoreGroupResponse =
            |admin, caller, request, deadline| restore_group::run(&admin.context, caller, request, deadline);
        get_access(GetAccessRequest) -> GetAccessResponse =
            |admin, caller, request, deadline| admin.get_access(caller, request, deadline);
        explain_access(ExplainAccessRequest) -> ExplainAccessResponse =
            |admin, caller, request, deadline| admin.explain_access(caller, request, deadline);
        give_up_records(GiveUpRecordsRequest) -> GiveUpRecordsResponse =
            |admin, caller, request, deadline| admin.give_up(caller, request, deadline);
        trigger_snapshot(TriggerSnapshotRequest) -> TriggerSnapshotResponse =
            |admin, _, request, deadline| admin.snapshot(request, deadline);
        mark_digest(MarkDigestRequest) -> MarkDigestResponse =
            |admin, caller, request, deadline| admin.mark(caller, request, deadline);
        digest_at(DigestAtRequest) -> DigestAtResponse =
            |admin, _, request, deadline| admin.digest_at(request, deadline);
        report_service(ReportServiceRequest) -> ReportServiceResponse =
            |admin, caller, request, deadline| admin.record_service(caller, request, deadline);
        change_access(ChangeAccessRequest) -> ChangeAccessResponse =
            |admin, caller, request, deadline| admin.change_access(caller, request, deadline);
    }

    async fn status(
        &self,
        request: Request<wire::StatusRequest>,
    ) -> Result<Response<wire::StatusResponse>, Status> {
        let mut status = self.node_status().await?;
        let opened = open(&self.context, request).await;
        if let Ok((caller, ..)) = &opened {
            self.context.access.name_credentials(&self.context, caller, &mut status.alarms);
        }
        if let Err(why) = opened {
            if why.0.kind() != ErrorKind::NotAuthenticated {
                return Err(why.into());
            }
            // Nodes recognise each other by this, even before they have the same principals.
            status = wire::StatusResponse {
                cluster_id: status.cluster_id,
                node_id: status.node_id,
                node_uuid: status.node_uuid,
                version: status.version,
                ..wire::StatusResponse::default()
            };
        }
        Ok(Response::new(status))
    }

    async fn recent(
        &self,
        request: Request<wire::RecentRequest>,
    ) -> Result<Response<wire::RecentResponse>, Status> {
        let (caller, _, _) = open(&self.context, request).await?;
        Ok(Response::new(self.recent(&caller).await?))
    }

    async fn who_am_i(
        &self,
        request: Request<wire::WhoAmIRequest>,
    ) -> Result<Response<wire::WhoAmIResponse>, Status> {
        let (caller, _, deadline) = open(&self.context, request).await?;
        Ok(Response::new(self.identify(&caller, deadline).await?))
    }

    /// The only request that no principal sends: its secret is checked instead.
    async fn join(
        &self,
        request: Request<wire::JoinRequest>,
    ) -> Result<Response<wire::JoinResponse>, Status> {
        let joining = self.joining.as_ref().ok_or(ApiError::from(NotInvited::Unknown))?;
        Ok(Response::new(joining.join(request.into_inner()).await?))
    }

    type BatchDigestsStream = ReceiverStream<Result<wire::BatchDigestsResponse, Status>>;

    async fn batch_digests(
        &self,
        request: Request<wire::BatchDigestsRequest>,
    ) -> Result<Response<Self::BatchDigestsStream>, Status> {
        let (_, request, _) = open(&self.context, request).await?;
        let receiver = Admin::batch_digests(self, request)?;
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

needs! {
    wire::StatusRequest => Observe, only_reads;
    wire::RecentRequest => Observe;
    wire::DigestAtRequest => Observe;
    wire::BatchDigestsRequest => Observe;
    wire::TransferLeaderRequest => Operate, is_forwarded;
    wire::DrainRequest => Operate;
    wire::DrainMemberRequest => Operate;
    wire::RecordDrainRequest => Operate;
    wire::ReserveNodeIdRequest => Operate;
    wire::PreferLeadersRequest => Operate, is_forwarded;
    wire::AddLearnerRequest => Operate, is_forwarded;
    wire::ChangeMembersRequest => Operate, is_forwarded;
    wire::SetMemberGoalsRequest => Operate, is_forwarded;
    wire::GetMemberGoalsRequest => Observe, is_forwarded;
    wire::RaiseLevelRequest => Operate, is_forwarded;
    wire::AcceptTimeRequest => Operate, is_forwarded;
    wire::PlanSplitsRequest => Operate, is_relayed;
    wire::GetPlacementRequest => Observe, is_forwarded;
    wire::ChangePlacementRequest => Operate, is_forwarded;
    wire::RestoreGroupRequest => Admin;
    wire::SplitGroupRequest => Operate;
    wire::TriggerSnapshotRequest => Operate;
    wire::MarkDigestRequest => Operate, is_forwarded;
    wire::GetAccessRequest => Access, is_relayed;
    wire::ChangeAccessRequest => Access, is_audited;
    wire::ExplainAccessRequest => Access, is_relayed;
}

impl Needs for wire::GiveUpRecordsRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend([(Action::Operate, None), (Action::Trim, Some(self.log.as_str()))]);
    }
}

impl Needs for wire::WhoAmIRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}
}

/// A service runs as a principal with the rules for its own work, whatever those are.
impl Needs for wire::ReportServiceRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}
}
