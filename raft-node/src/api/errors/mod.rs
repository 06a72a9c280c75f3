//! The one place where failures become `ErrorDetail` and gRPC status.
//!
//! Each states what was wrong, what to do, whether to retry, and its effect (G10). The last two
//! come from the table of refusals, [`quorate_proto::refusals`].

mod archive;
mod from;
mod refused;
mod sites;

use std::time::Duration;

use quorate_proto::{
    refusals::{self, Refusal},
    v1::{Effect, ErrorDetail, ErrorKind, ErrorReason, LeaderHint, ReadHeader},
};
use quorate_state_machine::{
    access::Action,
    types::{GroupId, LogIndex, ReadLevel},
};
use tonic::Status;

pub(super) use self::from::refusal_in;
pub use self::refused::{refused, stamp};
use super::metadata;
use crate::{
    advice,
    raft::group::Leader,
    read::forward::{MAX_FORWARDED, NotForwarded},
};

/// Suggested wait before a retry when no leader is known: about one heartbeat.
const NO_LEADER_RETRY_MS: u64 = 50;

/// Suggested wait before a retry on an overloaded node.
const OVERLOAD_RETRY_MS: u64 = 20;

/// A failure as the caller will see it.
#[derive(Clone, Debug)]
pub struct ApiError(pub Box<ErrorDetail>);

