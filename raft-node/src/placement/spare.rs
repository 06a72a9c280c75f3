//! Whether the groups can do without a node or a zone (G15), by
//! the definitions in `membership::caught_up`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_proto::{raft::v1::ReplicaReport, zones::CriticalZones};

use super::{Placement, Survey};
use crate::{
    member::NodeId,
    membership::{caught_up, change::Members},
    raft::group::Role,
    runtime,
};

const CHECK_EVERY: Duration = Duration::from_millis(100);

/// A group's voters, each with the reason why it does not count.
type Voters = BTreeMap<NodeId, Option<&'static str>>;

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
        let rule = |_, voters: &Voters| {
            let ids: Vec<NodeId> = voters.keys().copied().collect();
            caught_up::safe_to_stop(node, &ids, |voter| voters[&voter].map(str::to_owned))
        };
        self.check_groups_of(node, first, rule).await
    }

    /// Checks that every group has a majority without the data of `node`.
    ///
    /// # Errors
    /// The groups that have none.
    pub async fn can_lose(&self, node: NodeId) -> Result<(), String> {
        let rule = |group, voters: &Voters| {
            let ready =
                voters.iter().filter(|(id, problem)| **id != node && problem.is_none()).count();
            let why = format!(
                "only {ready} of the {} voters of group {group} are up to date and answer",
                voters.len()
            );
            if ready > voters.len() / 2 { Ok(()) } else { Err([why].into()) }
        };
        let checked =
            self.check_groups_of(node, &self.replicas.first().group().members(), rule).await;
        checked.map_err(|reasons| Vec::from_iter(reasons).join(" and "))
    }

    /// Applies `rule` to the groups in which `node` votes or is about to, until it holds or the others have had time to
    /// catch up.
    async fn check_groups_of(
        &self,
        node: NodeId,
        first: &Members,
        rule: impl Fn(u32, &Voters) -> Result<(), BTreeSet<String>>,
    ) -> Result<(), BTreeSet<String>> {
        let (mut began, mut committed) = (None, BTreeMap::new());
        loop {
            let (survey, map) =
                (self.survey(|_| false).await, self.replicas.placement().unwrap_or_default());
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
                let voters: Voters = voters
                    .map(|voter| (voter.node_id, problem(voter, committed, (node, first), &survey)))
                    .collect();
                if arrives || voters.contains_key(&node) {
                    reasons.extend(rule(group, &voters).err().into_iter().flatten());
                }
            }
            if reasons.is_empty() {
                return Ok(());
            } else if began.get_or_insert_with(runtime::now).elapsed() >= caught_up::WITHIN {
                return Err(reasons);
            }
            runtime::sleep(CHECK_EVERY).await;
        }
    }
}

/// Why a voter can't stand in for `node`.
fn problem(
    voter: &ReplicaReport,
    committed: u64,
    (node, first): (NodeId, &Members),
    survey: &Survey,
) -> Option<&'static str> {
    let Some(report) = survey.nodes.get(&voter.node_id).filter(|_| voter.answers) else {
        return Some("does not answer");
    };
    if report.drained || first.nodes.get(&voter.node_id).is_some_and(|member| member.drained) {
        Some("is drained")
    } else if report.storage_full && !survey.nodes.get(&node).is_none_or(|own| own.storage_full) {
        Some("has a full disk")
    } else {
        (voter.matched_index < committed).then_some("has not caught up")
    }
}
