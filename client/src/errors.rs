//! The error type of all calls.
//!
//! A node describes an error in a `quorate.v1.ErrorDetail`, which is packed in the
//! `google.rpc.Status` of the failed call. A failure without it comes from something in between,
//! such as a broken connection or a proxy. Its kind is then [`ErrorKind::Unavailable`], and its
//! effect is unknown if the request was a write that may have reached a node.

mod from_wire;
mod kind;
mod reason;

use std::{error::Error as StdError, fmt, time::Duration};

use bytes::Bytes;
use quorate_proto::{refusals::Refusal, v1 as wire};

pub use kind::ErrorKind;
pub use quorate_proto::v1::{ArchiveFailure, Stamp};
pub use reason::ErrorReason;

use crate::waiting::says_no_leader;

/// A result with an [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What a failed call has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// It changed nothing and never will.
    None,
    /// It, or an earlier attempt of it, took effect.
    Applied,
    /// It may have taken effect, or may still.
    Unknown,
}

impl Effect {
    fn from_wire(effect: wire::Effect) -> Self {
        match effect {
            wire::Effect::None => Self::None,
            wire::Effect::Applied => Self::Applied,
            // If the node does not say, the call may have taken effect.
            wire::Effect::Unknown | wire::Effect::Unspecified => Self::Unknown,
        }
    }
}

/// The leader of a group, according to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The leader's node id.
    pub node_id: u64,
    /// Its address for clients, such as `http://127.0.0.1:7101`.
    pub address: String,
    /// The term in which it leads.
    pub term: u64,
}

impl Leader {
    /// `None` for a hint without an address, which can't be followed.
    pub(crate) fn from_wire(hint: wire::LeaderHint) -> Option<Self> {
        let wire::LeaderHint { node_id, address, term, .. } = hint;
        (!address.is_empty()).then_some(Self { node_id, address, term })
    }
}

#[derive(Clone, Debug)]
struct Inner {
    kind: ErrorKind,
    reason: Option<ErrorReason>,
    retryable: bool,
    effect: Effect,
    message: String,
    leader: Option<Leader>,
    retry_after: Duration,
    limit: Option<(String, u64)>,
    start_offset: Option<u64>,
    next_offset: Option<u64>,
    writer_epoch: Option<u64>,
    next_sequence: Option<u64>,
    key: Option<Bytes>,
    key_offset: Option<u64>,
    age: Option<Duration>,
    stamp: Option<Stamp>,
    header: Option<wire::ReadHeader>,
    archive_failure: Option<ArchiveFailure>,
    endpoint: Option<String>,
    secondary: bool,
    from_node: bool,
    attempts: Vec<Error>,
    behind: bool,
    /// No connection could be made.
    unreached: bool,
    /// Maximum number of nodes can't be reached.
    no_quorum: bool,
    wrong_cluster: bool,
}

/// Why a call failed, whether it took effect, and whether to try again.
///
/// The client has already retried everything that is safe to retry. [`Self::kind`] tells you what went wrong, and
/// [`Self::effect`] what to do about a write:
///
/// ```no_run
/// # use quorate_client::{AppendOptions, Client, Effect};
/// # async fn append(client: Client) {
/// if let Err(error) = client.append_with("orders", ["paid"], &AppendOptions::default()).await {
///     match error.effect() {
///         Effect::None => println!("not appended: {error}"),
///         Effect::Applied => println!("appended: {error}"),
///         Effect::Unknown => println!("look at the log to find out: {error}"),
///     }
/// }
/// # }
/// ```
#[derive(Clone)]
pub struct Error(Box<Inner>);

impl Error {
    pub(crate) fn new(
        kind: ErrorKind,
        retryable: bool,
        effect: Effect,
        message: impl Into<String>,
    ) -> Self {
        Self(Box::new(Inner {
            kind,
            reason: None,
            retryable,
            effect,
            message: message.into(),
            leader: None,
            retry_after: Duration::ZERO,
            limit: None,
            start_offset: None,
            next_offset: None,
            writer_epoch: None,
            next_sequence: None,
            key: None,
            key_offset: None,
            age: None,
            stamp: None,
            header: None,
            archive_failure: None,
            endpoint: None,
            secondary: false,
            from_node: false,
            attempts: Vec::new(),
            behind: false,
            unreached: false,
            no_quorum: false,
            wrong_cluster: false,
        }))
    }

