//! Errors from failed calls: from the detail that a node sends, or from the gRPC status alone.

use std::{error::Error as _, time::Duration};

use prost::Message;
use quorate_proto::{cluster::WRONG_CLUSTER, rpc::was_never_sent, v1 as wire};
use quorate_tls::failure::ConnectionFailure;
use tonic::{Code, Status};

use super::{ArchiveFailure, Effect, Error, ErrorKind, ErrorReason, Inner, Leader};

/// Type URL of the detail inside `google.rpc.Status`.
pub(super) const DETAIL_TYPE: &str = "type.googleapis.com/quorate.v1.ErrorDetail";

impl Error {
    /// Creates an error from the detail that a node sent. For transports and test doubles.
    #[must_use]
    pub fn from_detail(detail: wire::ErrorDetail) -> Self {
        let effect = Effect::from_wire(detail.effect());
        // A newer release may add kinds. The other fields still say what to do.
        let kind = wire::ErrorKind::try_from(detail.kind)
            .ok()
            .and_then(ErrorKind::from_wire)
            .unwrap_or(ErrorKind::Internal);
        let archive_failure = archive_failure(&detail);
        let reason = ErrorReason::from_wire(&detail);
        Self(Box::new(Inner {
            archive_failure,
            reason,
            leader: detail.leader.and_then(Leader::from_wire),
            retry_after: Duration::from_millis(detail.retry_after_ms),
            limit: (!detail.limit.is_empty()).then_some((detail.limit, detail.limit_value)),
            start_offset: detail.start_offset,
            next_offset: detail.next_offset,
            writer_epoch: detail.writer_epoch,
            next_sequence: detail.next_sequence,
            key: detail.key,
            key_offset: detail.key_offset,
            age: detail.age_ms.map(Duration::from_millis),
            stamp: detail.stamp,
            header: detail.header,
            from_node: true,
            ..*Self::new(kind, detail.retryable, effect, detail.message).0
        }))
    }

    /// Another cluster's refusal says nothing about the client's, so it counts as a failure on the way.
    pub(crate) fn wrong_cluster(detail: wire::ErrorDetail) -> Self {
        let mut error = Self::broken(Effect::None, detail.message);
        error.0.wrong_cluster = true;
        error
    }

    /// Creates an error from the status of a failed call. `write` is whether the call would have
    /// changed something. For transports and test doubles.
    #[must_use]
    pub fn from_status(status: &Status, write: bool) -> Self {
        if let Some(detail) = detail_of(status) {
            return match status.metadata().contains_key(WRONG_CLUSTER) {
                true => Self::wrong_cluster(detail),
                false => Self::from_detail(detail),
            };
        }
        // The transport has held the call back.
        if let Some(error) = status.source().and_then(|cause| cause.downcast_ref::<Self>()) {
            return error.clone();
        }
        let effect = match write && !was_never_sent(status) {
            true => Effect::Unknown,
            false => Effect::None,
        };
        let message = describe(status);
        match status.code() {
            Code::Unimplemented => Self::of(ErrorKind::Unsupported, message),
            Code::Unauthenticated | Code::PermissionDenied => Self::invalid(message),
            // A message was larger than its receiver accepts, and would be so again. It may have
            // been the answer to a write.
            Code::OutOfRange => Self::invalid(message).with_effect(effect),
            // A timer of this client or of something in between. tonic reports its own as
            // CANCELLED.
            Code::DeadlineExceeded | Code::Cancelled => Self::deadline(effect, message),
            _ => {
                let mut error = Self::broken(effect, message);
                error.0.unreached = was_never_sent(status);
                error.0.reason = ConnectionFailure::of(status).map(ErrorReason::Connection);
                error
            }
        }
    }
}

fn archive_failure(detail: &wire::ErrorDetail) -> Option<ArchiveFailure> {
    match ArchiveFailure::try_from(detail.archive_failure) {
        Ok(ArchiveFailure::Unspecified) => None,
        Ok(failure) => Some(failure),
        // A newer release may tell more causes apart.
        Err(_) => Some(ArchiveFailure::Unreadable),
    }
}

fn detail_of(status: &Status) -> Option<wire::ErrorDetail> {
    let packed = tonic_types::pb::Status::decode(status.details()).ok()?;
    let any = packed.details.iter().find(|any| any.type_url == DETAIL_TYPE)?;
    wire::ErrorDetail::decode(any.value.as_slice()).ok()
}

/// The status with its innermost cause, which has the useful information.
fn describe(status: &Status) -> String {
    let mut innermost = None;
    let mut cause = status.source();
    while let Some(error) = cause {
        innermost = Some(error.to_string());
        cause = error.source();
    }
    match innermost {
        Some(cause) if cause != status.message() => format!("{}: {cause}", status.message()),
        _ if status.message().is_empty() => status.code().description().to_owned(),
        _ => status.message().to_owned(),
    }
}