impl ApiError {
    /// A refusal with the meaning that the table gives to its kind.
    pub(crate) fn of(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(Refusal::of(kind).detail(advice::qualify(message))))
    }

    /// The same for a write. `effect` is unknown if the write was in flight when it was refused.
    pub(super) fn of_write(kind: ErrorKind, effect: Effect, message: impl Into<String>) -> Self {
        let refusal = match effect {
            Effect::Unknown => Refusal::of(kind).in_doubt(),
            _ => Refusal::of(kind),
        };
        Self(Box::new(refusal.detail(advice::qualify(message))))
    }

    /// The same refusal, but the limit `name` with this value is the reason.
    pub(super) fn limited_by(mut self, name: &str, value: u64) -> Self {
        self.0.limit = name.to_owned();
        self.0.limit_value = value;
        self
    }

    /// The same, for a concurrency limit: capacity frees up in a moment.
    pub(super) fn overloaded(self, name: &str, value: u64) -> Self {
        let mut error = self.limited_by(name, value);
        error.0.retry_after_ms = OVERLOAD_RETRY_MS;
        error
    }

    pub(super) fn with_reason(mut self, reason: ErrorReason) -> Self {
        self.0.set_reason(reason);
        self
    }

    /// Names the rule that would allow the call.
    pub(super) fn with_missing_rule(
        mut self,
        principal: &str,
        action: Action,
        log: Option<&str>,
    ) -> Self {
        self.0.principal = principal.to_owned();
        self.0.rule = format!("{action}:{}", log.unwrap_or("*"));
        self.with_reason(ErrorReason::MissingRule)
    }

    fn with_missing_log(mut self, name: &str) -> Self {
        self.0.log = name.to_owned();
        self.with_reason(ErrorReason::MissingLog)
    }

    fn with_offer(mut self, age: Option<Duration>, leader: Option<Leader>) -> Self {
        self.0.age_ms = age.map(age_ms);
        self.0.leader = leader.map(hint);
        self
    }

    fn with_bounds(mut self, start: u64, next: u64) -> Self {
        self.0.start_offset = Some(start);
        self.0.next_offset = Some(next);
        self
    }

    /// A malformed request.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Invalid, message)
    }

    /// Ends a stream whose next request could not be read: it was too large, or this version does not
    /// know it. All requests before it were answered, and none after it was processed. Sending it
    /// again would end the next stream as well.
    pub fn unread(why: &Status) -> Self {
        let detail = refusals::detail_of(why).unwrap_or_default();
        Self::invalid(format!(
            "a request on this stream could not be read ({}); neither it nor the requests after it \
             had any effect",
            why.message()
        ))
        .limited_by(&detail.limit, detail.limit_value)
    }

    /// Something this version or this replica does not offer.
    pub fn unsupported(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Unsupported, message)
    }

    /// A failure inside this node; another replica may serve the request.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Internal, message)
    }

    /// The logs of an atomic append are in different groups.
    pub fn cross_group(first: (&str, GroupId), other: (&str, GroupId)) -> Self {
        Self::of(
            ErrorKind::CrossGroup,
            format!(
                "log {:?} is in group {}, but log {:?} is in group {}. An atomic append needs all \
                 its logs in one group: give them a common {{tag}} in their names",
                first.0, first.1, other.0, other.1
            ),
        )
    }

    /// The deadline passed first. `effect` is unknown for a write that was handed to Raft.
    pub fn deadline(effect: Effect) -> Self {
        let message = match effect {
            Effect::Unknown => {
                "the deadline passed while the request waited for a quorum. It may have taken \
                 effect, or still may"
            }
            _ => "the deadline passed before the request could be served. It had no effect",
        };
        Self::of_write(ErrorKind::Deadline, effect, message)
    }

    /// This replica can't prove the requested level right now. `age` is what it could have offered.
    pub fn too_stale(requested: ReadLevel, age: Option<Duration>, leader: Option<Leader>) -> Self {
        let offered = match age {
            Some(age) => format!("its state may be up to {} ms old", age_ms(age)),
            None => "the age of its state is unknown".to_owned(),
        };
        let requested = match requested {
            ReadLevel::Bounded { max_staleness_ms } => format!("at most {max_staleness_ms} ms old"),
            ReadLevel::Linearizable | ReadLevel::Eventual => "linearizable".to_owned(),
        };
        let message = format!(
            "this replica can't prove that its answer would be {requested}: {offered}. Wait \
             (ON_UNMET_WAIT), ask the leader, or allow an older answer"
        );
        Self::of(ErrorKind::TooStale, message).with_offer(age, leader)
    }

    /// This replica has not applied a required position yet.
    pub fn position_not_applied(
        required: LogIndex,
        applied: LogIndex,
        age: Option<Duration>,
        leader: Option<Leader>,
    ) -> Self {
        let message = format!(
            "this replica has applied the entries up to {applied}, but the required position is \
             entry {required}. Wait (ON_UNMET_WAIT), or ask the leader"
        );
        Self::of(ErrorKind::TooStale, message).with_offer(age, leader)
    }

    /// Adds to a read's refusal why the read was not forwarded to the leader.
    pub fn not_forwarded(self, why: NotForwarded) -> Self {
        let (mut error, why) = match why {
            NotForwarded::Budget => (
                self.overloaded("forwarded_reads", MAX_FORWARDED as u64),
                format!("{MAX_FORWARDED} reads are being forwarded already, which is the limit"),
            ),
            NotForwarded::Open => (self, "the last forwarded reads failed".to_owned()),
        };
        error.0.message += &format!(". It was not forwarded: {why}");
        error
    }

    /// Adds to a read's refusal that forwarding the read failed as well.
    pub fn forwarding_failed(mut self, why: &Status) -> Self {
        self.0.message += &format!(". It was forwarded, but that failed: {}", why.message());
        self
    }

    /// Adds the state that the refusal is based on.
    pub fn decided_by(mut self, header: ReadHeader) -> Self {
        self.0.header = Some(header);
        self
    }

    /// A position token that can't be honoured.
    pub fn bad_position(why: &str) -> Self {
        Self::of(ErrorKind::BadPosition, format!("a position token can't be used: {why}"))
    }

    /// The node is stopping.
    pub fn shutting_down() -> Self {
        Self::of(
            ErrorKind::ShuttingDown,
            "this node is shutting down and accepts no new requests. Requests without an answer \
             had no effect: send them to another node",
        )
    }

    /// The node is stopping before a quorum has confirmed the request.
    pub fn stopped_waiting() -> Self {
        Self::of_write(
            ErrorKind::ShuttingDown,
            Effect::Unknown,
            "this node is shutting down while the request waits for a quorum. It may have taken \
             effect, or still may",
        )
    }

    /// This node does not lead the group.
    pub fn not_leader(leader: Option<Leader>, effect: Effect) -> Self {
        let message = match (&leader, effect) {
            (_, Effect::Unknown) => {
                "this node lost its leadership before the request was committed. It may have taken \
                 effect, or still may"
                    .to_owned()
            }
            (Some(l), _) => {
                format!("this node is not the leader; node {} at {} is", l.id, l.client_address)
            }
            (None, _) => {
                "this node is not the leader, and does not know of one at the moment. Try again \
                 shortly, or ask another node"
                    .to_owned()
            }
        };
        let mut error = Self::of_write(ErrorKind::NotLeader, effect, message);
        if leader.is_none() {
            error.0.retry_after_ms = NO_LEADER_RETRY_MS;
        }
        error.0.leader = leader.map(hint);
        error
    }

    /// This node will never learn the outcome of a write.
    pub fn write_lost(why: &str) -> Self {
        Self::of_write(
            ErrorKind::Unavailable,
            Effect::Unknown,
            format!("the group stopped on this node ({why}). The request may have taken effect"),
        )
    }

    /// Damaged data was found and is not served.
    pub fn corrupt(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Corrupt, message)
    }

    /// No log has this name (decided by a read).
    pub fn log_not_found(name: &str) -> Self {
        Self::of(ErrorKind::LogNotFound, format!("no log is named {name:?}; create it first"))
            .with_missing_log(name)
    }

    /// The name belongs to another incarnation (decided by a read).
    pub fn log_recreated(name: &str, requested: u64, actual: u64) -> Self {
        let how = match quorate_state_machine::copy::INCARNATIONS.contains(&actual) {
            true => "restored, or promoted by force",
            false => "deleted and created again",
        };
        Self::of(
            ErrorKind::LogRecreated,
            format!(
                "log {name:?} was {how}: its incarnation is {actual}, not \
                 {requested}. Offsets and positions of the old log mean nothing in the new one"
            ),
        )
    }

    /// A read from below the first offset.
    pub fn trimmed(name: &str, requested: u64, start: u64, next: u64) -> Self {
        let message = format!(
            "offset {requested} of log {name:?} was trimmed; the first readable offset is {start} \
             (records missed: {})",
            start.saturating_sub(requested)
        );
        Self::of(ErrorKind::Trimmed, message).with_bounds(start, next)
    }

    /// A read from beyond the end.
    pub fn out_of_range(name: &str, requested: u64, start: u64, next: u64) -> Self {
        let message = format!(
            "offset {requested} is beyond the end of log {name:?}, whose next offset is {next}"
        );
        Self::of(ErrorKind::OutOfRange, message).with_bounds(start, next)
    }

    /// The outcome of a read in metrics.
    #[must_use]
    pub fn outcome_of_read(&self) -> &'static str {
        match self.0.kind() {
            ErrorKind::TooStale => "too_stale",
            ErrorKind::NotLeader => "not_leader",
            ErrorKind::Deadline => "deadline",
            ErrorKind::BadPosition => "bad_position",
            ErrorKind::Unavailable | ErrorKind::ShuttingDown => "unavailable",
            _ => "failed",
        }
    }

    /// As a gRPC status, the detail packed in `google.rpc.Status`.
    #[must_use]
    pub fn into_status(self) -> Status {
        let mut answer = refusals::status(&self.0);
        match &self.0.header {
            Some(header) => metadata::put_header(answer.metadata_mut(), header),
            None => metadata::put_age(answer.metadata_mut(), self.0.age_ms),
        }
        answer
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        error.into_status()
    }
}

