//! The SDK's errors as messages for people, with advice on what to do.

use quorate_client::{ConnectionFailure, Effect, Error, ErrorKind, ErrorReason, topic::TopicError};
use quorate_proto::topics::{is_topic_name, split_name};

use super::{plain, short};
use crate::{
    detail::Detail,
    exit::{Exit, Failure},
    output::units,
    shell,
};

const ALLOW: &str =
    "an administrator can allow it with quorate --profile ADMIN_PROFILE --no-env access add";
const LIST_TOPICS: &str = "quorate topic list shows the existing topics";

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let mut what = plain(error.message());
        // The address matters only if the problem is that node or the way to it.
        if let (true, Some(endpoint)) = (is_about_nodes(error.kind()), error.endpoint()) {
            what = format!("{}: {what}", short(endpoint));
        }
        let exit = match error.effect() {
            Effect::None => Exit::Refused,
            Effect::Applied | Effect::Unknown => Exit::Unknown,
        };
        let advice = match error.effect() {
            Effect::Unknown => Some(
                "it may have taken effect, or may still; check before you repeat it, for instance with \
                 quorate log describe or quorate read --last 3"
                    .to_owned(),
            ),
            Effect::None | Effect::Applied => advice(&error),
        };
        Self { what, advice, exit, detail: Detail::from(&error) }
    }
}

impl From<TopicError> for Failure {
    fn from(error: TopicError) -> Self {
        // The advice for a log would be wrong for a topic, and most messages include their own.
        let advice = match error {
            TopicError::Cluster(error) => return error.into(),
            TopicError::Unknown(_) => Some(LIST_TOPICS.into()),
            _ => None,
        };
        Self { advice, ..error.into_error().into() }
    }
}

fn is_about_nodes(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::Unavailable
            | ErrorKind::Deadline
            | ErrorKind::NotLeader
            | ErrorKind::ShuttingDown
            | ErrorKind::ResourceExhausted
            | ErrorKind::Corrupt
            | ErrorKind::Internal
            | ErrorKind::Unsupported
            | ErrorKind::TooStale
    )
}

/// What to do about a connection that ended before the first answer.
fn connection_advice(failure: ConnectionFailure) -> Option<&'static str> {
    Some(match failure {
        ConnectionFailure::NotTls => {
            "the node does not speak TLS there: use http://, or set tls.certificate"
        }
        ConnectionFailure::UntrustedServer => {
            "--ca has to name the ca.pem of the authority that issued the node's certificate"
        }
        ConnectionFailure::RefusedClient => {
            "the node refuses this client's certificate; quorate cert check FILE shows what is wrong"
        }
        ConnectionFailure::Reset => {
            "if the node accepts only TLS, add --ca FILE; quorate status shows which nodes answer"
        }
        _ => return None,
    })
}

/// The advice for a principal that lacks a rule.
pub fn advice_to_allow(principal: &str, rule: &str) -> String {
    format!("{ALLOW} --allow {} {}", shell::word(rule), shell::operand(principal))
}

impl Failure {
    /// If a rule for one of the topic's partitions is missing, advises the rule for all of them. `actions` are
    /// all that the command needs, where its first refused step doesn't show that.
    #[must_use]
    pub fn for_topic(self, topic: &str, actions: Option<&str>) -> Self {
        let Some(ErrorReason::MissingRule { principal, rule }) = self.detail.reason() else {
            return self;
        };
        let Some((action, log)) = rule.split_once(':') else { return self };
        let log = log.strip_suffix("/#").unwrap_or(log);
        if log != topic && split_name(log).is_none_or(|(owner, _)| owner != topic) {
            return self;
        }
        let all = if is_topic_name(topic) { "/#" } else { "" };
        let rule = format!("{}:{topic}{all}", actions.unwrap_or(action));
        let advice = advice_to_allow(principal, &rule);
        self.advise(advice)
    }
}

fn advice_when_full(reason: Option<&ErrorReason>) -> String {
    let raise = |log: &str| {
        format!("raise the limit with quorate log retention --max-records N {log} (or --max-bytes)")
    };
    match reason {
        Some(ErrorReason::FullQueue(log)) => {
            let log = shell::operand(log);
            format!(
                "quorate cursor list {log} shows which cursor keeps it full; or {}",
                raise(&log)
            )
        }
        Some(ErrorReason::FullLog(log)) => {
            format!("{}; a queue also needs --trim-acknowledged", raise(&shell::operand(log)))
        }
        Some(ErrorReason::NeverFits { log: Some(log) }) => format!(
            "append less at a time, or raise the limit with quorate log retention --max-bytes SIZE {} \
             (or --max-records)",
            shell::operand(log)
        ),
        _ => raise("LOG"),
    }
}

