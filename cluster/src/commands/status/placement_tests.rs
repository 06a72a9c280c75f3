//! The status of 12 nodes with 64 placed groups.

use quorate_client::{
    GroupStatus,
    placement::{Move, MoveReason, PlacedGroup, PlacedReplica, PlacementMap},
};
use quorate_proto::v1::Role;

use super::{NodeAnswer, groups, problems, table, tests::up};

/// Group 1 is on nodes 1 to 3, and node 1 leads it. All others avoid these nodes.
fn voters(group: u32) -> Vec<u64> {
    let first = if group == 1 { 1 } else { u64::from(4 + group % 3 * 3) };
    (first..first + 3).collect()
}

/// `edit` changes what the replicas of group 1 report.
fn cluster(moving: Option<(u64, u64)>, edit: impl Fn(&mut GroupStatus)) -> Vec<NodeAnswer> {
    let replica = |node_id| PlacedReplica { node_id, generation: 0, voter: true };
    let placed = |group| PlacedGroup {
        group,
        replicas: voters(group).into_iter().map(replica).collect(),
        moving: None,
    };
    let mut map = PlacementMap {
        replicas: 3,
        groups: (1..=64).map(placed).collect(),
        ..PlacementMap::default()
    };
    map.groups[0].moving = moving.map(|(from, to)| Move {
        from,
        to,
        reason: MoveReason::Balance.into(),
        ..Move::default()
    });
    let node = |id| {
        let mut answer = up(id, &[(Role::Follower, 9, 9); 65]);
        let status = answer.status.as_mut().unwrap();
        status.placement = Some(map.clone());
        status.groups.retain(|report| report.group == 0 || voters(report.group).contains(&id));
        for report in &mut status.groups {
            report.voters = voters(report.group);
            if report.voters[0] == id {
                report.set_role(Role::Leader);
            }
            match report.group {
                0 => report.learners = (1..=3).chain(7..=12).collect(),
                1 => edit(report),
                _ => {}
            }
        }
        answer
    };
    (1..=12).map(node).collect()
}

#[test]
fn every_step_of_a_move_is_healthy() {
    let steps: [(&[u64], &[u64]); 4] =
        [(&[1, 2, 3], &[]), (&[1, 2, 3], &[4]), (&[1, 2, 3, 4], &[]), (&[1, 2, 4], &[])];
    for (voters, learners) in steps {
        let answers = cluster(Some((3, 4)), |report| {
            (report.voters, report.learners) = (voters.to_vec(), learners.to_vec())
        });
        assert_eq!(problems(&answers), [""; 0], "{voters:?} {learners:?}");
    }
}

#[test]
fn a_group_that_lacks_replicas_is_a_problem() {
    let lacking = ["group 1 has only 2 of 3 voters up"];
    assert_eq!(problems(&cluster(None, |report| report.voters = vec![1, 2])), lacking);
    let mut answers = cluster(None, |_| {});
    assert_eq!(
        problems(&answers[2..]),
        ["group 1 has no majority (voters down: 1, 2), so the logs there are unavailable"]
    );
    assert_eq!(
        problems(&answers[3..]),
        [
            "group 1 has no replica that answered (voters down: 1, 2, 3), so the logs there are unavailable"
        ]
    );
    answers[2].status.as_mut().unwrap().groups.pop();
    assert_eq!(problems(&answers), lacking);
}

#[test]
fn the_text_fits_a_screen_and_details_only_what_is_wrong() {
    let mut answers = cluster(Some((3, 4)), |_| {});
    let late = &mut answers[1].status.as_mut().unwrap().groups[1];
    (late.applied_index, late.age_ms) = (2, Some(5000));
    let text = groups::text(&answers) + &table::text(&answers, false, false);
    assert!(text.lines().count() < 40 && text.lines().all(|line| line.len() <= 80), "{text}");
    for part in
        ["   3  r-........ ", "   4  L+.L..L..L ", "group 1 moves from node 3 to node 4 (balance)"]
    {
        assert!(text.contains(part), "{text}");
    }
    assert_eq!(text.matches("follower").count(), 1, "{text}");
    assert_eq!(table::text(&answers, true, false).matches("leader").count(), 65);
}
