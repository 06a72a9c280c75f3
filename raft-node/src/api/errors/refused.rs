//! Refusals that the state machine decided.

use bytes::Bytes;
use quorate_proto::v1::{ErrorKind, ErrorReason, Stamp};
use quorate_state_machine::{
    access::Action,
    copy::INCARNATIONS,
    limits::MAX_TABLE_KEY_BYTES,
    outcome::{Outcome, Refused},
    types::{GroupId, Offset},
};

use super::ApiError;

/// Each refused append is a Raft entry, and a mirror needs a round or more to catch up.
const MIRROR_RETRY_MS: u64 = 250;

/// Where an outcome was decided, for its answer.
#[must_use]
pub fn stamp(group: GroupId, outcome: &Outcome) -> Stamp {
    Stamp {
        group: group.0,
        term: outcome.at.term.0,
        log_index: outcome.at.index.0,
        next_offset: outcome.next_offset.0,
        writer_epoch: outcome.writer_epoch.map_or(0, |e| e.0),
    }
}

impl ApiError {
    /// Names the key whose condition failed, and the offset of its row.
    pub(in crate::api) fn about_key(mut self, key: &Bytes, offset: Option<Offset>) -> Self {
        (self.0.key, self.0.key_offset) = (Some(key.clone()), offset.map(|offset| offset.0));
        self
    }
}

