//! Failures of the layers below the edge, as callers see them.

use quorate_proto::{
    cluster::WRONG_CLUSTER,
    refusals,
    rpc::was_never_sent,
    v1::{Effect, ErrorDetail, ErrorKind, ErrorReason},
};
use quorate_state_machine::{
    batch::BatchError, limits::LimitExceeded, types::GroupId, view::ViewError,
};
use tonic::Status;

use super::{ApiError, NO_LEADER_RETRY_MS};
use crate::{
    disk::full::DisksFull, member::NodeId, raft::group::WriteFailure, read::ReadFailure,
    replicas::NoReplica, write::admission::Overloaded,
};

impl From<LimitExceeded> for ApiError {
    fn from(e: LimitExceeded) -> Self {
        Self::invalid(e.to_string()).limited_by(e.limit, e.value)
    }
}

impl From<BatchError> for ApiError {
    fn from(e: BatchError) -> Self {
        match e {
            BatchError::Limit(limit) => limit.into(),
            other => Self::invalid(format!("the batch is invalid: {other}"))
                .with_reason(ErrorReason::MalformedBatch),
        }
    }
}

impl From<DisksFull> for ApiError {
    fn from(why: DisksFull) -> Self {
        Self::of(ErrorKind::StorageFull, format!("{why}. The append had no effect"))
    }
}

impl From<NoReplica> for ApiError {
    /// Every SDK goes to another node after `NOT_LEADER` without a hint.
    fn from(why: NoReplica) -> Self {
        let mut error = Self::of(ErrorKind::NotLeader, format!("{why}. Ask another node"));
        match why.1 {
            Some(holder) => error.0.leader = Some(super::hint(holder)),
            None => error.0.retry_after_ms = NO_LEADER_RETRY_MS,
        }
        error
    }
}

/// The refusal with which a node of this cluster has ended a call.
pub(in crate::api) fn refusal_in(status: &Status) -> Option<ErrorDetail> {
    refusals::detail_of(status).filter(|_| !status.metadata().contains_key(WRONG_CLUSTER))
}

impl ApiError {
    /// What another node has answered to a relayed call, or why it has not. `if_lost` is the effect of a call that may
    /// have arrived there.
    pub(in crate::api) fn of_replica(node: NodeId, status: &Status, if_lost: Effect) -> Self {
        if let Some(refusal) = refusal_in(status) {
            return Self::passed_on(node, refusal);
        }
        let has_not_arrived =
            was_never_sent(status) || status.metadata().contains_key(WRONG_CLUSTER);
        let effect = if has_not_arrived { Effect::None } else { if_lost };
        Self::not_served_by(node, effect, status.message())
    }

    /// Another node's refusal of a relayed call.
    pub(in crate::api) fn passed_on(node: NodeId, refusal: ErrorDetail) -> Self {
        match refusal.kind() {
            // These would be taken as statements about this node, and about the caller's credentials.
            ErrorKind::ShuttingDown | ErrorKind::NotAuthenticated => {
                Self::not_served_by(node, refusal.effect(), &refusal.message)
            }
            _ => Self(Box::new(refusal)),
        }
    }

    fn not_served_by(node: NodeId, effect: Effect, why: &str) -> Self {
        let outcome = match effect {
            Effect::Unknown => "did not answer, so it may have taken effect",
            _ => "did not serve it",
        };
        let message = format!("the call was relayed to node {node}, which {outcome}: {why}");
        Self::of_write(ErrorKind::Unavailable, effect, message)
    }

    /// The failure of a step after others that have taken effect.
    pub(in crate::api) fn of_unknown_effect(mut self) -> Self {
        self.0.set_effect(Effect::Unknown);
        self
    }

    /// The last refusal, when no replica of a group has served a relayed read.
    pub(in crate::api) fn about_group(mut self, group: GroupId) -> Self {
        self.0.message = format!("no replica of group {group} can serve this; {}", self.0.message);
        self
    }

    /// Names the group in a refusal that is about its leader or its quorum.
    pub(in crate::api) fn in_group(mut self, group: GroupId) -> Self {
        use ErrorKind::{Deadline, NotLeader, Unavailable};
        let is_named = self.0.message.starts_with("group ");
        if !is_named && matches!(self.0.kind(), Deadline | NotLeader | Unavailable) {
            self.0.message = format!("group {group}: {}", self.0.message);
        }
        self
    }

