//! The rounds of the leader of group 0. All that a successor needs is in the map and in the groups' members.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{
        GetPlacementResponse, GroupLoad, MoveReason, MoveStatus, NodeDuty, NodeLoad, PlacementMap,
    },
    raft::v1::MoveStep,
};
use quorate_state_machine::command::Command;

use super::{
    Placement, Survey, agent, first_group,
    freeing::Freeing,
    map::{adopt, begin, departures, groups, in_progress, log_changes},
    next_revision,
    plan::{Cluster, Health, Node},
    steps::{self, Next},
};
use crate::{
    member::NodeId,
    membership::change::Members,
    raft::group::Role,
    runtime::{self, Instant},
};

/// The pause after a round that changed something, that left moves in progress, and that did neither.
const AFTER_CHANGE: Duration = Duration::from_millis(20);
const WHILE_MOVING: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(1);

/// A move is cancelled when its target has been silent for this long. A restart is shorter, and the copy resumes after it.
const TARGET_SILENCE: Duration = Duration::from_secs(30);

/// How long a round waits for an entry of group 0.
const COMMIT_WITHIN: Duration = Duration::from_secs(3);

/// What a leader remembers between its rounds.
struct Controller<'a> {
    placement: &'a Placement,
    silent_since: BTreeMap<NodeId, Instant>,
    /// When a survey last waited for all nodes.
    waited: Instant,
    /// The nodes that are up and the number of groups, and since when they have been the same.
    shape: ((Vec<NodeId>, u32), Instant),
    /// The commit indexes in the previous round.
    committed: BTreeMap<u32, u64>,
    freeing: Freeing,
}

impl Placement {
    /// Runs rounds whenever this node leads group 0 of a cluster with placement. Never ends.
    pub async fn control(self: Arc<Self>) {
        let first = self.replicas.first().group();
        let enabled = first.state().watch_placement().wait_for(Option::is_some).await.is_ok();
        assert!(enabled, "invariant: group 0 keeps its state");
        loop {
            let (silent_since, shape, committed) = Default::default();
            let mut controller = Controller {
                placement: &self,
                silent_since,
                waited: runtime::now(),
                shape: (shape, runtime::now()),
                committed,
                freeing: Freeing::default(),
            };
            while first.role() == Role::Leader {
                let pause = controller.round().await.unwrap_or(AFTER_CHANGE);
                runtime::sleep(AFTER_CHANGE).await;
                // Either is a reason for the next round.
                let _ = runtime::timeout(pause - AFTER_CHANGE, self.wake.notified()).await;
            }
            runtime::next_beat(WHILE_MOVING).await;
        }
    }
}

