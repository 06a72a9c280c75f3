//! Moves leaderships into the zones that the cluster prefers (`quorate leaders prefer`).
//!
//! The preference is in the members list of group 0, so every node knows it. A leader hands over
//! automatically when a voter in a better zone could lead. After a failure any voter may lead,
//! although `dead_leaders` lets the preferred ones stand first.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_state_machine::types::{GroupId, LogIndex, Term};

use super::neighbours;
use crate::{
    api::context::Context,
    disk::health::Health,
    hand_over::{self, Cause},
    member::NodeId,
    membership::change::{Leading, Member, Members},
    peer::client::PeerClient,
    raft::group::{Group, Role},
    runtime::{self, Instant},
};

/// Time between checks. At each, a node hands over at most one group.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// How long the same voter must have been the better leader. By then all nodes have said Hello to each
/// other, so that the next leader finds no reason to hand back.
const CALM: Duration = neighbours::PAUSE.saturating_add(CHECK_EVERY);

/// A voter, as the leader of its group knows it.
#[derive(Clone, Debug)]
struct Voter {
    node: NodeId,
    /// Empty: not known.
    zone: String,
    /// It answers, and has nearly everything.
    is_there: bool,
    /// It is neither drained nor unfit, and its disk has space and has not stalled recently.
    may_lead: bool,
}

/// Which voter should lead a group instead of `leader`; `None`: it stays. `zones`: the best first.
fn successor(group: GroupId, leader: NodeId, zones: &[String], voters: &[Voter]) -> Option<NodeId> {
    // Without a spare voter, appends would stop if the hand-over failed.
    if voters.iter().any(|voter| !voter.is_there) {
        return None;
    }
    let rank = |voter: &&Voter| zones.iter().position(|zone| *zone == voter.zone);
    let own = voters.iter().find(|voter| voter.node == leader)?;
    let own = rank(&own).unwrap_or(zones.len());
    let able = voters.iter().filter(|voter| voter.may_lead);
    let best = able.clone().filter_map(|voter| rank(&voter)).min().filter(|best| *best < own)?;
    let best: Vec<&Voter> = able.filter(|voter| rank(voter) == Some(best)).collect();
    // The groups are spread over the nodes of a zone.
    Some(best[group.0 as usize % best.len()].node)
}

/// A voter that would be the better leader.
struct Better {
    term: Term,
    node: NodeId,
    since: Instant,
}

/// Watches the groups that this node leads, until it stops.
pub(super) async fn run(context: Arc<Context>, client: Arc<PeerClient>) {
    let mut found: BTreeMap<GroupId, Better> = BTreeMap::new();
    // The commit indexes at the previous check.
    let mut before = BTreeMap::new();
    while !context.stop.is_cancelled() {
        runtime::next_beat(CHECK_EVERY).await;
        let zones = context.replicas.first().group().members().leaders_in;
        if zones.is_empty() || context.drained.until_ms().is_some() {
            found.clear();
            continue;
        }
        for group in &context.replicas.local_groups() {
            let now = group.standing().commit_index;
            let committed = before.insert(group.id, now).unwrap_or(now);
            let Some((term, node)) = better(&context, group, &zones, committed) else {
                found.remove(&group.id);
                continue;
            };
            let known = found.get(&group.id).filter(|one| (one.term, one.node) == (term, node));
            let Some(known) = known else {
                found.insert(group.id, Better { term, node, since: runtime::now() });
                continue;
            };
            if known.since.elapsed() < CALM {
                continue;
            }
            found.remove(&group.id);
            let successor = match hand_over::find(&client, group, Cause::Planned, Some(node)).await
            {
                Ok(successor) if successor.is_preferred() => successor,
                Ok(_) => continue,
                Err(why) => {
                    tracing::warn!(group = group.id.0, "the preferred zone can't lead: {why}");
                    continue;
                }
            };
            tracing::info!(
                group = group.id.0,
                "node {node} takes over: leaders are preferred in {}",
                zones.join(", ")
            );
            if let Err(why) = successor.take_over(&client, group).await {
                tracing::warn!(group = group.id.0, "the hand-over has failed: {why}");
            }
            break;
        }
    }
}

/// Where this node leads: its term, and who should lead instead.
fn better(
    context: &Context,
    group: &Group,
    zones: &[String],
    committed: LogIndex,
) -> Option<(Term, NodeId)> {
    let (vitals, members) = (group.vitals(), group.members());
    if vitals.role != Role::Leader || members.changing {
        return None;
    }
    let me = context.node_id;
    let leading = Leading { me, committed, max_silence: group.leader_lease() * 2 };
    let node = successor(group.id, me, zones, &voters(context, group.id, &members, leading))?;
    Some((vitals.term, node))
}

