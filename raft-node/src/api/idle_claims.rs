//! Answers a claim that changes nothing without a Raft entry, so that idle workers and waiters for a lock only read.

use quorate_state_machine::{
    clock::Stamp,
    command::Command,
    outcome::{Accepted, Outcome},
    store::ReadView,
    types::GroupId,
};

use super::{
    access::Authorized,
    context::{Context, Deadline},
    errors::ApiError,
    read,
};
use crate::raft::group::Role;

/// A new leader knows only the time of leases that entries have recorded. So a claim that waits for a lease or a
/// delay gets an entry if the group has had none for this part of the wait, and at least for [`RECORD_AFTER_MS`].
const RECORD_AFTER_PART: u64 = 5;
const RECORD_AFTER_MS: u64 = 1000;

/// The outcome of an accepted claim that has no effect, from a linearizable view. `None`: it needs an entry.
pub(super) async fn answer<A>(
    context: &Context,
    group: GroupId,
    command: &Authorized<A>,
    deadline: Deadline,
) -> Result<Option<Outcome>, ApiError> {
    context.await_writable(group, deadline).await?;
    let replica = context.replicas.get(group)?;
    // Only the leader knows how far leases have run since the last entry.
    if replica.group().role() != Role::Leader {
        return Ok(None);
    }
    // Most claims get records, and must not wait for a read index first.
    if rehearse(&replica.group().view()?, &command.command, replica.stamps.now())?.is_none() {
        return Ok(None);
    }
    let view = read::view(context, group, None, deadline).await?;
    rehearse(&view.state, &command.command, replica.stamps.now())
}

fn rehearse(view: &ReadView, claim: &Command, stamp: Stamp) -> Result<Option<Outcome>, ApiError> {
    let unrecorded_ms = view.clock_after(stamp).0.saturating_sub(view.clock().map_or(0, |at| at.0));
    let may_go_unrecorded =
        |wait_ms: u64| unrecorded_ms < (wait_ms / RECORD_AFTER_PART).max(RECORD_AFTER_MS);
    Ok(view.without_effect(claim, stamp)?.filter(|outcome| match &outcome.result {
        Ok(Accepted::Claimed(_, claimed)) => claimed.retry_ms.is_none_or(may_go_unrecorded),
        _ => false,
    }))
}
