//! Why a call about a topic failed.

use quorate_proto::topics::{log_name, split_name};

use crate::{Effect, Error, ErrorKind, ErrorReason};

/// Why a call about a topic failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TopicError {
    /// A call has failed. If its effect is unknown, the change has either not begun, or the cluster finishes it.
    #[error(transparent)]
    Cluster(#[from] Error),
    /// There is no such topic, or it has fewer partitions.
    #[error("{0}")]
    Unknown(String),
    /// A partition's log is missing, and may have had records. The other partitions still work.
    #[error(
        "partition {partition} of the topic {topic:?} is lost: its log does not exist. Restore it \
         with `quorate restore --from ARCHIVE --logs {topic}`, or recreate it empty with \
         `quorate topic recreate {topic} --partition {partition}`"
    )]
    Lost {
        /// The topic's name.
        topic: String,
        /// The partition's index.
        partition: u32,
    },
    /// A partition has not been created or copied yet. Try again later.
    #[error("{0}")]
    NotReady(String),
    /// The topic or the partition exists already.
    #[error("{0}")]
    Exists(String),
    /// No topic can be created with this name.
    #[error("{0}")]
    InvalidName(String),
    /// The topic can't get this number of partitions.
    #[error("{0}")]
    InvalidCount(String),
    /// There is no such setting, or it can't have this value.
    #[error("{0}")]
    InvalidSetting(String),
    /// Other data is in the way, such as a log that has a partition's name.
    #[error("{0}")]
    Blocked(String),
    /// The attributes of the topic's first log are invalid.
    #[error("{0}")]
    Damaged(String),
}

impl TopicError {
    /// There is no topic of this name.
    #[must_use]
    pub fn unknown(name: &str) -> Self {
        Self::Unknown(format!("there is no topic {name:?}"))
    }

    /// Whether the cluster did not answer, which says nothing about the topic.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.is_retryable() || error.effect() != Effect::None)
    }

    pub(super) fn is_not_allowed(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.kind() == ErrorKind::NotAllowed)
    }

    /// A node's answer to a change of a topic.
    pub(super) fn of_answer(error: Error) -> Self {
        let message = error.message().to_owned();
        match error.reason() {
            Some(ErrorReason::UnknownTopic) => Self::Unknown(message),
            Some(ErrorReason::PartitionCount) => Self::InvalidCount(message),
            Some(ErrorReason::TopicSetting) => Self::InvalidSetting(message),
            Some(ErrorReason::TopicBlocked) => Self::Blocked(message),
            Some(ErrorReason::LostPartition(log)) => {
                let (topic, partition) = split_name(log).unwrap_or((log, 0));
                Self::Lost { topic: topic.to_owned(), partition }
            }
            _ if error.kind() == ErrorKind::LogExists => Self::Exists(message),
            _ => Self::Cluster(error),
        }
    }

    /// The same failure as an [`Error`].
    #[must_use]
    pub fn into_error(self) -> Error {
        let kind = match self {
            TopicError::Cluster(error) => return error,
            TopicError::Unknown(_) | TopicError::Lost { .. } => ErrorKind::LogNotFound,
            TopicError::NotReady(_) => ErrorKind::Unavailable,
            TopicError::Exists(_) => ErrorKind::LogExists,
            TopicError::InvalidName(_)
            | TopicError::InvalidCount(_)
            | TopicError::InvalidSetting(_)
            | TopicError::Blocked(_)
            | TopicError::Damaged(_) => ErrorKind::Invalid,
        };
        let reason = match &self {
            TopicError::Unknown(_) => Some(ErrorReason::UnknownTopic),
            TopicError::Lost { topic, partition } => {
                Some(ErrorReason::LostPartition(log_name(topic, *partition)))
            }
            _ => None,
        };
        Error::of(kind, self.to_string()).with_effect(Effect::None).with_reason(reason)
    }
}

#[allow(
    clippy::from_over_into,
    reason = "a `From` would break type inference in released programs"
)]
impl Into<Error> for TopicError {
    fn into(self) -> Error {
        self.into_error()
    }
}

/// A partition that an answer leaves out.
#[derive(Clone, Debug)]
pub struct Unanswered {
    /// The partition.
    pub index: u32,
    /// Why it is left out.
    pub error: TopicError,
}
