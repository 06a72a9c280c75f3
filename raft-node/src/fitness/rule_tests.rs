use PathState::{Broken, Unspecified, Works};

use self::Change::*;
use super::*;

/// Stands for every node.
const ALL: NodeId = 0;

const GROUP: GroupId = GroupId(3);

/// How a cluster differs from a healthy one. A path leads from the first node to the second.
#[derive(Clone, Copy, Debug)]
enum Change {
    Down(NodeId),
    Stalled(NodeId),
    NoCommits(NodeId),
    Expired(NodeId),
    Calls(NodeId, NodeId, PathState),
    Large(NodeId, NodeId, PathState),
    Clients(NodeId, NodeId, PathState),
}

fn is(named: NodeId, node: NodeId) -> bool {
    named == ALL || named == node
}

fn paths(from: NodeId, to: NodeId, changes: &[Change]) -> PeerPaths {
    let works = Works.into();
    let mut paths =
        PeerPaths { node_id: to, calls: works, large_messages: works, client_port: works };
    for change in changes {
        match *change {
            Down(node) if node == to => return PeerPaths { node_id: to, ..PeerPaths::default() },
            Calls(a, b, state) if is(a, from) && is(b, to) => paths.set_calls(state),
            Large(a, b, state) if is(a, from) && is(b, to) => paths.set_large_messages(state),
            Clients(a, b, state) if is(a, from) && is(b, to) => paths.set_client_port(state),
            _ => {}
        }
    }
    paths
}

fn reports(voters: &[NodeId], changes: &[Change]) -> Reports {
    let report = |from: NodeId| {
        let mut report = ServiceReport::default();
        for change in changes {
            match *change {
                Down(node) if node == from => return None,
                Stalled(node) if is(node, from) => report.disk_stalled = true,
                NoCommits(node) if is(node, from) => report.stalled_lately = group_set::of([GROUP]),
                Expired(node) if is(node, from) => report.certificate_expired = true,
                _ => {}
            }
        }
        let others = voters.iter().filter(|to| **to != from);
        report.paths = others.map(|to| paths(from, *to, changes)).collect();
        Some((from, report))
    };
    Reports(voters.iter().copied().filter_map(report).collect())
}

#[test]
fn a_node_with_a_fault_gives_way_to_the_voters_without_it() {
    let table: [(u64, &[Change], Fault, &[NodeId]); 15] = [
        (3, &[Stalled(1)], Fault::Disk, &[2, 3]),
        (3, &[Stalled(1), Expired(2), Expired(3)], Fault::Disk, &[2, 3]),
        (3, &[Calls(1, ALL, Broken)], Fault::OutgoingCalls, &[2, 3]),
        (3, &[Large(1, ALL, Broken), Large(ALL, 1, Broken)], Fault::LargeMessages, &[2, 3]),
        (5, &[Large(1, ALL, Broken), Down(5)], Fault::LargeMessages, &[2, 3, 4]),
        (3, &[NoCommits(1)], Fault::Commits, &[2, 3]),
        (5, &[NoCommits(1), NoCommits(2)], Fault::Commits, &[3, 4, 5]),
        (3, &[Expired(1)], Fault::Certificate, &[2, 3]),
        (3, &[Expired(1), Expired(2)], Fault::Certificate, &[3]),
        (3, &[Expired(1), Down(3)], Fault::Certificate, &[2]),
        (3, &[Clients(ALL, 1, Broken)], Fault::ClientPort, &[2, 3]),
        (3, &[Clients(ALL, 1, Broken), Down(2)], Fault::ClientPort, &[3]),
        (3, &[Clients(ALL, 1, Broken), Stalled(2)], Fault::ClientPort, &[3]),
        (3, &[Calls(ALL, 1, Broken)], Fault::PeerPort, &[2, 3]),
        (3, &[Calls(ALL, 1, Broken), Clients(ALL, ALL, Broken)], Fault::PeerPort, &[2, 3]),
    ];
    for (nodes, changes, fault, better) in table {
        let voters = Vec::from_iter(1..=nodes);
        let reports = reports(&voters, changes);
        let expected = Unfit { fault, better: better.to_vec() };
        assert_eq!(reports.verdict(1, GROUP, &voters), Some(expected), "{changes:?}");
        assert!(!reports.are_faultless(), "{changes:?}");
        for successor in better {
            assert_eq!(
                reports.verdict(*successor, GROUP, &voters),
                None,
                "{successor}: {changes:?}"
            );
        }
    }
}

#[test]
fn a_leader_stays_unless_another_would_do_better() {
    let table: [(&str, &[Change]); 18] = [
        ("healthy", &[]),
        ("overload", &[Clients(ALL, 1, Unspecified), Calls(ALL, 1, Unspecified)]),
        ("a slow line", &[Large(1, ALL, Unspecified)]),
        ("one witness with a bad network", &[Clients(2, ALL, Broken), Calls(2, ALL, Broken)]),
        ("one follower with a wrong MTU", &[Large(2, ALL, Broken), Large(ALL, 2, Broken)]),
        ("the previous leader has failed too", &[NoCommits(1), NoCommits(2)]),
        ("no commits with a wrong MTU everywhere", &[NoCommits(1), Large(ALL, ALL, Broken)]),
        ("no commits and no other majority", &[NoCommits(1), Down(3)]),
        ("all disks hang", &[Stalled(ALL)]),
        ("all certificates have expired", &[Expired(ALL)]),
        ("the only valid certificate is down", &[Expired(1), Expired(2), Down(3)]),
        ("a wrong MTU everywhere", &[Large(ALL, ALL, Broken)]),
        (
            "others' links are not checked yet",
            &[Large(ALL, ALL, Unspecified), Large(1, ALL, Broken)],
        ),
        ("no node reaches an address for clients", &[Clients(ALL, ALL, Broken)]),
        ("that is just beginning", &[Clients(ALL, ALL, Unspecified), Clients(ALL, 1, Broken)]),
        ("no majority without the leader", &[Large(1, ALL, Broken), Down(3)]),
        ("the others are worse", &[Clients(ALL, 1, Broken), Stalled(2), Expired(3)]),
        ("the others are down", &[Down(2), Down(3)]),
    ];
    let voters = [1, 2, 3];
    for (name, changes) in table {
        assert_eq!(reports(&voters, changes).verdict(1, GROUP, &voters), None, "{name}");
    }
}

#[test]
fn no_three_faults_make_a_leadership_go_round() {
    let voters = [1, 2, 3];
    let mut faults = Vec::new();
    for a in 0..=3 {
        faults.extend([Down(a), Stalled(a), NoCommits(a), Expired(a)]);
        for b in (0..=3).filter(|b| *b != a || a == ALL) {
            faults.extend([Calls(a, b, Broken), Large(a, b, Broken), Clients(a, b, Broken)]);
        }
    }
    for first in 0..faults.len() {
        for (second, third) in (0..=first).flat_map(|b| (0..=b).map(move |c| (b, c))) {
            let changes = [faults[first], faults[second], faults[third]];
            let reports = reports(&voters, &changes);
            let mut leaders = voters.to_vec();
            for _ in voters {
                let verdicts =
                    leaders.iter().filter_map(|node| reports.verdict(*node, GROUP, &voters));
                leaders = verdicts.flat_map(|unfit| unfit.better).collect();
            }
            assert!(leaders.is_empty(), "{changes:?}");
        }
    }
}

#[test]
fn a_stall_in_one_group_moves_no_other() {
    let voters = [1, 2, 3];
    assert_eq!(reports(&voters, &[NoCommits(1)]).verdict(1, GroupId(0), &voters), None);
}
