//! `SetMemberGoals` and `GetMemberGoals`. The controller (`crate::placement`) does the rest.

use std::collections::BTreeSet;

use quorate_proto::{
    admin::v1::{
        GetMemberGoalsResponse, MemberGoal, MembersResponse, NewMember, NodeDuty, PlacementMap,
        SetMemberGoalsRequest, member_goal::Kind,
    },
    v1::{Effect, ErrorKind},
};
use tonic::Request;

use super::{
    admin::{Admin, until},
    context::{Context, Deadline},
    errors::ApiError,
    members::{self, amend},
    placement::{check_disabled, check_leader, note_removals, set_duty, set_leaving},
    read,
};
use crate::{
    member::{Goal, NodeId},
    membership::change::{Change, Member, Members, Refusal},
    placement::duties,
    raft::members::ChangeFailure,
    replicas::FIRST,
};

/// Whether a join is recorded as a goal. With placement it needs none, because every new member of
/// group 0 gets its share.
pub(super) fn are_recorded(context: &Context) -> bool {
    context.replicas.placement().is_none()
}

/// The committed members of group 0, on its leader.
async fn committed(context: &Context, deadline: Deadline) -> Result<Members, ApiError> {
    check_leader(context)?;
    read::view(context, FIRST, None, deadline).await?;
    let first = context.replicas.first().group();
    let applied = || {
        // In this order, so that the members can't be from an entry that is truncated later.
        let applied = first.vitals().applied_index;
        Some(first.members()).filter(|members| members.log_index <= applied)
    };
    let pending = ChangeFailure::NotNow("an earlier change is not committed yet".to_owned());
    until(deadline, applied).await.map_err(|_| pending.into())
}

fn kind(goal: Goal) -> Kind {
    match goal {
        Goal::Vote => Kind::Vote,
        Goal::Read => Kind::Read,
        Goal::Leave | Goal::YieldTo(_) => Kind::Leave,
        Goal::Withdrawn => Kind::Withdrawn,
    }
}

/// Refuses a request that contradicts itself.
fn check_request(request: &SetMemberGoalsRequest) -> Result<(), ApiError> {
    match &request.add {
        Some(new) if request.remove.contains(&new.node_id) => {
            Err(ChangeFailure::Refused(Refusal::Both(new.node_id)).into())
        }
        Some(new) if new.read_replica && !request.remove.is_empty() => Err(ApiError::invalid(
            "a read replica can't replace a node. Add and remove with separate requests",
        )),
        _ => Ok(()),
    }
}

impl Admin {
    pub(super) async fn goals(
        &self,
        deadline: Deadline,
    ) -> Result<GetMemberGoalsResponse, ApiError> {
        let context = &self.context;
        let members = committed(context, deadline).await?;
        check_disabled(context)?;
        let mut obstacles = context.placement.obstacles.lock().0.clone();
        let mut goals = Vec::new();
        for (node, member) in &members.nodes {
            let Some(goal) = member.goal else { continue };
            let obstacle = obstacles.remove(node).unwrap_or_default();
            goals.push(MemberGoal {
                node_id: *node,
                kind: kind(goal).into(),
                obstacle: obstacle.why,
                blocked: obstacle.is_blocking,
            });
        }
        let members = Some(members::wire(context, members));
        Ok(GetMemberGoalsResponse { goals, members, groups: context.replicas.group_count() })
    }

    pub(super) async fn set_goals(
        &self,
        request: SetMemberGoalsRequest,
        deadline: Deadline,
    ) -> Result<MembersResponse, ApiError> {
        let context = &self.context;
        let first = context.replicas.first().group();
        let mut before = committed(context, deadline).await?;
        let is_placed = context.replicas.placement().is_some();
        // Placement completes its own changes, in which voters stay as learners.
        if before.changing && !is_placed {
            // Its leader may have been lost, and the list can't be amended before it is complete.
            let complete = async {
                let plan = first.plan_change(&Change::default()).await?;
                Ok(first.change_members(plan).await?)
            };
            before = deadline.run(complete, Effect::None).await?;
        }
        let wanted = deadline.run(self.with_goals(before.clone(), &request), Effect::None).await?;
        if is_placed {
            note_removals(context, &request.remove);
        }
        // A repeated request writes nothing, because that would restart a verification of group 0.
        if wanted == before {
            return Ok(MembersResponse { members: Some(members::wire(context, before)) });
        }
        let wanted = &wanted;
        let request = &request;
        let record = amend(context, |now| async move {
            match now.log_index == wanted.log_index {
                true => Ok((wanted.clone(), ())),
                false => Ok((self.with_goals(now, request).await?, ())),
            }
        });
        let (recorded, ()) = deadline.run(record, Effect::Unknown).await?;
        let goals = Vec::from_iter(recorded.open_goals());
        tracing::info!(?goals, "the members' goals were changed");
        context.placement.wake.notify_one();
        Ok(MembersResponse { members: Some(members::wire(context, recorded)) })
    }