fn voters(context: &Context, group: GroupId, members: &Members, leading: Leading) -> Vec<Voter> {
    let builds = &context.disk.builds;
    let voters = members.nodes.iter().filter(|(_, member)| member.voter);
    let ids: Vec<NodeId> = voters.clone().map(|(node, _)| *node).collect();
    let reports = builds.fitness.reports(leading.me);
    let voter = |(node, member): (&NodeId, &Member)| Voter {
        node: *node,
        zone: context.zone_of(*node),
        is_there: *node == leading.me
            || (member.lacks(leading).is_none()
                && builds.disks.of(*node).health != Health::Stalled),
        may_lead: builds.of(*node).is_some_and(|build| !build.drained)
            && !builds.is_full(*node)
            && reports.verdict(*node, group, &ids).is_none()
            && builds.disks.of(*node).health.accepts_hand_over(),
    };
    voters.map(voter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voters 1, 2, ... in these zones.
    fn voters(zones: &[&str]) -> Vec<Voter> {
        let voter = |(node, zone): (NodeId, &&str)| Voter {
            node,
            zone: (*zone).to_owned(),
            is_there: true,
            may_lead: true,
        };
        (1..).zip(zones).map(voter).collect()
    }

    fn next(leader: NodeId, zones: &[&str], voters: &[Voter]) -> Option<NodeId> {
        let zones: Vec<String> = zones.iter().map(|zone| (*zone).to_owned()).collect();
        successor(GroupId(0), leader, &zones, voters)
    }

    #[test]
    fn the_best_zone_with_a_voter_leads() {
        let three = voters(&["us-1", "eu-2", "eu-1"]);
        let table: [(NodeId, &[&str], Option<NodeId>); 8] = [
            (1, &[], None),
            (1, &["eu-1", "eu-2"], Some(3)),
            (2, &["eu-1", "eu-2"], Some(3)),
            (3, &["eu-1", "eu-2"], None),
            (1, &["ap-1", "eu-2"], Some(2)),
            (1, &["ap-1"], None),
            (2, &["ap-1", "eu-2"], None),
            // A leader that was removed has another way out.
            (9, &["eu-1"], None),
        ];
        for (leader, zones, expected) in table {
            assert_eq!(next(leader, zones, &three), expected, "{leader} {zones:?}");
        }
        let unnamed = voters(&["", "", "eu-1"]);
        assert_eq!(next(1, &["eu-1"], &unnamed), Some(3));
        assert_eq!(next(1, &["eu-2"], &unnamed), None);
    }

    #[test]
    fn nobody_takes_over_while_a_voter_is_missing_or_behind() {
        for missing in 0..3 {
            let mut three = voters(&["us-1", "us-1", "eu-1"]);
            three[missing].is_there = false;
            assert_eq!(next(1, &["eu-1"], &three), None, "{missing}");
        }
    }

    #[test]
    fn a_node_that_should_not_lead_is_passed_over() {
        let mut three = voters(&["us-1", "eu-2", "eu-1"]);
        three[2].may_lead = false;
        assert_eq!(next(1, &["eu-1", "eu-2"], &three), Some(2));
        assert_eq!(next(1, &["eu-1"], &three), None);
        // Nothing is required of the current leader: some node has to lead.
        assert_eq!(next(3, &["eu-1", "eu-2"], &three), None);
    }

    /// The new leader has no reason to hand back, whichever other voters are up.
    #[test]
    fn a_leadership_moves_once() {
        let all = ["eu-1", "eu-2", "us-1"];
        for code in 0..81 {
            let zones = [0, 1, 2, 3].map(|n| all[code / 3_usize.pow(n) % 3]);
            let four = voters(&zones);
            for (leader, group) in (1..=4).flat_map(|leader| (0..4).map(move |g| (leader, g))) {
                let preferred = ["eu-1".to_owned(), "eu-2".to_owned()];
                let move_from = |leader| successor(GroupId(group), leader, &preferred, &four);
                if let Some(next) = move_from(leader) {
                    assert_eq!(move_from(next), None, "{zones:?}, from {leader} to {next}");
                }
            }
        }
    }

    #[test]
    fn groups_are_spread_over_the_nodes_of_a_zone() {
        let (five, zones) = (voters(&["us-1", "eu-1", "eu-1"]), ["eu-1".to_owned()]);
        let next = |group| successor(GroupId(group), 1, &zones, &five);
        assert_eq!([0, 1, 2].map(next), [Some(2), Some(3), Some(2)]);
    }
}
