//! A failed request: what was wrong, and its effect.

use prost::Message as _;
use quorate_jepsen_core::{
    ids::{Epoch, Offset, Stamp},
    op::Answer,
};
use quorate_proto::v1::{Effect, ErrorDetail, ErrorKind};
use tonic::Status;

use crate::wire::header_stamp;

/// The kind of a failure without an answer from a node: the connection broke, or the deadline passed.
pub const NO_ANSWER: &str = "NO_ANSWER";

/// A failed request.
#[derive(Clone, Debug)]
pub struct Failure {
    /// What was wrong; `Unavailable` if no node answered.
    pub kind: ErrorKind,
    pub effect: Effect,
    /// The detail in the node's answer.
    pub detail: Option<Box<ErrorDetail>>,
    pub message: String,
}

impl Failure {
    pub(crate) fn of(status: &Status) -> Self {
        let detail = tonic_types::pb::Status::decode(status.details()).ok().and_then(|status| {
            let any =
                status.details.into_iter().find(|any| any.type_url.ends_with("ErrorDetail"))?;
            ErrorDetail::decode(&any.value[..]).ok()
        });
        match detail {
            Some(detail) => Self::stated(detail),
            None => Self {
                kind: ErrorKind::Unavailable,
                effect: if never_sent(status) { Effect::None } else { Effect::Unknown },
                message: format!("{:?}: {}", status.code(), status.message()),
                detail: None,
            },
        }
    }

    /// An answer that does not fit its request.
    pub(super) fn unexpected(answer: &impl std::fmt::Debug) -> Self {
        Self::of(&Status::data_loss(format!("one read on a stream was answered with {answer:?}")))
    }

    /// A failure that a node reported.
    pub(super) fn stated(detail: ErrorDetail) -> Self {
        Self {
            kind: detail.kind(),
            effect: match detail.effect() {
                // Without a stated effect, the node may have done it.
                Effect::Unspecified => Effect::Unknown,
                effect => effect,
            },
            message: detail.message.clone(),
            detail: Some(Box::new(detail)),
        }
    }

    /// If a read failed because its first record is gone: where the log begins, and in which state.
    #[must_use]
    pub fn gone(&self) -> Option<(Offset, Option<Stamp>)> {
        let detail = self.detail.as_ref().filter(|_| self.kind == ErrorKind::Trimmed)?;
        Some((Offset(detail.start_offset?), detail.header.as_ref().map(header_stamp)))
    }

    /// The failure as the answer of an operation.
    #[must_use]
    pub fn answer(&self) -> Answer {
        // Failures of a connection have a kind of their own, as no node reported them.
        let kind = match self.detail {
            Some(_) => self.kind.as_str_name().trim_start_matches("ERROR_KIND_").to_owned(),
            None => NO_ANSWER.to_owned(),
        };
        match self.effect {
            Effect::None => Answer::Refused {
                kind,
                next_offset: self.detail.as_ref().and_then(|detail| detail.next_offset).map(Offset),
                stamp: self.detail.as_ref().and_then(|detail| detail.stamp).map(stamp_of),
            },
            Effect::Applied => Answer::AppliedUnplaced { kind },
            Effect::Unknown | Effect::Unspecified => Answer::Unknown { kind },
        }
    }
}

/// Whether the connection was refused, so that no node has got the request.
fn never_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if let Some(io) = error.downcast_ref::<std::io::Error>() {
            return io.kind() == std::io::ErrorKind::ConnectionRefused;
        }
        source = error.source();
    }
    false
}

/// Converts a stamp for the history.
#[must_use]
pub fn stamp_of(stamp: quorate_proto::v1::Stamp) -> Stamp {
    Stamp {
        group: stamp.group,
        term: stamp.term,
        log_index: stamp.log_index,
        next_offset: Offset(stamp.next_offset),
        writer_epoch: Epoch(stamp.writer_epoch),
    }
}
