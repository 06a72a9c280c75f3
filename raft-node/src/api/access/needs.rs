//! What each request does, and to which logs. A request without an entry here can't be served,
//! because no handler gets it. The exceptions are `Join` and `JoinByName`: a new node has no
//! principal, and the secret of its join token is checked instead, or its certificate
//! (`crate::api::join`).

use quorate_proto::{admin::v1 as admin, v1 as wire};
use quorate_state_machine::access::Action;

/// An action, and the log that it concerns; `None`: the cluster.
pub type Need<'a> = (Action, Option<&'a str>);

/// A request that can be authorized.
pub trait Needs {
    /// Adds every permission that the caller needs. If there is none, any authenticated caller may
    /// send the request.
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>);

    /// An action that is also sufficient, on the same logs.
    fn instead(&self) -> Option<Action> {
        None
    }

    /// Whether it is recorded in the audit log.
    fn is_audited(&self) -> bool {
        false
    }

    /// Whether it only shows what this node has.
    fn only_reads(&self) -> bool {
        false
    }
}

macro_rules! needs {
    ($($request:ty => $action:ident $(on $log:ident)? $(, $is:ident)?;)+) => {
        $(impl Needs for $request {
            fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
                needs.push((Action::$action, [$(Some(self.$log.as_str()),)? None][0]));
            }

            $(fn $is(&self) -> bool {
                true
            })?
        })+
    };
}

needs! {
    wire::CreateLogRequest => Create on name;
    wire::TrimLogRequest => Trim on name;
    wire::DeleteLogRequest => Delete on name;
    wire::FenceRequest => Fence on log;
    wire::SetReadLevelRequest => Configure on name;
    wire::SetRetentionRequest => Configure on name;
    wire::EndProducerRequest => Append on log;
    wire::ReadRequest => Read on log, only_reads;
    wire::TailRequest => Read on log;
    wire::ClaimRequest => Read on log;
    wire::DescribeCursorsRequest => Read on log, only_reads;
    wire::SetCursorRequest => Configure on log;
    wire::DeleteCursorRequest => Configure on log;
    admin::StatusRequest => Observe, only_reads;
    admin::RecentRequest => Observe;
    admin::DigestAtRequest => Observe;
    admin::BatchDigestsRequest => Observe;
    admin::TransferLeaderRequest => Operate;
    admin::DrainRequest => Operate;
    admin::RecordDrainRequest => Operate;
    admin::ReserveNodeIdRequest => Operate;
    admin::PreferLeadersRequest => Operate;
    admin::AddLearnerRequest => Operate;
    admin::ChangeMembersRequest => Operate;
    admin::RaiseLevelRequest => Operate;
    admin::TriggerSnapshotRequest => Operate;
    admin::MarkDigestRequest => Operate;
    admin::GetAccessRequest => Access;
    admin::ChangeAccessRequest => Access, is_audited;
    admin::ExplainAccessRequest => Access;
}

/// A writer has to know the log's incarnation, and gets its offsets with each answer.
impl Needs for wire::DescribeLogRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::Read, Some(self.name.as_str())));
    }

    fn instead(&self) -> Option<Action> {
        Some(Action::Append)
    }

    fn only_reads(&self) -> bool {
        true
    }
}

/// The answer leaves out the logs that the caller may not read.
impl Needs for wire::ListLogsRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}

    fn only_reads(&self) -> bool {
        true
    }
}

/// Without a log it is refused as malformed by its handler.
impl Needs for wire::AppendRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend(self.part.iter().map(|part| (Action::Append, Some(part.log.as_str()))));
    }
}

impl Needs for wire::AppendMultiRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend(self.parts.iter().map(|part| (Action::Append, Some(part.log.as_str()))));
        needs
            .extend(self.acknowledgements.iter().map(|ack| (Action::Read, Some(ack.log.as_str()))));
    }
}

/// Without an acknowledgement it is refused as malformed by its handler.
impl Needs for wire::AcknowledgeRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        let acks = self.acknowledgement.iter();
        needs.extend(acks.map(|ack| (Action::Read, Some(ack.log.as_str()))));
    }
}

impl Needs for wire::AppendStreamRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        self.append.iter().for_each(|append| append.needs(needs));
    }
}
