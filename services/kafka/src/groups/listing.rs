//! ListGroups.

use futures::future::join_all;
use kafka_protocol::{
    ResponseError as Error,
    messages::{ListGroupsRequest, ListGroupsResponse, list_groups_response::ListedGroup},
    protocol::StrBytes,
};

use super::{
    group::{CONSUMER, Group, Phase},
    names::{self, LOGS},
    tenure::{self, user},
    text, unrecorded,
};
use crate::call::Call;

pub const EMPTY: &str = "Empty";
const PREPARING: &str = "PreparingRebalance";
pub const COMPLETING: &str = "CompletingRebalance";
pub const RECONCILING: &str = "Reconciling";
const STABLE: &str = "Stable";
const STATES: [&str; 5] = [EMPTY, PREPARING, COMPLETING, RECONCILING, STABLE];
const CLASSIC: &str = "classic";

pub fn state(group: &Group) -> &'static str {
    match group.phase {
        Phase::Empty if group.consumers.is_empty() => EMPTY,
        Phase::Empty if group.consumers.is_stable() => STABLE,
        Phase::Empty => RECONCILING,
        Phase::Joining { .. } => PREPARING,
        Phase::Syncing { .. } => COMPLETING,
        Phase::Stable => STABLE,
    }
}

/// Those of `all` that pass a filter. An empty one lets everything pass.
fn passing(all: &[&'static str], filter: &[StrBytes]) -> Vec<&'static str> {
    let is_named = |value: &str| filter.iter().any(|named| named.eq_ignore_ascii_case(value));
    all.iter().copied().filter(|value| filter.is_empty() || is_named(value)).collect()
}

/// Lists the groups that this gateway coordinates. Clients ask every broker.
pub(crate) async fn list_groups(call: &Call, request: ListGroupsRequest) -> ListGroupsResponse {
    if let Err(refusal) = call.gateway.brokers.check_all_have(&call.listener) {
        return ListGroupsResponse::default().with_error_code(refusal.code());
    }
    let states = passing(&STATES, &request.states_filter);
    let types = passing(&[CLASSIC, CONSUMER], &request.types_filter);
    let logs = join_all((0..LOGS).map(|index| tenure::of_log(&call.gateway, index))).await;
    let cursors = unrecorded::search(call).await;
    let mut groups = Vec::new();
    let mut add = |name: &str, protocol_type: &str, state: &'static str, kind: &'static str| {
        if states.contains(&state) && types.contains(&kind) {
            let listed = ListedGroup::default()
                .with_group_id(text(name).into())
                .with_protocol_type(text(protocol_type))
                .with_group_state(state.into())
                .with_group_type(kind.into());
            groups.push(listed);
        }
    };
    let listed = logs.into_iter().enumerate().try_for_each(|(index, coordinator)| {
        let Some(coordinator) = coordinator else { return Ok(()) };
        coordinator?.with(|registry, _| {
            let cursors = cursors.clone()?;
            for name in cursors.groups().filter(|name| names::hash(name) % LOGS == index) {
                if registry.get(name).is_none() {
                    add(name, CONSUMER, EMPTY, CLASSIC);
                }
            }
            for (name, group) in registry.iter() {
                if user(call).may_view(name, group) {
                    let kind = if group.uses_consumer_protocol { CONSUMER } else { CLASSIC };
                    add(name, &group.protocol_type, state(group), kind);
                }
            }
            Ok(())
        })
    });
    // A part of the list would pass for all of it. Here, clients don't retry NOT_COORDINATOR.
    if listed.is_err() || !call.gateway.brokers.may_coordinate() {
        return ListGroupsResponse::default()
            .with_error_code(Error::CoordinatorLoadInProgress.code());
    }
    ListGroupsResponse::default().with_groups(groups)
}
