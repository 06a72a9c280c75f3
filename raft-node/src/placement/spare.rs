//! Whether the groups can do without a node or a zone (G15), by
//! the definitions in `membership::caught_up` and [`quorate_proto::stopping`]. Works with and without a map.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_proto::{
    raft::v1::{Canvass, ReplicaReport},
    stopping::{self, Voter},
    zones::CriticalZones,
};
use quorate_state_machine::types::{GroupId, LogIndex};

use super::{Placement, Survey};
use crate::{
    disk::health::Health,
    hand_over::reach,
    member::NodeId,
    membership::{caught_up, change::Members},
    peer::facts::PeerFacts,
    raft::group::Role,
    runtime,
};

const CHECK_EVERY: Duration = Duration::from_millis(100);

/// A group, as a survey has found it.
struct Surveyed {
    id: GroupId,
    /// Its commit index when the check began.
    committed: LogIndex,
    voters: Vec<Voter>,
}

impl Placement {
    /// The zones that groups depend on, with or without a map. Only the leader of group 0 reports
    /// them, because a node that is cut off may have outdated members.
    #[must_use]
    pub fn critical_zones(&self) -> CriticalZones {
        let first = self.replicas.first().group();
        if first.role() != Role::Leader {
            return CriticalZones::default();
        }
        let members = first.members().nodes.into_keys();
        let mut zones: BTreeMap<NodeId, String> =
            members.filter_map(|id| Some((id, self.builds.of(id)?.zone))).collect();
        zones.insert(first.node_id(), self.builds.mine().zone);
        let local = self.replicas.local_groups().into_iter();
        let mut voters: BTreeMap<u32, Vec<NodeId>> =
            local.map(|group| (group.id.0, group.vitals().voters)).collect();
        if let Some(map) = self.replicas.placement() {
            zones.extend(map.nodes.iter().map(|node| (node.node_id, node.zone.clone())));
            voters.extend(map.groups.iter().map(|group| (group.group, group.voters().collect())));
        }
        CriticalZones::of(&zones, &voters)
    }

    /// Checks that `node` is safe to stop. `first` are the members of group 0.
    ///
    /// # Errors
    /// The reasons why it is needed.
    pub async fn can_stop(&self, node: NodeId, first: &Members) -> Result<(), BTreeSet<String>> {
        let rule = |group: &Surveyed| {
            let mut voters = group.voters.clone();
            let ids: Vec<NodeId> = voters.iter().map(|voter| voter.id).collect();
            let reports = self.builds.fitness.reports(self.client.me().node_id);
            for voter in &mut voters {
                voter.is_unfit = reports.verdict(voter.id, group.id, &ids).is_some();
                // A voter that only stores the entries could not serve as the leader.
                voter.is_behind |= self.applied(voter.id, group.id) < group.committed;
            }
            stopping::why_needed(node, &voters)
        };
        let mut groups = self.check_groups_of(node, first, rule).await?;
        self.check_links(node, &mut groups).await;
        let reasons: BTreeSet<String> =
            groups.iter().flat_map(|group| stopping::why_needed(node, &group.voters)).collect();
        if reasons.is_empty() { Ok(()) } else { Err(reasons) }
    }

    fn applied(&self, node: NodeId, group: GroupId) -> LogIndex {
        if node != self.client.me().node_id {
            return self.builds.applied(node, group).unwrap_or_default();
        }
        self.replicas
            .get(group)
            .map(|replica| replica.group().vitals().applied_index)
            .unwrap_or_default()
    }

    /// Has the voters that remain without `node` call each other, and notes the results in `groups`.
    async fn check_links(&self, node: NodeId, groups: &mut [Surveyed]) {
        let mut partners: BTreeMap<NodeId, BTreeSet<NodeId>> = BTreeMap::new();
        for group in groups.iter() {
            let remaining = group.voters.iter().map(|voter| voter.id).filter(|id| *id != node);
            for id in remaining.clone() {
                partners.entry(id).or_default().extend(remaining.clone());
            }
        }
        let calls = partners
            .into_iter()
            .map(|(id, others)| async move { (id, self.unreached(id, others).await) });
        let answers: BTreeMap<_, _> = runtime::join_all(calls).await.into_iter().collect();
        for voter in groups.iter_mut().flat_map(|group| &mut group.voters) {
            match answers.get(&voter.id) {
                Some(Some(unreached)) => voter.unreached.clone_from(unreached),
                Some(None) => voter.is_down = true,
                None => {}
            }
        }
    }

