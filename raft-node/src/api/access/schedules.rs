//! The rules for a log cover its schedule, but no other log with such a name. Apply checks each write again.

use quorate_state_machine::{access::Action, level::FormatLevel, schedule, types::GroupId};

use super::{ApiError, Context, Need};

/// The log whose rules also decide about `need`, according to this node's replica. Sets `doubted` if that replica may
/// give another answer once it has caught up.
pub(super) fn target<'a>(
    context: &Context,
    (action, log): Need<'a>,
    doubted: &mut Option<GroupId>,
) -> Result<Option<&'a str>, ApiError> {
    let Some((log, target)) = log.zip(log.and_then(schedule::target_of)) else { return Ok(None) };
    let is_covered = !matches!(action, Action::Create | Action::Replicate);
    if !is_covered || context.levels.of_cluster() < FormatLevel::V0_11 {
        return Ok(None);
    }
    let (name, group) = context.locate(log)?;
    // A node without a replica relays or redirects the call to one that checks this.
    let Ok(replica) = context.replicas.get(group) else { return Ok(Some(target)) };
    let found = replica.group().view()?.log(&name)?;
    let is_schedule = found.as_ref().is_some_and(|log| log.schedule_target().is_some());
    if !is_schedule {
        *doubted = Some(group);
    }
    Ok((is_schedule || found.is_none()).then_some(target))
}
