//! A node lacks a group for a while, under load.

use std::ops::Range;

use quorate_jepsen_core::{
    check::Verdict,
    history::History,
    op::{Answer, Op},
};
use quorate_sim::{
    run::{self, Plan},
    schedule::{Fault, Planned, Who},
};

const GROUPS: u32 = 3;

/// For how long a group is stopped, in ticks.
const STOPPED: u64 = 4000;

/// The tick at which a node stops a group, the node, and the group. Node 1 creates the groups, so it
/// usually leads them, and node 2 follows.
const STOPS: [(u64, u64, u32); 2] = [(5000, 1, 1), (10_000, 2, 2)];

/// The calls that were made during `ticks`, and answered by `group`.
fn answered(history: &History, group: u32, ticks: &Range<u64>) -> impl Iterator<Item = Op> {
    let wanted = move |op: &&Op| {
        ticks.contains(&(op.invoked.0 / 1_000_000))
            && op.answer.stamp().is_some_and(|stamp| stamp.group == group)
    };
    history.ops.iter().filter(wanted).cloned()
}

fn serves_reads(history: &History, node: u64, group: u32, ticks: &Range<u64>) -> bool {
    answered(history, group, ticks)
        .any(|op| history.claims.iter().any(|claim| claim.op == op.id && claim.node.0 == node))
}

mod long_running {
    use super::*;

    /// A valid run ends with all replicas of all groups at one index and with the same rows, so the stopped
    /// ones have caught up.
    #[test]
    fn a_group_stops_on_one_node_while_the_rest_works_and_catches_up_afterwards() {
        let stop = |(at, node, group)| Planned {
            at,
            fault: Fault::StopGroup { who: Who::Node(node), group, ticks: STOPPED },
        };
        for seed in 1..=2 {
            let outcome = run::run(&Plan {
                fault_ticks: 16_000,
                nodes: Some(3),
                groups: Some(GROUPS),
                recreated: Some(false),
                principals: Some(false),
                pipes: Some(false),
                schedule: Some(STOPS.map(stop).to_vec()),
                ..crate::runs::plan(seed)
            });
            assert_eq!(outcome.verdict(), Verdict::Valid, "seed {seed}: {:?}", outcome.violations);
            assert_eq!(outcome.counts["stop-group"], 2);
            let history = &outcome.history;
            for (at, node, stopped) in STOPS {
                let (during, after) = (at + 100..at + STOPPED - 100, at + STOPPED..u64::MAX);
                for group in 0..GROUPS {
                    let what = format!("seed {seed}, group {group}, while n{node} lacks {stopped}");
                    let is_append = |op: Op| matches!(op.answer, Answer::Appended { .. });
                    assert!(answered(history, group, &during).any(is_append), "no appends: {what}");
                    assert_eq!(
                        serves_reads(history, node, group, &during),
                        group != stopped,
                        "{what}"
                    );
                }
                assert!(
                    serves_reads(history, node, stopped, &after),
                    "seed {seed}: n{node} is back"
                );
            }
        }
    }
}
