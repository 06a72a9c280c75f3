//! Kafka's error codes for the cluster's refusals.

use kafka_protocol::{ResponseError, protocol::StrBytes};
use quorate_client::{Effect, Error, ErrorKind, topic::TopicError};

/// Kafka's older message formats give a string a 16-bit length, and messages quote what clients sent.
const MAX_MESSAGE_BYTES: usize = 2048;

/// Why a request, or its part for one topic or partition, failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub error: ResponseError,
    pub message: String,
    /// The partition's Raft group has no majority, while other groups work.
    pub is_group_missing: bool,
    /// The positions of a batch's invalid records. The message is about the first of them.
    pub invalid_records: Box<[i32]>,
}

impl Refusal {
    pub fn new(error: ResponseError, message: impl Into<String>) -> Self {
        let mut message = message.into();
        let fits = |end: &usize| message.is_char_boundary(*end);
        message.truncate((0..=MAX_MESSAGE_BYTES).rev().find(fits).unwrap_or(0));
        Self { error, message, is_group_missing: false, invalid_records: Box::default() }
    }

    /// For the field `error_code`.
    pub fn code(&self) -> i16 {
        self.error.code()
    }

    /// For the field `error_message`.
    pub fn text(&self) -> Option<StrBytes> {
        Some(StrBytes::from_string(self.message.clone()))
    }
}

/// Whether a node has lower limits than the gateway, because of its settings.
fn is_too_large(error: &Error) -> bool {
    matches!(error.limit(), Some(("record_bytes" | "batch_bytes" | "limits.max_request_mb", _)))
}

/// The meaning for a topic. An effect that is not known to be none always becomes a timeout, which promises nothing.
impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        use ErrorKind as Kind;
        use ResponseError as Kafka;
        let code = match error.kind() {
            Kind::SequenceStale => Kafka::DuplicateSequenceNumber,
            _ if error.effect() != Effect::None => Kafka::RequestTimedOut,
            Kind::LogNotFound | Kind::LogRecreated => Kafka::UnknownTopicOrPartition,
            Kind::LogExists => Kafka::TopicAlreadyExists,
            Kind::NotAllowed => Kafka::TopicAuthorizationFailed,
            // If the client's credentials are invalid, its connection ends before the answer. Otherwise the gateway's own
            // were refused, or only one node refuses, and the client should keep trying.
            Kind::NotAuthenticated => Kafka::RequestTimedOut,
            Kind::SequenceGap | Kind::SequenceReused => Kafka::OutOfOrderSequenceNumber,
            Kind::ProducerUnknown => Kafka::UnknownProducerId,
            Kind::ProducerFenced => Kafka::InvalidProducerEpoch,
            // No site writes while a switch is under way.
            Kind::ReadOnly if error.is_retryable() => Kafka::RequestTimedOut,
            Kind::Fenced
            | Kind::LogFull
            | Kind::TableFull
            | Kind::QuotaExceeded
            | Kind::ReadOnly => Kafka::PolicyViolation,
            Kind::StorageFull => Kafka::KafkaStorageError,
            Kind::Trimmed | Kind::OutOfRange => Kafka::OffsetOutOfRange,
            Kind::Invalid if is_too_large(&error) => Kafka::MessageTooLarge,
            Kind::Invalid => Kafka::InvalidRequest,
            Kind::Unsupported => Kafka::UnsupportedForMessageFormat,
            _ if error.is_retryable() => Kafka::RequestTimedOut,
            _ => Kafka::UnknownServerError,
        };
        Self { is_group_missing: error.is_group_missing(), ..Self::new(code, error.message()) }
    }
}

impl From<TopicError> for Refusal {
    fn from(error: TopicError) -> Self {
        let code = match error {
            TopicError::Cluster(error) => return error.into(),
            TopicError::Unknown(_) => ResponseError::UnknownTopicOrPartition,
            // Clients retry after this code, so they continue once the partition is restored.
            TopicError::Lost { .. } => ResponseError::KafkaStorageError,
            TopicError::NotReady(_) => ResponseError::NotLeaderOrFollower,
            TopicError::Exists(_) => ResponseError::TopicAlreadyExists,
            TopicError::InvalidName(_) => ResponseError::InvalidTopicException,
            TopicError::InvalidCount(_) => ResponseError::InvalidPartitions,
            TopicError::InvalidSetting(_) => ResponseError::InvalidConfig,
            TopicError::Blocked(_) => ResponseError::PolicyViolation,
            _ => ResponseError::UnknownServerError,
        };
        Self::new(code, error.to_string())
    }
}
