//! The rounds of the leader of group 0. All that a successor needs is in the map and in the groups' members.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context as _, anyhow, ensure};
use quorate_proto::{
    admin::v1::{
        GetPlacementResponse, Move, MoveReason, MoveStatus, NodeDuty, PlacedGroup, PlacementMap,
    },
    raft::v1::{CopyReport, MoveStep, PlacementCall},
};
use quorate_state_machine::{command::Command, types::GroupId};

use super::{
    Placement, Survey, agent, duties, first_group,
    freeing::Freeing,
    holds::Changes,
    lease::Leases,
    map::{adopt, begin, departures, groups, in_progress, log_changes, make_way},
    next_revision,
    plan::{Cluster, Health, Node},
    progress::{GIVE_UP_AFTER, Progress},
    setbacks::Setbacks,
    silences::Silences,
    status::{Status, group_loads, node_loads},
    steps::{self, Next},
};
use crate::{
    member::NodeId,
    membership::change::Members,
    raft::group::Role,
    runtime::{self, Instant},
};

/// The pause after a round that changed something, that left moves in progress, and that did neither.
pub(super) const AFTER_CHANGE: Duration = Duration::from_millis(20);
pub(super) const WHILE_MOVING: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(1);

/// A round fails whenever an operator changes the map, so only lasting failures are warnings.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// How long a round waits for an entry of group 0.
pub(super) const COMMIT_WITHIN: Duration = Duration::from_secs(3);

/// What a leader remembers between its rounds.
struct Controller<'a> {
    placement: &'a Placement,
    silences: Silences,
    /// When a survey last waited for all nodes.
    waited: Instant,
    changes: Changes,
    /// The commit indexes in the previous round.
    committed: BTreeMap<u32, u64>,
    /// The snapshots that were being sent in the previous round.
    copies: Vec<CopyReport>,
    freeing: Freeing,
    leases: Leases,
    progress: Progress,
    setbacks: Setbacks,
}

/// What a round has to do for the moves in the map.
#[derive(Default)]
struct Work {
    /// Each step with the node that has to take it.
    steps: Vec<(NodeId, MoveStep)>,
    /// By group.
    obstacles: BTreeMap<u32, String>,
}

impl Placement {
    /// Runs rounds whenever this node leads group 0. Never ends.
    pub async fn control(self: Arc<Self>) {
        let first = self.replicas.first().group();
        let enabled =
            async { first.state().watch_placement().wait_for(Option::is_some).await.is_ok() };
        tokio::select! {
            biased;
            is_enabled = enabled => assert!(is_enabled, "invariant: group 0 keeps its state"),
            () = self.pursue_goals() => {}
        }
        loop {
            if first.role() == Role::Leader {
                Controller::new(&self).run().await;
            }
            *self.status.lock() = None;
            runtime::next_beat(WHILE_MOVING).await;
        }
    }
}

impl<'a> Controller<'a> {
    fn new(placement: &'a Placement) -> Self {
        Self {
            placement,
            silences: Silences::default(),
            waited: runtime::now(),
            changes: Changes::default(),
            committed: BTreeMap::new(),
            copies: Vec::new(),
            freeing: Freeing::default(),
            leases: Leases::default(),
            progress: Progress::default(),
            setbacks: Setbacks::default(),
        }
    }

    /// Runs rounds until this node stops leading group 0.
    async fn run(mut self) {
        let placement = self.placement;
        let mut warn_at = runtime::now() + WARN_EVERY;
        while placement.replicas.first().group().role() == Role::Leader {
            let mut pause = AFTER_CHANGE;
            match self.round().await {
                Ok(next) => {
                    pause = next;
                    warn_at = runtime::now() + WARN_EVERY;
                }
                Err(why) if runtime::now() >= warn_at => {
                    tracing::warn!("placement can't complete a round: {why:#}");
                    warn_at = runtime::now() + WARN_EVERY;
                }
                Err(why) => tracing::debug!("a round of placement is repeated: {why:#}"),
            }
            runtime::sleep(AFTER_CHANGE).await;
            // The timeout and the notification both start the next round.
            let _ = runtime::timeout(pause - AFTER_CHANGE, placement.wake.notified()).await;
        }
        placement.removed_while_down.lock().clear();
    }

