//! When groups are split, and the faults that are aimed at the steps of each split.

use std::ops::Range;

use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::crash;

use super::{Fault, Planned, Who};
use crate::cluster::Shape;

/// The prefix of the crash points in a split.
pub(super) const POINTS: &str = "split.";

/// Adds the splits of a run to its other faults.
pub(super) fn add(seed: &mut Seed, shape: &Shape, ticks: Range<u64>, planned: &mut Vec<Planned>) {
    let points: Vec<&str> =
        crash::POINTS.iter().copied().filter(|point| point.starts_with(POINTS)).collect();
    // A split needs all members, so among all the usual faults it may have to wait for their end.
    if shape.splits > 0 && shape.heir == 0 && shape.sites == 1 && seed.one_in(3) {
        planned.retain(|_| seed.one_in(4));
    }
    let each = (ticks.end - ticks.start) / (u64::from(shape.added_groups()) + 1);
    for number in 0..u64::from(shape.added_groups()) {
        let at = ticks.start + number * each + seed.below(each.max(1));
        let mut plan = |fault| planned.push(Planned { at, fault });
        plan(Fault::SplitGroup);

        // Reads at this node begin before the division, and end before the moved logs are deleted.
        if seed.one_in(2) {
            let (who, ticks) = (Who::Node(1 + seed.below(shape.nodes)), 120 + seed.below(300));
            plan(Fault::AtDivision(Box::new(Fault::Stall { who, ticks })));
        }
        for _ in 0..seed.below(4) {
            let who = match seed.below(3) {
                0 => Who::Leader(0),
                _ => Who::Node(1 + seed.below(shape.nodes)),
            };
            let (down, ticks) = (1 + seed.below(800), 300 + seed.below(1800));
            let fault = match seed.below(12) {
                0..=2 => {
                    let point = *seed.pick(&points);
                    plan(Fault::DieAt { who, point, after: 0 });
                    continue;
                }
                3..=5 => Fault::Isolate { who, clients: false, ticks },
                6 => Fault::PowerLoss { who, down },
                7 => Fault::PowerLossOfAll { down },
                8 => Fault::SlowLink { who, most: 10 + seed.below(200), ticks },
                9 => Fault::SnapshotAndPurge { who },
                10 => Fault::LoseDisk { who },
                _ => Fault::AddNode,
            };
            plan(Fault::AtDivision(Box::new(fault)));
        }
    }
    planned.sort_by_key(|planned| planned.at);
}