impl Controller<'_> {
    /// Returns the pause until the next round. `None`: the leadership or the map has changed meanwhile.
    async fn round(&mut self) -> Option<Duration> {
        let (placement, began) = (self.placement, runtime::now());
        let (first, stored) = (placement.replicas.first().group(), placement.replicas.placement()?);
        let members = first.members();
        let survey = self.survey(&members).await;
        // Steps are conditional on the members in the reports. With a map that was still current after those were made,
        // no step can promote the replica of a move that a later leader has cancelled.
        agent::confirm(first).await?;
        (placement.replicas.placement()?.revision == stored.revision).then_some(())?;

        let mut map = (*stored).clone();
        adopt(&mut map, &members, &survey);
        let mut nodes = self.nodes(&map, &members, &survey);
        let (mut steps, mut obstacles) = self.follow(&mut map, &nodes, &survey);
        self.freeing.credit(&mut nodes, &departures(&stored, &map, &survey), began);
        let holds =
            [MoveReason::Repair, MoveReason::Balance].map(|reason| self.hold(&map, &nodes, reason));
        let hold = move |reason| {
            holds[usize::from(matches!(reason, MoveReason::Balance | MoveReason::Zones))].clone()
        };
        let votes = first_group::plan((&map, &members, first.node_id()), nodes.clone(), &hold);
        let (cluster, is_calm) = (
            Cluster::new(map.replicas as usize, nodes, groups(&map, &survey)),
            hold(MoveReason::Balance).is_none(),
        );
        let (mut planned, cluster) = runtime::blocking(move || (cluster.plan(hold), cluster)).await;
        begin(&mut map, &planned);
        if is_calm && map == *stored {
            steps.extend(self.hand_overs(&cluster, &members, &survey));
        }
        self.committed =
            survey.groups.iter().map(|(id, (_, report))| (*id, report.commit_index)).collect();
        let mut changed = map != *stored;
        if changed {
            self.store(&mut map).await?;
            log_changes(&stored, &map);
        }

        let mut calls = Vec::new();
        for (leader, step) in steps {
            let call = placement.call(&members, leader, Some(step));
            calls.push(async move { (step.group, call.await.map(|_| true)) });
        }
        let mut results = runtime::join_all(calls).await;
        results.push((0, self.change_first(&stored, &members, &survey, &votes).await));
        for (group, result) in results {
            match result {
                Ok(taken) => changed |= taken,
                Err(why) => drop(obstacles.insert(group, why)),
            }
        }
        planned.retain(|status| !status.started);
        let mut moves = [in_progress(&map, &survey), votes, planned].concat();
        for status in moves.iter_mut().filter(|status| status.started) {
            status.obstacle = obstacles.remove(&status.group).unwrap_or_default();
        }
        let is_moving = moves.iter().any(|status| status.started)
            || map.group_count() < placement.replicas.group_count();
        *placement.status.lock() = Some((began, self.status(map, &members, &survey, moves)));
        Some(match (changed, is_moving) {
            (true, _) => AFTER_CHANGE,
            (false, true) => WHILE_MOVING,
            (false, false) => IDLE,
        })
    }

    /// Waits for silent nodes only now and then, so that they don't slow down the moves that replace them.
    async fn survey(&mut self, members: &Members) -> Survey {
        let is_full = self.waited.elapsed() >= 2 * IDLE;
        let has_answered = |survey: &Survey, id| {
            survey.nodes.contains_key(id) || self.silent_since.contains_key(id)
        };
        let survey = self
            .placement
            .survey(|survey| !is_full && members.nodes.keys().all(|id| has_answered(survey, id)))
            .await;
        if is_full {
            self.waited = runtime::now();
        }
        survey
    }

    /// The members for the planner. Notes which are silent.
    fn nodes(
        &mut self,
        map: &PlacementMap,
        members: &Members,
        survey: &Survey,
    ) -> BTreeMap<NodeId, Node> {
        self.silent_since
            .retain(|id, _| members.nodes.contains_key(id) && !survey.nodes.contains_key(id));
        let shape = (survey.nodes.keys().copied().collect(), map.group_count());
        if shape != self.shape.0 {
            self.shape = (shape, runtime::now());
        }
        let (replace_after, mut nodes) = (self.placement.settings.replace_after, BTreeMap::new());
        for placed in &map.nodes {
            let Some(member) = members.nodes.get(&placed.node_id) else { continue };
            let mut node =
                Node { zone: placed.zone.clone(), duty: placed.duty(), ..Node::default() };
            if let Some(report) = survey.nodes.get(&placed.node_id) {
                node.health =
                    if report.drained || member.drained { Health::Drained } else { Health::Up };
                (node.used_bytes, node.total_bytes) =
                    (report.disk_used_bytes, report.disk_total_bytes);
                (node.is_full, node.max_disk_percent) =
                    (report.storage_full, report.max_disk_percent);
            } else {
                let silence =
                    self.silent_since.entry(placed.node_id).or_insert_with(runtime::now).elapsed();
                node.health = if replace_after.is_zero() || silence < replace_after {
                    Health::Down
                } else {
                    Health::Lost
                };
            }
            nodes.insert(placed.node_id, node);
        }
        nodes
    }

    /// Ends and cancels moves in the map. Returns the steps to take, and the obstacles by group.
    fn follow(
        &self,
        map: &mut PlacementMap,
        nodes: &BTreeMap<NodeId, Node>,
        survey: &Survey,
    ) -> (Vec<(NodeId, MoveStep)>, BTreeMap<u32, String>) {
        let (mut steps, mut obstacles, groups) = (Vec::new(), BTreeMap::new(), map.group_count());
        let has_failed = |id: NodeId| {
            nodes.get(&id).is_none_or(|node| {
                node.is_full || node.health == Health::Lost || node.duty == NodeDuty::Leave
            }) || self.silent_since.get(&id).is_some_and(|since| since.elapsed() >= TARGET_SILENCE)
        };
        for placed in &mut map.groups {
            // Nothing may follow from a cancellation until it is stored.
            if let Some(step) = placed
                .moving
                .as_mut()
                .filter(|step| step.to != 0 && !step.cancelled && has_failed(step.to))
            {
                step.cancelled = true;
                continue;
            }
            match steps::next(placed, groups, survey) {
                Next::Settled(settled) => *placed = settled,
                Next::Step(leader, step) => steps.push((leader, step)),
                Next::Copying => {}
                Next::Blocked(why) => drop(obstacles.insert(placed.group, why)),
            }
        }
        // A child inherits a change of members that is half done.
        if let Some((leader, child)) = survey.groups.get(&groups) {
            steps.push((
                *leader,
                MoveStep {
                    group: groups,
                    members_index: child.members_index,
                    ..MoveStep::default()
                },
            ));
        }
        (steps, obstacles)
    }

    /// Why moves for this reason have to wait.
    fn hold(
        &self,
        map: &PlacementMap,
        nodes: &BTreeMap<NodeId, Node>,
        reason: MoveReason,
    ) -> Option<String> {
        let calm = self.placement.settings.calm;
        let is_away = |node: &Node| {
            node.duty == NodeDuty::Store && matches!(node.health, Health::Down | Health::Drained)
        };
        if map.paused {
            Some("placement is paused".to_owned())
        } else if reason != MoveReason::Balance {
            None
        } else if let Some((id, _)) = nodes.iter().find(|(_, node)| is_away(node)) {
            Some(format!("nothing is balanced while node {id} is down or drained"))
        } else {
            let why = format!(
                "balancing begins {} s after the last change of nodes or groups",
                calm.as_secs()
            );
            (self.shape.1.elapsed() < calm).then_some(why)
        }
    }

    /// A leader that hands over accepts no appends, so its successor must have caught up.
    fn hand_overs(
        &self,
        cluster: &Cluster,
        members: &Members,
        survey: &Survey,
    ) -> Vec<(NodeId, MoveStep)> {
        let step = |(group, to): (u32, NodeId)| {
            let ((leader, report), committed) =
                (survey.groups.get(&group)?, self.committed.get(&group)?);
            let next = report.replicas.iter().find(|replica| replica.node_id == to)?;
            (next.answers && next.matched_index >= *committed)
                .then(|| (*leader, MoveStep { group, hand_over_to: to, ..MoveStep::default() }))
        };
        cluster.hand_overs(&members.leaders_in).into_iter().filter_map(step).collect()
    }

    /// `None`: it may not be stored, and the next round starts from what is.
    async fn store(&self, map: &mut PlacementMap) -> Option<()> {
        let command = Command::from(next_revision(map));
        let permit = self.placement.admission.admit(command.encoded_len()).ok()?;
        let answer = self.placement.replicas.first().proposer.submit(command, permit);
        runtime::timeout(COMMIT_WITHIN, answer).await.ok()?.ok()?.ok()?.result.ok()?;
        crate::crash_point!("move.recorded");
        Some(())
    }

    /// Returns whether the members of group 0 were changed.
    async fn change_first(
        &self,
        map: &PlacementMap,
        members: &Members,
        survey: &Survey,
        votes: &[MoveStatus],
    ) -> Result<bool, String> {
        let first = self.placement.replicas.first().group();
        if first_group::needs_compaction(first) && self.silent_since.is_empty() {
            first.compact().await?;
        }
        let knows_all =
            survey.groups.values().all(|(_, report)| report.latest_child < map.group_count());
        let mut learners =
            members.nodes.iter().filter(|(_, member)| !member.voter).map(|(id, _)| *id);
        let removable =
            learners.find(|id| knows_all && map.duty(*id) == NodeDuty::Leave && !map.uses(*id));
        let votes = votes
            .iter()
            .find(|status| status.started)
            .and_then(|status| status.moving)
            .map(|step| (step.from, step.to));
        let step = first_group::step(first.clone(), members.clone(), votes, removable);
        let done =
            runtime::timeout(COMMIT_WITHIN, step).await.map_err(|_| "the step takes long")?;
        done.map_err(|why| why.to_string())
    }

    fn status(
        &self,
        map: PlacementMap,
        members: &Members,
        survey: &Survey,
        moves: Vec<MoveStatus>,
    ) -> GetPlacementResponse {
        let nodes = members.nodes.iter().map(|(id, member)| {
            let report = survey.nodes.get(id).cloned().unwrap_or_default();
            NodeLoad {
                node_id: *id,
                silent_ms: self
                    .silent_since
                    .get(id)
                    .map(|since| since.elapsed().as_millis() as u64),
                drained: report.drained || member.drained,
                disk_used_bytes: report.disk_used_bytes,
                disk_total_bytes: report.disk_total_bytes,
            }
        });
        let groups = (0..self.placement.replicas.group_count()).map(|group| {
            let led = survey.groups.get(&group);
            let placed =
                map.group(group).cloned().or_else(|| led.map(|(_, report)| steps::settled(report)));
            let (leader, bytes) = led.map_or((0, 0), |(leader, report)| (*leader, report.bytes));
            GroupLoad {
                group,
                leader,
                bytes,
                voters: placed.unwrap_or_default().voters().collect(),
            }
        });
        GetPlacementResponse {
            nodes: nodes.collect(),
            groups: groups.collect(),
            moves,
            map: Some(map),
            obstacles: Vec::new(),
        }
    }
}