    /// Returns the pause until the next round.
    async fn round(&mut self) -> anyhow::Result<Duration> {
        let placement = self.placement;
        let began = runtime::now();
        let first = placement.replicas.first().group();
        let stored = placement.replicas.placement().context("group 0 has no map")?;
        let members = first.members();
        if members.open_goals().next().is_some() {
            self.store_goals(&members).await?;
            return Ok(AFTER_CHANGE);
        }
        let survey = self.survey(&members, &stored).await?;

        let mut map = (*stored).clone();
        adopt(&mut map, &members, &survey);
        let mut nodes = self.nodes(&map, &members, &survey);
        let mut work = self.follow(&mut map, &nodes, &survey);
        self.freeing.credit(&mut nodes, &departures(&stored, &map, &survey), began);
        self.setbacks.expire(&map, began);
        let holds = self.changes.holds(&map, &nodes, placement.settings.calm, runtime::now());
        let hold = move |reason| holds.of(reason);
        let mut votes = first_group::plan(&map, &members, first.node_id(), nodes.clone(), hold);
        let groups = groups(&map, &survey, &self.setbacks, began);
        let cluster = Arc::new(Cluster::new(map.replicas as usize, nodes, groups));
        let planner = cluster.clone();
        let mut planned = runtime::blocking(move || planner.plan(hold)).await;
        begin(&mut map, &planned);
        make_way(&mut map, &planned, &cluster, &self.progress, &mut self.setbacks, began);
        let mut changed = map != *stored;
        if changed {
            self.store(&mut map).await.context("the map may not have been stored")?;
            log_changes(&stored, &map);
        } else if holds.of(MoveReason::Balance).is_none() {
            work.steps.extend(self.hand_overs(&cluster, &members, &survey));
        }
        self.committed =
            survey.groups.iter().map(|(id, (_, report))| (*id, report.commit_index)).collect();

        self.leases.hold_back(&mut work.steps, &stored, &survey);
        changed |= self.take_steps(&members, &mut work).await;
        match self.change_first(&stored, &members, &survey, &votes).await {
            Ok(taken) => changed |= taken,
            Err(why) => drop(work.obstacles.insert(0, why)),
        }
        let mut running = in_progress(&map, &survey);
        for status in running.iter_mut().chain(&mut votes).filter(|status| status.started) {
            status.obstacle = work.obstacles.remove(&status.group).unwrap_or_default();
        }
        for (group, why) in work.obstacles {
            tracing::debug!(group, "a group without a move has an obstacle: {why}");
        }
        self.progress.observe(&mut running, &survey, &self.setbacks, runtime::now());

        planned.retain(|status| !status.started);
        let moves = [running, votes, planned].concat();
        let group_count = placement.replicas.group_count();
        let is_moving =
            moves.iter().any(|status| status.started) || map.group_count() < group_count;
        let response = GetPlacementResponse {
            nodes: node_loads(&members, &survey, &self.silences),
            groups: group_loads(group_count, &map, &survey),
            obstacles: [self.setbacks.recent(began), cluster.unrelieved_disks(&moves)].concat(),
            abandoned: self.setbacks.abandoned(began),
            moves,
            map: Some(map),
        };
        let blocked = self.blocked(&response, &cluster);
        *placement.status.lock() = Some(Status { began, response, blocked });
        Ok(match (changed, is_moving) {
            (true, _) => AFTER_CHANGE,
            (false, true) => WHILE_MOVING,
            (false, false) => IDLE,
        })
    }

    /// Stores the members' goals in the map as duties, and then clears them.
    async fn store_goals(&self, members: &Members) -> anyhow::Result<()> {
        let placement = self.placement;
        if members.changing {
            // The list can't be amended before its change is complete.
            let first = placement.replicas.first().group().clone();
            let complete = first_group::step(&placement.client, first, members.clone(), None, None);
            let completed = runtime::timeout(COMMIT_WITHIN, complete).await;
            return completed.map_err(|_| anyhow!("a change of group 0 takes long"))?.map(drop);
        }
        placement.confirm_goals(members).await.context("group 0")?;
        let stored = placement.replicas.placement().context("group 0 has no map")?;
        let mut map = duties::with_goals(&stored, members);
        if map != *stored {
            self.store(&mut map).await.context("the map may not have been stored")?;
        }
        let nodes: Vec<NodeId> = members.open_goals().map(|(node, _)| node).collect();
        placement.clear_goals(members, &nodes).await
    }

