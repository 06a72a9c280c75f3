//! Refusals of callers that lack a permission.

use quorate_proto::{patterns, topics, v1::ErrorKind};
use quorate_state_machine::access::{Action, PrincipalName};

use super::{ApiError, Need, Table};

pub(super) fn not_allowed(principal: &str, (needed, log): &Need<'_>) -> ApiError {
    // Most callers that look at a log also read it, so the suggested rule allows both.
    let (action, narrower) = match needed {
        Action::View => (Action::Read, "; for this call, the action view is enough"),
        action => (*action, ""),
    };
    let on_log = |log: &str| match (patterns::topic_in(log), topics::split_name(log)) {
        (Some(topic), _) => {
            format!(
                "{action} on all partitions of topic {topic:?}; the rule for that is {action}:{log}"
            )
        }
        (None, Some((topic, _))) if topics::is_topic_name(topic) => format!(
            "{action} on log {log:?}; if that is a partition, the rule {action}:{} covers its topic",
            patterns::of_topic(topic)
        ),
        _ => format!("{action} on log {log:?}"),
    };
    let what = log.map_or_else(|| action.to_string(), on_log);
    ApiError::of(ErrorKind::NotAllowed, format!("no rule allows {principal:?} to {what}{narrower}"))
        .with_missing_rule(principal, *needed, *log)
}

/// A delegate may use logs as any principal, but never gets a principal's power over the cluster.
pub(super) fn check_delegate(
    table: &Table,
    name: &PrincipalName,
    needs: &[Need<'_>],
) -> Result<(), ApiError> {
    if !table.principals.get(name).is_some_and(|p| p.may(Action::Delegate, None)) {
        return Err(not_allowed(name.as_str(), &(Action::Delegate, None)));
    }
    match needs.iter().find(|(action, _)| !action.concerns_logs() || *action == Action::Replicate) {
        Some((action, _)) => Err(ApiError::of(
            ErrorKind::NotAllowed,
            format!("a caller that acts for another principal can't {action}"),
        )),
        None => Ok(()),
    }
}