/// What the user can do; `None` if the message is enough.
fn advice(error: &Error) -> Option<String> {
    if error.is_wrong_cluster() {
        return Some("name every node of the cluster in --endpoints or in the profile".into());
    }
    match error.reason() {
        // These messages have their own advice. A new log would be in a lost partition's way.
        Some(ErrorReason::LostPartition(_) | ErrorReason::ExpiredToken) => return None,
        Some(ErrorReason::UnknownTopic) => return Some(LIST_TOPICS.into()),
        Some(ErrorReason::Partitioned) if error.effect() == quorate_client::Effect::None => {
            return Some(
                "--partition N names one partition; for all of them, see quorate topic --help"
                    .into(),
            );
        }
        _ => {}
    }
    // The node is healthy, and the other replicas don't have these records either.
    if error.archive_failure().is_some() {
        let verify = || "quorate archive verify shows which records are affected".into();
        let mut attempts = error.attempts().iter().chain([error]);
        return attempts.any(|attempt| attempt.kind() == ErrorKind::Corrupt).then(verify);
    }
    if let Some(ErrorReason::Connection(failure)) = error.reason()
        && let Some(advice) = connection_advice(*failure)
    {
        return Some(advice.to_owned());
    }
    Some(match error.kind() {
        ErrorKind::NotAuthenticated => {
            "the cluster needs a valid certificate (--certificate and --tls-key), or a valid token (--token-file)".into()
        }
        ErrorKind::NotAllowed => match error.reason() {
            // Advice to make the caller an administrator would lift all of its limits.
            Some(ErrorReason::MissingRule { rule, .. }) if rule.split(':').next() == Some("admin") => {
                "ask an administrator to do this; other principals can grant only the rules that they have".into()
            }
            Some(ErrorReason::MissingRule { principal, rule }) => advice_to_allow(principal, rule),
            _ => format!("{ALLOW} NAME --allow RULE"),
        },
        ErrorKind::LogNotFound => {
            "quorate log list shows the existing logs, quorate log create creates one".into()
        }
        ErrorKind::LogExists => "choose another name, or add --if-absent to accept the existing log".into(),
        ErrorKind::Fenced => {
            "another writer has taken over; to take over again, run quorate fence LOG and append with \
             --writer-epoch and the epoch that it prints"
                .into()
        }
        ErrorKind::EpochNotGranted => "use the epoch that quorate fence LOG prints".into(),
        ErrorKind::OffsetMismatch => format!(
            "another writer has appended; read its records, and append with --expected-offset {} if \
             that is still right",
            error.next_offset()?
        ),
        ErrorKind::KeyMismatch => match error.key_offset() {
            Some(offset) => format!(
                "read the key's row with quorate get TABLE KEY, and use --if-offset {offset} if the change is still right"
            ),
            None => "the key has no row; to create one, use quorate put with --if-absent".into(),
        },
        ErrorKind::TableFull if error.never_fits() => {
            "raise the limit of bytes with quorate log table-limits LOG --max-table-bytes SIZE".into()
        }
        ErrorKind::TableFull => {
            "raise the limit of bytes with quorate log table-limits LOG --max-table-bytes SIZE, or delete \
             keys that you don't need with quorate delete-key"
                .into()
        }
        ErrorKind::OutOfRange => "to wait for new records, use quorate tail".into(),
        ErrorKind::Trimmed => format!("start with --from {}", error.start_offset()?),
        ErrorKind::LogRecreated => {
            "the log was deleted, restored or promoted, so there is a new one of that name; the old one's \
             offsets, writer epochs and producers don't apply to it"
                .into()
        }
        // A producer reports that its time is up, and the reason is among its attempts.
        _ if error.attempts().iter().chain([error]).any(|e| e.kind() == ErrorKind::MirrorBehind) => {
            "appends resume when the mirror has caught up; quorate mirror status shows why it is behind".into()
        }
        ErrorKind::Deadline if error.attempts().iter().any(|e| e.kind() == ErrorKind::TooStale) => {
            "accept an older answer with --consistency; at a mirror, quorate mirror status shows why it is behind".into()
        }
        _ if error.no_leader() => {
            "quorate status shows which nodes answer; a group needs more than half of its voters"
                .into()
        }
        // The node is reachable but slow. If it is the leader, it may have lost contact with the
        // others.
        ErrorKind::Deadline if error.attempts().iter().all(|e| e.kind() == ErrorKind::Deadline) => {
            "quorate status shows which nodes answer; if more than half of each group's voters do, allow more time with --timeout"
                .into()
        }
        ErrorKind::Unavailable
        | ErrorKind::Deadline
        | ErrorKind::NotLeader
        | ErrorKind::ShuttingDown => {
            "quorate status shows which nodes answer, and any group without a majority; if no node answers, check the addresses in --endpoints".into()
        }
        ErrorKind::ResourceExhausted => "the node is busy; try again later, or append more slowly (--rate)".into(),
        ErrorKind::TooStale => match error.age() {
            Some(age) => format!("its data is up to {} old; allow that with --consistency, or read from another node", units::duration(age)),
            None => "read from another node; at a mirror, quorate mirror status shows whether its runner works".into(),
        },
        ErrorKind::Corrupt => "quorate verify --deep shows which replicas are damaged. Nodes repair themselves from any intact \
             copy, so start those that are down, and don't remove or rebuild any".into(),
        ErrorKind::LogFull => advice_when_full(error.reason()),
        ErrorKind::ReadOnly if error.is_retryable() => {
            "quorate mirror status shows which site writes; repeat a switch that was interrupted".into()
        }
        ErrorKind::ReadOnly => {
            "if the log is a mirror's copy, write at the source site (quorate mirror status), or add --other-site PROFILE to follow it; if it is being \
             restored, wait, or repeat the restore if it was interrupted"
                .into()
        }
        ErrorKind::CursorNotFound => "quorate cursor list LOG shows the existing cursors".into(),
        ErrorKind::BadPosition => "read without the position or the bookmark".into(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1 as wire;

    use super::*;

    fn failure(detail: wire::ErrorDetail) -> Failure {
        Error::from_detail(detail).into()
    }

    fn detail(kind: wire::ErrorKind, effect: wire::Effect) -> wire::ErrorDetail {
        wire::ErrorDetail {
            kind: kind.into(),
            effect: effect.into(),
            message: "so it is".into(),
            next_offset: Some(7),
            ..Default::default()
        }
    }

    #[test]
    fn the_exit_code_follows_the_effect() {
        use wire::{Effect as E, ErrorKind as K};
        let table = [
            (K::LogNotFound, E::None, Exit::Refused),
            (K::Unavailable, E::None, Exit::Refused),
            (K::MirrorBehind, E::None, Exit::Refused),
            (K::KeyMismatch, E::None, Exit::Refused),
            (K::TableFull, E::None, Exit::Refused),
            (K::Unavailable, E::Unknown, Exit::Unknown),
            (K::SequenceStale, E::Applied, Exit::Unknown),
            (K::Internal, E::Unspecified, Exit::Unknown),
        ];
        for (kind, effect, exit) in table {
            assert_eq!(failure(detail(kind, effect)).exit, exit, "{kind:?} {effect:?}");
        }
    }

    #[test]
    fn the_advice_follows_the_reason_whatever_the_message_says() {
        let refused = failure(wire::ErrorDetail {
            reason: wire::ErrorReason::MissingRule.into(),
            principal: "billing".into(),
            rule: "read:orders".into(),
            ..detail(wire::ErrorKind::NotAllowed, wire::Effect::None)
        });
        assert!(refused.advice.unwrap().ends_with("--allow read:orders billing"));
        let advice_for = |error: TopicError| advice(&error.into_error());
        assert_eq!(advice_for(TopicError::Unknown("so it is".into())).unwrap(), LIST_TOPICS);
        assert_eq!(advice_for(TopicError::Lost { topic: "t".into(), partition: 1 }), None);
    }

    #[test]
    fn plain_words() {
        let table = [
            ("tcp connect error: Connection refused (os error 111)", "Connection refused"),
            ("so it is", "so it is"),
        ];
        for (message, want) in table {
            assert_eq!(plain(message), want);
        }
    }

    #[test]
    fn the_advice_has_the_numbers() {
        let f = failure(detail(wire::ErrorKind::OffsetMismatch, wire::Effect::None));
        assert_eq!(f.what, "so it is");
        assert!(f.advice.is_some_and(|advice| advice.contains("--expected-offset 7")));
    }
}
