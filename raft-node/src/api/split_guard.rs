//! Finds the logs that splits would separate, although programs need them in one group
//! (`quorate_state_machine::split::ties`).

use std::{collections::BTreeSet, time::Duration};

use quorate_proto::{route::Layout, v1::ErrorKind};
use quorate_state_machine::{
    split::ties::Tie,
    store::ReadView,
    types::{GroupId, LogName},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    read,
};
use crate::runtime;

/// The most pairs of one group that a plan names.
pub(super) const NAMED_IN_PLAN: usize = 200;

/// The same for a refusal, which has to fit into the headers of an answer.
const NAMED_IN_REFUSAL: usize = 3;

/// An idle worker claims again after five seconds, which shows whether it has a dead-letter log.
const WORKERS_CLAIM_WITHIN: Duration = Duration::from_secs(6);

/// A linearizable view of a group. Right after an upgrade, it first gives the running workers time
/// to reveal their ties.
pub(super) async fn view(
    context: &Context,
    id: GroupId,
    deadline: Deadline,
) -> Result<ReadView, ApiError> {
    let view = read::view(context, id, None, deadline).await?.state;
    let since = view.ties_recorded_since()?;
    let age_ms = since.map(|since| context.access.wall_ms().abs_diff(since.at.0));
    let wait = age_ms.and_then(|ms| WORKERS_CLAIM_WITHIN.checked_sub(Duration::from_millis(ms)));
    let Some(wait) = wait else { return Ok(view) };
    if runtime::in_place(|| view.cursor_lag(usize::MAX))?.cursors == 0 {
        return Ok(view);
    } else if wait >= deadline.left() {
        let why = format!("group {id} has only just been upgraded. Try again in a few seconds");
        return Err(ApiError::of(ErrorKind::Unavailable, why));
    }
    drop(view);
    runtime::sleep(wait).await;
    Ok(read::view(context, id, None, deadline).await?.state)
}

/// The splits of one group.
pub(super) struct Guard<'a> {
    pub context: &'a Context,
    pub caller: &'a Caller,
    pub group: GroupId,
    /// The layout after them.
    pub layout: Layout,
}

impl Guard<'_> {
    /// Refuses the splits if they have an obstacle.
    pub(super) async fn check(&self, deadline: Deadline) -> Result<(), ApiError> {
        let view = view(self.context, self.group, deadline).await?;
        let obstacles = runtime::in_place(|| self.obstacles(&view, NAMED_IN_REFUSAL))?;
        if obstacles.is_empty() {
            return Ok(());
        }
        let why = format!(
            "group {} was not split: {}. Use logs with a common {{tag}}, or accept that with --force",
            self.group,
            obstacles.join("; ")
        );
        Err(ApiError::of(ErrorKind::Conflict, why))
    }

    /// Describes up to `limit` ties that the splits would break, and counts the others.
    pub(super) fn obstacles(&self, view: &ReadView, limit: usize) -> Result<Vec<String>, ApiError> {
        let group = self.group;
        let group_of = |log: &LogName| self.layout.group_of(log.as_str());
        let may_see =
            |log: &LogName| self.context.access.may_see(self.context, self.caller, log.as_str());
        let mut visible = BTreeSet::new();
        let mut hidden = BTreeSet::new();
        for (log, tie) in view.ties()? {
            if tie.other().is_some_and(|other| group_of(other) == group_of(&log)) {
                continue;
            }
            match may_see(&log)? && tie.other().map_or(Ok(true), may_see)? {
                true => visible.insert(describe(&log, &tie)),
                false => hidden.insert(describe(&log, &tie)),
            };
        }
        let unnamed = hidden.len() + visible.len().saturating_sub(limit);
        let mut obstacles: Vec<String> = visible.into_iter().take(limit).collect();
        if unnamed > 0 {
            obstacles.push(format!(
                "the split would separate pairs of logs that are used together and not named here \
                 ({unnamed} in group {group})"
            ));
        }
        if view.may_have_missed_steps()? && view.log_count() > 1 {
            obstacles.push(format!(
                "the split may separate logs that are changed in one atomic step, because group \
                 {group} has recorded such steps only since its upgrade, less than 7 days ago"
            ));
        }
        Ok(obstacles)
    }
}

fn describe(log: &LogName, tie: &Tie) -> String {
    let log = log.as_str();
    match tie {
        Tie::Step { other, .. } => format!(
            "the split would separate logs {:?} and {:?}, which were changed in one atomic step \
             within the last 7 days",
            log.min(other.as_str()),
            log.max(other.as_str())
        ),
        Tie::DeadLetters { cursor, target: Some(target) } => format!(
            "the split would separate log {log:?} from {:?}, the dead-letter log of its cursor {:?}",
            target.as_str(),
            cursor.as_str()
        ),
        Tie::DeadLetters { cursor, target: None } => format!(
            "the split may separate log {log:?} from a dead-letter log of its cursor {:?} \
             (restart one of its workers, so that the cluster learns whether it has one, and which)",
            cursor.as_str()
        ),
    }
}
