//! The advice when a worker can't use its dead-letter log.

use quorate_client::{Error, ErrorReason};
use quorate_kit::{exit::Failure, shell};
use quorate_proto::route::routing_key;

/// A name in the group of `log`. It begins like `log` if possible, so that a rule for a prefix covers both.
fn suggested_name(log: &str) -> Option<String> {
    let names =
        [format!("{log}-failed"), format!("{log}-failed{{{log}}}"), format!("{{{log}}}-failed")];
    names.into_iter().find(|name| routing_key(name) == routing_key(log))
}

/// For a dead-letter log that is not in the group of `log`.
pub(super) fn advice_on_group(log: &str) -> String {
    let Some(name) = suggested_name(log) else {
        return "choose a queue and a --dead-letter log whose names have the same {tag}".into();
    };
    let name = shell::operand(&name);
    format!(
        "use a --dead-letter log with the same {{tag}}; create one with quorate log create {name}"
    )
}

/// Adds advice to a refusal, if that concerns `target`, the dead-letter log of `log`.
pub(super) fn explain(error: Error, log: &str, target: &str) -> Failure {
    let create = |name: &str| format!("quorate log create {}", shell::operand(name));
    let reason = error.reason().cloned();
    let failure = Failure::from(error);
    match reason {
        Some(ErrorReason::MissingLog(name)) if name == target => {
            failure.advise(format!("create it with {}", create(target)))
        }
        Some(ErrorReason::MissingRule { rule, .. })
            if rule == format!("append:{target}") && !target.starts_with(log) =>
        {
            let name = suggested_name(log).filter(|name| name.starts_with(log));
            let (Some(name), Some(grant)) = (name, &failure.advice) else { return failure };
            let advice = format!(
                "if your rules cover a prefix of the queue's name, run `{}`, and use that log. \
                 Otherwise {grant}",
                create(&name)
            );
            failure.advise(advice)
        }
        _ => failure,
    }
}
