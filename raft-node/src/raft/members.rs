//! Changes a group's members, with openraft's joint consensus (Raft dissertation, 4.3). If every old
//! majority overlaps every new one, as when one voter is added or removed, a single entry is enough (4.1).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{
    ChangeMembers, Instant as _,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, RaftError},
    raft::{ClientWriteResponse, Precondition},
};
use quorate_state_machine::{planted, types::LogIndex};

use super::{
    group::{Group, Leader, Role},
    types::TypeConfig,
};
use crate::{
    member::{Listed, NodeAddress, NodeId},
    membership::{
        caught_up,
        change::{Change, Leading, Member, Members, Refusal, Step},
    },
    runtime,
};

/// How often a plan is tried again while members have yet to answer.
const POLL: Duration = Duration::from_millis(20);

/// Why the members were not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeFailure {
    /// Not the leader: no effect.
    #[error("the leader has changed")]
    NotLeader(Option<Leader>),
    /// The change is not allowed: no effect.
    #[error(transparent)]
    Refused(Refusal),
    /// Another change is in progress, or the leader has not committed an entry in its term yet: no
    /// effect. The caller can try again later.
    #[error("{0}")]
    NotNow(String),
    /// The change may have begun, and may still take effect.
    #[error("{0}")]
    Unknown(String),
}

/// A change that is allowed.
#[derive(Clone, Debug)]
pub struct Plan {
    before: Members,
    step: Step,
    /// Voters that it removes stay as learners.
    demotes: bool,
}

impl Plan {
    /// The same change, but voters only lose their votes.
    #[must_use]
    pub fn demoting(self) -> Self {
        Self { demotes: true, ..self }
    }
}

type Written =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

impl Group {
    /// The number of voters. While they are being changed, it is the lower of the old and the new number.
    #[must_use]
    pub fn voter_count(&self) -> usize {
        let stored = self.raft().metrics().borrow_watched().membership_config.clone();
        stored.membership().get_joint_config().iter().map(BTreeSet::len).min().unwrap_or(0)
    }

    /// The group's members as this node knows them, committed or not.
    #[must_use]
    pub fn members(&self) -> Members {
        // Cloned, because a borrow blocks the core.
        let metrics = self.raft().metrics().borrow_watched().clone();
        let stored = &metrics.membership_config;
        let membership = stored.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let matched = |id: &NodeId| {
            let of_node = metrics.replication.as_ref()?.get(id)?.as_ref()?;
            Some(LogIndex(of_node.index()))
        };
        let heard = |id: &NodeId| {
            let at = metrics.heartbeat.as_ref()?.get(id)?.as_ref()?;
            Some((**at).elapsed())
        };
        let nodes = membership.nodes().map(|(id, listed)| {
            let Listed { address, joined, drained, placed, goal, .. } = listed.clone();
            let voter = voters.contains(id);
            let (matched, heard) = (matched(id), heard(id));
            (*id, Member { address, joined, voter, drained, placed, goal, matched, heard })
        });
        let mut preferred = membership.nodes().map(|(_, listed)| &listed.leaders_in);
        Members {
            leaders_in: preferred.find(|zones| !zones.is_empty()).cloned().unwrap_or_default(),
            reserved_id: membership.nodes().filter_map(|(_, listed)| listed.reserved_id).max(),
            log_index: LogIndex(stored.log_id().as_ref().map_or(0, |id| id.index())),
            changing: membership.get_joint_config().len() > 1,
            nodes: nodes.collect(),
        }
    }

    fn leading(&self, began: runtime::Instant) -> Result<Leading, ChangeFailure> {
        let vitals = self.vitals();
        if vitals.role != Role::Leader {
            return Err(ChangeFailure::NotLeader(vitals.leader));
        }
        let max_silence = match planted::is("quorum_by_old_answers") {
            true => self.leader_lease(),
            false => began.elapsed(),
        };
        Ok(Leading { me: self.node_id(), committed: vitals.commit_index, max_silence })
    }

    /// Checks a change. Only members that answer a heartbeat sent after this call count as alive:
    /// with one that has died meanwhile, the change might never complete.
    ///
    /// # Errors
    /// See [`ChangeFailure`]; never `Unknown`.
    pub async fn plan_change(&self, change: &Change) -> Result<Plan, ChangeFailure> {
        self.plan_as(self.node_id(), change).await
    }

