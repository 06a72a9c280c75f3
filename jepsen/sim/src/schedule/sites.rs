//! The faults of a run with three sites.

use std::ops::Range;

use quorate_jepsen_core::seed::Seed;

use super::{Fault, Planned, Theme, Who, draw_fault};
use crate::{
    cluster::Shape,
    sites::programs::{OPERATOR, OUTBOX, RUNNERS},
};

/// Draws faults of these `kinds` for nodes, faults of runners and between sites, and the theme's own.
pub(super) fn draw(
    seed: &mut Seed,
    shape: &Shape,
    theme: Theme,
    kinds: &[usize],
    during: Range<u64>,
) -> Vec<Planned> {
    let mut planned = Vec::new();
    let mut plan = |at, fault| planned.push(Planned { at, fault });
    let mut at = during.start + seed.below(900);
    while at < during.end {
        let (who, ticks) = (Who::Node(*seed.pick(&RUNNERS)), 50 + seed.below(2000));
        let kind = *seed.pick(kinds);
        let fault = match seed.below(8) {
            0 => Fault::CutSite { site: seed.below(shape.sites), ticks },
            1 => Fault::Kill { who, down: ticks },
            // Its standby takes over, and then it goes on as if it were alone.
            2 => Fault::Pause { who, ticks },
            _ => draw_fault(seed, shape, kind),
        };
        plan(at, fault);
        at += 20 + seed.below(900);
    }
    let mut at = during.start + 500 + seed.below((during.end - during.start) / 3 + 1);
    if shape.splits > 0 {
        plan(at - 300 + seed.below(600), Fault::SplitGroup);
    }
    let mut next = match theme {
        Theme::Switch => Some(Fault::Switch),
        Theme::Promotion => Some(Fault::Promote),
        Theme::Offline => Some(Fault::Offline),
        _ => None,
    };
    while let Some(fault) = next.filter(|_| at < during.end) {
        if fault == Fault::Offline {
            // It stops before the answers get through again.
            plan(at + 250, Fault::Kill { who: Who::Node(OUTBOX), down: 1000 });
        } else if seed.one_in(2) {
            let down = 1 + seed.below(800);
            plan(at + seed.below(700), Fault::Kill { who: Who::Node(OPERATOR), down });
        }
        if fault == Fault::Promote && !seed.one_in(3) {
            plan(at - seed.below(400), Fault::CutSite { site: 0, ticks: 500 + seed.below(1500) });
        }
        next = Some(if fault == Fault::Offline { Fault::Offline } else { Fault::Switch });
        plan(at, fault);
        at += 1500 + seed.below(2000);
    }
    planned.sort_by_key(|planned| planned.at);
    planned
}
