//! What a salvaged node refuses: everything except `EVENTUAL` reads and exports of its undamaged groups.

use quorate_proto::admin::v1::PlacementMap;
use quorate_state_machine::types::{GroupId, ReadLevel};

use super::{context::Context, errors::ApiError};
use crate::read::consistency::RequestedConsistency;

const SITUATION: &str = "this is not a running node, but `quorate-node salvage` with the data of \
    a stopped one";

/// The answer to a call that needs a cluster.
#[must_use]
pub fn needs_a_cluster() -> ApiError {
    ApiError::unsupported(format!(
        "{SITUATION}. It only lists, describes, reads and exports logs; the request had no effect. \
         Copy the logs into a new cluster with \
         `quorate --profile NEW_CLUSTER --no-env restore --survivors`"
    ))
}

/// Whether a node has no complete replica of a group by design, so that a missing state is no damage.
#[must_use]
pub fn is_elsewhere(map: Option<&PlacementMap>, group: GroupId, node: u64) -> bool {
    map.is_some_and(|map| map.group(group.0).and_then(|placed| placed.replica_on(node)).is_none())
}

/// Whether the node is salvaged, and its replica of this group is absent or damaged.
pub(super) fn lacks(context: &Context, group: GroupId) -> bool {
    context.salvaged.get().is_some_and(|groups| !groups.contains_key(&group))
}

/// # Errors
/// The node [`lacks`] the group.
fn check_group(context: &Context, group: GroupId) -> Result<(), ApiError> {
    if !lacks(context, group) {
        return Ok(());
    }
    if is_elsewhere(context.replicas.placement().as_deref(), group, context.node_id) {
        return Err(ApiError::unsupported(format!(
            "this salvaged node has no replica of group {group}. Restore the group's logs from \
             another survivor, or from an archive"
        )));
    }
    let mut error = ApiError::corrupt(format!(
        "group {group} of this salvaged node is damaged; `quorate-node salvage` has printed the \
         cause. Restore the group's logs from another survivor, or from an archive"
    ));
    error.0.retryable = false;
    Err(error)
}

/// On a salvaged node, a read that names no level is `EVENTUAL`. On any other node, this changes nothing.
///
/// # Errors
/// A salvaged node will never satisfy the request.
pub(super) fn consistency(
    context: &Context,
    group: GroupId,
    requested: RequestedConsistency,
) -> Result<RequestedConsistency, ApiError> {
    if context.salvaged.get().is_none() {
        return Ok(requested);
    }
    check_group(context, group)?;
    if requested.names_level && requested.level != ReadLevel::Eventual {
        return Err(ApiError::unsupported(format!(
            "{SITUATION}. It accepts no writes, and can't prove how old its answers are. Read at \
             the level EVENTUAL: `quorate read` and `quorate log list` take --consistency eventual"
        )));
    }
    let last = context.replicas.get(group)?.group().watch_applied().borrow().index;
    if let Some(later) = requested.positions.iter().find(|position| position.at.index > last) {
        return Err(ApiError::bad_position(&format!(
            "it requires entry {}, but this salvaged node ends at entry {last}",
            later.at.index
        )));
    }
    Ok(RequestedConsistency { level: ReadLevel::Eventual, names_level: true, ..requested })
}