    /// Checks a change like [`Self::plan_change`], but allows one that removes this leader, which
    /// its successor would have to make.
    ///
    /// # Errors
    /// See [`ChangeFailure`]; never `Unknown`.
    pub async fn check_change(&self, change: &Change) -> Result<(), ChangeFailure> {
        /// Ids start at 1.
        const NO_MEMBER: NodeId = 0;
        let me = self.node_id();
        let leader = if change.remove.contains(&me) { NO_MEMBER } else { me };
        self.plan_as(leader, change).await.map(drop)
    }

    async fn plan_as(&self, me: NodeId, change: &Change) -> Result<Plan, ChangeFailure> {
        let (began, committed) = (runtime::now(), self.standing().commit_index);
        loop {
            let leading = Leading { me, committed, ..self.leading(began)? };
            let members = self.members();
            match members.check(change, leading) {
                Ok(step) => return Ok(Plan { before: members, step, demotes: false }),
                Err(Refusal::Lagging { .. } | Refusal::NoQuorum { .. })
                    if began.elapsed() < self.leader_lease().max(caught_up::WITHIN) =>
                {
                    runtime::sleep(POLL).await;
                }
                Err(refusal) => return Err(ChangeFailure::Refused(refusal)),
            }
        }
    }

    /// Checks that `node` may be added with this address: an id that `was_removed` never comes
    /// back. Returns whether the caller must contact it before [`Self::add_learner`], which it must
    /// unless it is already a voter.
    ///
    /// # Errors
    /// See [`ChangeFailure`]; never `Unknown`.
    pub fn expects(
        &self,
        node: NodeId,
        address: &NodeAddress,
        was_removed: bool,
    ) -> Result<bool, ChangeFailure> {
        self.leading(runtime::now())?;
        let members = self.members();
        let new = members.learner(node, address).map_err(ChangeFailure::Refused)?;
        if new && was_removed {
            return Err(ChangeFailure::Refused(Refusal::Gone(node)));
        }
        Ok(!members.nodes.get(&node).is_some_and(|member| member.voter))
    }

    /// Adds `node` as a learner. Returns the members when that is committed.
    pub async fn add_learner(
        &self,
        node: NodeId,
        address: NodeAddress,
    ) -> Result<Members, ChangeFailure> {
        self.leading(runtime::now())?;
        let before = self.members();
        if !before.learner(node, &address).map_err(ChangeFailure::Refused)? {
            return self.when_committed(before).await;
        }
        let listed = before.listed(Member { address, ..Member::default() });
        let add = ChangeMembers::AddNodes(BTreeMap::from([(node, listed)]));
        let written = self.raft().change_membership_if(add, true, self.unchanged(&before)?).await;
        self.result_of(written, &before)
    }

    /// Changes voters and learners in one step, with a joint configuration if it needs one. Fails
    /// if the members are not those of the plan any more. Returns the members when the change is
    /// committed.
    pub async fn change_members(&self, plan: Plan) -> Result<Members, ChangeFailure> {
        match plan.step {
            Step::Nothing => self.when_committed(plan.before).await,
            Step::Go { .. } => self.carry_out(plan, BTreeMap::new()).await,
        }
    }

    /// The same, and adds a learner in the same step.
    pub async fn change_and_add(
        &self,
        plan: Plan,
        node: NodeId,
        listed: Listed,
    ) -> Result<Members, ChangeFailure> {
        self.carry_out(plan, BTreeMap::from([(node, listed)])).await
    }

    async fn carry_out(
        &self,
        Plan { before, step, demotes }: Plan,
        add: BTreeMap<NodeId, Listed>,
    ) -> Result<Members, ChangeFailure> {
        let (promote, remove_voters, remove_learners) = match step {
            Step::Nothing => Default::default(),
            Step::Go { promote, remove_voters, remove_learners } => {
                (promote, remove_voters, remove_learners)
            }
        };
        let mut parts = Vec::new();
        if !add.is_empty() {
            parts.push(ChangeMembers::AddNodes(add));
        }
        if !remove_learners.is_empty() {
            parts.push(ChangeMembers::RemoveNodes(remove_learners));
        }
        // Runs even without changes, to complete an unfinished change.
        parts.push(ChangeMembers::AddVoterIds(promote));
        if !remove_voters.is_empty() {
            parts.push(ChangeMembers::RemoveVoters(remove_voters));
        }
        let parts = ChangeMembers::Batch(parts);
        let written =
            self.raft().change_membership_if(parts, demotes, self.unchanged(&before)?).await;
        self.result_of(written, &before)
    }

