//! `PlanSplits` and `SplitGroup` (docs/adr/0026).

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use quorate_proto::{
    admin::v1::{
        PlanSplitsRequest, PlanSplitsResponse, PlannedSplit, SplitGroupRequest, SplitGroupResponse,
        admin_service_client::AdminServiceClient,
    },
    route::Layout,
    v1::{Ack, Effect, ErrorKind},
};
use quorate_state_machine::{
    command::{Split, SplitStep},
    limits::{MAX_GROUPS, MAX_PAGE},
    outcome::Refused,
    split::Phase,
    store::ReadView,
    types::{GroupId, LogName},
};

use super::{
    access::Caller,
    admin::until,
    append::copies,
    context::{Context, Deadline},
    errors::ApiError,
    relay::Errand,
    split_guard::{self, Guard, NAMED_IN_PLAN},
};
use crate::{
    layout::covers,
    raft::group::{Group, Role},
    replicas::FIRST,
    runtime,
    write::splits::ANNOUNCED_FOR,
};

/// Logs that a plan names for each split.
const EXAMPLES: usize = 3;

/// How long a split waits for all members, at most. Its announcement has to outlast that.
const MEMBERS_WITHIN: Duration = Duration::from_secs(ANNOUNCED_FOR.as_secs() / 2);

fn check_count(groups: u32) -> Result<(), ApiError> {
    let why = format!("a cluster can have at most {MAX_GROUPS} groups, not {groups}");
    match groups <= MAX_GROUPS {
        true => Ok(()),
        false => Err(ApiError::invalid(why).limited_by("groups", MAX_GROUPS.into())),
    }
}

/// A child has the members of its parent, and a client that changes the members group by group would miss it.
/// A replica that waits for its repair is left out, like one that has not heard of the change yet.
fn check_members(context: &Context) -> Result<(), ApiError> {
    if context.replicas.placement().is_some() {
        return Ok(());
    }
    let groups = context.replicas.local_groups();
    let lists: Vec<_> = groups.iter().map(Group::members).collect();
    let conflict = |why: String| Err(ApiError::of(ErrorKind::Conflict, why));
    let votes = |group: usize| lists[group].nodes.iter().map(|(id, member)| (*id, member.voter));
    if let Some(at) = (0..lists.len()).find(|g| lists[*g].changing || !votes(*g).eq(votes(0))) {
        let group = groups[at].id;
        return conflict(format!(
            "a change of members is not finished in group {group}. Wait for it, or run its command again; \
             `quorate member list` shows the members"
        ));
    }
    match lists[0].nodes.iter().find(|(_, member)| member.drained) {
        Some((node, _)) => {
            conflict(format!("node {node} is drained. Split when it is back in service"))
        }
        None => Ok(()),
    }
}

/// The logs that a group has, or will have.
#[derive(Clone, Default)]
struct Contents {
    logs: u64,
    bytes: u64,
    largest: Vec<(Reverse<u64>, String)>,
}

impl Contents {
    fn add(&mut self, other: Self) {
        self.logs += other.logs;
        self.bytes += other.bytes;
        self.largest.extend(other.largest);
        self.largest.sort();
        self.largest.truncate(EXAMPLES);
    }
}

/// Adds the logs of a view to the groups that they would be in.
fn count(
    (context, caller): (&Context, &Caller),
    view: &ReadView,
    layout: Layout,
    groups: &mut BTreeMap<u32, Contents>,
) -> Result<(), ApiError> {
    let mut after = None;
    loop {
        let logs = view.list("", after.as_ref().map(LogName::as_str), MAX_PAGE)?;
        let Some(last) = logs.last() else { return Ok(()) };
        after = Some(last.name.clone());
        for log in &logs {
            let name = log.name.as_str();
            let bytes =
                log.stored_bytes + log.table.as_ref().map_or(0, |table| table.stored_bytes());
            let shown = context.access.may_see(context, caller, name)?;
            let largest = shown.then(|| (Reverse(bytes), name.to_owned())).into_iter().collect();
            groups.entry(layout.group_of(name)).or_default().add(Contents {
                logs: 1,
                bytes,
                largest,
            });
        }
    }
}