/// An age on the wire. Rounded up, because an upper bound must never be below the true value.
#[must_use]
pub fn age_ms(age: Duration) -> u64 {
    u64::try_from(age.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// A leader on the wire.
#[must_use]
pub fn hint(leader: Leader) -> LeaderHint {
    let address = if leader.client_address.is_empty() {
        String::new()
    } else {
        format!("http://{}", leader.client_address)
    };
    LeaderHint {
        node_id: leader.id,
        address,
        term: leader.term.0,
        host_port: leader.client_address.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::Term;

    use super::*;

    #[test]
    fn an_age_is_never_below_the_truth() {
        let table =
            [(0, 0), (1, 1), (999_999, 1), (1_000_000, 1), (1_000_001, 2), (40_000_999, 41)];
        for (ns, ms) in table {
            assert_eq!(age_ms(Duration::from_nanos(ns)), ms, "{ns} ns");
        }
        assert_eq!(age_ms(Duration::MAX), u64::MAX);
    }

    #[test]
    fn a_read_that_is_not_forwarded_keeps_its_first_refusal() {
        let age = Duration::from_millis(700);
        let leader = Leader { id: 2, client_address: "127.0.0.1:1".to_owned(), term: Term(3) };
        let refusal =
            || ApiError::too_stale(ReadLevel::Linearizable, Some(age), Some(leader.clone()));
        let failed = refusal().forwarding_failed(&Status::cancelled("Timeout expired"));
        let over = refusal().not_forwarded(NotForwarded::Budget);
        let open = refusal().not_forwarded(NotForwarded::Open);
        assert_eq!((over.0.limit.as_str(), over.0.limit_value), ("forwarded_reads", 64));
        for error in [failed, over, open] {
            assert_eq!((error.0.kind(), error.0.effect()), (ErrorKind::TooStale, Effect::None));
            assert_eq!((error.0.age_ms, error.0.retryable), (Some(700), true));
            assert_eq!(error.0.leader.as_ref().map(|leader| leader.node_id), Some(2));
            assert!(error.0.message.contains("forwarded"), "{}", error.0.message);
            let status = error.into_status();
            assert_eq!(status.metadata().get(metadata::AGE).unwrap(), "700");
        }
    }
}
