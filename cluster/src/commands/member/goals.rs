//! Has a change of members recorded. Without placement, it also waits for the goals.

use std::time::{Duration, Instant};

use quorate_client::{Admin, ErrorKind, Member};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use quorate_proto::admin::v1::{
    GetMemberGoalsResponse, MemberGoal, NewMember, SetMemberGoalsRequest, member_goal::Kind,
};

use super::{
    CHECK_EVERY, Group,
    groups::{Leader, may_change},
    is_in, members, strays,
};

const REPORT_EVERY: Duration = Duration::from_secs(5);

/// A change of all groups. With both parts, the new node replaces the others.
pub(super) struct Wanted {
    pub add: Option<NewMember>,
    pub remove: Vec<u64>,
    /// How long a copy or a verification may take in one group.
    pub within: Duration,
}

/// How far a recorded change is.
#[derive(Debug, PartialEq, Eq)]
enum State {
    Done {
        groups: u32,
    },
    Waiting(String),
    /// It may need an operator.
    Blocked(String),
    /// Another command has given this node a different goal.
    Overruled(u64),
}

impl Wanted {
    /// Returns the groups when all have changed, including any that a split has added meanwhile.
    pub(super) async fn carry_out(&self, groups: &[Group]) -> Result<Vec<Group>, Failure> {
        let first = &groups[0];
        let members = members(groups).await?;
        let is_stray = |node: &u64| !is_in(*node)(&members[0]) && members.iter().any(is_in(*node));
        let (stray, listed): (Vec<u64>, Vec<u64>) = self.remove.iter().copied().partition(is_stray);
        let goals = Self { add: self.add.clone(), remove: listed, within: self.within };
        goals.record(first).await?;
        let count = goals.wait(first, self.within.saturating_mul(groups.len() as u32)).await?;
        let groups: Vec<Group> = (0..count).map(|number| first.sibling(number)).collect();
        for node in stray {
            strays::remove(node, &groups, self.within).await?;
        }
        Ok(groups)
    }

    /// With placement: returns when the cluster has the change, and a new node has caught up with
    /// group 0. The replicas move afterwards.
    pub(super) async fn hand_to_placement(&self, first: &Group) -> Result<(), Failure> {
        self.record(first).await?;
        let Some(new) = &self.add else { return Ok(()) };
        let caught_up = first.wait_until_caught_up(new.node_id, self.within).await;
        caught_up.map_err(|failure| failure.at("the change is recorded, but not finished"))
    }

    async fn record(&self, first: &Group) -> Result<(), Failure> {
        let record = async |leader: &Leader| {
            let request = SetMemberGoalsRequest {
                add: self.add.clone(),
                remove: self.remove.clone(),
                withdraw: Vec::new(),
            };
            leader.admin.set_member_goals(request).await.map(drop)
        };
        first.ask_leader(record).await
    }

