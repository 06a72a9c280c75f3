//! Ids of new nodes. The leader of group 0 gives them, and the members list records each before its node hears of it:
//! as a member, or as reserved for a node that is added when it runs.

use quorate_proto::admin::v1::{ReserveNodeIdRequest, ReserveNodeIdResponse};

use crate::{
    api::{context::Context, errors::ApiError, members::amend},
    member::NodeId,
    membership::{change::Members, past::PastMembers},
};

/// JSON readers lose precision above this.
const HIGHEST: NodeId = 1 << 53;

/// The id after all that are or were in use. `first`: the members of group 0.
pub(super) fn next(context: &Context, past: &PastMembers, first: &Members) -> NodeId {
    let groups = context.replicas.local_groups().into_iter().map(|group| group.members());
    let used = groups.flat_map(|members| members.nodes.into_keys()).chain(past.all());
    used.chain(first.reserved_id).max().map_or(1, |last| last.saturating_add(1))
}

/// On the leader of group 0.
pub(in crate::api) async fn reserve(
    context: &Context,
    past: &PastMembers,
    request: ReserveNodeIdRequest,
) -> Result<ReserveNodeIdResponse, ApiError> {
    if request.at_least > HIGHEST {
        return Err(ApiError::invalid(format!(
            "at_least is {}, and at most {HIGHEST}",
            request.at_least
        )));
    }
    let (_, node_id) = amend(context, |members| async move {
        let id = next(context, past, &members).max(request.at_least);
        Ok((Members { reserved_id: Some(id), ..members }, id))
    })
    .await?;
    Ok(ReserveNodeIdResponse { node_id })
}
