//! ListGroups and DescribeGroups.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use kafka_protocol::{
    ResponseError as Error,
    messages::{
        DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
        list_groups_response::ListedGroup,
    },
};

use super::{
    group::{Group, Phase},
    names::{self, LOGS},
    tenure::{self, user},
    text, unrecorded,
};
use crate::call::Call;

/// Groups beyond this size of an answer get an error, and the client asks for them again.
const MAX_DESCRIBED_BYTES: usize = 32 << 20;
/// The bits of Kafka's operations READ, DELETE and DESCRIBE. Whoever may use a group may do all three.
const ALL_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8;
/// The protocol type of a group that is known only by its offsets.
const CONSUMER: &str = "consumer";
const DEAD: &str = "Dead";
const STATES: [&str; 4] = ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable"];

fn state(group: &Group) -> &'static str {
    STATES[match group.phase {
        Phase::Empty => 0,
        Phase::Joining { .. } => 1,
        Phase::Syncing { .. } => 2,
        Phase::Stable => 3,
    }]
}

/// Lists the groups that this gateway coordinates. Clients ask every broker.
pub(crate) async fn list_groups(call: &Call, request: ListGroupsRequest) -> ListGroupsResponse {
    let filter = &request.states_filter;
    let wanted =
        |state: &&str| filter.is_empty() || filter.iter().any(|f| f.eq_ignore_ascii_case(state));
    let states: Vec<&str> = STATES.into_iter().filter(wanted).collect();
    let logs = join_all((0..LOGS).map(|index| tenure::of_log(&call.gateway, index))).await;
    let cursors = unrecorded::search(call).await;
    let mut groups = Vec::new();
    let listed = logs.into_iter().enumerate().try_for_each(|(index, coordinator)| {
        let Some(coordinator) = coordinator else { return Ok(()) };
        coordinator?.with(|registry, _| {
            let cursors = cursors.clone()?;
            for name in cursors.groups().filter(|name| names::hash(name) % LOGS == index) {
                if states.contains(&STATES[0])
                    && matches!(registry.find(name, user(call)), Ok(None))
                {
                    let listed = ListedGroup::default().with_group_id(text(name).into());
                    let listed = listed.with_protocol_type(CONSUMER.into());
                    groups.push(listed.with_group_state(STATES[0].into()));
                }
            }
            for (name, group) in registry.iter() {
                if user(call).may_use(group) && states.contains(&state(group)) {
                    let listed = ListedGroup::default().with_group_id(text(name).into());
                    let listed = listed.with_protocol_type(text(&group.protocol_type));
                    groups.push(listed.with_group_state(state(group).into()));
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

pub(crate) async fn describe_groups(
    call: &Call,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let indexes: BTreeSet<usize> = request.groups.iter().map(|id| names::hash(id) % LOGS).collect();
    let logs = join_all(indexes.iter().map(|index| tenure::of_log(&call.gateway, *index))).await;
    let logs: BTreeMap<_, _> = indexes.into_iter().zip(logs).collect();
    let mut bytes = 0;
    let groups = request.groups.into_iter().map(|id| {
        let coordinator = logs[&(names::hash(&id) % LOGS)].clone();
        let described = coordinator.unwrap_or(Err(Error::NotCoordinator)).and_then(|coordinator| {
            coordinator.with(|registry, _| match registry.find(&id, user(call))? {
                None => Ok(DescribedGroup::default().with_group_state(DEAD.into())),
                Some(_) if bytes > MAX_DESCRIBED_BYTES => Err(Error::CoordinatorLoadInProgress),
                Some(group) => {
                    bytes += group.bytes();
                    Ok(describe(group))
                }
            })
        });
        match described {
            Ok(group) if request.include_authorized_operations => {
                group.with_authorized_operations(ALL_OPERATIONS)
            }
            Ok(group) => group,
            Err(error) => DescribedGroup::default().with_error_code(error.code()),
        }
        .with_group_id(id)
    });
    let mut groups: Vec<DescribedGroup> = groups.collect();
    if groups.iter().any(|group| group.group_state.as_str() == DEAD) {
        let cursors = unrecorded::search(call).await;
        for group in groups.iter_mut().filter(|group| group.group_state.as_str() == DEAD) {
            match &cursors {
                Ok(cursors) if cursors.has(&group.group_id) => {
                    group.group_state = STATES[0].into();
                    group.protocol_type = CONSUMER.into();
                }
                Ok(_) => {}
                Err(_) => group.error_code = Error::CoordinatorLoadInProgress.code(),
            }
        }
    }
    DescribeGroupsResponse::default().with_groups(groups)
}

/// The protocol, metadata and assignments have a meaning only in a stable group.
fn describe(group: &Group) -> DescribedGroup {
    let stable = group.phase == Phase::Stable;
    let members = group.members.iter().map(|(id, member)| {
        let described = DescribedGroupMember::default()
            .with_member_id(text(id))
            .with_group_instance_id(member.profile.instance.as_deref().map(text))
            .with_client_id(text(&member.profile.client_id))
            .with_client_host(text(&member.profile.host));
        match member.profile.metadata(&group.protocol).filter(|_| stable) {
            Some(metadata) => described
                .with_member_metadata(metadata.clone())
                .with_member_assignment(member.assignment.clone()),
            None => described,
        }
    });
    DescribedGroup::default()
        .with_group_state(state(group).into())
        .with_protocol_type(text(&group.protocol_type))
        .with_protocol_data(text(if stable { &group.protocol } else { "" }))
        .with_members(members.collect())
}
