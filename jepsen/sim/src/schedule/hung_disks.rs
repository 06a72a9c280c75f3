//! Disks that hang. No other fault disturbs the hand-over, so that its time can be checked.

use quorate_jepsen_core::seed::Seed;

use super::{Fault, Planned, Who};
use crate::{cluster::Shape, invariants::stalls::HAND_OVER_TICKS};

pub(super) fn draw(seed: &mut Seed, shape: &Shape, from: u64) -> Vec<Planned> {
    let at = from + 100 + seed.below(300);
    let ticks = HAND_OVER_TICKS + 200 + seed.below(300);
    let group = seed.below(u64::from(shape.groups)) as u32;
    let follower = Who::Follower(group, seed.below(1000));
    let hang = |who| Planned { at, fault: Fault::HungDisk { who, ticks } };
    match seed.below(5) {
        0 => vec![hang(Who::Leader(group))],
        1 => vec![hang(follower)],
        2 => vec![hang(Who::Leader(group)), hang(follower)],
        3 => shape.ids().map(Who::Node).map(hang).collect(),
        _ => {
            // The node loses what its disk has not written.
            let who = Who::Node(1 + seed.below(shape.nodes));
            let fault = Fault::PowerLoss { who, down: 1 + seed.below(800) };
            vec![hang(who), Planned { at: at + 2500 + seed.below(2500), fault }]
        }
    }
}
