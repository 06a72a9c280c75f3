use super::*;
use crate::{member::Joined, membership::change::Member};

/// One text for each group, with a letter for each node from 1 on: `V` is a voter, `l` a learner,
/// `c` a learner that copies, `d` a learner that is down, and `-` no member. A `*` at the end marks
/// a change that is half done, and an empty text a group without a leader.
fn survey(groups: &[&str]) -> Survey {
    let mut survey = Survey::default();
    for (group, text) in (0..).zip(groups).filter(|(_, text)| !text.is_empty()) {
        let members = (1..).zip(text.chars()).filter(|(_, letter)| letter.is_alphabetic());
        let replicas = members.map(|(node_id, letter)| ReplicaReport {
            node_id,
            voter: letter == 'V',
            matched_index: if letter == 'c' { 0 } else { 9 },
            answers: letter != 'd',
            ..ReplicaReport::default()
        });
        let report = GroupReport {
            group,
            members_index: 9,
            changing: text.ends_with('*'),
            replicas: replicas.collect(),
            latest_child: if group == 0 { groups.len() as u32 - 1 } else { 0 },
            ..GroupReport::default()
        };
        survey.groups.insert(group, (1, report));
    }
    survey
}

fn goals(goals: &[(NodeId, Goal)]) -> Members {
    let member = |goal| Member { goal: Some(goal), ..Member::default() };
    let nodes = goals.iter().map(|(node, goal)| (*node, member(*goal)));
    Members { nodes: nodes.collect(), ..Members::default() }
}

/// The plan in words. The planning node has not heard of any split.
fn planned(first: &Members, groups: &[&str]) -> String {
    let plan = round(first, 1, &survey(groups));
    let mut parts = Vec::new();
    for Candidate { step, .. } in plan.candidates.values().flatten() {
        let mut words = vec![format!("group {}", step.group)];
        words.extend((step.add != 0).then(|| format!("adds {}", step.add)));
        words.extend((step.promote != 0).then(|| format!("promotes {}", step.promote)));
        words.extend(step.remove.iter().map(|node| format!("removes {node}")));
        parts.push(words.join(" "));
    }
    for (node, obstacle) in &plan.obstacles.0 {
        parts.push(format!("{node} {}", if obstacle.is_blocking { "is blocked" } else { "waits" }));
    }
    parts.extend(plan.ended.iter().map(|node| format!("{node} ends")));
    parts.join(", ")
}

#[test]
fn a_new_node_is_added_when_it_runs_and_promoted_when_it_has_the_data() {
    for (goal, groups, expected) in [
        (Goal::Vote, ["Vd", "V-"], "2 waits"),
        (Goal::Vote, ["Vc", "V-"], "group 1 adds 2, 2 waits"),
        (Goal::Vote, ["Vl", "Vc"], "group 0 promotes 2, 2 waits"),
        (Goal::Vote, ["VV", "VV*"], "group 1"),
        (Goal::Vote, ["VV", ""], "2 is blocked"),
        (Goal::Vote, ["VV", "VV"], "2 ends"),
        (Goal::Read, ["Vl", "Vc"], "2 waits"),
        (Goal::Read, ["Vl", "Vl"], "2 ends"),
        (Goal::Withdrawn, ["Vl", "V-"], ""),
    ] {
        assert_eq!(planned(&goals(&[(2, goal)]), &groups), expected, "{goal:?} {groups:?}");
    }
}

#[test]
fn a_node_leaves_a_group_only_after_its_children() {
    let first = goals(&[(2, Goal::Leave), (3, Goal::Leave)]);
    for (groups, expected) in [
        (["VVV", "VVV"], "group 1 removes 2 removes 3"),
        (["VVV", ""], "2 is blocked, 3 is blocked"),
        (["VVV", "V--*"], "group 1"),
        (["VVV", "V--"], "group 0 removes 2 removes 3"),
    ] {
        assert_eq!(planned(&first, &groups), expected, "{groups:?}");
    }
}

#[test]
fn a_node_is_replaced_only_by_one_that_has_the_data() {
    let first = goals(&[(2, Goal::YieldTo(3)), (3, Goal::Vote)]);
    for (groups, expected) in [
        (["VVl", "VVc"], "3 waits"),
        (["VVl", "VVl"], "group 1 promotes 3 removes 2"),
        (["VVV", "V-V"], "group 0 promotes 3 removes 2"),
        (["-Vl", "-Vl"], "group 1 promotes 3"),
    ] {
        assert_eq!(planned(&first, &groups), expected, "{groups:?}");
    }
    let abandoned = goals(&[(2, Goal::YieldTo(3)), (3, Goal::Leave)]);
    assert_eq!(planned(&abandoned, &["VVd"]), "group 0 removes 3, 2 ends");
}

#[test]
fn a_rebuilt_node_enters_a_group_after_its_old_id_has_left() {
    let mut first = goals(&[(3, Goal::Vote)]);
    let joined = Joined { name: "b".to_owned(), nonce: uuid::Uuid::nil(), replaces: [2].into() };
    first.nodes.get_mut(&3).unwrap().joined = Some(joined);
    assert_eq!(planned(&first, &["V-d", "VV-"]), "group 1 removes 2, 3 waits");
    assert_eq!(planned(&first, &["V-V", "V--"]), "group 1 adds 3");
}

#[test]
fn a_goal_holds_up_no_other_and_members_without_one_stay_as_they_are() {
    let first = goals(&[(2, Goal::Leave), (4, Goal::Vote)]);
    assert_eq!(planned(&first, &["VVld", "VV--V"]), "group 1 removes 2, 4 waits");
}
