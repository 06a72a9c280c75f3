//! The alarms that need the placement map: zones that are down, and groups that lack voters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_proto::admin::v1::PlacementMap;
use quorate_state_machine::types::GroupId;

use super::{
    alarm::AlarmKind,
    rules::{About, GroupFacts},
};
use crate::member::NodeId;

/// What a node knows from its replica of group 0.
#[derive(Clone, Debug)]
pub struct PlacementFacts {
    pub me: NodeId,
    pub map: Arc<PlacementMap>,
    /// The map may also name nodes that were removed, or that have yet to be added.
    pub members: BTreeSet<NodeId>,
}

impl PlacementFacts {
    /// Whether this node's replica is being moved away. Its leader stops calling it without notice.
    pub(super) fn is_leaving(&self, group: GroupId) -> bool {
        self.map.group(group.0).is_some_and(|placed| {
            placed.is_leaving(self.me) || placed.generation_on(self.me).is_none()
        })
    }

    /// Whether `node` was replaced. Its groups list it until its replicas are rebuilt, but it won't be back.
    pub(super) fn is_removed(&self, node: NodeId) -> bool {
        !self.members.contains(&node)
    }

    /// Whether `node` is still receiving its copy of the group.
    pub(super) fn is_arriving(&self, group: &GroupFacts, node: NodeId) -> bool {
        let placed = self.map.group(group.group.0);
        !group.voters.contains(&node)
            && placed.is_some_and(|placed| placed.replica_on(node).is_none())
    }

    pub(super) fn alarms(&self, local: &[GroupFacts], silent: &[NodeId]) -> Vec<(About, String)> {
        let is_up = |node: NodeId| self.members.contains(&node) && !silent.contains(&node);
        let (wanted, mut found) = (self.map.replicas as usize, Vec::new());
        for GroupFacts { group, voters, .. } in local.iter().filter(|group| group.leads) {
            let live = voters.iter().filter(|node| is_up(**node)).count();
            if live < wanted {
                let text = format!("Group {group} has only {live} of {wanted} voters up.");
                found.push(((AlarmKind::VotersMissing, None, Some(*group)), text));
            }
        }
        // No replica is left to report that such a group has no leader.
        for placed in &self.map.groups {
            if !placed.voters().any(|node| is_up(node) && !placed.is_leaving(node)) {
                let group = GroupId(placed.group);
                let text = format!("The voters of group {group} are down, so its appends fail.");
                found.push(((AlarmKind::NoLeader, None, Some(group)), text));
            }
        }
        let mut zones: BTreeMap<&str, bool> = BTreeMap::new();
        for node in self.map.nodes.iter().filter(|node| self.members.contains(&node.node_id)) {
            *zones.entry(&node.zone).or_default() |= is_up(node.node_id);
        }
        zones.retain(|zone, is_up| !*is_up && !zone.is_empty());
        if !zones.is_empty() {
            let text = format!(
                "No node in zone {} answers.",
                Vec::from_iter(zones.into_keys()).join(" or ")
            );
            found.push(((AlarmKind::ZoneDown, None, None), text));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::{Move, PlacedGroup, PlacedNode, PlacedReplica};

    use super::{super::rules::Facts, *};

    /// The alarms on node 1, apart from `node_down`. Group 1 is on nodes 1 to 3, and group 2 on nodes 4 to 6.
    fn alarms(
        local: GroupFacts,
        moving: Option<(NodeId, NodeId)>,
        silent: &[NodeId],
    ) -> Vec<String> {
        let replica = |node_id| PlacedReplica { node_id, generation: 0, voter: true };
        let group = |group, nodes: [NodeId; 3], moving| PlacedGroup {
            group,
            replicas: nodes.map(replica).to_vec(),
            moving,
        };
        let node = |node_id| PlacedNode {
            node_id,
            zone: format!("z{}", node_id % 3),
            ..PlacedNode::default()
        };
        let moving = moving.map(|(from, to)| Move { from, to, ..Move::default() });
        let map = PlacementMap {
            replicas: 3,
            nodes: (1..=6).map(node).collect(),
            groups: vec![group(1, [1, 2, 3], moving), group(2, [4, 5, 6], None)],
            ..PlacementMap::default()
        };
        let placement =
            Some(PlacementFacts { me: 1, map: Arc::new(map), members: (1..=6).collect() });
        let facts =
            Facts { groups: vec![local], placement, silent: silent.to_vec(), ..Facts::default() };
        let found =
            facts.evaluate().into_iter().filter(|((kind, ..), _)| *kind != AlarmKind::NodeDown);
        found.map(|(_, text)| text).collect()
    }

    fn led() -> GroupFacts {
        GroupFacts {
            group: GroupId(1),
            leaderless: false,
            behind: Vec::new(),
            leads: true,
            voters: vec![1, 2, 3],
        }
    }

    #[test]
    fn lost_voters_groups_and_zones_raise_alarms() {
        let lacking = "Group 1 has only 2 of 3 voters up.";
        assert_eq!(alarms(led(), None, &[5]), [""; 0]);
        assert_eq!(alarms(led(), None, &[2]), [lacking]);
        assert_eq!(alarms(GroupFacts { voters: vec![1, 2], ..led() }, None, &[]), [lacking]);
        assert_eq!(alarms(led(), None, &[2, 5]), [lacking, "No node in zone z2 answers."]);
        assert_eq!(
            alarms(led(), None, &[4, 5, 6]),
            ["The voters of group 2 are down, so its appends fail."]
        );
    }

    #[test]
    fn a_replaced_node_is_a_missing_voter_and_need_not_be_started() {
        let map = Arc::new(PlacementMap { replicas: 3, ..PlacementMap::default() });
        let placement = Some(PlacementFacts { me: 1, map, members: [1, 3, 4].into() });
        let facts =
            Facts { groups: vec![led()], placement, silent: vec![2, 4], ..Facts::default() };
        let texts: Vec<_> = facts.evaluate().into_iter().map(|(_, text)| text).collect();
        assert_eq!(texts, ["Node 4 does not answer.", "Group 1 has only 2 of 3 voters up."]);
    }

    #[test]
    fn a_move_raises_no_alarm() {
        let copying = GroupFacts { behind: vec![(3, 7), (5, 900)], ..led() };
        assert_eq!(alarms(copying, Some((2, 5)), &[]), ["Node 3 lacks 7 entries of group 1."]);
        let abandoned = GroupFacts { leaderless: true, leads: false, ..led() };
        assert_eq!(alarms(abandoned.clone(), Some((1, 4)), &[]), [""; 0]);
        assert_eq!(alarms(abandoned, Some((2, 5)), &[]).len(), 1);
    }
}
