//! The faults of a run, drawn from its seed before they begin, so that the seed repeats them and a failing
//! run can be tried again with fewer.

mod fault;
mod flaky_links;
mod half_alive;
mod hung_disks;
mod moves;
mod sites;
mod splits;
mod theme;

use std::fmt;

pub use fault::{Fault, Who};
use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::crash;
use theme::KINDS;
pub use theme::Theme;

use crate::{
    cluster::Shape,
    world::{HostId, PER_SITE},
};

/// Crash points in the log store's own files and threads, which the simulated disk replaces.
const OF_LOG_STORE: [&str; 2] = ["log.append.synced", "log.segment.rolled"];

/// No schedule restores a group.
const OF_RESTORES: &str = "restore.";

/// The crash points that a simulated node can reach in any run.
#[must_use]
pub fn points() -> Vec<&'static str> {
    let is_common = |point: &&str| {
        !OF_LOG_STORE.contains(point)
            && !point.starts_with(splits::POINTS)
            && !point.starts_with(moves::POINTS)
            && !point.starts_with(OF_RESTORES)
    };
    crash::POINTS.iter().copied().filter(is_common).collect()
}

/// A fault and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub at: u64,
    pub fault: Fault,
}

impl fmt::Display for Planned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6} {}", self.at, self.fault)
    }
}

/// Clocks run wrong by at most this.
pub const MAX_DRIFT_PPM: i64 = 50_000;

/// Draws the faults of a run between two ticks; the theme too, if it is not given.
#[must_use]
pub fn draw(seed: &Seed, shape: &Shape, theme: Option<Theme>, from: u64, to: u64) -> Vec<Planned> {
    let mut seed = seed.fork("schedule");
    let drawn = Theme::draw(&mut seed);
    let kinds = theme.unwrap_or(drawn).draw_kinds(&mut seed);
    if let Some(theme) = theme.filter(|theme| theme.has_sites()) {
        return sites::draw(&mut seed, shape, theme, &kinds, from..to);
    }
    if theme == Some(Theme::HungDisks) {
        return hung_disks::draw(&mut seed, shape, from);
    }
    if theme == Some(Theme::HalfAlive) {
        return half_alive::draw(&mut seed, shape, from..to);
    }
    if theme == Some(Theme::FlakyLinks) {
        return flaky_links::draw(&mut seed, shape, from..to);
    }
    let mut planned = Vec::new();
    let mut at = from;
    loop {
        at += 20 + seed.below(600);
        if at >= to {
            if shape.heir > 0 {
                moves::add(&mut seed, shape, from..to, &mut planned);
            }
            splits::add(&mut seed, shape, from..to, &mut planned);
            if theme.is_none_or(Theme::is_mixed) {
                flaky_links::add(&seed, shape, from..to, &mut planned);
            }
            return planned;
        }
        let kind = *seed.pick(&kinds);
        let fault = draw_fault(&mut seed, shape, kind);
        debug_assert_eq!(fault.name(), KINDS[kind], "kinds are counted by their names");
        planned.push(Planned { at, fault });
        if let Some(Planned { fault: Fault::DieAfterVote { who }, .. }) = planned.last() {
            // There are no votes while there is a leader, and a vote matters most when several candidates
            // that can't reach each other ask for it.
            let who = *who;
            let ticks = 1000 + seed.below(1500);
            planned.push(Planned { at, fault: Fault::Bridge { middle: who, ticks } });
            // The news of the election's winner arrives late.
            let slow = match who {
                Who::Leader(group) => Who::Follower(group, seed.next_u64() % 1000),
                other => other,
            };
            let most = 60 + seed.below(100);
            planned.push(Planned { at, fault: Fault::SlowLink { who: slow, most, ticks } });
            let down = 50 + seed.below(300);
            planned.push(Planned { at, fault: Fault::Kill { who, down } });
        }
    }
}

pub(crate) const YEAR_MS: i64 = 365 * 24 * 3_600_000;

fn draw_who(seed: &mut Seed, shape: &Shape) -> Who {
    let site = if shape.sites > 1 { seed.below(shape.sites) } else { 0 };
    let group = (site * PER_SITE + seed.below(u64::from(shape.groups_at(site)))) as u32;
    match seed.below(4) {
        0 => Who::Node(site * PER_SITE + 1 + seed.below(shape.nodes)),
        1 | 2 => Who::Leader(group),
        _ => Who::Follower(group, seed.next_u64() % 1000),
    }
}

fn draw_fault(seed: &mut Seed, shape: &Shape, kind: usize) -> Fault {
    let who = draw_who(seed, shape);
    let down = 1 + seed.below(800);
    // Too short to be noticed, or long enough for an election.
    let ticks = if seed.one_in(3) { 20 + seed.below(300) } else { 600 + seed.below(1500) };
    match kind {
        0 => Fault::Kill { who, down },
        1 => Fault::PowerLoss { who, down },
        2 => Fault::PowerLossOfAll { down },
        3 => {
            let point = *seed.pick(&points());
            Fault::DieAt { who, point, after: seed.below(4) as u32 }
        }
        4 => Fault::Pause { who, ticks },
        5 => Fault::Isolate { who, clients: seed.one_in(3), ticks },
        6 => {
            let mut nodes: Vec<HostId> = shape.ids().collect();
            seed.shuffle(&mut nodes);
            nodes.truncate(nodes.len() / 2);
            Fault::Split { minority: nodes, ticks }
        }
        7 => Fault::OneWay { from: who, to: draw_who(seed, shape), ticks },
        8 => Fault::ReplyLoss { who, ticks },
        9 => Fault::BadNetwork {
            most: 2 + seed.below(150),
            loss_per_mille: seed.below(150),
            twice_per_mille: seed.below(200),
            ticks,
        },
        10 => Fault::SlowLink { who, most: 10 + seed.below(200), ticks },
        11 => Fault::SlowDisk { who, most: 10 + seed.below(150), ticks },
        12 => {
            let most = MAX_DRIFT_PPM as u64;
            let ppm = i64::try_from(seed.below(2 * most + 1)).expect("small") - MAX_DRIFT_PPM;
            Fault::Drift { who, ppm }
        }
        13 => {
            let ms = i64::try_from(seed.below(20_001)).expect("small") - 10_000;
            // A clock that was never set, or set wrongly by hand.
            let ms = if seed.one_in(3) { ms.signum() * YEAR_MS } else { ms };
            Fault::WallClock { who, ms }
        }
        14 => Fault::Transfer {
            group: seed.below(u64::from(shape.groups)) as u32,
            to: 1 + seed.below(shape.nodes),
        },
        16 => {
            let group = seed.below(u64::from(shape.groups)) as u32;
            Fault::DieAfterVote { who: Who::Leader(group) }
        }
        17 => Fault::Bridge { middle: who, ticks },
        15 => Fault::ReadFlips { who, ticks: ticks / 4 },
        18 => Fault::SnapshotAndPurge { who },
        19 => Fault::AddNode,
        20 => Fault::RemoveNode { who },
        21 => Fault::LoseDisk { who },
        22 => Fault::RemoveAfterLoss { who, lost: draw_who(seed, shape) },
        _ => unreachable!("kinds are numbered from 0 to {}", KINDS.len() - 1),
    }
}
