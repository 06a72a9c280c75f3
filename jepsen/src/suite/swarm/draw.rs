//! Draws a plan that covers many wanted pairs with few machines.

use std::collections::BTreeSet;

use quorate_jepsen_core::seed::Seed;

use super::feature::{Pair, SERVICES, Struck, WORKLOADS, open_operations, pairs};
use crate::{
    nemesis::fault::{Fault, Kind},
    operations::Operation,
    plan::{
        Plan,
        schedule::{Aim, Meanwhile, QUIET_MS, Schedule, Step, Turn, Window},
    },
    workload::kinds::{Clients, Workload},
    world::{
        CROWDED_MACHINE,
        kafka::Library,
        needs::Need,
        topology::{Install, Service, Topology},
    },
};

/// The most turns of a plan. A failure ends its run, so longer plans waste more.
const TURNS: usize = 12;

/// The best of this many random plans is taken.
const CANDIDATES: usize = 40;

/// Operations a second. The load is light, because the nodes of several plans share the machine.
pub(super) const RATE: u64 = 30;

/// Every second plan has this many. They amount to about 30 MiB in each replica.
const LARGE_RECORDS: u8 = 5;

/// The length of a lasting fault. The groups get ten seconds to react, and are watched for as long again.
const LASTING_MS: u64 = 22_000;

/// Where a fault is expected to strike. The grid counts where it really did.
const EXPECTED: Struck = Struck { first_site: true, source: true };

/// A plan, and the wanted pairs that it should cover.
#[derive(Debug)]
pub(super) struct Drawn {
    pub(super) plan: Plan,
    pub(super) pairs: BTreeSet<Pair>,
}

/// A turn that a plan could have.
struct Choice {
    schedule: Schedule,
    pairs: Vec<Pair>,
}

/// `wanted` must have a pair that is possible.
pub(super) fn plan(number: u64, wanted: &BTreeSet<Pair>) -> Drawn {
    assert!(!wanted.is_empty(), "a plan is drawn for some pair");
    let mut seed = Seed::new(number).fork("swarm");
    let attempts = (0..1000 * CANDIDATES).map(|_| {
        let empty = empty_plan(number, &mut seed);
        fill(empty, wanted, &mut seed)
    });
    let candidates = attempts.filter(|drawn| !drawn.pairs.is_empty()).take(CANDIDATES);
    candidates.max_by_key(worth).expect("some topology has a wanted pair")
}

fn worth(drawn: &Drawn) -> usize {
    let topology = &drawn.plan.topology;
    let nodes = topology.nodes as usize + 3 * usize::from(topology.sites - 1);
    1000 * drawn.pairs.len() / (nodes + topology.services.len() + drawn.plan.clients.workload.len())
}

fn empty_plan(number: u64, seed: &mut Seed) -> Plan {
    let services: Vec<_> = SERVICES.into_iter().filter(|_| seed.one_in(2)).collect();
    let placement = seed.one_in(2);
    let mut topology = Topology {
        install: *seed.pick(&[Install::Files, Install::Secured, Install::Secured]),
        nodes: if placement { *seed.pick(&[4, 4, 6]) } else { *seed.pick(&[3, 3, 5]) },
        // Placement and a second site add groups of their own.
        groups: Some(if placement || services.contains(&Service::Mirror) { 1 } else { 2 }),
        placement,
        sites: 1 + u8::from(services.contains(&Service::Mirror)),
        services,
        past: seed.one_in(3),
        set: CROWDED_MACHINE.map(String::from).into(),
        ..Topology::default()
    };
    topology.archiving.every_ms = 1_000;
    let possible = WORKLOADS.into_iter().filter(|workload| are_met(workload.needs(), &topology));
    let mut workloads: Vec<_> = possible.filter(|_| seed.one_in(2)).collect();
    workloads.retain(|workload| *workload != Workload::Transactions || topology.sites == 1);
    if workloads.is_empty() {
        workloads.push(Workload::Mixed);
    }
    let mut clients = Clients::of(&workloads, RATE);
    if Seed::new(number).fork("large-records").one_in(2) {
        clients.large_records = LARGE_RECORDS;
    }
    if workloads.contains(&Workload::Transactions) {
        topology.kafka_transactions = true;
        clients.transactions_with = (!seed.one_in(3)).then(|| *seed.pick(&Library::ALL));
    }
    Plan {
        topology,
        clients,
        schedule: Schedule::default(),
        time_limit: 15,
        seed: number,
        mutant: None,
    }
}

