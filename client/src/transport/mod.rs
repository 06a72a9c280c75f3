//! The seam to the network: one method for each RPC that this client uses.
//!
//! [`GrpcTransport`] is the real one. Tests and simulations bring their own and pass it to
//! [`ClientBuilder::transport`](crate::ClientBuilder::transport). Retries are made above this
//! trait, never in it.

mod channel;
mod connections;
mod endpoint;
mod grpc;
mod guard;
mod lane;
mod level_check;
mod packer;
mod pool;
mod receive;
mod reconnects;

use std::time::Duration;

use async_trait::async_trait;
pub use endpoint::Endpoint;
use futures::stream::BoxStream;
pub use grpc::GrpcTransport;
pub use pool::ConnectionPool;
pub(crate) use pool::Sharing;
use quorate_proto::{admin::v1 as admin, copy::v1 as copy, v1 as wire};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::errors::{Error, ErrorKind, Result};

/// The answers of a stream, until it ends or breaks.
pub type Answers<T> = BoxStream<'static, Result<T>>;

/// The requests to send on an append stream. The queue itself has no limit: the producer limits
/// what it has sent and what is not yet answered.
pub type Requests = UnboundedReceiver<wire::AppendStreamRequest>;

/// Calls the RPCs of nodes. Implement it to run a [`Client`](crate::Client) without a network, for
/// example in a test. Every RPC has a default that fails with [`ErrorKind::Unsupported`], so
/// implement only the RPCs that you need.
///
/// Each method makes one attempt at the node `to`. `timeout` limits the whole call; for a stream,
/// the time until it begins. The `.proto` files document the RPCs.
#[async_trait]
#[allow(unused_variables, reason = "the defaults use no request")]
pub trait Transport: Send + Sync + 'static {
    /// How long ago a transfer to or from this node advanced on a line that was too slow for it.
    /// Timeouts count from then. Default: `None`, which means never.
    fn since_progress(&self, to: &Endpoint) -> Option<Duration> {
        None
    }

    /// `LogService.CreateLog`.
    async fn create_log(
        &self,
        to: &Endpoint,
        request: wire::CreateLogRequest,
        timeout: Duration,
    ) -> Result<wire::CreateLogResponse> {
        Err(unsupported(to, "create_log"))
    }

    /// `LogService.DescribeLog`.
    async fn describe_log(
        &self,
        to: &Endpoint,
        request: wire::DescribeLogRequest,
        timeout: Duration,
    ) -> Result<wire::DescribeLogResponse> {
        Err(unsupported(to, "describe_log"))
    }

    /// `LogService.ListLogs`.
    async fn list_logs(
        &self,
        to: &Endpoint,
        request: wire::ListLogsRequest,
        timeout: Duration,
    ) -> Result<wire::ListLogsResponse> {
        Err(unsupported(to, "list_logs"))
    }

    /// `LogService.TrimLog`.
    async fn trim_log(
        &self,
        to: &Endpoint,
        request: wire::TrimLogRequest,
        timeout: Duration,
    ) -> Result<wire::TrimLogResponse> {
        Err(unsupported(to, "trim_log"))
    }

    /// `LogService.DeleteLog`.
    async fn delete_log(
        &self,
        to: &Endpoint,
        request: wire::DeleteLogRequest,
        timeout: Duration,
    ) -> Result<wire::DeleteLogResponse> {
        Err(unsupported(to, "delete_log"))
    }

    /// `LogService.Fence`.
    async fn fence(
        &self,
        to: &Endpoint,
        request: wire::FenceRequest,
        timeout: Duration,
    ) -> Result<wire::FenceResponse> {
        Err(unsupported(to, "fence"))
    }

    /// `LogService.SetRetention`.
    async fn set_retention(
        &self,
        to: &Endpoint,
        request: wire::SetRetentionRequest,
        timeout: Duration,
    ) -> Result<wire::SetRetentionResponse> {
        Err(unsupported(to, "set_retention"))
    }

    /// `LogService.SetReadLevel`.
    async fn set_read_level(
        &self,
        to: &Endpoint,
        request: wire::SetReadLevelRequest,
        timeout: Duration,
    ) -> Result<wire::SetReadLevelResponse> {
        Err(unsupported(to, "set_read_level"))
    }

    /// `LogService.EndProducer`.
    async fn end_producer(
        &self,
        to: &Endpoint,
        request: wire::EndProducerRequest,
        timeout: Duration,
    ) -> Result<wire::EndProducerResponse> {
        Err(unsupported(to, "end_producer"))
    }

    /// `LogService.Append`.
    async fn append(
        &self,
        to: &Endpoint,
        request: wire::AppendRequest,
        timeout: Duration,
    ) -> Result<wire::AppendResponse> {
        Err(unsupported(to, "append"))
    }

    /// `LogService.AppendMulti`.
    async fn append_multi(
        &self,
        to: &Endpoint,
        request: wire::AppendMultiRequest,
        timeout: Duration,
    ) -> Result<wire::AppendMultiResponse> {
        Err(unsupported(to, "append_multi"))
    }

    /// `LogService.Claim`.
    async fn claim(
        &self,
        to: &Endpoint,
        request: wire::ClaimRequest,
        timeout: Duration,
    ) -> Result<wire::ClaimResponse> {
        Err(unsupported(to, "claim"))
    }

    /// `LogService.Acknowledge`.
    async fn acknowledge(
        &self,
        to: &Endpoint,
        request: wire::AcknowledgeRequest,
        timeout: Duration,
    ) -> Result<wire::AcknowledgeResponse> {
        Err(unsupported(to, "acknowledge"))
    }

    /// `LogService.DescribeCursors`.
    async fn describe_cursors(
        &self,
        to: &Endpoint,
        request: wire::DescribeCursorsRequest,
        timeout: Duration,
    ) -> Result<wire::DescribeCursorsResponse> {
        Err(unsupported(to, "describe_cursors"))
    }

    /// `LogService.ListCursors`.
    async fn list_cursors(
        &self,
        to: &Endpoint,
        request: wire::ListCursorsRequest,
        timeout: Duration,
    ) -> Result<wire::ListCursorsResponse> {
        Err(unsupported(to, "list_cursors"))
    }

    /// `LogService.SetCursor`.
    async fn set_cursor(
        &self,
        to: &Endpoint,
        request: wire::SetCursorRequest,
        timeout: Duration,
    ) -> Result<wire::SetCursorResponse> {
        Err(unsupported(to, "set_cursor"))
    }

    /// `LogService.DeleteCursor`.
    async fn delete_cursor(
        &self,
        to: &Endpoint,
        request: wire::DeleteCursorRequest,
        timeout: Duration,
    ) -> Result<wire::DeleteCursorResponse> {
        Err(unsupported(to, "delete_cursor"))
    }

    /// `LogService.AppendStream`. The answers end when `requests` has ended and all of them are
    /// answered, or when the stream breaks.
    async fn append_stream(
        &self,
        to: &Endpoint,
        requests: Requests,
        timeout: Duration,
    ) -> Result<Answers<wire::AppendStreamResponse>> {
        Err(unsupported(to, "append_stream"))
    }

    /// `LogService.Read`. A transport may send small reads together, with `ReadMany`.
    async fn read(
        &self,
        to: &Endpoint,
        request: wire::ReadRequest,
        timeout: Duration,
    ) -> Result<Answers<wire::ReadResponse>> {
        Err(unsupported(to, "read"))
    }

    /// `LogService.Tail`.
    async fn tail(
        &self,
        to: &Endpoint,
        request: wire::TailRequest,
        timeout: Duration,
    ) -> Result<Answers<wire::ReadResponse>> {
        Err(unsupported(to, "tail"))
    }

    /// `LogService.TailMany`. Without it, [shared](crate::Tail::shared) tails use [`Self::tail`].
    async fn tail_many(
        &self,
        to: &Endpoint,
        requests: UnboundedReceiver<wire::TailManyRequest>,
        timeout: Duration,
    ) -> Result<Answers<wire::TailManyResponse>> {
        Err(unsupported(to, "tail_many"))
    }

    /// `LogService.GetKeys`. A transport may send small gets together, with `ReadMany`.
    async fn get_keys(
        &self,
        to: &Endpoint,
        request: wire::GetKeysRequest,
        timeout: Duration,
    ) -> Result<wire::GetKeysResponse> {
        Err(unsupported(to, "get_keys"))
    }

    /// `LogService.ScanTable`.
    async fn scan_table(
        &self,
        to: &Endpoint,
        request: wire::ScanTableRequest,
        timeout: Duration,
    ) -> Result<Answers<wire::ScanTableResponse>> {
        Err(unsupported(to, "scan_table"))
    }

    /// `LogService.SetTableLimits`.
    async fn set_table_limits(
        &self,
        to: &Endpoint,
        request: wire::SetTableLimitsRequest,
        timeout: Duration,
    ) -> Result<wire::SetTableLimitsResponse> {
        Err(unsupported(to, "set_table_limits"))
    }

    /// `LogService.DeleteRows`.
    async fn delete_rows(
        &self,
        to: &Endpoint,
        request: wire::DeleteRowsRequest,
        timeout: Duration,
    ) -> Result<wire::DeleteRowsResponse> {
        Err(unsupported(to, "delete_rows"))
    }

    /// `LogService.SetAttributes`.
    async fn set_attributes(
        &self,
        to: &Endpoint,
        request: wire::SetAttributesRequest,
        timeout: Duration,
    ) -> Result<wire::SetAttributesResponse> {
        Err(unsupported(to, "set_attributes"))
    }

    /// `LogService.AssignPartition`.
    async fn assign_partition(
        &self,
        to: &Endpoint,
        request: wire::AssignPartitionRequest,
        timeout: Duration,
    ) -> Result<wire::AssignPartitionResponse> {
        Err(unsupported(to, "assign_partition"))
    }

    /// `LogService.CommitCursor`.
    async fn commit_cursor(
        &self,
        to: &Endpoint,
        request: wire::CommitCursorRequest,
        timeout: Duration,
    ) -> Result<wire::CommitCursorResponse> {
        Err(unsupported(to, "commit_cursor"))
    }

    /// `CopyService.Export`.
    async fn export(
        &self,
        to: &Endpoint,
        requests: UnboundedReceiver<copy::ExportRequest>,
        timeout: Duration,
    ) -> Result<Answers<copy::ExportResponse>> {
        Err(unsupported(to, "export"))
    }

    /// `CopyService.Copy`.
    async fn copy(
        &self,
        to: &Endpoint,
        requests: UnboundedReceiver<copy::CopyRequest>,
        timeout: Duration,
    ) -> Result<Answers<copy::CopyResponse>> {
        Err(unsupported(to, "copy"))
    }

    /// `CopyService.ReportArchive`.
    async fn report_archive(
        &self,
        to: &Endpoint,
        request: copy::ReportArchiveRequest,
        timeout: Duration,
    ) -> Result<copy::ReportArchiveResponse> {
        Err(unsupported(to, "report_archive"))
    }

    /// `CopyService.HoldNewLogs`.
    async fn hold_new_logs(
        &self,
        to: &Endpoint,
        request: copy::HoldNewLogsRequest,
        timeout: Duration,
    ) -> Result<copy::HoldNewLogsResponse> {
        Err(unsupported(to, "hold_new_logs"))
    }

    /// `CopyService.Inspect`.
    async fn inspect(
        &self,
        to: &Endpoint,
        request: copy::InspectRequest,
        timeout: Duration,
    ) -> Result<copy::InspectResponse> {
        Err(unsupported(to, "inspect"))
    }

    /// `CopyService.SetArchiveReads`.
    async fn set_archive_reads(
        &self,
        to: &Endpoint,
        request: copy::SetArchiveReadsRequest,
        timeout: Duration,
    ) -> Result<copy::SetArchiveReadsResponse> {
        Err(unsupported(to, "set_archive_reads"))
    }

    /// `CopyService.ChangeLink`.
    async fn change_link(
        &self,
        to: &Endpoint,
        request: copy::ChangeLinkRequest,
        timeout: Duration,
    ) -> Result<copy::ChangeLinkResponse> {
        Err(unsupported(to, "change_link"))
    }

    /// `CopyService.ListLinks`.
    async fn list_links(
        &self,
        to: &Endpoint,
        request: copy::ListLinksRequest,
        timeout: Duration,
    ) -> Result<copy::ListLinksResponse> {
        Err(unsupported(to, "list_links"))
    }

    /// `CopyService.ListForks`.
    async fn list_forks(
        &self,
        to: &Endpoint,
        request: copy::ListForksRequest,
        timeout: Duration,
    ) -> Result<copy::ListForksResponse> {
        Err(unsupported(to, "list_forks"))
    }

    /// `CopyService.Prove`.
    async fn prove(
        &self,
        to: &Endpoint,
        request: copy::ProveRequest,
        timeout: Duration,
    ) -> Result<copy::ProveResponse> {
        Err(unsupported(to, "prove"))
    }

    /// `CopyService.ListRevocations`.
    async fn list_revocations(
        &self,
        to: &Endpoint,
        request: copy::ListRevocationsRequest,
        timeout: Duration,
    ) -> Result<copy::ListRevocationsResponse> {
        Err(unsupported(to, "list_revocations"))
    }

    /// `CopyService.CarryRevocations`.
    async fn carry_revocations(
        &self,
        to: &Endpoint,
        request: copy::CarryRevocationsRequest,
        timeout: Duration,
    ) -> Result<copy::CarryRevocationsResponse> {
        Err(unsupported(to, "carry_revocations"))
    }

    /// `AdminService.Status`.
    async fn status(
        &self,
        to: &Endpoint,
        request: admin::StatusRequest,
        timeout: Duration,
    ) -> Result<admin::StatusResponse> {
        Err(unsupported(to, "status"))
    }

    /// `AdminService.TransferLeader`.
    async fn transfer_leader(
        &self,
        to: &Endpoint,
        request: admin::TransferLeaderRequest,
        timeout: Duration,
    ) -> Result<admin::TransferLeaderResponse> {
        Err(unsupported(to, "transfer_leader"))
    }

    /// `AdminService.Drain`.
    async fn drain(
        &self,
        to: &Endpoint,
        request: admin::DrainRequest,
        timeout: Duration,
    ) -> Result<admin::DrainResponse> {
        Err(unsupported(to, "drain"))
    }

    /// `AdminService.DrainMember`.
    async fn drain_member(
        &self,
        to: &Endpoint,
        request: admin::DrainMemberRequest,
        timeout: Duration,
    ) -> Result<admin::DrainResponse> {
        Err(unsupported(to, "drain_member"))
    }

    /// `AdminService.PreferLeaders`.
    async fn prefer_leaders(
        &self,
        to: &Endpoint,
        request: admin::PreferLeadersRequest,
        timeout: Duration,
    ) -> Result<admin::MembersResponse> {
        Err(unsupported(to, "prefer_leaders"))
    }

    /// `AdminService.PlanSplits`.
    async fn plan_splits(
        &self,
        to: &Endpoint,
        request: admin::PlanSplitsRequest,
        timeout: Duration,
    ) -> Result<admin::PlanSplitsResponse> {
        Err(unsupported(to, "plan_splits"))
    }

    /// `AdminService.GetPlacement`.
    async fn get_placement(
        &self,
        to: &Endpoint,
        request: admin::GetPlacementRequest,
        timeout: Duration,
    ) -> Result<admin::GetPlacementResponse> {
        Err(unsupported(to, "get_placement"))
    }

    /// `AdminService.ChangePlacement`.
    async fn change_placement(
        &self,
        to: &Endpoint,
        request: admin::ChangePlacementRequest,
        timeout: Duration,
    ) -> Result<admin::ChangePlacementResponse> {
        Err(unsupported(to, "change_placement"))
    }

    /// `AdminService.SplitGroup`.
    async fn split_group(
        &self,
        to: &Endpoint,
        request: admin::SplitGroupRequest,
        timeout: Duration,
    ) -> Result<admin::SplitGroupResponse> {
        Err(unsupported(to, "split_group"))
    }

    /// `AdminService.AddLearner`.
    async fn add_learner(
        &self,
        to: &Endpoint,
        request: admin::AddLearnerRequest,
        timeout: Duration,
    ) -> Result<admin::MembersResponse> {
        Err(unsupported(to, "add_learner"))
    }

    /// `AdminService.ChangeMembers`.
    async fn change_members(
        &self,
        to: &Endpoint,
        request: admin::ChangeMembersRequest,
        timeout: Duration,
    ) -> Result<admin::MembersResponse> {
        Err(unsupported(to, "change_members"))
    }

    /// `AdminService.RaiseLevel`.
    async fn raise_level(
        &self,
        to: &Endpoint,
        request: admin::RaiseLevelRequest,
        timeout: Duration,
    ) -> Result<admin::RaiseLevelResponse> {
        Err(unsupported(to, "raise_level"))
    }

    /// `AdminService.SetMemberGoals`.
    async fn set_member_goals(
        &self,
        to: &Endpoint,
        request: admin::SetMemberGoalsRequest,
        timeout: Duration,
    ) -> Result<admin::MembersResponse> {
        Err(unsupported(to, "set_member_goals"))
    }

    /// `AdminService.GetMemberGoals`.
    async fn get_member_goals(
        &self,
        to: &Endpoint,
        request: admin::GetMemberGoalsRequest,
        timeout: Duration,
    ) -> Result<admin::GetMemberGoalsResponse> {
        Err(unsupported(to, "get_member_goals"))
    }

    /// `AdminService.AcceptTime`.
    async fn accept_time(
        &self,
        to: &Endpoint,
        request: admin::AcceptTimeRequest,
        timeout: Duration,
    ) -> Result<admin::AcceptTimeResponse> {
        Err(unsupported(to, "accept_time"))
    }

    /// `AdminService.RestoreGroup`.
    async fn restore_group(
        &self,
        to: &Endpoint,
        request: admin::RestoreGroupRequest,
        timeout: Duration,
    ) -> Result<admin::RestoreGroupResponse> {
        Err(unsupported(to, "restore_group"))
    }

    /// `AdminService.GiveUpRecords`.
    async fn give_up_records(
        &self,
        to: &Endpoint,
        request: admin::GiveUpRecordsRequest,
        timeout: Duration,
    ) -> Result<admin::GiveUpRecordsResponse> {
        Err(unsupported(to, "give_up_records"))
    }

    /// `AdminService.TriggerSnapshot`.
    async fn trigger_snapshot(
        &self,
        to: &Endpoint,
        request: admin::TriggerSnapshotRequest,
        timeout: Duration,
    ) -> Result<admin::TriggerSnapshotResponse> {
        Err(unsupported(to, "trigger_snapshot"))
    }

    /// `AdminService.MarkDigest`.
    async fn mark_digest(
        &self,
        to: &Endpoint,
        request: admin::MarkDigestRequest,
        timeout: Duration,
    ) -> Result<admin::MarkDigestResponse> {
        Err(unsupported(to, "mark_digest"))
    }

    /// `AdminService.DigestAt`.
    async fn digest_at(
        &self,
        to: &Endpoint,
        request: admin::DigestAtRequest,
        timeout: Duration,
    ) -> Result<admin::DigestAtResponse> {
        Err(unsupported(to, "digest_at"))
    }

    /// `AdminService.GetAccess`.
    async fn get_access(
        &self,
        to: &Endpoint,
        request: admin::GetAccessRequest,
        timeout: Duration,
    ) -> Result<admin::GetAccessResponse> {
        Err(unsupported(to, "get_access"))
    }

    /// `AdminService.ChangeAccess`.
    async fn change_access(
        &self,
        to: &Endpoint,
        request: admin::ChangeAccessRequest,
        timeout: Duration,
    ) -> Result<admin::ChangeAccessResponse> {
        Err(unsupported(to, "change_access"))
    }

    /// `AdminService.ExplainAccess`.
    async fn explain_access(
        &self,
        to: &Endpoint,
        request: admin::ExplainAccessRequest,
        timeout: Duration,
    ) -> Result<admin::ExplainAccessResponse> {
        Err(unsupported(to, "explain_access"))
    }

    /// `AdminService.WhoAmI`.
    async fn who_am_i(
        &self,
        to: &Endpoint,
        request: admin::WhoAmIRequest,
        timeout: Duration,
    ) -> Result<admin::WhoAmIResponse> {
        Err(unsupported(to, "who_am_i"))
    }

    /// `AdminService.ReportService`.
    async fn report_service(
        &self,
        to: &Endpoint,
        request: admin::ReportServiceRequest,
        timeout: Duration,
    ) -> Result<admin::ReportServiceResponse> {
        Err(unsupported(to, "report_service"))
    }

    /// `AdminService.BatchDigests`.
    async fn batch_digests(
        &self,
        to: &Endpoint,
        request: admin::BatchDigestsRequest,
        timeout: Duration,
    ) -> Result<Answers<admin::BatchDigestsResponse>> {
        Err(unsupported(to, "batch_digests"))
    }
}