    /// A split has changed what a group holds since the request was routed. The request had no effect.
    pub(in crate::api) fn was_split(group: GroupId) -> Self {
        let why =
            format!("group {group} has just been split. The request had no effect; send it again");
        let mut error = Self::of(ErrorKind::NotLeader, why);
        error.0.retry_after_ms = NO_LEADER_RETRY_MS;
        error
    }
}

impl From<Overloaded> for ApiError {
    fn from(e: Overloaded) -> Self {
        Self::of(
            ErrorKind::ResourceExhausted,
            format!("{e}. The request had no effect; try again shortly"),
        )
        .overloaded("limits.inflight_mb", e.limit_bytes)
    }
}

impl From<WriteFailure> for ApiError {
    fn from(failure: WriteFailure) -> Self {
        match failure {
            WriteFailure::NotLeader(leader) => Self::not_leader(leader, Effect::None),
            WriteFailure::Discarded(leader) => Self::not_leader(leader, Effect::Unknown),
            WriteFailure::Stopped(why) => Self::write_lost(&why),
        }
    }
}

impl From<ViewError> for ApiError {
    /// Only reads fail like this, and a read has no effect.
    fn from(error: ViewError) -> Self {
        tracing::error!(%error, "a read failed on this replica");
        match error {
            ViewError::Corrupt { .. } => Self::corrupt(format!(
                "this replica found damage in its own data ({error}), and has no intact copy yet. \
                 Try again, or ask another node. `quorate verify --deep` checks all replicas"
            )),
            ViewError::Storage(_) | ViewError::BadSector { .. } | ViewError::DiskFull(_) => {
                Self::internal(format!(
                    "this replica could not read its own data ({error}). The data need not be damaged: \
                 ask another node, and check the disk of this one"
                ))
            }
            ViewError::Newer(newer) => Self::internal(format!(
                "this replica can't read its own data: {newer}. Ask another node"
            )),
        }
    }
}

impl From<ReadFailure> for ApiError {
    fn from(failure: ReadFailure) -> Self {
        match failure {
            ReadFailure::NotLeader(leader) => Self::not_leader(leader, Effect::None),
            ReadFailure::NoQuorum => Self::of(
                ErrorKind::Unavailable,
                "no quorum confirmed the leadership in time, which a linearizable read needs. Try \
                 again, or ask another node",
            ),
            ReadFailure::Local(why) => why.into(),
            ReadFailure::TooStale { requested, age, leader } => {
                Self::too_stale(requested, age, leader)
            }
            ReadFailure::PositionNotApplied { required, applied, age, leader } => {
                Self::position_not_applied(required, applied, age, leader)
            }
            ReadFailure::LostPosition(why) => Self::bad_position(&why),
            ReadFailure::Stopped(why) => Self::of(
                ErrorKind::Unavailable,
                format!("the group stopped on this node ({why}). Ask another node"),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};

    use super::*;

    #[test]
    fn a_node_that_lacks_the_group_sends_the_caller_elsewhere() {
        let refusal = ApiError::from(NoReplica(quorate_state_machine::types::GroupId(2), None));
        assert_eq!((refusal.0.kind(), refusal.0.effect()), (ErrorKind::NotLeader, Effect::None));
        assert!(refusal.0.retryable && refusal.0.message.contains("no replica of group 2"));
        assert_eq!(Status::from(refusal).code(), Code::Unavailable);
    }

    #[test]
    fn a_disk_that_fails_is_not_damage() {
        let failed = || ViewError::Storage("IO error: While pread".to_owned());
        let damaged = || ViewError::corrupt("a batch", "CRC");
        let table = [
            (failed(), ErrorKind::Internal, Code::Internal, "IO error: While pread"),
            (damaged(), ErrorKind::Corrupt, Code::DataLoss, "a batch: CRC"),
        ];
        for (error, kind, code, why) in table {
            for refusal in [ApiError::from(error.clone()), ReadFailure::Local(error.clone()).into()]
            {
                assert_eq!((refusal.0.kind(), refusal.0.effect()), (kind, Effect::None), "{error}");
                assert!(refusal.0.retryable && refusal.0.message.contains(why), "{refusal:?}");
                let deep = refusal.0.message.contains("verify --deep");
                assert_eq!(deep, kind == ErrorKind::Corrupt, "{refusal:?}");
                assert_eq!(Status::from(refusal).code(), code);
            }
        }
    }
}
