//! What tells apart errors of one kind, so that no program has to read their messages.

use quorate_proto::v1 as wire;
use quorate_tls::failure::ConnectionFailure;

/// What exactly has caused an error; from [`Error::reason`](super::Error::reason).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorReason {
    /// The batch can't be decoded, so no log accepts it.
    MalformedBatch,
    /// The log is a table, and a record has no key. An empty key is valid.
    MissingKey,
    /// The token has expired.
    ExpiredToken,
    /// The principal lacks a rule.
    MissingRule {
        /// The principal's name.
        principal: String,
        /// A rule that would allow the call, such as `read:orders`.
        rule: String,
    },
    /// No log has this name.
    MissingLog(String),
    /// The [circuit breaker](crate::Client::with_circuit_breaker) has found that no node serves this group.
    MissingGroup(u32),
    /// This log is full. Only a higher limit or a trim frees capacity.
    FullLog(String),
    /// This log is full until its cursors have acknowledged its oldest records.
    FullQueue(String),
    /// The append alone exceeds the whole [limit](super::Error::limit) of a log, a table or a
    /// storage quota, so freeing space doesn't help.
    NeverFits {
        /// The log, if the limit is that of its retention.
        log: Option<String>,
    },
    /// There is no such topic, or it has fewer partitions.
    UnknownTopic,
    /// This log of a partition is missing, and may have had records.
    LostPartition(String),
    /// The topic can't get this number of partitions.
    PartitionCount,
    /// Topics have no such setting, or it can't have this value.
    TopicSetting,
    /// Other data is in a topic's way, such as a log that has a partition's name.
    TopicBlocked,
    /// The call means a whole topic, and can't be made in one step because the topic has several partitions.
    Partitioned,
    /// The connection has failed, possibly because of its TLS settings.
    Connection(ConnectionFailure),
}

impl ErrorReason {
    /// `None` also for a reason that a newer release has added.
    pub(super) fn from_wire(detail: &wire::ErrorDetail) -> Option<Self> {
        Some(match wire::ErrorReason::try_from(detail.reason).ok()? {
            wire::ErrorReason::Unspecified => return None,
            wire::ErrorReason::MalformedBatch => Self::MalformedBatch,
            wire::ErrorReason::MissingKey => Self::MissingKey,
            wire::ErrorReason::ExpiredToken => Self::ExpiredToken,
            wire::ErrorReason::MissingRule => {
                Self::MissingRule { principal: detail.principal.clone(), rule: detail.rule.clone() }
            }
            wire::ErrorReason::FullLog => Self::FullLog(detail.log.clone()),
            wire::ErrorReason::FullQueue => Self::FullQueue(detail.log.clone()),
            wire::ErrorReason::NeverFits => {
                Self::NeverFits { log: Some(detail.log.clone()).filter(|log| !log.is_empty()) }
            }
            wire::ErrorReason::MissingLog => Self::MissingLog(detail.log.clone()),
            wire::ErrorReason::Partitioned => Self::Partitioned,
            wire::ErrorReason::UnknownTopic => Self::UnknownTopic,
            wire::ErrorReason::LostPartition => Self::LostPartition(detail.log.clone()),
            wire::ErrorReason::PartitionCount => Self::PartitionCount,
            wire::ErrorReason::TopicSetting => Self::TopicSetting,
            wire::ErrorReason::TopicBlocked => Self::TopicBlocked,
        })
    }
}