pub(super) async fn plan(
    context: &Context,
    caller: Caller,
    request: PlanSplitsRequest,
    deadline: Deadline,
) -> Result<PlanSplitsResponse, ApiError> {
    let errand = Errand::new(context, &caller, deadline);
    let now = errand.layout;
    let wanted = match request.groups {
        0 => now.groups() + 1,
        groups => groups.saturating_add(now.groups() - now.log_groups()),
    };
    check_count(wanted)?;
    let ask = |channel, request| async move {
        AdminServiceClient::new(channel).plan_splits(request).await
    };
    let (local, others) = errand.gather(&request, ask).await?;
    let before = |child| now.with_groups(child);
    let children = now.groups()..wanted;
    let (mut groups, mut obstacles) = (BTreeMap::new(), Vec::new());
    for id in local {
        let view = split_guard::view(context, id, deadline).await?;
        if !covers(now, view.share()) {
            return Err(ApiError::was_split(id));
        } else if !children.clone().any(|child| before(child).next_to_split() == id.0) {
            continue;
        }
        obstacles.extend(view.split_obstacle(request.force)?.as_ref().map(Refused::to_string));
        if !request.force {
            let guard = Guard { context, caller: &caller, group: id, layout: before(wanted) };
            obstacles.extend(runtime::in_place(|| guard.obstacles(&view, NAMED_IN_PLAN))?);
        }
        runtime::in_place(|| count((context, &caller), &view, before(wanted), &mut groups))?;
    }
    if !children.is_empty() {
        obstacles.extend(check_members(context).err().map(|error| error.0.message));
    }
    obstacles.extend(others.iter().flat_map(|other| other.obstacles.clone()));
    obstacles.sort();
    obstacles.dedup();
    // From the last split to the first, so that each group has the logs of its later children.
    let mut splits = Vec::new();
    for new_group in children.rev() {
        let group = before(new_group).next_to_split();
        let moved = groups.remove(&new_group).unwrap_or_default();
        let kept = groups.entry(group).or_default();
        splits.push(PlannedSplit {
            group,
            new_group,
            kept_logs: kept.logs,
            kept_bytes: kept.bytes,
            moved_logs: moved.logs,
            moved_bytes: moved.bytes,
            largest_moved: moved.largest.iter().map(|(_, name)| name.clone()).collect(),
        });
        kept.add(moved);
    }
    splits.reverse();
    // The logs of each split are on one node, and the others count none.
    for other in others {
        for (split, counted) in
            splits.iter_mut().zip(other.splits).filter(|(_, s)| s.kept_logs + s.moved_logs > 0)
        {
            *split = counted;
        }
    }
    Ok(PlanSplitsResponse { groups: now.log_groups(), splits, obstacles })
}

pub(super) async fn split(
    context: &Context,
    caller: Caller,
    SplitGroupRequest { new_group, force }: SplitGroupRequest,
    deadline: Deadline,
) -> Result<SplitGroupResponse, ApiError> {
    check_count(new_group.saturating_add(1))?;
    let layout = context.replicas.layout();
    add(context, &caller, (layout, GroupId(new_group)), (force, layout.heir()), deadline).await?;
    Ok(SplitGroupResponse {})
}

