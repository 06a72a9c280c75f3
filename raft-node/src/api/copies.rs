//! How many copies an acknowledgement means (`Ack`). A quorum has the records on disk in any case; here the
//! answer waits for the others.

use std::time::Duration;

use quorate_proto::v1::{Ack, Effect, ErrorKind};
use quorate_state_machine::{
    planted,
    types::{GroupId, LogIndex},
};

use super::{
    context::{Context, Deadline},
    errors::ApiError,
};
use crate::{
    member::NodeId,
    observe::metrics::Name,
    raft::group::{GroupVitals, Role},
    runtime,
};

/// Between two looks at the replicas: the first, and the longest.
const PAUSE: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(20)];

/// The level that a request asks for.
///
/// # Errors
/// It is of a later release.
pub(super) fn level(ack: i32) -> Result<Ack, ApiError> {
    Ack::try_from(ack).map_err(|_| {
        ApiError::unsupported(format!("this node does not know acknowledgement {ack}"))
    })
}

fn durable(vitals: &GroupVitals, index: LogIndex) -> Vec<NodeId> {
    let has = |node: &NodeId| vitals.matched.get(node).is_some_and(|matched| *matched >= index);
    vitals.voters.iter().copied().filter(has).collect()
}

/// The voters that have everything up to `index` on disk.
pub(super) async fn durable_on(context: &Context, group: GroupId, index: LogIndex) -> Vec<NodeId> {
    let group = context.sides(group).reader.group();
    let mut found = durable(&group.vitals(), index);
    // The entry is committed, but the count of its copies may arrive a moment after that.
    for _ in 0..50 {
        let vitals = group.vitals();
        found = durable(&vitals, index);
        if found.len() > vitals.voters.len() / 2 || vitals.role != Role::Leader {
            break;
        }
        runtime::sleep(PAUSE[0]).await;
    }
    found.sort_unstable();
    found
}

/// The nodes that lack something for this level. `None`: this node does not lead any more.
async fn missing(context: &Context, id: GroupId, index: LogIndex, ack: Ack) -> Option<Vec<NodeId>> {
    let group = context.sides(id).reader.group();
    let vitals = group.vitals();
    if vitals.role != Role::Leader {
        return None;
    }
    let durable = durable(&vitals, index);
    let mut missing: Vec<NodeId> =
        vitals.voters.iter().copied().filter(|voter| !durable.contains(voter)).collect();
    if ack == Ack::AllApplied && missing.is_empty() {
        missing = context.levels.not_applied(group, index).await;
    }
    missing.sort_unstable();
    Some(missing)
}

/// Waits until the entry at `index`, which is committed, is on as many nodes as `ack` says.
///
/// # Errors
/// They don't have it before the deadline, or this node can't tell because it does not lead any more. The
/// effect is APPLIED in both cases.
pub(super) async fn wait(
    context: &Context,
    group: GroupId,
    index: LogIndex,
    ack: Ack,
    deadline: Deadline,
) -> Result<(), ApiError> {
    if matches!(ack, Ack::Unspecified | Ack::Quorum) || planted::is("all_is_a_quorum") {
        return Ok(());
    }
    let (level, started) = (if ack == Ack::All { "all" } else { "all_applied" }, runtime::now());
    let count = |outcome| {
        context.metrics.observe_duration(Name::AckWait, [level, outcome], started.elapsed())
    };
    let mut pause = PAUSE[0];
    loop {
        let (kind, why) = match missing(context, group, index, ack).await {
            Some(missing) if missing.is_empty() => {
                count("reached");
                return Ok(());
            }
            Some(missing) if deadline.left() <= pause => {
                count("deadline");
                let nodes: Vec<String> = missing.iter().map(ToString::to_string).collect();
                let what = if ack == Ack::All { "on disk" } else { "applied" };
                (ErrorKind::Deadline, format!("not {what} in time on node {}", nodes.join(", ")))
            }
            None => {
                count("not_leader");
                (ErrorKind::Unavailable, "another node leads now, and counts the copies".to_owned())
            }
            Some(_) => {
                runtime::sleep(pause).await;
                pause = (pause * 2).min(PAUSE[1]);
                continue;
            }
        };
        let message = format!("the records are appended, and durable on a quorum, but {why}");
        let mut error = ApiError::of(kind, message);
        error.0.set_effect(Effect::Applied);
        // A repetition would append them again.
        error.0.retryable = false;
        return Err(error);
    }
}