fn are_met(needs: &[Need], topology: &Topology) -> bool {
    needs.iter().all(|need| need.unmet_by(topology).is_none())
}

/// Adds turns, each time the one with the most wanted pairs that the plan doesn't have yet.
fn fill(mut plan: Plan, wanted: &BTreeSet<Pair>, seed: &mut Seed) -> Drawn {
    let operations = open_operations().filter(|operation| are_met(operation.needs, &plan.topology));
    // Of equal choices the last is taken, and a fault alone is the quickest.
    let operations: Vec<_> = operations.map(Some).chain([None]).collect();
    let mut choices = Vec::new();
    for kind in Kind::possible_in(&plan.topology) {
        if wanted.iter().any(|pair| pair.fault == kind) {
            choices
                .extend(operations.iter().map(|operation| choice(&plan, *operation, kind, seed)));
        }
    }
    choices.iter_mut().for_each(|choice| choice.pairs.retain(|pair| wanted.contains(pair)));
    seed.shuffle(&mut choices);
    choices.sort_by_key(|choice| choice.schedule.steps.is_empty());
    let mut covered = BTreeSet::new();
    for _ in 0..TURNS {
        choices.retain(|choice| !choice.pairs.is_empty());
        let Some(best) = choices.iter().max_by_key(|choice| choice.pairs.len()) else { break };
        covered.extend(best.pairs.iter().cloned());
        plan.schedule.windows.extend(best.schedule.windows.iter().cloned());
        plan.schedule.steps.extend(best.schedule.steps.iter().cloned());
        choices.iter_mut().for_each(|choice| choice.pairs.retain(|pair| !covered.contains(pair)));
    }
    Drawn { plan, pairs: covered }
}

fn choice(plan: &Plan, operation: Option<Operation>, kind: Kind, seed: &mut Seed) -> Choice {
    let fault = Fault::draw(kind, seed.below(1 << 16) as usize, &plan.topology, seed);
    // Some faults end before an election, and some after it.
    let for_ms = 1_200 + seed.below(2_300);
    let mut schedule = Schedule::default();
    match operation {
        Some(operation) => {
            let meanwhile = Some(Meanwhile::draw(fault, for_ms, seed));
            schedule.steps.push(Step { meanwhile, ..Step::alone(operation) });
        }
        None => {
            let aim = Aim { site: 0, group: seed.below(1 << 10) as u32 };
            let is_lasting = kind.tests_service() || kind == Kind::NoMajority || seed.one_in(4);
            let for_ms = if is_lasting { LASTING_MS } else { for_ms };
            schedule.windows.push(Window { aim, ..Window::new(QUIET_MS, for_ms, fault) });
        }
    }
    let turn: Turn<'_> = schedule.turns()[0];
    Choice { pairs: pairs(plan, turn, EXPECTED), schedule }
}

#[cfg(test)]
mod long_running {
    use super::*;
    use crate::suite::swarm::grid::Grid;

    #[test]
    fn possible_plans_cover_the_whole_grid() {
        let mut wanted: BTreeSet<_> = Grid::new(&[].into()).open("").cloned().collect();
        assert_eq!(plan(7, &wanted).plan, plan(7, &wanted).plan);
        assert_ne!(plan(7, &wanted).plan.schedule, plan(8, &wanted).plan.schedule);
        // A turn has one operation, so no fewer plans can do.
        let least = open_operations().count() * Kind::ALL.len() / TURNS;
        for number in 0.. {
            assert!(number < 2 * least + 20, "{wanted:?} are left");
            let drawn = plan(number as u64, &wanted);
            drawn.plan.check().unwrap();
            let text = serde_json::to_string(&drawn.plan).unwrap();
            assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), drawn.plan);
            wanted = &wanted - &drawn.pairs;
            if wanted.is_empty() {
                break;
            }
        }
    }
}
