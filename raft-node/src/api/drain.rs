//! Drains a node for maintenance: it leads no group, and load balancers send it no traffic.
//!
//! The leader of group 0 decides whether the node is safe to stop (`crate::membership::caught_up`),
//! and records that in the members list, so that concurrent drains see each other. The node has the
//! record removed when it is back.
//!
//! Availability comes first: a drained node does lead a group that no other node can lead.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{DrainRequest, DrainResponse, MembersResponse, RecordDrainRequest},
    refusals,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{
    level::FormatLevel,
    planted,
    types::{GroupId, LogIndex},
};
use tonic::Request;

use super::{
    admin::Admin,
    context::{Context, Deadline},
    errors::ApiError,
    levels, members,
};
use crate::{
    alarms::Monitor,
    connections::dial::Dialer,
    disk::health::Health,
    member::NodeId,
    membership::{caught_up, change::Members},
    raft::group::{Group, Role},
    runtime::{self, Instant},
};

/// Time between checks of whether the node still leads, or still has requests in flight.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Time between checks of who leads a group, while the node is drained.
const WATCH_EVERY: Duration = Duration::from_millis(250);

/// Timeout for the answer of the leader of group 0.
const ASK_FOR: Duration = Duration::from_secs(6);

/// Timeout for the check of this node's files.
const CHECK_FILES_FOR: Duration = Duration::from_secs(2);

/// Election timeouts that the other voters get to elect a leader among themselves.
const HEAD_START: u32 = 3;

/// The duration if the request gives none.
const HOUR_MS: u64 = 3_600_000;

/// The longest drain. For a longer absence, remove the node.
const LONGEST_MS: u64 = 7 * 24 * HOUR_MS;

/// When the drain ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Until {
    at: Instant,
    /// The same in wall-clock time.
    ms: u64,
}

/// Whether this node is drained. One per node.
#[derive(Debug, Default)]
pub struct Drained {
    until: Mutex<Option<Until>>,
    /// Held while this node has its record changed.
    asking: tokio::sync::Mutex<()>,
}

impl Drained {
    fn until(&self) -> Option<Until> {
        *self.until.lock()
    }

    fn set(&self, until: Option<Until>) {
        *self.until.lock() = until;
    }

    /// When the drain ends, milliseconds since the Unix epoch; `None`: the node is not drained.
    #[must_use]
    pub fn until_ms(&self) -> Option<u64> {
        self.until().map(|until| until.ms)
    }
}

/// Sets it. The other nodes learn of it with the next Hello.
fn set(context: &Context, until: Option<Until>) {
    context.drained.set(until);
    context.disk.builds.set_drained(until.is_some());
}

/// The voter that should lead instead of this node: it answers, is not drained, and has the log up
/// to `index`. A leader that begins a hand-over proposes nothing more, so it must not try any
/// other.
async fn successor(context: &Context, group: &Group, index: LogIndex) -> Option<NodeId> {
    context.peer_facts.ask(std::slice::from_ref(group)).await;
    let (vitals, builds) = (group.vitals(), &context.disk.builds);
    let able = vitals.matched.into_iter().filter(|(node, matched)| {
        group.may_hand_over_to(*node)
            && vitals.voters.contains(node)
            && *matched >= index
            && builds.of(*node).is_some_and(|build| !build.drained)
    });
    able.max_by_key(|(node, matched)| (!builds.is_full(*node), *matched)).map(|(node, _)| node)
}

/// Leaves the leadership of a group to the others, as far as they can take it, while this drain lasts.
async fn stand_back(context: &Context, monitor: Option<&Monitor>, id: GroupId, mine: Until) {
    let mut last_led = runtime::now();
    // From the previous check: under load, a healthy follower may never have the very latest entry.
    let mut committed = None;
    while context.drained.until() == Some(mine) && runtime::now() < mine.at {
        if let Ok(replica) = context.replicas.get(id) {
            let group = replica.group();
            let index = committed.unwrap_or_else(|| group.standing().commit_index);
            if !monitor.is_some_and(|monitor| monitor.is_leaderless(group)) {
                last_led = runtime::now();
            }
            group.stand_for_election(last_led.elapsed() > group.leader_lease() * HEAD_START);
            if group.role() == Role::Leader
                && let Some(to) = successor(context, group, index).await
            {
                group.hand_over_to(to).await;
            }
            committed = Some(group.standing().commit_index);
        }
        runtime::sleep(WATCH_EVERY).await;
    }
}

/// Keeps leaderships away until the drain expires or is ended.
async fn keep_away(context: Arc<Context>, monitor: Option<Arc<Monitor>>, mine: Until) {
    // A split or a move may add groups meanwhile.
    let (mut each, mut known) = (futures::stream::FuturesUnordered::new(), BTreeSet::new());
    loop {
        let new = context
            .replicas
            .local_groups()
            .into_iter()
            .map(|group| group.id)
            .filter(|id| known.insert(*id));
        each.extend(new.map(|id| stand_back(&context, monitor.as_deref(), id, mine)));
        if let Ok(None) = runtime::timeout(WATCH_EVERY, futures::StreamExt::next(&mut each)).await {
            break;
        }
    }
    // A later request has its own task.
    if context.drained.until().is_none_or(|until| until == mine) {
        set(&context, None);
        context.replicas.local_groups().iter().for_each(|group| group.stand_for_election(true));
        tracing::info!("this node is no longer drained");
    }
}

