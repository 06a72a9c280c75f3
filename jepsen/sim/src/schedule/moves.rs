//! The moves and zone losses of a run with placement, and the faults that are aimed at the steps of each move.

use std::ops::Range;

use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::crash;

use super::{Fault, Planned};
use crate::cluster::Shape;

/// The prefix of the crash points in a move.
pub(super) const POINTS: &str = "move.";

/// Adds them to the run's other faults.
pub(super) fn add(seed: &mut Seed, shape: &Shape, ticks: Range<u64>, planned: &mut Vec<Planned>) {
    let points: Vec<&str> =
        crash::POINTS.iter().copied().filter(|point| point.starts_with(POINTS)).collect();
    // Moves need two quorums for several rounds, so few would end among all the usual faults.
    let one_in = 1 + seed.below(4);
    planned.retain(|_| seed.one_in(one_in));
    if seed.one_in(5) {
        planned.retain(|_| seed.one_in(3));
        return planned.push(Planned {
            at: ticks.start + 1000,
            fault: Fault::Return { number: seed.below(1000) },
        });
    }
    for _ in 0..2 + seed.below(8) {
        let fault = match seed.one_in(5) && shape.zones > 1 {
            true => Fault::ZoneLoss {
                zone: seed.below(shape.zones),
                cut: seed.one_in(2),
                ticks: 300 + seed.below(3000),
            },
            false => Fault::Move {
                number: seed.below(1000),
                point: seed.one_in(2).then(|| *seed.pick(&points)),
            },
        };
        planned.push(Planned {
            at: ticks.start + seed.below((ticks.end - ticks.start).max(1)),
            fault,
        });
    }
}
