//! The controller's rounds while every group is on every node (docs/adr/0009).
//!
//! The members list of group 0 has a goal for each node that is being added or removed. A round
//! compares the goals with what the groups' leaders report, has them take the next steps, and clears
//! the goals that are reached. It remembers nothing, so any leader of group 0 can continue.
//!
//! - `plan`: what a round has to do. Pure.
//! - `step`: how a group's leader checks and takes one step.

mod plan;
mod step;

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, anyhow, ensure};
use quorate_proto::raft::v1::PlacementCall;

use self::plan::Candidate;
use super::{
    Placement, Survey, agent,
    controller::{AFTER_CHANGE, COMMIT_WITHIN, WHILE_MOVING},
};
use crate::{
    member::{Goal, NodeId},
    membership::change::Members,
    raft::group::Role,
    runtime,
};

/// Time between log lines about goals that make no progress.
const REMIND: Duration = Duration::from_secs(60);

/// What a goal waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Obstacle {
    pub why: String,
    /// It may need an operator, unlike a copy or a verification in progress.
    pub is_blocking: bool,
}

/// The worst obstacle of each member's goal.
#[derive(Debug, Default)]
pub(crate) struct Obstacles(pub BTreeMap<NodeId, Obstacle>);

impl Obstacle {
    fn waiting(group: u32, why: &str) -> Self {
        Self { why: format!("group {group}: {why}"), is_blocking: false }
    }

    fn blocking(group: u32, why: &str) -> Self {
        Self { is_blocking: true, ..Self::waiting(group, why) }
    }
}

impl Obstacles {
    fn note(&mut self, node: NodeId, obstacle: Obstacle) {
        if self.0.get(&node).is_none_or(|known| obstacle.is_blocking && !known.is_blocking) {
            self.0.insert(node, obstacle);
        }
    }
}

/// The result of a round in one group.
#[derive(Default)]
struct Attempt {
    has_changed: bool,
    obstacles: Vec<(NodeId, Obstacle)>,
}

impl Placement {
    /// Runs rounds whenever this node leads group 0, and a member has a goal. Never ends.
    pub(super) async fn pursue_goals(&self) {
        let first = self.replicas.first().group();
        let mut quiet_since = runtime::now();
        loop {
            if first.role() != Role::Leader || first.members().open_goals().next().is_none() {
                self.obstacles.lock().0.clear();
                quiet_since = runtime::now();
            } else {
                match self.goals_round().await {
                    Ok(true) => {
                        quiet_since = runtime::now();
                        runtime::sleep(AFTER_CHANGE).await;
                        continue;
                    }
                    Ok(false) => {}
                    Err(why) => self.block_all_goals(&format!("{why:#}")),
                }
            }
            if quiet_since.elapsed() >= REMIND {
                for (node, obstacle) in &self.obstacles.lock().0 {
                    tracing::warn!(node, "a change of members is waiting: {}", obstacle.why);
                }
                quiet_since = runtime::now();
            }
            // The timeout and the notification both start the next round.
            let _ = runtime::timeout(runtime::until_beat(WHILE_MOVING), self.wake.notified()).await;
        }
    }

    fn block_all_goals(&self, why: &str) {
        let members = self.replicas.first().group().members();
        let blocked = members.open_goals().map(|(node, _)| (node, Obstacle::blocking(0, why)));
        *self.obstacles.lock() = Obstacles(blocked.collect());
    }

    /// Returns whether it has changed anything.
    async fn goals_round(&self) -> anyhow::Result<bool> {
        let members = self.replicas.first().group().members();
        let nodes = self.with_other_leaders(members.clone());
        let groups = self.replicas.group_count();
        let enough = |survey: &Survey| survey.has_all_groups(groups);
        let survey = self.survey_with(&nodes, |_| PlacementCall::default(), enough).await;
        // Steps are conditional on the reports. With goals that were still current after those were
        // made, no step can undo what an operator did after withdrawing a goal.
        self.confirm_goals(&members).await?;

        let mut plan = plan::round(&members, groups, &survey);
        if !plan.ended.is_empty() {
            self.clear_goals(&members, &plan.ended).await?;
            log_ended(&members, &plan.ended);
            return Ok(true);
        }
        // A change of group 0 would outdate the other steps, so it comes last.
        let own = plan.candidates.remove(&0).unwrap_or_default();
        let mut others = Vec::new();
        for candidates in std::mem::take(&mut plan.candidates).into_values() {
            others.push(self.attempt(&nodes, candidates));
        }
        let mut attempts = runtime::join_all(others).await;
        attempts.push(self.attempt(&nodes, own).await);
        let has_changed = attempts.iter().any(|attempt| attempt.has_changed);
        for (node, obstacle) in attempts.into_iter().flat_map(|attempt| attempt.obstacles) {
            plan.obstacles.note(node, obstacle);
        }
        *self.obstacles.lock() = plan.obstacles;
        Ok(has_changed)
    }

    /// A node that was replaced by name leaves group 0 first, and may still lead another group.
    fn with_other_leaders(&self, mut members: Members) -> Members {
        for group in self.replicas.local_groups() {
            if let Some(leader) = group.leader()
                && !members.nodes.contains_key(&leader.id)
            {
                members.nodes.extend(group.members().nodes.remove_entry(&leader.id));
            }
        }
        members
    }

    /// Tries a group's steps until one is taken, so that a goal that has to wait holds up no other.
    async fn attempt(&self, nodes: &Members, candidates: Vec<Candidate>) -> Attempt {
        let mut attempt = Attempt::default();
        for Candidate { leader, step, serves } in candidates {
            let group = step.group;
            let call = PlacementCall { goal_step: Some(step), ..PlacementCall::default() };
            let obstacle = match self.call(nodes, leader, call).await {
                Ok(answer) if answer.awaited.is_empty() => {
                    attempt.has_changed = true;
                    break;
                }
                Ok(answer) => Obstacle::waiting(group, &answer.awaited),
                Err(why) => Obstacle::blocking(group, &why),
            };
            attempt.obstacles.extend(serves.into_iter().map(|node| (node, obstacle.clone())));
        }
        attempt
    }

    /// Fails unless these are the committed and current members of group 0.
    pub(super) async fn confirm_goals(&self, members: &Members) -> anyhow::Result<()> {
        let first = self.replicas.first().group();
        agent::confirm(first).await.context("no majority has confirmed its leader")?;
        let is_committed = first.vitals().applied_index >= members.log_index;
        ensure!(
            is_committed && first.members().log_index == members.log_index,
            "its members are changing"
        );
        Ok(())
    }

    /// Fails unless `members` is still the list of group 0.
    pub(super) async fn clear_goals(
        &self,
        members: &Members,
        ended: &[NodeId],
    ) -> anyhow::Result<()> {
        let mut amended = members.clone();
        for node in ended {
            amended.set_goal(*node, None);
        }
        let stored = self.replicas.first().group().amend(amended);
        let stored = runtime::timeout(COMMIT_WITHIN, stored).await;
        stored.map_err(|_| anyhow!("an entry was not committed within {COMMIT_WITHIN:?}"))??;
        Ok(())
    }
}

fn log_ended(members: &Members, ended: &[NodeId]) {
    for node in ended {
        match members.goal(*node) {
            Some(Goal::Vote) => tracing::info!(node, "the new node is a voter in all groups"),
            Some(Goal::Read) => tracing::info!(node, "the new node is a learner in all groups"),
            _ => tracing::warn!(node, "the node is not replaced: its successor gets no vote"),
        }
    }
}
