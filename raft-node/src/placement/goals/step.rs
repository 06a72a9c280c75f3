//! How a group's leader checks and takes one step towards the members' goals.

use std::{collections::BTreeSet, sync::Arc};

use anyhow::{Context as _, bail, ensure};
use quorate_proto::raft::v1::{GoalStep, NodeReport};
use quorate_state_machine::types::{GroupId, LogIndex};

use crate::{
    hand_over::{self, Cause},
    member::NodeId,
    membership::change::{Change, Refusal},
    peer::client::PeerClient,
    placement::{
        Placement,
        agent::{VERIFY_WITHIN, exclude_split, latest_child},
    },
    raft::{group::Group, members::ChangeFailure},
    repair::{
        Repair,
        remaining::{self, Unverified},
    },
    replicas::Replicas,
    runtime,
    write::admission::Admission,
};

/// A step, with the parts of the node that it needs.
struct Job {
    step: GoalStep,
    replicas: Arc<Replicas>,
    peers: Arc<PeerClient>,
    repair: Arc<Repair>,
    admission: Admission,
}

impl Placement {
    pub(in crate::placement) async fn answer_goal_step(&self, step: GoalStep) -> NodeReport {
        let job = Job {
            step,
            replicas: self.replicas.clone(),
            peers: self.client.clone(),
            repair: self.repair.clone(),
            admission: self.admission.clone(),
        };
        // In a task, so that a caller that goes away leaves nothing half done.
        let taken = runtime::spawn(job.run()).await.unwrap_or_else(|ended| Err(ended.into()));
        let Err(why) = taken else { return NodeReport::default() };
        match awaited(&why) {
            Some(awaited) => NodeReport { awaited, ..NodeReport::default() },
            None => NodeReport { refused: why.to_string(), ..NodeReport::default() },
        }
    }
}

/// What a step waits for, if its refusal ends without an operator.
fn awaited(why: &anyhow::Error) -> Option<String> {
    if let Some(ChangeFailure::Refused(Refusal::Lagging { node, how })) = why.downcast_ref() {
        return Some(format!("node {node} is not up to date yet ({how})"));
    }
    let is_verifying = why.downcast_ref().is_some_and(Unverified::is_pending);
    is_verifying.then(|| "the other replicas are being verified".to_owned())
}

impl Job {
    async fn run(self) -> anyhow::Result<()> {
        let step = &self.step;
        let replica = self.replicas.get(GroupId(step.group))?;
        let group = replica.group();
        let change = Change {
            promote: (step.promote != 0).then_some(step.promote).into_iter().collect(),
            remove: step.remove.iter().copied().collect(),
            if_log_index: Some(LogIndex(step.members_index)),
        };
        if change.remove.contains(&group.node_id()) {
            // Only this leader has kept the entries that a successor's snapshot needs, and a change
            // that will be refused is not worth an election.
            group.check_change(&change).await?;
            self.check_current(group)?;
            return self.hand_over(group, &change.remove).await;
        }
        let mut plan = group.plan_change(&change).await?;
        if step.add != 0 {
            return self.add(group, step.add).await;
        }
        let members = group.members();
        if members.drops_a_copy(&change, &self.replicas.first().group().members()) {
            let voters = remaining::voters(&members, &change.remove);
            self.repair.verify_remaining(group.id, voters, VERIFY_WITHIN).await?;
            // A voter may have failed meanwhile.
            plan = group.plan_change(&change).await?;
            self.check_drains(group, &change.remove)?;
        }
        if !change.promote.is_empty() || !change.remove.is_empty() {
            exclude_split(&replica, &self.admission).await?;
            self.check_current(group)?;
            tracing::info!(
                group = step.group,
                promote = ?change.promote,
                remove = ?change.remove,
                "changing the members"
            );
        }
        group.change_members(plan).await?;
        Ok(())
    }

    /// Fails if the goals or the groups have changed since the step was planned.
    fn check_current(&self, group: &Group) -> anyhow::Result<()> {
        let goals_index = self.replicas.first().group().members().log_index;
        ensure!(goals_index.0 <= self.step.goals_index, "the goals have just changed");
        ensure!(latest_child(group) == self.step.latest_child, "the group has just been split");
        Ok(())
    }

    /// A node may have been told that it can stop since the removal was recorded, and only the list
    /// of group 0 says so.
    fn check_drains(&self, group: &Group, leaving: &BTreeSet<NodeId>) -> anyhow::Result<()> {
        let first = self.replicas.first().group().members();
        let voters = remaining::voters(&group.members(), leaving);
        let mut drained: Vec<NodeId> = voters.iter().map(|voter| voter.node_id).collect();
        drained.retain(|id| first.nodes.get(id).is_some_and(|member| member.drained));
        ensure!(
            2 * drained.len() < voters.len(),
            "the remaining voters have no majority without the drained nodes {drained:?}. End those \
             drains"
        );
        Ok(())
    }

    async fn add(&self, group: &Group, node: NodeId) -> anyhow::Result<()> {
        self.check_current(group)?;
        let member = self.replicas.first().group().members().nodes.remove(&node);
        let member = member.with_context(|| format!("its leader does not know node {node} yet"))?;
        tracing::info!(group = group.id.0, node, address = %member.address, "adding a learner");
        group.add_learner(node, member.address).await?;
        Ok(())
    }

    /// Hands the group to a voter that stays. A later round asks that voter for the change.
    async fn hand_over(&self, group: &Group, leaving: &BTreeSet<NodeId>) -> anyhow::Result<()> {
        if leaving.len() == 1 {
            hand_over::run(&self.peers, group, Cause::Planned, None).await?;
            return Ok(());
        }
        let mut reasons = Vec::new();
        for voter in remaining::voters(&group.members(), leaving) {
            match hand_over::find(&self.peers, group, Cause::Planned, Some(voter.node_id)).await {
                Ok(successor) => {
                    successor.take_over(&self.peers, group).await?;
                    return Ok(());
                }
                Err(why) => reasons.push(why.to_string()),
            }
        }
        bail!("no node that would remain takes over as leader: {}", reasons.join("; "))
    }
}