/// Checks that `node` is safe to stop. The members are asked, because their last Hellos may be seconds old.
async fn check(context: &Context, node: NodeId, first: &Members) -> Result<(), ApiError> {
    if planted::is("drain_counts_no_voters") {
        return Ok(());
    }
    let needed = |reasons: BTreeSet<String>| {
        let reasons = Vec::from_iter(reasons).join(" and ");
        let message = format!(
            "{reasons}, so this node is needed. Restore the other voters first, or force the drain"
        );
        ApiError::of(ErrorKind::Conflict, message)
    };
    if context.replicas.placement().is_some() {
        return context.placement.can_stop(node, first).await.map_err(needed);
    }
    let (groups, builds, me) =
        (context.replicas.all_groups()?, &context.disk.builds, context.node_id);
    let build = |voter| if voter == me { Some(builds.mine()) } else { builds.of(voter) };
    let is_full =
        |voter| if voter == me { context.disk.reserve.is_full() } else { builds.is_full(voter) };
    let health =
        |voter| if voter == me { builds.disks.own() } else { builds.disks.of(voter).health };
    let applied = |voter, group: &Group| match voter == me {
        true => group.watch_applied().borrow().index,
        false => builds.applied(voter, group.id).unwrap_or_default(),
    };
    context.peer_facts.ask(&groups).await;
    // The leader is among the voters.
    let committed = |group: &Group| {
        let vitals = group.vitals();
        vitals
            .voters
            .iter()
            .map(|voter| applied(*voter, group))
            .fold(vitals.commit_index, LogIndex::max)
    };
    let (committed, began): (Vec<_>, _) = (groups.iter().map(committed).collect(), runtime::now());
    loop {
        let mut reasons = BTreeSet::new();
        for (group, committed) in groups.iter().zip(&committed) {
            let problem = |voter| {
                let Some(build) = build(voter) else { return Some("does not answer".to_owned()) };
                let is_recorded = first.nodes.get(&voter).is_some_and(|member| member.drained);
                if build.drained || is_recorded {
                    return Some("is drained".to_owned());
                } else if health(voter) == Health::Stalled {
                    return Some("has a stalled disk".to_owned());
                } else if is_full(voter) && !is_full(node) {
                    return Some("has a full disk".to_owned());
                }
                caught_up::lacks(applied(voter, group), *committed)
                    .map(|_| "has not caught up".to_owned())
            };
            reasons.extend(
                caught_up::safe_to_stop(node, &group.vitals().voters, problem)
                    .err()
                    .into_iter()
                    .flatten(),
            );
            if group.leader().is_none() || group.members().changing {
                reasons.insert(format!(
                    "group {} has no leader, or is changing its members",
                    group.id
                ));
            }
        }
        if reasons.is_empty() {
            return Ok(());
        } else if began.elapsed() >= caught_up::WITHIN {
            return Err(needed(reasons));
        }
        runtime::sleep(CHECK_EVERY).await;
        context.peer_facts.ask(&groups).await;
    }
}

/// On the leader of group 0: decides, and changes the record.
pub(super) async fn record(
    context: &Context,
    request: RecordDrainRequest,
) -> Result<MembersResponse, ApiError> {
    levels::needs(context, GroupId(0), FormatLevel::SEALS, "recording a drain").await?;
    let RecordDrainRequest { node_id, drained, force, if_log_index } = request;
    let edit = |mut members: Members| async move {
        if if_log_index.is_some_and(|index| index != members.log_index.0) {
            return Err(ApiError::of(ErrorKind::Conflict, "the members were changed meanwhile"));
        }
        if drained && !force {
            check(context, node_id, &members).await?;
        }
        let member = members.nodes.get_mut(&node_id);
        member
            .ok_or_else(|| ApiError::invalid(format!("node {node_id} is not a member")))?
            .drained = drained;
        Ok((members, ()))
    };
    let (members, ()) = members::amend(context, edit).await?;
    Ok(MembersResponse { members: Some(members::wire(context, members)) })
}

/// Has the leader of group 0 change the record of this node.
async fn ask_leader(
    context: &Context,
    dialer: &Dialer,
    request: RecordDrainRequest,
) -> Result<(), ApiError> {
    let request = RecordDrainRequest { node_id: context.node_id, ..request };
    let Some(mut leader) = members::first_leader(context, dialer)? else {
        return Deadline::within(ASK_FOR)
            .run(record(context, request), Effect::None)
            .await
            .map(drop);
    };
    let mut request = Request::new(request);
    request.set_timeout(ASK_FOR);
    context.access.sign(context, &mut request);
    leader.record_drain(request).await.map(drop).map_err(|status| {
        let is_needed = status.code() == refusals::code(&ApiError::of(ErrorKind::Conflict, "").0);
        match is_needed {
            true => ApiError::of(ErrorKind::Conflict, status.message()),
            false => ApiError::of(
                ErrorKind::Unavailable,
                format!("the leader of group 0: {}", status.message()),
            ),
        }
    })
}