    /// Changes the addresses of members that have moved, but no votes. Fails if the members are not
    /// `before` any more. Returns the members when the change is committed.
    ///
    /// The caller must have checked which node is at each address. If two nodes mistook a third for
    /// a member, they could elect a second leader.
    pub async fn relocate(
        &self,
        before: &Members,
        moved: BTreeMap<NodeId, NodeAddress>,
    ) -> Result<Members, ChangeFailure> {
        self.leading(runtime::now())?;
        let listed = |(id, address)| {
            let member = before.nodes.get(&id).cloned().unwrap_or_default();
            (id, before.listed(Member { address, ..member }))
        };
        self.list(before, moved.into_iter().map(listed).collect()).await
    }

    /// Sets the zones where leaders should be, for group 0. Returns the members when that is committed.
    pub async fn prefer_leaders_in(&self, zones: &[String]) -> Result<Members, ChangeFailure> {
        self.leading(runtime::now())?;
        let before = self.members();
        if before.leaders_in == zones {
            return self.when_committed(before).await;
        }
        self.amend(Members { leaders_in: zones.to_vec(), ..before }).await
    }

    /// Rewrites the members list, without changing addresses or votes. A new node becomes a learner.
    /// Fails if the list that `amended` was made from is not the current one.
    /// Returns the members when that is committed.
    pub async fn amend(&self, amended: Members) -> Result<Members, ChangeFailure> {
        self.leading(runtime::now())?;
        let listed = amended.nodes.iter().map(|(id, member)| (*id, amended.listed(member.clone())));
        self.list(&amended, listed.collect()).await
    }

    /// Changes what the members list says about nodes, if the members are still `before`.
    async fn list(
        &self,
        before: &Members,
        nodes: BTreeMap<NodeId, Listed>,
    ) -> Result<Members, ChangeFailure> {
        let set = ChangeMembers::SetNodes(nodes);
        let written = self.raft().change_membership_if(set, true, self.unchanged(before)?).await;
        self.result_of(written, before)
    }

    /// Answers a request that `members` already satisfy. They may come from an earlier attempt whose
    /// entry isn't committed, and which the next leader may discard.
    async fn when_committed(&self, members: Members) -> Result<Members, ChangeFailure> {
        let (began, term) = (runtime::now(), self.vitals().term);
        loop {
            let vitals = self.vitals();
            if vitals.role != Role::Leader || vitals.term != term {
                return Err(ChangeFailure::NotLeader(vitals.leader));
            }
            if vitals.commit_index >= members.log_index {
                return Ok(members);
            }
            if began.elapsed() >= self.leader_lease() {
                return Err(ChangeFailure::Unknown("no quorum has stored it yet".to_owned()));
            }
            runtime::sleep(POLL).await;
        }
    }

    /// Whether `node` is in the newest committed membership; `None` while there is none.
    #[must_use]
    pub fn has_member(&self, node: NodeId) -> Option<bool> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.committed_membership_config.membership();
        members.nodes().next()?;
        Some(members.get_node(&node).is_some())
    }

    /// Whether this node is a voter by the committed members, and not just becoming one.
    #[must_use]
    pub fn has_vote(&self) -> bool {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.committed_membership_config.membership().get_joint_config();
        !voters.is_empty() && voters.iter().all(|voters| voters.contains(&metrics.id))
    }

    /// The condition that the members are still `before`.
    fn unchanged(&self, before: &Members) -> Result<[Precondition<TypeConfig>; 1], ChangeFailure> {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let last_membership_log_id = *metrics.membership_config.log_id();
        let now = LogIndex(last_membership_log_id.as_ref().map_or(0, |id| id.index()));
        if now != before.log_index {
            return Err(ChangeFailure::Refused(Refusal::Outdated { asked: before.log_index, now }));
        }
        Ok([Precondition::LastMembershipLogId { last_membership_log_id }])
    }

    fn result_of(&self, written: Written, before: &Members) -> Result<Members, ChangeFailure> {
        let error = match written {
            Ok(_) => return Ok(self.members()),
            Err(error) => error,
        };
        // A change takes effect here when its first entry is appended. If the members still come
        // from the same entry, nothing was appended.
        let begun = self.members().log_index != before.log_index;
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(_)) if !begun => {
                Err(ChangeFailure::NotLeader(self.vitals().leader))
            }
            RaftError::APIError(
                error @ (ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            ) if !begun => Err(ChangeFailure::NotNow(error.to_string())),
            error => Err(ChangeFailure::Unknown(error.to_string())),
        }
    }
}
