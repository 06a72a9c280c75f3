//! The faults and operations of a run, drawn from the seed before it starts.

use std::fmt;

use quorate_jepsen_core::seed::Seed;
use serde::{Deserialize, Serialize};

use crate::{
    nemesis::fault::{Fault, Kind},
    operations::{Course, Cue, Operation},
    world::topology::Topology,
};

/// The site and the group to which the target of a fault refers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aim {
    /// Counted from the site that accepts appends, modulo the number of sites.
    pub site: usize,
    /// Modulo the number of that site's groups.
    pub group: u32,
}

/// A fault, and when it is on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// Its start, counted from the start of the load.
    pub at_ms: u64,
    /// How long it lasts until it is healed.
    pub for_ms: u64,
    #[serde(default)]
    pub aim: Aim,
    #[serde(flatten)]
    pub fault: Fault,
}

impl Window {
    /// A fault in the first group of the site that accepts appends.
    #[must_use]
    pub const fn new(at_ms: u64, for_ms: u64, fault: Fault) -> Self {
        Self { at_ms, for_ms, aim: Aim { site: 0, group: 0 }, fault }
    }
}

/// An operation, and the fault that strikes during it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Its earliest start, counted from the start of the load.
    #[serde(default)]
    pub at_ms: u64,
    pub operation: Operation,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub meanwhile: Option<Meanwhile>,
}

impl Step {
    /// An operation without a fault, as soon as the previous turn has ended.
    #[must_use]
    pub fn alone(operation: Operation) -> Self {
        Self { at_ms: QUIET_MS, operation, meanwhile: None }
    }
}

/// A fault during an operation. It aims at the site and the group that the operation changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meanwhile {
    pub cue: Cue,
    pub for_ms: u64,
    #[serde(flatten)]
    pub fault: Fault,
}

impl Meanwhile {
    /// This fault, at a random moment of its operation.
    #[must_use]
    pub fn draw(fault: Fault, for_ms: u64, seed: &mut Seed) -> Self {
        let soon = Cue::AfterMs(*seed.pick(&[10, 30, 100, 300]));
        Self { cue: *seed.pick(&[Cue::Before, soon, Cue::Critical]), for_ms, fault }
    }
}

/// The faults and operations of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Faults that strike between operations.
    pub windows: Vec<Window>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
}

/// A part of a schedule. The next one waits until everything is healthy again.
#[derive(Clone, Copy, Debug)]
pub enum Turn<'a> {
    Fault(&'a Window),
    Operation(&'a Step),
}

impl<'a> Turn<'a> {
    #[must_use]
    pub fn at_ms(self) -> u64 {
        match self {
            Self::Fault(window) => window.at_ms,
            Self::Operation(step) => step.at_ms,
        }
    }

    #[must_use]
    pub fn fault(self) -> Option<&'a Fault> {
        match self {
            Self::Fault(window) => Some(&window.fault),
            Self::Operation(step) => step.meanwhile.as_ref().map(|meanwhile| &meanwhile.fault),
        }
    }
}

impl fmt::Display for Turn<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fault(window) => write!(f, "{}", window.fault.kind()),
            Self::Operation(step) => match self.fault() {
                Some(fault) => write!(f, "{} under {}", step.operation.name, fault.kind()),
                None => f.write_str(step.operation.name),
            },
        }
    }
}

/// What a schedule is drawn for.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub topology: Topology,
    /// The kinds of faults. Each is drawn at least once if there is time.
    pub kinds: Vec<Kind>,
    pub operations: Vec<Operation>,
    /// The duration of the load.
    pub time_limit_ms: u64,
    /// From the start of one fault to the start of the next, on average.
    pub interval_ms: u64,
}

/// The least time of load before the first fault and after the last one: a run must start and end healthy.
pub const QUIET_MS: u64 = 2_000;

impl Schedule {
    /// Draws a schedule. Each operation is done under each kind of fault, or once if it takes no
    /// faults. If none takes any, the faults strike alone until the time limit.
    #[must_use]
    pub fn draw(seed: &Seed, request: &Request) -> Self {
        let mut steps = Self::draw_steps(seed, request);
        let mut windows = Vec::new();
        if steps.iter().all(|step| step.meanwhile.is_none()) {
            windows = Self::draw_windows(seed, request);
        }
        if let Some(last) = windows.last() {
            steps.iter_mut().for_each(|step| step.at_ms = last.at_ms);
        }
        Self { windows, steps }
    }

    fn draw_steps(seed: &Seed, request: &Request) -> Vec<Step> {
        let mut seed = seed.fork("steps");
        // It is even, because changes of members come in pairs.
        let mut variant = 2 * seed.below(1 << 15) as usize;
        let mut steps = Vec::new();
        for operation in request.operations.iter().copied() {
            if operation.course != Course::Open || request.kinds.is_empty() {
                steps.push(Step::alone(operation));
                continue;
            }
            for kind in &request.kinds {
                let variant =
                    if *kind == Kind::Member { variant } else { seed.below(1 << 16) as usize };
                let fault = Fault::draw(*kind, variant, &request.topology, &mut seed);
                let for_ms = request.interval_ms / 4 + seed.below(request.interval_ms / 2 + 1);
                let meanwhile = Some(Meanwhile::draw(fault, for_ms, &mut seed));
                steps.push(Step { meanwhile, ..Step::alone(operation) });
            }
            variant += 1;
        }
        steps
    }

