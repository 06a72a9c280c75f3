//! Links that reset or refuse connections, so that followers suspect a leader that runs.

use std::ops::Range;

use quorate_jepsen_core::seed::Seed;

use super::{Fault, Planned, Who, draw_who};
use crate::{cluster::Shape, invariants::succession::SUCCESSION_TICKS, world::Rejection};

/// A fault is much shorter than the shortest lease.
const LONGEST_TICKS: u64 = 100;

/// Resets towards all followers, and refusals towards one at a time. At the end the leader is killed.
pub(super) fn draw(seed: &mut Seed, shape: &Shape, time: Range<u64>) -> Vec<Planned> {
    let group = seed.below(u64::from(shape.groups)) as u32;
    let who = Who::Leader(group);
    // Every follower hears the leader between two faults.
    let step = LONGEST_TICKS + 2 * shape.timing.heartbeat_ms;
    let down = SUCCESSION_TICKS + 50;
    let mut planned = Vec::new();
    let mut at = time.start + step;
    while at + 2 * step + down < time.end {
        let ticks = LONGEST_TICKS - seed.below(80);
        let follower = Who::Follower(group, seed.below(1000));
        let fault = match seed.one_in(3) {
            true => Fault::Reject { who, peer: None, how: Rejection::Reset, ticks },
            false => Fault::Reject { who, peer: Some(follower), how: Rejection::Refused, ticks },
        };
        planned.push(Planned { at, fault });
        at += step + seed.below(50);
    }
    planned.push(Planned { at, fault: Fault::Kill { who, down } });
    planned
}

/// Adds wrong suspicions to a third of the schedules, at any time and also by a majority.
pub(super) fn add(seed: &Seed, shape: &Shape, time: Range<u64>, planned: &mut Vec<Planned>) {
    let mut seed = seed.fork("suspicions");
    if time.is_empty() || !seed.one_in(3) {
        return;
    }
    for _ in 0..=seed.below(8) {
        let at = time.start + seed.below(time.end - time.start);
        let who = draw_who(&mut seed, shape);
        let peer = seed.one_in(2).then(|| draw_who(&mut seed, shape));
        let ticks = 5 + seed.below(LONGEST_TICKS);
        let fault = Fault::Reject { who, peer, how: Rejection::Refused, ticks };
        planned.push(Planned { at, fault });
    }
    planned.sort_by_key(|planned| planned.at);
}