    /// Collects reports, and notes which nodes are silent. It waits for those only now and then,
    /// so that they don't slow down the moves that replace them.
    async fn survey(&mut self, members: &Members, stored: &PlacementMap) -> anyhow::Result<Survey> {
        let placement = self.placement;
        let removed = placement.removed_while_down.lock().clone();
        let is_full = self.waited.elapsed() >= 2 * IDLE || !removed.is_empty();
        let enough = |survey: &Survey| {
            let mut awaited = members.nodes.keys().filter(|id| self.silences.of(**id).is_none());
            !is_full && awaited.all(|id| survey.nodes.contains_key(id))
        };
        let call = |node: NodeId| PlacementCall {
            silences: self.silences.to_wire(),
            copies: self.copies.iter().filter(|copy| copy.to == node).cloned().collect(),
            ..PlacementCall::default()
        };
        let survey = placement.survey_with(members, call, enough).await;
        if is_full {
            self.waited = runtime::now();
        }
        // Steps are conditional on the members in the reports. With a map that was still current
        // after those were made, no step can promote the replica of a move that a later leader has
        // cancelled.
        let confirmed = agent::confirm(placement.replicas.first().group()).await;
        confirmed.context("no majority of group 0 has confirmed this leader")?;
        let revision = placement.replicas.placement().map(|map| map.revision);
        ensure!(revision == Some(stored.revision), "the map was changed during the survey");

        self.silences.update(members.nodes.keys().copied(), &survey);
        for node in removed {
            self.silences.give_up(node);
            placement.removed_while_down.lock().remove(&node);
        }
        self.copies = survey.nodes.values().flat_map(|report| report.copies.clone()).collect();
        Ok(survey)
    }

    /// The members for the planner.
    fn nodes(
        &self,
        map: &PlacementMap,
        members: &Members,
        survey: &Survey,
    ) -> BTreeMap<NodeId, Node> {
        let replace_after = self.placement.settings.replace_after;
        let mut nodes = BTreeMap::new();
        for placed in &map.nodes {
            let id = placed.node_id;
            let Some(member) = members.nodes.get(&id) else { continue };
            let mut node =
                Node { zone: placed.zone.clone(), duty: placed.duty(), ..Node::default() };
            if let Some(report) = survey.nodes.get(&id) {
                node.health =
                    if report.drained || member.drained { Health::Drained } else { Health::Up };
                node.used_bytes = report.disk_used_bytes;
                node.total_bytes = report.disk_total_bytes;
                node.reserve_bytes = report.disk_reserve_bytes;
                node.is_full = report.storage_full;
                node.max_disk_percent = report.max_disk_percent;
            } else {
                let is_overdue =
                    !replace_after.is_zero() && self.silences.of(id) >= Some(replace_after);
                let is_given_up = node.duty == NodeDuty::Leave && self.silences.is_given_up(id);
                node.health = if is_overdue || is_given_up { Health::Lost } else { Health::Down };
            }
            nodes.insert(id, node);
        }
        nodes
    }

    /// Whether the nodes have changed so that the planner would not choose this move again.
    fn is_outdated(
        &self,
        placed: &PlacedGroup,
        step: Move,
        nodes: &BTreeMap<NodeId, Node>,
    ) -> bool {
        if step.to == 0 {
            // A lost voter was about to be dropped without a successor, and is back.
            return step.reason() == MoveReason::Removal
                && placed.voters().any(|voter| voter == step.from)
                && nodes.get(&step.from).is_some_and(|node| node.health < Health::Down);
        }
        let Some(target) = nodes.get(&step.to) else { return true };
        target.health == Health::Lost
            || target.duty == NodeDuty::Leave
            || self.silences.of(step.to) >= Some(GIVE_UP_AFTER)
    }

    /// Cancels a group's move if it is outdated or has failed. Returns whether it did.
    fn cancel(
        &mut self,
        placed: &mut PlacedGroup,
        nodes: &BTreeMap<NodeId, Node>,
        survey: &Survey,
    ) -> bool {
        let Some(step) = placed.moving.filter(|step| !step.cancelled) else { return false };
        let group = placed.group;
        let failure = match nodes.get(&step.to) {
            Some(target) if target.is_full => Some("its disk is full".to_owned()),
            _ => self.progress.failure(group, step),
        };
        if let Some(why) = failure {
            tracing::warn!(group, from = step.from, to = step.to, "a move is given up: {why}");
            if step.to != 0 {
                let copy = survey.copy(group, step.to);
                self.setbacks.note(group, step.to, &why, copy, runtime::now());
            }
        } else if !self.is_outdated(placed, step, nodes) {
            return false;
        }
        placed.moving = Some(Move { cancelled: true, ..step });
        true
    }