    /// An error of the client itself, with the same meaning as if a node had sent it.
    pub(crate) fn of(kind: ErrorKind, message: impl Into<String>) -> Self {
        let meaning = Refusal::of(kind.to_wire());
        Self::new(kind, meaning.retryable, Effect::from_wire(meaning.effect), message)
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Invalid, message)
    }

    pub(crate) fn over_limit(limit: &str, value: u64, message: impl Into<String>) -> Self {
        let mut error = Self::invalid(message);
        error.0.limit = Some((limit.to_owned(), value));
        error
    }

    pub(crate) fn deadline(effect: Effect, message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Deadline, message).with_effect(effect)
    }

    pub(crate) fn corrupt(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Corrupt, message)
    }

    /// A stream was ended because its reader is too slow, or because the client replaces it.
    /// Nothing has failed, and the reader can continue with another stream.
    pub(crate) fn behind() -> Self {
        let message = "the reader is too slow: more records arrived than this client keeps for it";
        let mut error = Self::of(ErrorKind::ResourceExhausted, message);
        error.0.behind = true;
        error
    }

    /// The connection was lost. `effect` is unknown if a write may have reached the node.
    pub(crate) fn broken(effect: Effect, message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Unavailable, message).with_effect(effect)
    }

    /// Returns what went wrong.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns what exactly has caused the error, where its kind has several causes.
    #[must_use]
    pub fn reason(&self) -> Option<&ErrorReason> {
        self.0.reason.as_ref()
    }

    /// Returns whether the same call may succeed later or at another node. Look at [`Self::effect`]
    /// before you repeat a write: with [`Effect::Unknown`] it may take effect twice, unless it has
    /// a producer or an expected offset.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.0.retryable
    }

    /// Returns what the call has done.
    #[must_use]
    pub fn effect(&self) -> Effect {
        self.0.effect
    }

    /// Returns a human-readable description of what went wrong and what to do about it.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the leader, if the node that refused the call knows it.
    #[must_use]
    pub fn leader(&self) -> Option<&Leader> {
        self.0.leader.as_ref()
    }

    /// Returns how long to wait at least before another attempt. Zero if the node did not ask for a
    /// pause.
    #[must_use]
    pub fn retry_after(&self) -> Duration {
        self.0.retry_after
    }

    /// Returns the name and the value of the limit that was exceeded.
    #[must_use]
    pub fn limit(&self) -> Option<(&str, u64)> {
        self.0.limit.as_ref().map(|(name, value)| (name.as_str(), *value))
    }

    /// Returns the first offset of the log that can be read, if it matters for this error.
    #[must_use]
    pub fn start_offset(&self) -> Option<u64> {
        self.0.start_offset
    }

    /// Returns the log's next offset, if it matters for this error.
    #[must_use]
    pub fn next_offset(&self) -> Option<u64> {
        self.0.next_offset
    }

    /// Returns the log's current writer epoch, if it matters for this error.
    #[must_use]
    pub fn writer_epoch(&self) -> Option<u64> {
        self.0.writer_epoch
    }

    /// Returns the sequence that the log expects next from the producer, if it matters for this
    /// error.
    #[must_use]
    pub fn next_sequence(&self) -> Option<u64> {
        self.0.next_sequence
    }

    /// Returns the first key whose condition failed, with [`ErrorKind::KeyMismatch`].
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        self.0.key.as_ref()
    }

    /// Returns the offset of the row of [`Self::key`], or `None` if the key has no row.
    #[must_use]
    pub fn key_offset(&self) -> Option<u64> {
        self.0.key_offset
    }

    /// Returns the age that the replica could have offered, or the age of the state that led to the
    /// refusal.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        let decided = || self.read_header()?.age_ms.map(Duration::from_millis);
        self.0.age.or_else(decided)
    }

    /// Returns the state that led to the refusal of a read, and how old it may be. Present if the
    /// log was not found, if it has another incarnation, and if the offset was trimmed or is beyond
    /// the end.
    #[must_use]
    pub fn read_header(&self) -> Option<&wire::ReadHeader> {
        self.0.header.as_ref()
    }

    /// Returns the position of the refusal in the history of the log's group. Absent if the refusal is
    /// not part of that history.
    #[must_use]
    pub fn stamp(&self) -> Option<&Stamp> {
        self.0.stamp.as_ref()
    }

    /// Returns what is wrong with the archive, if a read needed it and failed there. The cluster
    /// itself is healthy then. The value is never `Unspecified`.
    #[must_use]
    pub fn archive_failure(&self) -> Option<ArchiveFailure> {
        self.0.archive_failure
    }

    /// The same error, with an earlier attempt's failure that explains it.
    pub(crate) fn because_of(mut self, reason: &Self) -> Self {
        let at = reason.endpoint().map(|at| format!(" (from {at})")).unwrap_or_default();
        self.0.message = format!("{}; before that: {}{at}", self.message(), reason.message());
        self.0.archive_failure = self.0.archive_failure.or(reason.0.archive_failure);
        self
    }

    /// Returns the node that was called last.
    #[must_use]
    pub fn endpoint(&self) -> Option<&str> {
        self.0.endpoint.as_deref()
    }

    /// Returns the failures of earlier attempts: the last one at each other node, oldest first.
    /// Empty if there was only one attempt.
    #[must_use]
    pub fn attempts(&self) -> &[Error] {
        &self.0.attempts
    }

    /// Returns whether the cluster has no leader or no quorum, so that more time would not help: a
    /// node has reported it, or most of the nodes that this client knows can't be reached. `false`
    /// if the call was only slow, and also if no node at all can be reached.
    #[must_use]
    pub fn no_leader(&self) -> bool {
        self.0.no_quorum || says_no_leader(self) || self.attempts().iter().any(says_no_leader)
    }

    /// Returns whether the call failed because an address leads to another cluster than the client's.
    /// The call has done nothing in that cluster.
    #[must_use]
    pub fn is_wrong_cluster(&self) -> bool {
        self.0.wrong_cluster
    }

    /// The same error, with the description of the attempt that reached another cluster.
    pub(crate) fn because_of_wrong_cluster(mut self, attempt: &Self) -> Self {
        self.0.message = format!(
            "{}; before that: {}: {}",
            self.message(),
            attempt.endpoint().unwrap_or_default(),
            attempt.message()
        );
        self.0.wrong_cluster = true;
        self
    }

    pub(crate) fn with_no_quorum(mut self, no_quorum: bool) -> Self {
        self.0.no_quorum = no_quorum;
        self
    }

    /// Returns whether no connection to the node could be made.
    #[must_use]
    pub fn is_unreached(&self) -> bool {
        self.0.unreached
    }

    pub(crate) fn with_attempts(mut self, attempts: Vec<Error>) -> Self {
        self.0.attempts = attempts;
        self
    }

    pub(crate) fn at(mut self, endpoint: &str) -> Self {
        self.0.endpoint = Some(endpoint.to_owned());
        self
    }

    pub(crate) fn into_retryable(mut self) -> Self {
        self.0.retryable = true;
        self
    }

    pub(crate) fn with_effect(mut self, effect: Effect) -> Self {
        self.0.effect = effect;
        self
    }

    pub(crate) fn with_reason(mut self, reason: Option<ErrorReason>) -> Self {
        self.0.reason = reason;
        self
    }

    /// The same error, with a wider rule in place of the missing one.
    pub(crate) fn with_missing_rule(mut self, wider: String) -> Self {
        if let Some(ErrorReason::MissingRule { rule, .. }) = &mut self.0.reason {
            *rule = wider;
        }
        self
    }

    pub(crate) fn with_message(mut self, message: String) -> Self {
        self.0.message = message;
        self
    }

    /// The error of a call that failed only because another one did.
    pub(crate) fn into_secondary(mut self, effect: Effect, message: String) -> Self {
        self.0.stamp = None;
        self.0.secondary = true;
        self.with_effect(effect).with_message(message)
    }

    /// Whether the error comes from a node, and not from the client or from something in between.
    pub(crate) fn is_from_node(&self) -> bool {
        self.0.from_node
    }

    /// Whether a read was refused because it began among a topic's compacted records.
    pub(crate) fn is_about_compacted(&self) -> bool {
        self.kind() == ErrorKind::Trimmed && self.read_header().is_some_and(|it| it.compacts)
    }

    /// Whether the stream ended only because the reader was too slow.
    pub(crate) fn is_behind(&self) -> bool {
        self.0.behind
    }

    pub(crate) fn is_secondary(&self) -> bool {
        self.0.secondary
    }

    /// The error of the whole call, if an earlier attempt may have taken effect. Usually the effect
    /// then becomes unknown. The exception is a *producer's* append that is refused with FENCED:
    /// the log looks for a duplicate before it compares writer epochs, and epochs only rise, so
    /// the append neither took effect before nor can it later.
    pub(crate) fn after_unknown(self, earlier_unknown: bool, producer: bool) -> Self {
        let cleared = producer && self.kind() == ErrorKind::Fenced && self.stamp().is_some();
        match self.effect() {
            Effect::None if earlier_unknown && !cleared => self.with_effect(Effect::Unknown),
            _ => self,
        }
    }

    /// Returns whether the [circuit breaker](crate::Client::with_circuit_breaker) has ended the call.
    #[must_use]
    pub fn is_group_missing(&self) -> bool {
        matches!(self.reason(), Some(ErrorReason::MissingGroup(_)))
    }

    /// Returns whether the append alone exceeds a whole [limit](Self::limit), so that waiting for
    /// space is in vain.
    #[must_use]
    pub fn never_fits(&self) -> bool {
        matches!(self.reason(), Some(ErrorReason::NeverFits { .. }))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.message)?;
        if let Some(endpoint) = &self.0.endpoint {
            write!(f, " (from {endpoint})")?;
        }
        if self.0.effect == Effect::Unknown {
            write!(f, " [effect unknown]")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl StdError for Error {}

#[cfg(test)]
#[path = "errors_tests.rs"]
mod tests;
