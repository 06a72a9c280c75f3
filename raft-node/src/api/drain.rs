//! Drains a node for maintenance: it leads no group, and load balancers send it no traffic.
//!
//! The leader of group 0 decides whether the node is safe to stop ([`quorate_proto::stopping`]),
//! and records that in the members list, so that concurrent drains see each other. The node has the
//! record removed when it is back.
//!
//! Availability comes first: a drained node does lead a group that no other node can lead.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{
        DrainMemberRequest, DrainRequest, DrainResponse, MembersResponse, RecordDrainRequest,
    },
    raft::v1::leadership_call,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{planted, types::GroupId};

use super::{
    context::{Context, Deadline},
    errors::ApiError,
    leadership, members,
};
use crate::{
    hand_over::{self, Cause, Failure},
    member::NodeId,
    membership::change::Members,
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

/// A leader that has been silent for this many election timeouts counts as lost.
const LOST_AFTER: u32 = 2;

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

/// Makes one attempt to hand `group` over to a voter that is not drained.
async fn give_away(context: &Context, group: &Group) -> Result<(), Failure> {
    let peers = context.peer_facts.client();
    let successor = match hand_over::find(peers, group, Cause::Stopping, None).await {
        Ok(successor) if !successor.is_drained => successor,
        // The drain was forced, or a voter has failed since.
        _ => hand_over::find(peers, group, Cause::Planned, None).await?,
    };
    if !successor.is_drained && context.drained.until().is_some() {
        successor.take_over(peers, group).await?;
    }
    Ok(())
}

/// Leaves the leadership of a group to the others, as far as they can take it, while this drain lasts.
async fn stand_back(context: &Context, id: GroupId, mine: Until) {
    let mut last_led = runtime::now();
    while context.drained.until() == Some(mine) && runtime::now() < mine.at {
        if let Ok(replica) = context.replicas.get(id) {
            let group = replica.group();
            let leads = group.role() == Role::Leader;
            let is_heard =
                replica.contact.age().is_some_and(|age| age <= group.leader_lease() * LOST_AFTER);
            if leads || (is_heard && group.leader().is_some()) {
                last_led = runtime::now();
            }
            group.stand_for_election(last_led.elapsed() > group.leader_lease() * HEAD_START);
            if leads && let Err(why) = give_away(context, group).await {
                tracing::debug!(group = id.0, "no voter takes over: {why}");
            }
        }
        runtime::sleep(WATCH_EVERY).await;
    }
}

/// Keeps leaderships away until the drain expires or is ended.
async fn keep_away(context: Arc<Context>, mine: Until) {
    // A split or a move may add groups meanwhile.
    let (mut each, mut known) = (futures::stream::FuturesUnordered::new(), BTreeSet::new());
    loop {
        let new = context
            .replicas
            .local_groups()
            .into_iter()
            .map(|group| group.id)
            .filter(|id| known.insert(*id));
        each.extend(new.map(|id| stand_back(&context, id, mine)));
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

/// Checks that `node` is safe to stop.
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
    context.placement.can_stop(node, first).await.map_err(needed)
}

/// On the leader of group 0: decides, and changes the record.
pub(super) async fn record(
    context: &Context,
    request: RecordDrainRequest,
) -> Result<MembersResponse, ApiError> {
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
async fn ask_leader(context: &Context, request: RecordDrainRequest) -> Result<(), ApiError> {
    let request = RecordDrainRequest { node_id: context.node_id, ..request };
    let deadline = Deadline::within(ASK_FOR);
    let Some(leader) = context.replicas.first().group().leader() else {
        return Err(ApiError::of(ErrorKind::Unavailable, "group 0 has no leader right now"));
    };
    if leader.id == context.node_id {
        return deadline.run(record(context, request), Effect::None).await.map(drop);
    }
    let call = leadership_call::Request::RecordDrain(request);
    match leadership::pass_on::<MembersResponse>(context, leader.id, call, deadline).await {
        Ok(_) => Ok(()),
        Err(needed) if needed.0.kind() == ErrorKind::Conflict => Err(needed),
        Err(error) => Err(undecided(&error.0.message)),
    }
}

fn undecided(why: &str) -> ApiError {
    ApiError::of(ErrorKind::Unavailable, format!("the leader of group 0: {why}"))
}

/// Removes the record of a drain once it is over: after a restart, or when it expires.
pub async fn report_back(context: Arc<Context>) {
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
            if let Err(error) = ask_leader(&context, request).await {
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
async fn decide(context: &Context, force: bool) -> Result<(), ApiError> {
    if !force {
        check_restart(context).await?;
    }
    let request = RecordDrainRequest { drained: true, force, ..Default::default() };
    ask_leader(context, request).await.or_else(|error| match force {
        // The others see it in this node's Hellos.
        true => Ok(()),
        false => Err(error),
    })
}

/// Drains any member, or ends its drain.
pub(super) async fn drain_member(
    context: &Arc<Context>,
    request: DrainMemberRequest,
    deadline: Deadline,
) -> Result<DrainResponse, ApiError> {
    let node = request.node_id;
    let request = request.drain.unwrap_or_default();
    if node == context.node_id {
        return drain(context, request, deadline).await;
    }
    if !context.replicas.first().group().members().nodes.contains_key(&node) {
        return Err(ApiError::invalid(format!("node {node} is not a member")));
    }
    let call = leadership_call::Request::Drain(request);
    leadership::pass_on(context, node, call, deadline).await
}

/// Drains this node, or ends its drain.
pub(super) async fn drain(
    context: &Arc<Context>,
    request: DrainRequest,
    deadline: Deadline,
) -> Result<DrainResponse, ApiError> {
    if request.end {
        let _one = context.drained.asking.lock().await;
        set(context, None);
        if let Err(error) = ask_leader(context, RecordDrainRequest::default()).await {
            tracing::info!("the end of the drain is recorded later: {}", error.0.message);
        }
        return Ok(DrainResponse { until_ms: 0 });
    }
    let for_ms = if request.for_ms == 0 { HOUR_MS } else { request.for_ms };
    if for_ms > LONGEST_MS {
        return Err(ApiError::invalid(format!("for_ms is {for_ms}, and at most {LONGEST_MS}")));
    }
    let mut led = context.replicas.local_groups();
    led.retain(|group| group.role() == Role::Leader);
    let led: Vec<GroupId> = led.into_iter().map(|group| group.id).collect();
    // In a task, so that a caller that goes away leaves nothing half done.
    let owned = context.clone();
    let begun = runtime::spawn(async move {
        let context = &owned;
        let _one = context.drained.asking.lock().await;
        decide(context, request.force).await?;
        let until = Until {
            at: runtime::now() + Duration::from_millis(for_ms),
            ms: context.access.wall_ms().saturating_add(for_ms),
        };
        set(context, Some(until));
        context.replicas.local_groups().iter().for_each(|group| group.stand_for_election(false));
        tracing::info!(for_ms, "this node is drained");
        runtime::spawn(keep_away(context.clone(), until));
        Ok::<_, ApiError>(until)
    });
    let until = begun.await.map_err(|_| ApiError::shutting_down())??;
    let done = async {
        let is_pending = |group: &Group| match group.leader() {
            Some(leader) => leader.id == context.node_id && group.vitals().voters.len() > 1,
            // The election may still need this node.
            None => !request.force && led.contains(&group.id),
        };
        let is_needed = || context.replicas.local_groups().iter().any(is_pending);
        while is_needed() || context.admission.in_flight_bytes() > 0 {
            runtime::sleep(CHECK_EVERY).await;
        }
        Ok(DrainResponse { until_ms: until.ms })
    };
    deadline.run(done, Effect::Applied).await
}