    /// Ends and cancels moves in the map, and finds the next steps of the others.
    fn follow(
        &mut self,
        map: &mut PlacementMap,
        nodes: &BTreeMap<NodeId, Node>,
        survey: &Survey,
    ) -> Work {
        let mut work = Work::default();
        let groups = map.group_count();
        for placed in &mut map.groups {
            // Nothing may follow from a cancellation until it is stored.
            if self.cancel(placed, nodes, survey) {
                continue;
            }
            match steps::next(placed, groups, survey) {
                Next::Settled(settled) => *placed = settled,
                Next::Step(leader, step) => work.steps.push((leader, step)),
                Next::Copying => {}
                Next::Blocked(why) => drop(work.obstacles.insert(placed.group, why)),
            }
        }
        // A child inherits a change of members that is half done.
        if let Some((leader, child)) = survey.groups.get(&groups) {
            let members_index = child.members_index;
            let step = MoveStep { group: groups, members_index, ..MoveStep::default() };
            work.steps.push((*leader, step));
        }
        work
    }

    /// Has the groups' leaders take the steps, and notes refusals. Returns whether any was taken.
    async fn take_steps(&self, members: &Members, work: &mut Work) -> bool {
        let mut calls = Vec::new();
        for (leader, step) in work.steps.drain(..) {
            let call = PlacementCall { step: Some(step), ..PlacementCall::default() };
            let answer = self.placement.call(members, leader, call);
            calls.push(async move { (step.group, answer.await) });
        }
        let mut taken = false;
        for (group, answer) in runtime::join_all(calls).await {
            match answer {
                Ok(_) => taken = true,
                Err(why) => drop(work.obstacles.insert(group, why)),
            }
        }
        taken
    }

    /// The obstacles that may need an operator.
    fn blocked(&self, response: &GetPlacementResponse, cluster: &Cluster) -> Vec<String> {
        let mut blocked = Vec::new();
        for MoveStatus { group, moving, started, obstacle, .. } in &response.moves {
            let Some(step) = *moving else { continue };
            let has_failed_before = self.setbacks.failures(*group, step.to) > 0;
            let is_troubled = has_failed_before || self.progress.stuck(*group, step).is_some();
            if *started && is_troubled && !obstacle.is_empty() {
                blocked.push(format!("group {group}: {obstacle}"));
            }
        }
        [blocked, cluster.impossible_repairs(), response.obstacles.clone()].concat()
    }

    /// A leader that hands over accepts no appends, so its successor must have caught up.
    fn hand_overs(
        &self,
        cluster: &Cluster,
        members: &Members,
        survey: &Survey,
    ) -> Vec<(NodeId, MoveStep)> {
        let me = self.placement.replicas.first().group().node_id();
        let reports = self.placement.builds.fitness.reports(me);
        let step = |(group, to): (u32, NodeId)| {
            let (leader, report) = survey.groups.get(&group)?;
            let committed = self.committed.get(&group)?;
            let next = report.replicas.iter().find(|replica| replica.node_id == to)?;
            let voters = report.replicas.iter().filter(|replica| replica.voter);
            let voters: Vec<NodeId> = voters.map(|replica| replica.node_id).collect();
            let is_fit = reports.verdict(to, GroupId(group), &voters).is_none();
            (is_fit && next.answers && next.matched_index >= *committed)
                .then(|| (*leader, MoveStep { group, hand_over_to: to, ..MoveStep::default() }))
        };
        cluster.hand_overs(&members.leaders_in).into_iter().filter_map(step).collect()
    }

    /// After an error, the next round starts from whichever map is stored.
    async fn store(&self, map: &mut PlacementMap) -> anyhow::Result<()> {
        let command = Command::from(next_revision(map));
        let permit = self.placement.admission.admit(command.encoded_len());
        let permit = permit.map_err(|_| anyhow!("too many earlier maps are in flight"))?;
        let answer = self.placement.replicas.first().proposer.submit(command, permit);
        let answer = runtime::timeout(COMMIT_WITHIN, answer).await;
        let answer =
            answer.map_err(|_| anyhow!("it was not committed within {COMMIT_WITHIN:?}"))?;
        let answer = answer.context("group 0 has stopped")?;
        let applied = answer.map_err(|why| anyhow!("the proposal failed: {why:?}"))?;
        applied.result.map_err(|why| anyhow!("it was refused: {why}"))?;
        crate::crash_point!("move.recorded");
        Ok(())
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
        if first_group::needs_compaction(first) && self.silences.is_empty() {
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
        let step = first_group::step(
            &self.placement.client,
            first.clone(),
            members.clone(),
            votes,
            removable,
        );
        let done =
            runtime::timeout(COMMIT_WITHIN, step).await.map_err(|_| "the step takes long")?;
        done.map_err(|why| why.to_string())
    }
}
