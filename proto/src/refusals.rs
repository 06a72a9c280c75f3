//! The meaning of each kind of error, defined once for the server, for clients and for their test doubles.

use prost::Message;
use tonic::{Code, Status};

use crate::v1::{Effect, ErrorDetail, ErrorKind};

/// `google.rpc.Status`.
#[derive(Message)]
struct RpcStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<AnyDetail>,
}

/// `google.protobuf.Any`.
#[derive(Message)]
struct AnyDetail {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// A refusal as a gRPC status, with the detail packed in `google.rpc.Status`.
#[must_use]
pub fn status(detail: &ErrorDetail) -> Status {
    let code = code(detail);
    let type_url = "type.googleapis.com/quorate.v1.ErrorDetail".to_owned();
    let details = vec![AnyDetail { type_url, value: detail.encode_to_vec() }];
    let packed = RpcStatus { code: code as i32, message: detail.message.clone(), details };
    Status::with_details(code, &detail.message, packed.encode_to_vec().into())
}

/// The refusal in a status, if it has one. The inverse of [`status`].
#[must_use]
pub fn detail_of(status: &Status) -> Option<ErrorDetail> {
    let packed = RpcStatus::decode(status.details()).ok()?;
    ErrorDetail::decode(&*packed.details.first()?.value).ok()
}

/// What a refusal means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// What went wrong.
    pub kind: ErrorKind,
    /// The gRPC code, for clients that don't read [`ErrorDetail`].
    pub code: Code,
    /// Whether the same call may succeed later, or at another node.
    pub retryable: bool,
    /// What the call has done. For a write that was already on its way when it was refused, use
    /// [`Refusal::in_doubt`].
    pub effect: Effect,
}

/// One for each kind of error, in the order of their numbers.
pub const REFUSALS: [Refusal; 39] = {
    use Code::{
        Aborted, AlreadyExists, DataLoss, DeadlineExceeded, FailedPrecondition, InvalidArgument,
        NotFound, PermissionDenied, ResourceExhausted, Unauthenticated, Unavailable, Unimplemented,
    };
    use Effect::{Applied, None, Unknown};
    use ErrorKind as Kind;
    [
        refusal(Kind::Invalid, InvalidArgument, false, None),
        refusal(Kind::LogNotFound, NotFound, false, None),
        refusal(Kind::LogExists, AlreadyExists, false, None),
        refusal(Kind::LogRecreated, FailedPrecondition, false, None),
        refusal(Kind::OffsetMismatch, FailedPrecondition, false, None),
        refusal(Kind::Fenced, FailedPrecondition, false, None),
        refusal(Kind::EpochNotGranted, FailedPrecondition, false, None),
        refusal(Kind::SequenceGap, FailedPrecondition, false, None),
        refusal(Kind::SequenceStale, FailedPrecondition, false, Applied),
        refusal(Kind::SequenceReused, FailedPrecondition, false, None),
        // This attempt changed nothing, but an earlier one may have been appended before the log forgot the
        // producer. Only the producer can know whether there was an earlier attempt.
        refusal(Kind::ProducerUnknown, FailedPrecondition, false, Unknown),
        refusal(Kind::TooManyProducers, ResourceExhausted, false, None),
        refusal(Kind::Trimmed, Code::OutOfRange, false, None),
        refusal(Kind::OutOfRange, Code::OutOfRange, false, None),
        refusal(Kind::CrossGroup, InvalidArgument, false, None),
        refusal(Kind::NotLeader, Unavailable, true, None),
        refusal(Kind::Unavailable, Unavailable, true, None),
        refusal(Kind::ResourceExhausted, ResourceExhausted, true, None),
        refusal(Kind::TooStale, Unavailable, true, None),
        refusal(Kind::BadPosition, InvalidArgument, false, None),
        refusal(Kind::Deadline, DeadlineExceeded, true, None),
        refusal(Kind::ShuttingDown, Unavailable, true, None),
        refusal(Kind::Corrupt, DataLoss, true, None),
        refusal(Kind::Unsupported, Unimplemented, false, None),
        refusal(Kind::Internal, Code::Internal, true, None),
        refusal(Kind::NotAuthenticated, Unauthenticated, false, None),
        refusal(Kind::NotAllowed, PermissionDenied, false, None),
        refusal(Kind::Conflict, Aborted, false, None),
        refusal(Kind::LogFull, ResourceExhausted, false, None),
        refusal(Kind::CursorNotFound, NotFound, false, None),
        refusal(Kind::ClaimLost, FailedPrecondition, false, None),
        refusal(Kind::AlreadyAcknowledged, FailedPrecondition, false, Applied),
        refusal(Kind::QuotaExceeded, ResourceExhausted, false, None),
        refusal(Kind::StorageFull, ResourceExhausted, false, None),
        refusal(Kind::ReadOnly, FailedPrecondition, false, None),
        refusal(Kind::MirrorBehind, ResourceExhausted, true, None),
        refusal(Kind::KeyMismatch, FailedPrecondition, false, None),
        refusal(Kind::TableFull, ResourceExhausted, false, None),
        // The log has forgotten the appends of the lower epoch, so the same holds as for an unknown producer.
        refusal(Kind::ProducerFenced, FailedPrecondition, false, Unknown),
    ]
};

const fn refusal(kind: ErrorKind, code: Code, retryable: bool, effect: Effect) -> Refusal {
    Refusal { kind, code, retryable, effect }
}

impl Refusal {
    /// The meaning of this kind of error. An unspecified kind is a fault of the server.
    #[must_use]
    pub fn of(kind: ErrorKind) -> Self {
        let unknown = refusal(kind, Code::Internal, false, Effect::Unknown);
        REFUSALS.into_iter().find(|refusal| refusal.kind == kind).unwrap_or(unknown)
    }

    /// The same refusal for a write that may still take effect, because it was already on its way to a
    /// quorum. Its gRPC code is never `UNAVAILABLE`: generic clients repeat such calls without asking.
    #[must_use]
    pub fn in_doubt(self) -> Self {
        let code = match self.code {
            Code::Unavailable => Code::Aborted,
            code => code,
        };
        Self { code, effect: Effect::Unknown, ..self }
    }

    /// The refusal as it is sent to the client.
    #[must_use]
    pub fn detail(self, message: impl Into<String>) -> ErrorDetail {
        ErrorDetail {
            kind: self.kind.into(),
            retryable: self.retryable,
            effect: self.effect.into(),
            message: message.into(),
            ..ErrorDetail::default()
        }
    }
}

/// The gRPC code for a refusal with this detail.
#[must_use]
pub fn code(detail: &ErrorDetail) -> Code {
    let refusal = Refusal::of(detail.kind());
    match detail.effect() {
        Effect::Unknown => refusal.in_doubt().code,
        _ => refusal.code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_its_line() {
        let kinds = (1..).map_while(|number| ErrorKind::try_from(number).ok());
        assert!(kinds.eq(REFUSALS.iter().map(|refusal| refusal.kind)));
    }

    #[test]
    fn generic_clients_repeat_only_what_had_no_effect() {
        for refusal in REFUSALS {
            assert_ne!(refusal.in_doubt().code, Code::Unavailable, "{refusal:?}");
            assert!(refusal.code != Code::Unavailable || refusal.effect == Effect::None);
        }
    }
}
