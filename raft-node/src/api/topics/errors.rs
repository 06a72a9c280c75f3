//! The failures of a topic's change, as callers see them.

use quorate_client::{Error, ErrorReason as Reason, topic::TopicError};
use quorate_proto::{
    topics,
    v1::{Effect, ErrorKind, ErrorReason},
};

use crate::api::errors::ApiError;

/// What a step says about nodes doesn't apply to the caller's request.
fn passed_on(error: &Error, message: String, effect: Effect) -> ApiError {
    let kind = match error.kind().to_wire() {
        ErrorKind::ReadOnly => ErrorKind::ReadOnly,
        _ if error.is_retryable() => ErrorKind::Unavailable,
        kind => kind,
    };
    let mut failure = ApiError::of(kind, message);
    failure.0.retryable |= error.is_retryable();
    failure.0.set_effect(effect);
    if let Some(Reason::MissingRule { principal, rule }) = error.reason() {
        failure.0.principal.clone_from(principal);
        failure.0.rule.clone_from(rule);
        failure.0.set_reason(ErrorReason::MissingRule);
    }
    failure
}

/// The failure of a step in a call about a log that names a topic.
pub(super) fn of_step(error: &Error, effect: Effect) -> ApiError {
    let outcome = match effect {
        Effect::None => "nothing was changed",
        _ => "only some partitions may have changed, so repeat the request",
    };
    passed_on(error, format!("{}; {outcome}", error.message()), effect)
}

/// A failure after the write that has decided the change.
pub(super) fn after_decision(error: TopicError) -> ApiError {
    let error = error.into_error();
    let message = format!(
        "{}; the change is stored, and the cluster finishes it as soon as it can",
        error.message()
    );
    passed_on(&error, message, Effect::Unknown)
}

impl From<TopicError> for ApiError {
    fn from(error: TopicError) -> Self {
        let mut log = String::new();
        let reason = match &error {
            TopicError::Cluster(error) => {
                let is_in_doubt = error.effect() != quorate_client::Effect::None;
                let effect = if is_in_doubt { Effect::Unknown } else { Effect::None };
                return passed_on(error, error.message().to_owned(), effect);
            }
            TopicError::Unknown(_) => ErrorReason::UnknownTopic,
            TopicError::Lost { topic, partition } => {
                log = topics::log_name(topic, *partition);
                ErrorReason::LostPartition
            }
            TopicError::InvalidCount(_) => ErrorReason::PartitionCount,
            TopicError::InvalidSetting(_) => ErrorReason::TopicSetting,
            TopicError::Blocked(_) => ErrorReason::TopicBlocked,
            _ => ErrorReason::Unspecified,
        };
        let error = error.into_error();
        let mut failure = Self::of(error.kind().to_wire(), error.message()).with_reason(reason);
        failure.0.log = log;
        failure
    }
}

/// A refusal of this node, among the failures of steps.
pub(super) fn refused(error: ApiError) -> TopicError {
    Error::from_detail(*error.0).into()
}