/// Passes the RPCs with one answer to the macro that implements them over gRPC. `write`: the call
/// changes something, so its effect is unknown if the answer is lost.
macro_rules! unary_rpcs {
    ($implement:ident) => {
        $implement! {
            create_log(log_service, wire::CreateLogRequest) -> wire::CreateLogResponse, write: true;
            describe_log(log_service, wire::DescribeLogRequest) -> wire::DescribeLogResponse, write: false, small: DescribeLog;
            list_logs(log_service, wire::ListLogsRequest) -> wire::ListLogsResponse, write: false;
            trim_log(log_service, wire::TrimLogRequest) -> wire::TrimLogResponse, write: true;
            delete_log(log_service, wire::DeleteLogRequest) -> wire::DeleteLogResponse, write: true;
            fence(log_service, wire::FenceRequest) -> wire::FenceResponse, write: true;
            set_read_level(log_service, wire::SetReadLevelRequest) -> wire::SetReadLevelResponse, write: true;
            set_retention(log_service, wire::SetRetentionRequest) -> wire::SetRetentionResponse, write: true;
            set_table_limits(log_service, wire::SetTableLimitsRequest) -> wire::SetTableLimitsResponse, write: true;
            delete_rows(log_service, wire::DeleteRowsRequest) -> wire::DeleteRowsResponse, write: true;
            set_attributes(log_service, wire::SetAttributesRequest) -> wire::SetAttributesResponse, write: true;
            end_producer(log_service, wire::EndProducerRequest) -> wire::EndProducerResponse, write: true;
            claim(log_service, wire::ClaimRequest) -> wire::ClaimResponse, write: true, small: Claim;
            acknowledge(log_service, wire::AcknowledgeRequest) -> wire::AcknowledgeResponse, write: true, small: Acknowledge;
            describe_cursors(log_service, wire::DescribeCursorsRequest) -> wire::DescribeCursorsResponse, write: false, small: DescribeCursors;
            list_cursors(log_service, wire::ListCursorsRequest) -> wire::ListCursorsResponse, write: false;
            set_cursor(log_service, wire::SetCursorRequest) -> wire::SetCursorResponse, write: true;
            assign_partition(log_service, wire::AssignPartitionRequest) -> wire::AssignPartitionResponse, write: false;
            commit_cursor(log_service, wire::CommitCursorRequest) -> wire::CommitCursorResponse, write: true, small: CommitCursor;
            delete_cursor(log_service, wire::DeleteCursorRequest) -> wire::DeleteCursorResponse, write: true, small: DeleteCursor;
            report_archive(copy_service, copy::ReportArchiveRequest) -> copy::ReportArchiveResponse, write: true;
            hold_new_logs(copy_service, copy::HoldNewLogsRequest) -> copy::HoldNewLogsResponse, write: true;
            inspect(copy_service, copy::InspectRequest) -> copy::InspectResponse, write: false;
            set_archive_reads(copy_service, copy::SetArchiveReadsRequest) -> copy::SetArchiveReadsResponse, write: true;
            change_link(copy_service, copy::ChangeLinkRequest) -> copy::ChangeLinkResponse, write: true;
            list_links(copy_service, copy::ListLinksRequest) -> copy::ListLinksResponse, write: false;
            list_forks(copy_service, copy::ListForksRequest) -> copy::ListForksResponse, write: false;
            prove(copy_service, copy::ProveRequest) -> copy::ProveResponse, write: false;
            list_revocations(copy_service, copy::ListRevocationsRequest) -> copy::ListRevocationsResponse, write: false;
            carry_revocations(copy_service, copy::CarryRevocationsRequest) -> copy::CarryRevocationsResponse, write: true;
            status(admin_service, admin::StatusRequest) -> admin::StatusResponse, write: false;
            transfer_leader(admin_service, admin::TransferLeaderRequest) -> admin::TransferLeaderResponse, write: true;
            drain(admin_service, admin::DrainRequest) -> admin::DrainResponse, write: true;
            drain_member(admin_service, admin::DrainMemberRequest) -> admin::DrainResponse, write: true;
            prefer_leaders(admin_service, admin::PreferLeadersRequest) -> admin::MembersResponse, write: true;
            plan_splits(admin_service, admin::PlanSplitsRequest) -> admin::PlanSplitsResponse, write: false;
            split_group(admin_service, admin::SplitGroupRequest) -> admin::SplitGroupResponse, write: true;
            get_placement(admin_service, admin::GetPlacementRequest) -> admin::GetPlacementResponse, write: false;
            change_placement(admin_service, admin::ChangePlacementRequest) -> admin::ChangePlacementResponse, write: true;
            add_learner(admin_service, admin::AddLearnerRequest) -> admin::MembersResponse, write: true;
            change_members(admin_service, admin::ChangeMembersRequest) -> admin::MembersResponse, write: true;
            set_member_goals(admin_service, admin::SetMemberGoalsRequest) -> admin::MembersResponse, write: true;
            get_member_goals(admin_service, admin::GetMemberGoalsRequest) -> admin::GetMemberGoalsResponse, write: false;
            restore_group(admin_service, admin::RestoreGroupRequest) -> admin::RestoreGroupResponse, write: true;
            give_up_records(admin_service, admin::GiveUpRecordsRequest) -> admin::GiveUpRecordsResponse, write: true;
            accept_time(admin_service, admin::AcceptTimeRequest) -> admin::AcceptTimeResponse, write: true;
            raise_level(admin_service, admin::RaiseLevelRequest) -> admin::RaiseLevelResponse, write: true;
            trigger_snapshot(admin_service, admin::TriggerSnapshotRequest) -> admin::TriggerSnapshotResponse, write: true;
            mark_digest(admin_service, admin::MarkDigestRequest) -> admin::MarkDigestResponse, write: true;
            digest_at(admin_service, admin::DigestAtRequest) -> admin::DigestAtResponse, write: false;
            get_access(admin_service, admin::GetAccessRequest) -> admin::GetAccessResponse, write: false;
            change_access(admin_service, admin::ChangeAccessRequest) -> admin::ChangeAccessResponse, write: true;
            explain_access(admin_service, admin::ExplainAccessRequest) -> admin::ExplainAccessResponse, write: false;
            who_am_i(admin_service, admin::WhoAmIRequest) -> admin::WhoAmIResponse, write: false;
            report_service(admin_service, admin::ReportServiceRequest) -> admin::ReportServiceResponse, write: false;
        }
    };
}
use unary_rpcs;

fn unsupported(to: &Endpoint, method: &str) -> Error {
    Error::of(ErrorKind::Unsupported, format!("this transport has no {method}")).at(to.as_str())
}