    /// The kinds take turns, in a new order each round, and so do the variants of a kind, so that a
    /// short run has as many different faults as possible.
    fn draw_windows(seed: &Seed, request: &Request) -> Vec<Window> {
        let mut aims = seed.fork("aims");
        let mut seed = seed.fork("schedule");
        let mut windows = Vec::new();
        let mut round: Vec<Kind> = Vec::new();
        let mut newcomers = 0;
        let mut done = vec![0_usize; Kind::ALL.len()];
        let first_variant = seed.below(1 << 16) as usize;
        let mut at_ms = QUIET_MS;
        loop {
            // On average, a fault lasts half of the interval.
            let for_ms = request.interval_ms / 4 + seed.below(request.interval_ms / 2 + 1);
            if at_ms + for_ms + QUIET_MS > request.time_limit_ms {
                break;
            }
            if round.is_empty() {
                round.clone_from(&request.kinds);
                // Node ids are never reused, and a cluster's size is limited.
                round.retain(|kind| *kind != Kind::Member || newcomers < NEWCOMERS);
                seed.shuffle(&mut round);
            }
            let Some(kind) = round.pop() else { break };
            // Neighbouring kinds start with different variants: if one first hits the leader, the next one
            // first hits a follower.
            let neighbour =
                request.kinds.iter().position(|other| *other == kind).unwrap_or_default();
            let turn = &mut done[kind as usize];
            let variant = match kind {
                // Changes of members come in pairs, which must not start in the middle.
                Kind::Member => *turn + 2 * first_variant,
                _ => *turn + neighbour + first_variant,
            };
            let fault = Fault::draw(kind, variant, &request.topology, &mut seed);
            newcomers += usize::from(fault.takes_newcomer());
            *turn += 1;
            let aim = Aim { site: aims.below(6) as usize, group: aims.below(1 << 10) as u32 };
            windows.push(Window { at_ms, for_ms, aim, fault });
            at_ms += for_ms + request.interval_ms / 4 + seed.below(request.interval_ms / 2 + 1);
        }
        windows
    }

    /// Its parts in the order in which they are played. At the same time, faults come first.
    #[must_use]
    pub fn turns(&self) -> Vec<Turn<'_>> {
        let faults = self.windows.iter().map(Turn::Fault);
        let mut turns: Vec<_> = faults.chain(self.steps.iter().map(Turn::Operation)).collect();
        turns.sort_by_key(|turn| turn.at_ms());
        turns
    }

    /// All faults, including those during operations.
    pub fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.turns().into_iter().filter_map(Turn::fault)
    }

    /// The number of nodes that join.
    #[must_use]
    pub fn newcomers(&self) -> usize {
        self.faults().filter(|fault| fault.takes_newcomer()).count()
    }

    /// The kinds of its faults.
    #[must_use]
    pub fn kinds(&self) -> Vec<Kind> {
        let mut kinds: Vec<_> = self.faults().map(Fault::kind).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }
}

/// The most nodes that join in a drawn schedule.
pub const NEWCOMERS: usize = 12;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::{
        members::{Change, Meanwhile},
        target::Target,
    };

    fn plan() -> Request {
        Request {
            kinds: Kind::ALL.to_vec(),
            time_limit_ms: 400_000,
            interval_ms: 4_000,
            ..Request::default()
        }
    }

    #[test]
    fn a_seed_draws_the_same_schedule_and_it_survives_its_file() {
        let schedule = Schedule::draw(&Seed::new(7), &plan());
        assert_eq!(schedule, Schedule::draw(&Seed::new(7), &plan()));
        assert_ne!(schedule, Schedule::draw(&Seed::new(8), &plan()));
        let text = serde_json::to_string(&schedule).unwrap();
        assert_eq!(serde_json::from_str::<Schedule>(&text).unwrap(), schedule);
    }

    #[test]
    fn faults_take_turns_within_the_time_and_never_overlap() {
        for number in 0..50 {
            let schedule = Schedule::draw(&Seed::new(number), &plan());
            assert_eq!(schedule.kinds(), Kind::ALL, "seed {number}");
            let mut free_from = QUIET_MS;
            for window in &schedule.windows {
                assert!(window.at_ms >= free_from && window.for_ms > 0, "seed {number}");
                free_from = window.at_ms + window.for_ms;
            }
            assert!(free_from + QUIET_MS <= 400_000);
        }
    }

    #[test]
    fn a_cluster_that_changes_never_has_fewer_nodes_than_at_first() {
        for number in 0..50 {
            let plan = Request {
                kinds: vec![Kind::Member],
                time_limit_ms: 300_000,
                interval_ms: 4_000,
                ..Request::default()
            };
            let schedule = Schedule::draw(&Seed::new(number), &plan);
            assert_eq!(schedule.newcomers(), NEWCOMERS, "seed {number}: its time would be enough");
            let mut more = 0;
            for window in &schedule.windows {
                let Fault::Member { change, meanwhile, .. } = &window.fault else { panic!() };
                match change {
                    Change::Add => more += 1,
                    Change::Remove(_) => more -= 1,
                    Change::Replace(_) => {}
                }
                assert!((0..=1).contains(&more), "seed {number}: {schedule:?}");
                assert!(*meanwhile != Meanwhile::KillNewcomer || change.takes_newcomer());
            }
        }
    }

    #[test]
    fn a_leader_is_among_the_first_two_killed_or_another_node_is() {
        for number in 0..50 {
            let plan = Request {
                kinds: vec![Kind::Kill],
                time_limit_ms: 25_000,
                interval_ms: 5_000,
                ..Request::default()
            };
            let schedule = Schedule::draw(&Seed::new(number), &plan);
            let leader = |w: &Window| w.fault == Fault::Kill { target: Target::Leader };
            assert!(schedule.windows.len() >= 3, "seed {number}: {schedule:?}");
            assert!(schedule.windows.iter().take(3).any(leader), "seed {number}");
            assert!(!schedule.windows.iter().take(3).all(leader), "seed {number}");
        }
    }
}
