//! Takes a node out of use for a while: it leads nothing, and load balancers send nobody to it.
//!
//! Appends matter more than that: a drained node does lead a group that no other node can lead.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use quorate_proto::{
    admin::v1::{DrainRequest, DrainResponse},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::types::LogIndex;

use super::{
    admin::Admin,
    context::{Context, Deadline},
    errors::ApiError,
};
use crate::{
    condition::Condition,
    member::NodeId,
    raft::group::{Group, Role},
    runtime::{self, Instant},
};

/// Between two looks whether the node still leads, or whether anything is still under way.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Between two looks at who leads a group, while the node is drained.
const WATCH_EVERY: Duration = Duration::from_millis(250);

/// Election timeouts that the other voters get to elect a leader among themselves.
const HEAD_START: u32 = 3;

/// Without a time in the request.
const HOUR_MS: u64 = 3_600_000;

/// Longest time. Who needs more removes the node.
const LONGEST_MS: u64 = 7 * 24 * HOUR_MS;

/// Until when the node is out of use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Until {
    at: Instant,
    /// The same on the clock on the wall.
    ms: u64,
}

/// Whether this node is out of use. One per node.
#[derive(Debug, Default)]
pub struct Drained(Mutex<Option<Until>>);

impl Drained {
    fn until(&self) -> Option<Until> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, until: Option<Until>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = until;
    }

    /// Until when the node is out of use, milliseconds since the Unix epoch; `None`: it is not.
    #[must_use]
    pub fn until_ms(&self) -> Option<u64> {
        self.until().map(|until| until.ms)
    }
}

/// Sets it, and has the other nodes know it from the next Hello on.
fn set(context: &Context, until: Option<Until>) {
    context.drained.set(until);
    context.room.builds.set_drained(until.is_some());
}

fn groups(context: &Context) -> Vec<&Group> {
    context.groups.iter().map(|sides| sides.reader.group()).collect()
}

/// The voter that should lead instead of this node: it answers, is in use, and has the log up to `index`. A
/// leader that begins a hand-over proposes nothing more, so it must not try any other.
async fn successor(context: &Context, group: &Group, index: LogIndex) -> Option<NodeId> {
    context.levels.ask(&[group]).await;
    let (vitals, builds) = (group.vitals(), &context.room.builds);
    let able = vitals.matched.into_iter().filter(|(node, matched)| {
        *node != context.node_id
            && vitals.voters.contains(node)
            && *matched >= index
            && builds.of(*node).is_some_and(|build| !build.drained)
    });
    able.max_by_key(|(node, matched)| (!builds.is_full(*node), *matched)).map(|(node, _)| node)
}

/// Leaves the leadership of a group to the others, as far as they can take it, while this drain lasts.
async fn stand_back(context: &Context, condition: Option<&Condition>, group: &Group, mine: Until) {
    let mut last_led = runtime::now();
    // Of the previous look: under load, a healthy follower may never have the very latest entry.
    let mut committed = group.standing().commit_index;
    while context.drained.until() == Some(mine) && runtime::now() < mine.at {
        if !condition.is_some_and(|condition| condition.is_leaderless(group)) {
            last_led = runtime::now();
        }
        group.stand_for_election(last_led.elapsed() > group.leader_lease() * HEAD_START);
        if group.role() == Role::Leader
            && let Some(to) = successor(context, group, committed).await
        {
            group.hand_over_to(to).await;
        }
        committed = group.standing().commit_index;
        runtime::sleep(WATCH_EVERY).await;
    }
}

/// Keeps leaderships away until the time is over or somebody ends it.
async fn keep_away(context: Arc<Context>, condition: Option<Arc<Condition>>, mine: Until) {
    let groups = groups(&context);
    let each = groups.iter().map(|group| stand_back(&context, condition.as_deref(), group, mine));
    futures::future::join_all(each).await;
    // A later request has a task of its own.
    if context.drained.until().is_none_or(|until| until == mine) {
        set(&context, None);
        groups.iter().for_each(|group| group.stand_for_election(true));
        tracing::info!("this node is in use again");
    }
}

/// The other voters of any group that are silent or drained, in words. They are asked, because the last Hello may
/// be seconds old.
async fn missing_voters(context: &Context) -> Vec<String> {
    let groups = groups(context);
    context.levels.ask(&groups).await;
    let mut voters: BTreeSet<_> = groups.iter().flat_map(|group| group.vitals().voters).collect();
    voters.remove(&context.node_id);
    let missing = voters.into_iter().filter_map(|node| match context.levels.build(node) {
        None => Some(format!("node {node} does not answer")),
        Some(build) => build.drained.then(|| format!("node {node} is drained")),
    });
    missing.collect()
}

impl Admin {
    pub(super) async fn drain(
        &self,
        request: DrainRequest,
        deadline: Deadline,
    ) -> Result<DrainResponse, ApiError> {
        let context = &self.context;
        if request.end {
            set(context, None);
            return Ok(DrainResponse { until_ms: 0 });
        }
        let for_ms = if request.for_ms == 0 { HOUR_MS } else { request.for_ms };
        if for_ms > LONGEST_MS {
            return Err(ApiError::invalid(format!("for_ms is {for_ms}, and at most {LONGEST_MS}")));
        }
        let missing = if request.force { Vec::new() } else { missing_voters(context).await };
        if !missing.is_empty() {
            let message = format!(
                "{}, so this node is needed. Bring the other voters back into use first",
                missing.join(" and ")
            );
            return Err(ApiError::of(ErrorKind::Conflict, message));
        }
        let until = Until {
            at: runtime::now() + Duration::from_millis(for_ms),
            ms: self.context.access.wall_ms().saturating_add(for_ms),
        };
        set(context, Some(until));
        context.groups.iter().for_each(|s| s.reader.group().stand_for_election(false));
        tracing::info!(for_ms, "this node is drained");
        runtime::spawn(keep_away(context.clone(), self.condition.clone(), until));
        let done = async {
            let leads = || {
                let mut groups = context.groups.iter().map(|sides| sides.reader.group());
                groups.any(|group| group.role() == Role::Leader && group.vitals().voters.len() > 1)
            };
            while leads() || context.admission.in_flight_bytes() > 0 {
                runtime::sleep(LOOK_EVERY).await;
            }
            Ok(DrainResponse { until_ms: until.ms })
        };
        deadline.run(done, Effect::Applied).await
    }
}
