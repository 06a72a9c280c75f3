//! One lasting fault that leaves a healthy, connected majority, so that its service can be checked.

use std::ops::Range;

use quorate_jepsen_core::seed::Seed;

use super::{Fault, Planned, Who};
use crate::cluster::Shape;

pub(super) fn draw(seed: &mut Seed, shape: &Shape, time: Range<u64>) -> Vec<Planned> {
    let group = seed.below(u64::from(shape.groups)) as u32;
    let mut pair = [Who::Leader(group), Who::Follower(group, seed.below(1000))];
    seed.shuffle(&mut pair);
    let [who, other] = pair;
    let ticks = time.end - time.start;
    let fault = match seed.below(4) {
        0 => Fault::Isolate { who, clients: false, ticks },
        1 => Fault::OneWay { from: who, to: other, ticks },
        2 => Fault::Bridge { middle: who, ticks },
        _ => Fault::SlowLink { who, most: 20 + seed.below(200), ticks },
    };
    vec![Planned { at: time.start + 1, fault }]
}