    /// Returns the number of groups.
    async fn wait(&self, first: &Group, limit: Duration) -> Result<u32, Failure> {
        let began = Instant::now();
        let mut reported = began;
        let mut blocked_since: Option<Instant> = None;
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let obstacle = match self.poll(first).await? {
                State::Done { groups } => return Ok(groups),
                State::Overruled(node) => {
                    let what = format!("another command has overruled this change of node {node}");
                    return Err(
                        Failure::refused(what).advise("quorate member list shows the members")
                    );
                }
                State::Waiting(obstacle) => {
                    blocked_since = None;
                    obstacle
                }
                State::Blocked(obstacle) => {
                    blocked_since.get_or_insert_with(Instant::now);
                    obstacle
                }
            };
            let is_stuck = blocked_since.is_some_and(|since| since.elapsed() >= first.timeout);
            if began.elapsed() >= limit || is_stuck {
                let waited = units::duration(Duration::from_secs(began.elapsed().as_secs()));
                let what =
                    format!("the change is recorded, but not finished after {waited}: {obstacle}");
                return Err(Failure::refused(what).advise(self.advice()));
            }
            if reported.elapsed() >= REPORT_EVERY {
                first.output.remark(&obstacle);
                reported = Instant::now();
            }
        }
    }

    fn advice(&self) -> String {
        let undo = match &self.add {
            Some(new) => format!("quorate member remove {}", new.node_id),
            None => "quorate member add, with a node's id and addresses,".to_owned(),
        };
        format!(
            "keep the nodes running; the cluster continues when it can. Run this command again to \
             wait for it; {undo} takes the change back"
        )
    }

    /// Fails only if asking again would not help.
    async fn poll(&self, first: &Group) -> Result<State, Failure> {
        let leader = match first.leader().await {
            Ok(leader) => leader,
            Err(no_leader) => return Ok(State::Blocked(no_leader.what)),
        };
        match leader.admin.member_goals().await {
            Ok(now) => Ok(self.state(&now)),
            Err(error) if may_change(&error) || error.kind() == ErrorKind::Deadline => {
                Ok(State::Blocked(first.failure(error).what))
            }
            Err(error) => Err(first.failure(error)),
        }
    }

    fn state(&self, now: &GetMemberGoalsResponse) -> State {
        let members: &[Member] = now.members.as_ref().map_or(&[], |members| &members.nodes);
        let member = |node: u64| members.iter().find(|member| member.node_id == node);
        let goal = |node: u64| now.goals.iter().find(|goal| goal.node_id == node);
        let mut open: Vec<&MemberGoal> = Vec::new();
        if let Some(new) = &self.add {
            match goal(new.node_id) {
                Some(goal) if matches!(goal.kind(), Kind::Vote | Kind::Read) => open.push(goal),
                None if member(new.node_id).is_some_and(|it| it.voter || new.read_replica) => {}
                _ => return State::Overruled(new.node_id),
            }
        }
        for node in self.remove.iter().copied().filter(|node| member(*node).is_some()) {
            match goal(node) {
                Some(goal) if goal.kind() == Kind::Leave => open.push(goal),
                _ => return State::Overruled(node),
            }
        }
        match open.into_iter().max_by_key(|goal| (goal.blocked, !goal.obstacle.is_empty())) {
            None => State::Done { groups: now.groups },
            Some(goal) if goal.blocked => State::Blocked(goal.obstacle.clone()),
            Some(goal) => State::Waiting(obstacle_of(goal).to_owned()),
        }
    }
}

fn obstacle_of(goal: &MemberGoal) -> &str {
    if goal.obstacle.is_empty() { "the groups are being changed" } else { &goal.obstacle }
}

/// Names the nodes that are being added or removed. `leader` leads group 0.
pub(super) async fn remark_on_open_goals(leader: &Admin, output: Output) {
    let goals = match leader.member_goals().await {
        Ok(now) => now.goals,
        Err(error) => return output.remark(&format!("changes in progress are not shown: {error}")),
    };
    for goal in &goals {
        let change = match goal.kind() {
            Kind::Vote | Kind::Read => "added",
            Kind::Leave => "removed",
            Kind::Withdrawn | Kind::Unspecified => continue,
        };
        output.remark(&format!("node {} is being {change}: {}", goal.node_id, obstacle_of(goal)));
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::Members;

    use super::*;

    #[test]
    fn a_replacement_succeeds_only_if_both_goals_were_reached() {
        let add = Some(NewMember { node_id: 4, ..NewMember::default() });
        let wanted = Wanted { add, remove: vec![3], within: Duration::ZERO };
        let state = |voters: &[u64], goals: &[(u64, Kind)]| {
            let voter = |id: &u64| Member { node_id: *id, voter: true, ..Member::default() };
            let goal = |&(node_id, kind): &(u64, Kind)| MemberGoal {
                node_id,
                kind: kind.into(),
                ..MemberGoal::default()
            };
            let members =
                Members { nodes: voters.iter().map(voter).collect(), ..Members::default() };
            let goals = goals.iter().map(goal).collect();
            wanted.state(&GetMemberGoalsResponse { goals, members: Some(members), groups: 2 })
        };
        assert!(matches!(state(&[3, 4], &[(3, Kind::Leave), (4, Kind::Vote)]), State::Waiting(_)));
        assert!(matches!(state(&[4], &[(4, Kind::Vote)]), State::Waiting(_)));
        assert_eq!(state(&[4], &[]), State::Done { groups: 2 });
        assert_eq!(state(&[3, 4], &[]), State::Overruled(3));
        assert_eq!(state(&[4], &[(4, Kind::Withdrawn)]), State::Overruled(4));
        assert_eq!(state(&[], &[]), State::Overruled(4));
    }
}
