//! What released nodes say only in their messages. Those can't change any more, so this is the one
//! place that may decide by a node's text.

use quorate_proto::v1 as wire;

use super::{ArchiveFailure, Error, ErrorKind, ErrorReason};

/// Nodes before 0.10.0 set no reason.
pub(super) fn reason_in(kind: wire::ErrorKind, message: &str) -> Option<ErrorReason> {
    use wire::ErrorKind as K;
    match kind {
        K::Invalid if message.starts_with("the batch is invalid") => {
            Some(ErrorReason::MalformedBatch)
        }
        K::Invalid if message.contains(" of the batch has no key, ") => {
            Some(ErrorReason::MissingKey)
        }
        K::NotAuthenticated if message.contains("the token has expired") => {
            Some(ErrorReason::ExpiredToken)
        }
        K::NotAllowed => missing_rule_in(message),
        K::LogNotFound => {
            let (name, _) = message.strip_prefix("no log is named \"")?.split_once('"')?;
            Some(ErrorReason::MissingLog(name.to_owned()))
        }
        _ => None,
    }
}

fn missing_rule_in(message: &str) -> Option<ErrorReason> {
    let (_, refused) = message.split_once("no rule allows \"")?;
    let (principal, need) = refused.split_once("\" to ")?;
    let rule = match need.rsplit_once("the rule for that is ") {
        Some((_, rule)) => rule.split([' ', ';']).next()?.to_owned(),
        None => match need.split_once(" on log \"") {
            Some((action, log)) => format!("{action}:{}", log.split_once('"')?.0),
            None => format!("{}:*", need.split([' ', ';']).next()?),
        },
    };
    Some(ErrorReason::MissingRule { principal: principal.to_owned(), rule })
}

/// Nodes of release 0.8.0 don't set the field, so their four messages are recognised.
pub(super) fn archive_failure_in(message: &str) -> Option<ArchiveFailure> {
    let Some(cause) = message.strip_prefix("these records are only in the archive, ") else {
        let lacks_url = message
            .ends_with("archive.url. Set it on every node, or turn the log's archive reads off");
        return lacks_url.then_some(ArchiveFailure::NotConfigured);
    };
    Some(if cause.starts_with("which is damaged") {
        ArchiveFailure::Damaged
    } else if cause.starts_with("which did not deliver") {
        ArchiveFailure::Slow
    } else {
        ArchiveFailure::Unreadable
    })
}

/// Nodes before 0.10.0 refuse a large record by one of three limits, and can't know that an upgrade lifts them.
pub(super) fn with_advice_on_size(message: String) -> String {
    let is_about_size = message.ends_with("is over the limit record_bytes = 1048576")
        || message.ends_with("is over the limit batch_bytes = 4194304")
        || message.contains("bytes, the limit is: 8388608 bytes");
    if !is_about_size {
        return message;
    }
    format!("{message}. If a record has more than 1 MiB, upgrade all nodes to version 0.10.0")
}

/// Nodes before 0.9.0 refuse what they don't know, but give another reason.
pub(crate) fn of_older_node(error: Error, parts: &[wire::AppendPart]) -> Error {
    let conditions = parts.iter().flat_map(|part| &part.conditions).flat_map(|all| &all.keys);
    let mut on_key =
        conditions.filter(|condition| error.key().is_some_and(|key| key[..] == condition.key[..]));
    let has_records = parts.iter().any(|part| !part.batch.is_empty());
    let what = match error.kind() {
        ErrorKind::Invalid if error.message().contains("RecordBatch: an unknown field") => {
            "a time to live"
        }
        ErrorKind::Invalid
            if has_records && error.message().starts_with("the append has no record") =>
        {
            "a write with only conditions"
        }
        ErrorKind::KeyMismatch
            if error.key().is_some()
                && error.key_offset().is_some()
                && on_key.all(|condition| condition.offset == Some(u64::MAX)) =>
        {
            "the condition that a key has a row"
        }
        _ => return error,
    };
    let message = format!("{what} needs version 0.9.0 on all nodes; upgrade them");
    Error::of(ErrorKind::Unsupported, message).with_effect(error.effect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_of_a_large_record_by_a_released_node_mentions_the_upgrade() {
        let too_long = "Error, decoded message length too large: found 10485821 bytes, the limit is: 8388608 bytes";
        let refusal = |message: &str| {
            let kind = wire::ErrorKind::Invalid.into();
            let message = message.to_owned();
            Error::from_detail(wire::ErrorDetail { kind, message, ..Default::default() })
        };
        let errors = [
            refusal("a record of 2000000 bytes is over the limit record_bytes = 1048576"),
            refusal("a batch of 5000010 bytes is over the limit batch_bytes = 4194304"),
            refusal(&format!("a request on this stream could not be read ({too_long})")),
            Error::from_status(&tonic::Status::out_of_range(too_long), true),
        ];
        for error in errors {
            assert!(error.message().ends_with("to version 0.10.0"), "{error}");
        }
        let current = "a record of 10485761 bytes is over the limit record_bytes = 10485760";
        assert_eq!(refusal(current).message(), current);
    }

    #[test]
    fn the_messages_of_released_nodes_have_their_reasons() {
        use ErrorReason as R;
        use wire::ErrorKind as K;
        let rule = |rule: &str| Some(R::MissingRule { principal: "p".into(), rule: rule.into() });
        let of_topic = r#"no rule allows "p" to read on all partitions of topic "t"; the rule for that is read:t/#"#;
        let keyless = r#"record 1 of the batch has no key, but log "l" is a table"#;
        let table = [
            (K::Invalid, "the batch is invalid: it is empty", Some(R::MalformedBatch)),
            (K::Invalid, keyless, Some(R::MissingKey)),
            (K::Invalid, "the append has no part", None),
            (K::NotAuthenticated, "the token has expired", Some(R::ExpiredToken)),
            (K::NotAllowed, r#"no rule allows "p" to read on log "l""#, rule("read:l")),
            (K::NotAllowed, r#"no rule allows "p" to operate"#, rule("operate:*")),
            (K::NotAllowed, of_topic, rule("read:t/#")),
            (K::LogNotFound, r#"no log is named "l""#, Some(R::MissingLog("l".into()))),
        ];
        for (kind, message, reason) in table {
            assert_eq!(reason_in(kind, message), reason, "{message}");
        }
    }
}
