//! Why a group refuses a principal, or doesn't grow. Most answers have only a code, so the operator gets the reason.

use kafka_protocol::ResponseError as Error;

use super::{
    access::Obstacle,
    coordinator::Coordinator,
    names,
    rebalance::MAX_MEMBERS,
    registry::{Limit, MAX_GROUP_BYTES, MAX_LOG_BYTES},
    tenure::user,
};
use crate::call::Call;

/// Explains `GROUP_AUTHORIZATION_FAILED`.
pub fn why_not_admitted(call: &Call, coordinator: &Coordinator, name: &str) -> String {
    let rule = names::cursor_name(name);
    let obstacle =
        coordinator.with(|registry, _| Ok(user(call).obstacle(name, registry.get(name))));
    match obstacle {
        Ok(Some(Obstacle::OnlyViews)) => {
            "the principal may only view; allow it to read the group's topics".to_owned()
        }
        Ok(Some(Obstacle::Foreign)) => format!(
            "a rule with the action own makes the group exclusive to other principals; use another \
             group.id, or allow the principal to own {rule}"
        ),
        Ok(Some(Obstacle::Taken)) => format!(
            "the group belongs to another principal; use another group.id, or share it by allowing \
             the principal to read {rule}"
        ),
        Ok(None) | Err(_) => format!(
            "the principal may not read all topics that it or the group uses, or the group's offsets \
             belong to another principal; use another group.id, or allow the principal to read \
             those topics and {rule}"
        ),
    }
}

/// If a request was refused for its size, prints which limit it has reached, and returns that text.
pub fn report_limit(
    call: &Call,
    coordinator: &Coordinator,
    name: &str,
    error: Error,
) -> Option<String> {
    if !matches!(error, Error::GroupMaxSizeReached | Error::InvalidCommitOffsetSize) {
        return None;
    }
    let reason = coordinator.with(|registry, _| {
        let group = registry.get(name);
        let members = group.map_or(0, |group| group.members.len() + group.consumers.members.len());
        if error == Error::GroupMaxSizeReached && members >= MAX_MEMBERS {
            return Ok(format!(
                "the group {name:?} has {MAX_MEMBERS} members, which is the limit; divide its \
                 topics among several groups"
            ));
        }
        Ok(describe(call, name, registry.capacity(name, user(call)).limit))
    });
    let reason = reason.ok()?;
    call.gateway.service.remind(&format!("refused a member, an assignment or a commit: {reason}"));
    Some(reason)
}

/// A tenant's limits don't name the group, so that a flood of new groups results in one line.
fn describe(call: &Call, name: &str, limit: Limit) -> String {
    let log = names::log_name(names::hash(name) % names::LOGS);
    let groups = match &**call.caller.tenant.name() {
        "" => format!("the groups in {log}"),
        tenant => format!("the groups of {tenant} in {log}"),
    };
    match limit {
        Limit::Group => format!(
            "the group {name:?} would exceed {} MiB, which is the limit for one group; divide its \
             topics among several groups",
            MAX_GROUP_BYTES >> 20
        ),
        Limit::Share => format!(
            "{groups} would exceed their share of the {} MiB that all principals have there; \
             delete unused groups",
            MAX_LOG_BYTES >> 20
        ),
        Limit::Quota { bytes } => format!(
            "{groups} would exceed the {} KiB that the principal's storage quota allows there; \
             delete unused groups, or raise the quota",
            bytes >> 10
        ),
    }
}