/// A refusal by the state machine: final, and stamped with where it was decided.
#[must_use]
pub fn refused(group: GroupId, outcome: &Outcome, refused: &Refused) -> ApiError {
    let kind = match refused {
        // Without a stamp: this group knows nothing about the log, and the child decides.
        Refused::Moved(_) => return ApiError::was_split(group),
        Refused::SplitOutOfTurn
        | Refused::PlacementChanged
        | Refused::RowsNotReady(_)
        | Refused::PackedForTable(_) => ErrorKind::Unavailable,
        Refused::RevivesRows(_) => ErrorKind::Conflict,
        Refused::LogNotFound(_) => ErrorKind::LogNotFound,
        Refused::LogExists(_) => ErrorKind::LogExists,
        Refused::LogRecreated { .. } => ErrorKind::LogRecreated,
        Refused::OffsetMismatch { .. } => ErrorKind::OffsetMismatch,
        Refused::Fenced { .. } => ErrorKind::Fenced,
        Refused::EpochNotGranted { .. } => ErrorKind::EpochNotGranted,
        Refused::SequenceGap { .. } => ErrorKind::SequenceGap,
        Refused::SequenceReused { .. } => ErrorKind::SequenceReused,
        Refused::SequenceStale { .. } => ErrorKind::SequenceStale,
        Refused::ProducerUnknown { .. } => ErrorKind::ProducerUnknown,
        Refused::ProducerFenced { .. } => ErrorKind::ProducerFenced,
        Refused::TooManyProducers { .. } => ErrorKind::TooManyProducers,
        Refused::TrimBeyondEnd { .. } => ErrorKind::OutOfRange,
        Refused::TooManyLogs { .. } => ErrorKind::ResourceExhausted,
        Refused::DuplicateLog(_)
        | Refused::Overflow { .. }
        | Refused::Undecodable(_)
        | Refused::BadCopy { .. }
        | Refused::NotGivenUp { .. }
        | Refused::NoTable(_)
        | Refused::LimitLeftOut(_)
        | Refused::NoKeyAccess(_)
        | Refused::Partitioned { .. }
        | Refused::TtlWithoutTable(_)
        | Refused::BadKey { .. }
        | Refused::Schedule(_)
        | Refused::TooManyArchives { .. }
        | Refused::TooManyLinks { .. }
        | Refused::LastAdministrator
        | Refused::TooManyPrincipals { .. } => ErrorKind::Invalid,
        // Calls without a principal were authorized before the cluster had its rules (`api::access`).
        Refused::NotAllowed { principal: None, .. } => ErrorKind::Unavailable,
        Refused::NotAllowed { .. }
        | Refused::NoPartition { .. }
        | Refused::ForeignCursor { .. }
        | Refused::Protected { .. } => ErrorKind::NotAllowed,
        Refused::AccessChanged { .. }
        | Refused::AttributesChanged { .. }
        | Refused::JointLogs(..)
        | Refused::LinkState { .. } => ErrorKind::Conflict,
        Refused::ReadOnly(_) | Refused::Mirrored { .. } | Refused::CursorMirrored { .. } => {
            ErrorKind::ReadOnly
        }
        Refused::MirrorBehind { .. } => ErrorKind::MirrorBehind,
        Refused::LogFull { .. } => ErrorKind::LogFull,
        Refused::KeyMismatch { .. } => ErrorKind::KeyMismatch,
        Refused::TableFull { .. } => ErrorKind::TableFull,
        Refused::CursorNotFound { .. } => ErrorKind::CursorNotFound,
        Refused::ClaimLost { .. } | Refused::CommitFenced { .. } => ErrorKind::ClaimLost,
        Refused::AckRepeated(_) => ErrorKind::AlreadyAcknowledged,
        Refused::CursorUse { .. } | Refused::TooManyCursors { .. } => ErrorKind::Invalid,
        Refused::NoRoom { .. } => ErrorKind::QuotaExceeded,
    };
    let message = match refused {
        Refused::NotAllowed { principal: None, .. } => {
            "the cluster began to require authentication while this request was in flight; send it again"
                .into()
        }
        Refused::LogRecreated { name, asked, actual } if INCARNATIONS.contains(&actual.0) => {
            ApiError::log_recreated(name.as_str(), asked.0, actual.0).0.message
        }
        _ => refused.to_string(),
    };
    let mut error = ApiError::of(kind, message);
    match refused {
        Refused::SequenceGap { expected, .. } | Refused::SequenceStale { expected, .. } => {
            error.0.next_sequence = Some(expected.0);
        }
        Refused::TooManyLogs { limit } => {
            error = error.limited_by("MAX_LOGS_PER_GROUP", *limit);
            // Unlike other exhausted resources, the number of logs doesn't fall with time.
            error.0.retryable = false;
        }
        Refused::TooManyCursors { what, limit, .. } => error = error.limited_by(what, *limit),
        Refused::TooManyArchives { limit } => error = error.limited_by("archives", *limit),
        Refused::TooManyLinks { limit } => error = error.limited_by("links", *limit),
        Refused::MirrorBehind { limit_ms, .. } => {
            error = error.limited_by("max_loss_ms", *limit_ms);
            error.0.retry_after_ms = MIRROR_RETRY_MS;
        }
        Refused::KeyMismatch { key, actual, .. } => error = error.about_key(key, *actual),
        Refused::LogFull { log, limit, oldest_job } => {
            let (name, value) = limit.limit();
            error = error.limited_by(name, value);
            let reason = oldest_job.map_or(ErrorReason::FullLog, |_| ErrorReason::FullQueue);
            error.0.set_reason(reason);
            error.0.log = log.as_str().to_owned();
        }
        Refused::TableFull { limit, max, .. } => error = error.limited_by(limit, *max),
        Refused::BadKey { key_bytes: Some(_), .. } => {
            error = error.limited_by("table_key_bytes", MAX_TABLE_KEY_BYTES as u64);
        }
        Refused::BadKey { key_bytes: None, .. } => error.0.set_reason(ErrorReason::MissingKey),
        Refused::Partitioned { log, partitions } => {
            error.0.log = log.as_str().to_owned();
            error.0.partitions = *partitions;
            error.0.set_reason(ErrorReason::Partitioned);
        }
        Refused::LogNotFound(name) => error = error.with_missing_log(name.as_str()),
        Refused::NotAllowed { principal: Some(principal), action, log } => {
            error = error.with_missing_rule(principal, *action, log.as_deref());
        }
        Refused::NoPartition { principal, action, log } => {
            error = error.with_missing_rule(principal, *action, Some(log));
        }
        Refused::ForeignCursor { principal, log, .. } => {
            error = error.with_missing_rule(principal, Action::Own, Some(log.as_str()));
        }
        Refused::NoRoom { limit, .. } => error = error.limited_by("stored_bytes", *limit),
        Refused::EpochNotGranted { current, .. } => error.0.writer_epoch = current.map(|e| e.0),
        Refused::Fenced { current, .. } => error.0.writer_epoch = Some(current.0),
        _ => {}
    }
    if refused.never_fits() {
        error.0.set_reason(ErrorReason::NeverFits);
    }
    if !matches!(refused, Refused::LogNotFound(_) | Refused::TooManyLogs { .. }) {
        error.0.next_offset = Some(outcome.next_offset.0);
    }
    error.0.stamp = Some(stamp(group, outcome));
    error
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::Effect;
    use quorate_state_machine::types::LogPoint;

    use super::*;

    #[test]
    fn a_call_that_was_under_way_when_the_first_rules_came_is_sent_again() {
        let late = Refused::NotAllowed { principal: None, action: Action::Create, log: None };
        let outcome = Outcome {
            at: LogPoint::default(),
            next_offset: Offset(0),
            writer_epoch: None,
            shown: None,
            result: Err(late.clone()),
        };
        let error = refused(GroupId(0), &outcome, &late).0;
        assert_eq!((error.kind(), error.effect()), (ErrorKind::Unavailable, Effect::None));
        assert!(error.retryable);
    }
}
