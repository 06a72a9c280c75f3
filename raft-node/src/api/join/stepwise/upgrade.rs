//! Gives a goal to each node that was joining by name when the cluster reached format level 15.

use std::collections::BTreeSet;

use crate::{
    join::newcomer::is_arriving,
    member::{Goal, NodeId},
    membership::change::Members,
    raft::group::{Group, Role},
};

/// What this process has seen of the joins. All methods take the members of the local groups, in order.
#[derive(Default)]
pub(super) struct Upgrade {
    /// The nodes that were arriving at the lower level, and still are.
    unfinished: BTreeSet<NodeId>,
    /// The nodes that get no goal here: those that are leaving, and those that have had one, because
    /// local lists can be outdated.
    excluded: BTreeSet<NodeId>,
}

fn arriving(groups: &[Members]) -> BTreeSet<NodeId> {
    let members = groups[0].nodes.iter();
    let named = members.filter_map(|(id, member)| Some((*id, member.joined.as_ref()?)));
    named.filter(|(id, joined)| is_arriving(groups, *id, joined)).map(|(id, _)| id).collect()
}

impl Upgrade {
    /// To be called below the level.
    pub(super) fn note(&mut self, groups: &[Members]) {
        self.unfinished = arriving(groups);
    }

    /// Notes nodes whose removal has begun. In the members lists, they look like arriving ones.
    pub(super) fn exclude(&mut self, leaving: impl IntoIterator<Item = NodeId>) {
        self.excluded.extend(leaving);
    }

    /// A node that merely lacks a group may be leaving, by the command of an older release. A removal
    /// never makes it a learner.
    fn lacking_goals(&mut self, groups: &[Members]) -> BTreeSet<NodeId> {
        let first = &groups[0];
        self.excluded.retain(|node| first.nodes.contains_key(node));
        self.excluded.extend(first.nodes.keys().filter(|node| first.goal(**node).is_some()));
        let mut nodes = &arriving(groups) - &self.excluded;
        self.unfinished.retain(|node| nodes.contains(node));
        nodes.retain(|node| {
            let mut replicas = groups.iter().filter_map(|group| group.nodes.get(node));
            self.unfinished.contains(node) || replicas.any(|member| !member.voter)
        });
        nodes
    }

    /// To be called from the level on.
    pub(super) async fn record_goals(&mut self, first: &Group, groups: &[Members]) {
        let nodes = self.lacking_goals(groups);
        if nodes.is_empty() || first.role() != Role::Leader || groups[0].changing {
            return;
        }
        let mut amended = groups[0].clone();
        for node in &nodes {
            amended.set_goal(*node, Some(Goal::Vote));
        }
        match first.amend(amended).await {
            Ok(_) => self.excluded.extend(nodes),
            Err(why) => {
                tracing::debug!(?nodes, "their goals are recorded at the next check: {why}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{member::Joined, membership::change::Member};

    /// Node 2 is in group 0, and not in group 1.
    fn groups(voter: bool, goal: Option<Goal>) -> [Members; 2] {
        let joined = Joined { name: "b".to_owned(), nonce: uuid::Uuid::nil(), replaces: [].into() };
        let member = Member { joined: Some(joined), voter, goal, ..Member::default() };
        [Members { nodes: [(2, member)].into(), ..Members::default() }, Members::default()]
    }

    #[test]
    fn a_removal_that_began_below_the_level_is_not_undone() {
        let mut upgrade = Upgrade::default();
        upgrade.note(&groups(true, None));
        upgrade.exclude([2]);
        assert!(upgrade.lacking_goals(&groups(true, None)).is_empty());
    }

    #[test]
    fn a_join_gets_one_goal_and_a_removal_none() {
        let mut upgrade = Upgrade::default();
        assert!(upgrade.lacking_goals(&groups(true, None)).is_empty(), "it may be leaving");
        assert_eq!(upgrade.lacking_goals(&groups(false, None)), [2].into());
        upgrade.note(&groups(true, None));
        assert_eq!(upgrade.lacking_goals(&groups(true, None)), [2].into());
        assert!(upgrade.lacking_goals(&groups(false, Some(Goal::Withdrawn))).is_empty());
        assert!(upgrade.lacking_goals(&groups(false, None)).is_empty());
    }
}