    /// Those of the `others` that `node` can't call. `None`: it does not answer.
    async fn unreached(&self, node: NodeId, others: BTreeSet<NodeId>) -> Option<Vec<NodeId>> {
        // Every node is a member of group 0.
        let first = self.replicas.first().group();
        let nodes = others.iter().copied().collect();
        let canvass = Canvass { group: first.id.0, nodes, ..Canvass::default() };
        let reached = if node == first.node_id() {
            reach::reached(&self.client, first, &canvass).await
        } else {
            reach::ask(&self.client, first, node, canvass).await.ok()?.reached
        };
        Some(others.into_iter().filter(|other| !reached.contains(other)).collect())
    }

    /// Checks that every group has a majority without the data of `node`.
    ///
    /// # Errors
    /// The groups that have none.
    pub async fn can_lose(&self, node: NodeId) -> Result<(), String> {
        let rule = |Surveyed { id: group, voters, .. }: &Surveyed| {
            let is_ready = |voter: &&Voter| voter.id != node && voter.problem(&[]).is_none();
            let ready = voters.iter().filter(is_ready).count();
            let why = format!(
                "only {ready} of the {} voters of group {group} are up to date and answer",
                voters.len()
            );
            if ready > voters.len() / 2 { Vec::new() } else { vec![why] }
        };
        let checked =
            self.check_groups_of(node, &self.replicas.first().group().members(), rule).await;
        checked.map(drop).map_err(|reasons| Vec::from_iter(reasons).join(" and "))
    }

    /// Applies `rule` to the groups in which `node` votes or is about to, until it has no objection or the others have
    /// had time to catch up. Returns those groups.
    async fn check_groups_of(
        &self,
        node: NodeId,
        first: &Members,
        rule: impl Fn(&Surveyed) -> Vec<String>,
    ) -> Result<Vec<Surveyed>, BTreeSet<String>> {
        let facts = PeerFacts::new(self.client.clone(), self.builds.clone());
        let everyone = std::slice::from_ref(self.replicas.first().group());
        let mut began = None;
        let mut committed = BTreeMap::new();
        loop {
            // The members' last Hellos may be seconds old.
            let (survey, ()) = futures::join!(self.survey(|_| false), facts.ask(everyone));
            let map = self.replicas.placement().unwrap_or_default();
            let mut groups = Vec::new();
            let mut reasons = BTreeSet::new();
            for group in 0..self.replicas.group_count() {
                let placed = map.group(group);
                let arrives = placed
                    .and_then(|placed| placed.moving)
                    .is_some_and(|step| step.to == node && step.adds_voter());
                if !arrives
                    && placed.is_some_and(|placed| placed.voters().all(|voter| voter != node))
                {
                    continue;
                }
                let Some((_, report)) =
                    survey.groups.get(&group).filter(|(_, report)| !report.changing)
                else {
                    reasons
                        .insert(format!("group {group} has no leader, or is changing its members"));
                    continue;
                };
                let committed = *committed.entry(group).or_insert(report.commit_index);
                let voters = report.replicas.iter().filter(|replica| replica.voter);
                let mut voters: Vec<Voter> =
                    voters.map(|voter| self.voter(voter, committed, first, &survey)).collect();
                // A node with a full disk is no better than the others, and has to stop for a larger one.
                if survey.nodes.get(&node).is_none_or(|own| own.storage_full) {
                    voters.iter_mut().for_each(|voter| voter.is_full = false);
                }
                if arrives || voters.iter().any(|voter| voter.id == node) {
                    groups.push(Surveyed {
                        id: GroupId(group),
                        committed: LogIndex(committed),
                        voters,
                    });
                }
            }
            reasons.extend(groups.iter().flat_map(&rule));
            if reasons.is_empty() {
                return Ok(groups);
            } else if began.get_or_insert_with(runtime::now).elapsed() >= caught_up::WITHIN {
                return Err(reasons);
            }
            runtime::sleep(CHECK_EVERY).await;
        }
    }

    fn voter(
        &self,
        replica: &ReplicaReport,
        committed: u64,
        first: &Members,
        survey: &Survey,
    ) -> Voter {
        let id = replica.node_id;
        let report = survey.nodes.get(&id);
        Voter {
            id,
            is_down: report.is_none() || !replica.answers,
            is_stalled: self.builds.disks.of(id).health == Health::Stalled,
            is_drained: report.is_some_and(|report| report.drained)
                || first.nodes.get(&id).is_some_and(|member| member.drained),
            is_full: report.is_some_and(|report| report.storage_full),
            is_behind: replica.matched_index < committed,
            ..Voter::default()
        }
    }
}