/// Gives the logs of group 0 to a new group, unless it has an heir.
pub(super) async fn add_heir(
    context: &Context,
    caller: &Caller,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let layout = context.replicas.layout();
    // The first placement map states the members of every group, so none may be left out.
    context.replicas.all_groups()?;
    if layout.heir() > 0 {
        return check_members(context);
    } else if layout.next_to_split() != FIRST.0 {
        let (groups, even) = (layout.groups(), 2 * layout.modulus());
        let why = format!(
            "the {groups} groups have unequal shares of the logs. Run `quorate group split --until {even}` first"
        );
        return Err(ApiError::of(ErrorKind::Conflict, why));
    }
    check_count(layout.groups() + 1)?;
    // It separates no logs, so it may be forced.
    add(context, caller, (layout, GroupId(layout.groups())), (true, layout.groups()), deadline)
        .await?;
    match context.replicas.layout().heir() {
        0 => Err(ApiError::was_split(FIRST)),
        _ => check_members(context),
    }
}

async fn add(
    context: &Context,
    caller: &Caller,
    (layout, child): (Layout, GroupId),
    (force, heir): (bool, u32),
    deadline: Deadline,
) -> Result<(), ApiError> {
    let (new_group, groups) = (child.0, layout.groups());
    let (id, modulus) = context.replicas.known.parent_of(child).ok_or_else(|| {
        ApiError::invalid(format!(
            "the cluster was created with group {child}, so no split adds it"
        ))
    })?;
    if new_group > groups {
        let why =
            format!("groups are added in order, and this node does not know of group {groups} yet");
        return Err(ApiError::of(ErrorKind::Unavailable, why));
    }
    let replica = context.replicas.get(id)?;
    let share = || replica.group().state().share();
    let is_divided = || share().is_some_and(|share| share.has_added(child));
    if !is_divided() {
        if context.replicas.placement().is_some_and(|map| map.group(id.0).is_none()) {
            return Err(ApiError::of(
                ErrorKind::Unavailable,
                format!("group {id} has only just been added. Try again"),
            ));
        }
        let guard = Guard { context, caller, group: id, layout: layout.with_groups(new_group + 1) };
        divide(
            context,
            caller,
            (replica.group(), modulus),
            SplitStep::Announce { force, heir },
            (!force).then_some(&guard),
            deadline,
        )
        .await?;
    }
    let has_quorum = || {
        let waits =
            share().is_some_and(|s| s.phase == Phase::Divided && s.latest_child() == Some(child));
        (is_divided() && !waits).then_some(())
    };
    until(deadline, has_quorum).await
}

async fn divide(
    context: &Context,
    caller: &Caller,
    (group, modulus): (&Group, u32),
    announce: SplitStep,
    guard: Option<&Guard<'_>>,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let (id, standing) = (group.id, group.standing());
    if standing.role != Role::Leader {
        return Err(ApiError::not_leader(standing.leader, Effect::None));
    }
    check_members(context)?;
    if let Some(guard) = guard {
        guard.check(deadline).await?;
    }
    let step =
        |step| context.execute(id, caller.asks(Split { group: id, modulus, step }), deadline);
    let (announced, _) = step(announce).await?;
    // Every replica has to know which logs move, also after a crash: see `read::consistency`.
    let within = Deadline::within(deadline.left().min(MEMBERS_WITHIN));
    if let Err(missing) =
        copies::reach(context, id, announced.at.index, Ack::AllApplied, within).await
    {
        let why = format!(
            "group {id} was not split, because every member has to confirm that first: {}",
            missing.1
        );
        return Err(ApiError::of(ErrorKind::Unavailable, why));
    }
    // Appends wait for the flush in the fork, which is short after this one.
    let store = group.store();
    let flushed = runtime::blocking(move || store.flush()).await;
    flushed.map_err(|why| {
        ApiError::of(ErrorKind::Unavailable, format!("group {id} was not split: {why}"))
    })?;
    // A worker may have started during the wait for the members.
    if let Some(guard) = guard {
        guard.check(deadline).await?;
    }
    check_members(context)?;
    // A voter that is being removed may never apply the division, although the child needs it for a quorum.
    if group.members().changing {
        let why = format!("group {id} was not split, because its members are changing. Try again");
        return Err(ApiError::of(ErrorKind::Unavailable, why));
    }
    step(SplitStep::Divide(announced.at.index)).await.map(drop)
}