/// Removes the record of a drain once it is over: after a restart, or when it expires.
pub async fn report_back(context: Arc<Context>, dialer: Dialer) {
    let group = context.replicas.first().group();
    while !context.stop.is_cancelled() {
        runtime::next_beat(WATCH_EVERY).await;
        let _one = context.drained.asking.lock().await;
        let members = group.members();
        let is_recorded = members.nodes.get(&context.node_id).is_some_and(|me| me.drained);
        if is_recorded && context.drained.until().is_none() {
            let request = RecordDrainRequest {
                if_log_index: Some(members.log_index.0),
                ..Default::default()
            };
            if let Err(error) = ask_leader(&context, &dialer, request).await {
                tracing::debug!("the end of the drain is not recorded yet: {}", error.0.message);
            }
        }
    }
}

/// Fails if this node might not start again.
async fn check_restart(context: &Context) -> Result<(), ApiError> {
    // A node whose disk hangs can still be drained. The last check counts then.
    let _late = runtime::timeout(CHECK_FILES_FOR, context.repair.check_files()).await;
    let Some(why) = context.repair.findings.obstacle_to_restart() else { return Ok(()) };
    let message = format!(
        "this node is not drained, because it might not start again: {why}. Wait until the alarm \
         data_damaged has ended, or force the drain"
    );
    Err(ApiError::of(ErrorKind::Conflict, message))
}

/// Fails if this node is needed, or might not start again.
async fn decide(context: &Context, dialer: &Dialer, force: bool) -> Result<(), ApiError> {
    if !force {
        check_restart(context).await?;
    }
    let first = context.replicas.first().group();
    if first.state().level() >= FormatLevel::SEALS {
        let request = RecordDrainRequest { drained: true, force, ..Default::default() };
        return ask_leader(context, dialer, request).await.or_else(|error| match force {
            // The others see it in this node's Hellos.
            true => Ok(()),
            false => Err(error),
        });
    } else if force {
        return Ok(());
    }
    // Older releases would drop the record. Each node says so before it asks, so at most one of two succeeds.
    context.disk.builds.set_drained(true);
    let checked = check(context, context.node_id, &first.members()).await;
    context.disk.builds.set_drained(checked.is_ok() || context.drained.until().is_some());
    checked
}

impl Admin {
    pub(super) async fn drain(
        &self,
        request: DrainRequest,
        deadline: Deadline,
    ) -> Result<DrainResponse, ApiError> {
        let (context, dialer) = (&self.context, self.peers.options().dialer.clone());
        if request.end {
            let _one = context.drained.asking.lock().await;
            set(context, None);
            if context.replicas.first().group().state().level() >= FormatLevel::SEALS
                && let Err(error) =
                    ask_leader(context, &dialer, RecordDrainRequest::default()).await
            {
                tracing::info!("the end of the drain is recorded later: {}", error.0.message);
            }
            return Ok(DrainResponse { until_ms: 0 });
        }
        let for_ms = if request.for_ms == 0 { HOUR_MS } else { request.for_ms };
        if for_ms > LONGEST_MS {
            return Err(ApiError::invalid(format!("for_ms is {for_ms}, and at most {LONGEST_MS}")));
        }
        // In a task, so that a caller that goes away leaves nothing half done.
        let (owned, monitor) = (context.clone(), self.monitor.clone());
        let begun = runtime::spawn(async move {
            let context = &owned;
            let _one = context.drained.asking.lock().await;
            decide(context, &dialer, request.force).await?;
            let until = Until {
                at: runtime::now() + Duration::from_millis(for_ms),
                ms: context.access.wall_ms().saturating_add(for_ms),
            };
            set(context, Some(until));
            context
                .replicas
                .local_groups()
                .iter()
                .for_each(|group| group.stand_for_election(false));
            tracing::info!(for_ms, "this node is drained");
            runtime::spawn(keep_away(context.clone(), monitor, until));
            Ok::<_, ApiError>(until)
        });
        let until = begun.await.map_err(|_| ApiError::shutting_down())??;
        let done = async {
            let leads = || {
                let mut groups = context.replicas.local_groups().into_iter();
                groups.any(|group| group.role() == Role::Leader && group.vitals().voters.len() > 1)
            };
            while leads() || context.admission.in_flight_bytes() > 0 {
                runtime::sleep(CHECK_EVERY).await;
            }
            Ok(DrainResponse { until_ms: until.ms })
        };
        deadline.run(done, Effect::Applied).await
    }
}
