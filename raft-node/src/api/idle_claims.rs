//! Answers a claim that changes nothing without a Raft entry, so that idle workers and waiters for a lock only read.

use quorate_state_machine::{outcome::Outcome, types::GroupId};

use super::{
    access::Authorized,
    context::{Context, Deadline},
    errors::ApiError,
    read,
};
use crate::raft::group::Role;

/// The answer of an accepted command that has no effect, from a linearizable view. `None`: it needs an entry.
pub(super) async fn answer<A>(
    context: &Context,
    group: GroupId,
    command: &Authorized<A>,
    deadline: Deadline,
) -> Result<Option<Outcome>, ApiError> {
    let replica = context.replicas.get(group)?;
    // Only the leader knows how far leases have run since the last entry.
    if replica.group().role() != Role::Leader {
        return Ok(None);
    }
    let is_accepted = |outcome: &Outcome| outcome.result.is_ok();
    // Most claims get records, and must not wait for a read index first.
    let guess = replica.group().view()?.without_effect(&command.command, replica.stamps.now())?;
    if !guess.as_ref().is_some_and(is_accepted) {
        return Ok(None);
    }
    let view = read::view(context, group, None, deadline).await?;
    Ok(view.state.without_effect(&command.command, replica.stamps.now())?.filter(is_accepted))
}