    /// Checks a request, and returns the members of group 0 with its goals.
    async fn with_goals(
        &self,
        mut members: Members,
        request: &SetMemberGoalsRequest,
    ) -> Result<Members, ApiError> {
        check_request(request)?;
        if let Some(map) = self.context.replicas.placement() {
            return self.with_goals_for_map(members, &map, request).await;
        }
        for node in &request.withdraw {
            members.set_goal(*node, members.goal(*node).map(|_| Goal::Withdrawn));
        }
        let departure = request.add.as_ref().map_or(Goal::Leave, |new| Goal::YieldTo(new.node_id));
        for node in &request.remove {
            members.set_goal(*node, Some(departure));
        }
        match &request.add {
            Some(new) if new.keep_goal && members.goal(new.node_id).is_some() => {}
            Some(new) => {
                self.admit(&mut members, new).await?;
                let only_reads = new.read_replica && !members.nodes[&new.node_id].voter;
                members
                    .set_goal(new.node_id, Some(if only_reads { Goal::Read } else { Goal::Vote }));
            }
            None if request.remove.is_empty() => {}
            None => {
                // Earlier removals count too. Each group checks again when its turn comes.
                let change = Change { remove: members.with_goal(Goal::Leave), ..Change::default() };
                self.context.replicas.first().group().check_change(&change).await?;
            }
        }
        Ok(members)
    }

    /// The same with placement, whose rules for duties apply. Only a node whose duty changes gets a
    /// goal. `stored` must have been read after `members`, so that it has the goals that were cleared.
    async fn with_goals_for_map(
        &self,
        mut members: Members,
        stored: &PlacementMap,
        request: &SetMemberGoalsRequest,
    ) -> Result<Members, ApiError> {
        if !request.withdraw.is_empty() {
            check_disabled(&self.context)?;
        }
        let current = duties::with_goals(stored, &members);
        let mut wanted = current.clone();
        match &request.add {
            Some(new) if new.keep_goal && members.nodes.contains_key(&new.node_id) => {}
            Some(new) => {
                let duty = if new.read_replica { NodeDuty::Read } else { NodeDuty::Store };
                set_duty(&mut wanted, &members, new.node_id, duty)?;
                self.admit(&mut members, new).await?;
            }
            None => {}
        }
        set_leaving(&self.context, &mut wanted, &members, &request.remove)?;
        for node in wanted.nodes.iter().filter(|node| node.duty() != current.duty(node.node_id)) {
            members.set_goal(node.node_id, Some(duties::goal_for(node.duty())));
        }
        Ok(members)
    }

    /// Puts a node into the list of group 0, if it may be added and answers.
    async fn admit(&self, list: &mut Members, new: &NewMember) -> Result<(), ApiError> {
        let id = new.node_id;
        let address = members::new_node(id, new.peer_address.clone(), new.client_address.clone())?;
        if self.context.replicas.first().group().expects(id, &address, self.was_removed(id))? {
            self.meet(id, &address).await?;
        }
        list.nodes.entry(id).or_insert_with(|| Member { address, ..Member::default() });
        Ok(())
    }

    /// Withdraws the goals that a call for one group contradicts, so that the controller doesn't
    /// undo the call.
    pub(super) async fn withdraw_goals(
        &self,
        nodes: &BTreeSet<NodeId>,
        is_contradicted: fn(Goal) -> bool,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        let context = &self.context;
        let first = context.replicas.first().group().members();
        let mut withdraw = Vec::from_iter(nodes.iter().copied());
        withdraw.retain(|node| first.goal(*node).is_some_and(is_contradicted));
        if withdraw.is_empty() || context.replicas.placement().is_some() {
            return Ok(());
        }
        let request = SetMemberGoalsRequest { withdraw, ..SetMemberGoalsRequest::default() };
        let withdrawn = match members::first_leader(context, &self.peers.options().dialer)? {
            None => self.set_goals(request, deadline).await.map(drop).map_err(|why| why.0.message),
            Some(mut leader) => {
                let mut request = Request::new(request);
                request.set_timeout(deadline.left());
                context.access.sign(context, &mut request);
                let answer = leader.set_member_goals(request).await;
                answer.map(drop).map_err(|status| status.message().to_owned())
            }
        };
        withdrawn.map_err(|why| {
            let message = format!(
                "the group was not changed, because the cluster is working on the opposite change, \
                 and group 0 has not confirmed that it stops ({why}). Try again"
            );
            ApiError::of(ErrorKind::Unavailable, message)
        })
    }
}
