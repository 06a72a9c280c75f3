//! Makes a failing plan smaller, as long as it fails in the same way.

use std::ops::Range;

use anyhow::Result;

use crate::{
    plan::{
        Plan,
        schedule::{QUIET_MS, Schedule, Step, Turn, Window},
    },
    world::topology::{Install, Service},
};

/// What a smaller plan did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    Fails,
    Passes,
    OutOfTime,
}

/// Returns the smallest plan that failed. `suspect` is the turn in which the failure showed.
pub(super) async fn reduce(
    mut plan: Plan,
    suspect: Option<usize>,
    mut attempt: impl AsyncFnMut(&Plan) -> Result<Attempt>,
) -> Result<Plan> {
    let mut first: Vec<_> =
        suspect.iter().flat_map(|turn| [*turn..turn + 1, 0..turn + 1]).collect();
    let mut tried = vec![plan.clone()];
    'smaller: loop {
        let kept = first.drain(..).map(|range| with_turns(&plan, |turn| range.contains(&turn)));
        let candidates: Vec<_> = kept.chain(shorter(&plan)).chain(simpler(&plan)).collect();
        for candidate in candidates {
            if tried.contains(&candidate) || candidate.check().is_err() {
                continue;
            }
            tried.push(candidate.clone());
            match attempt(&candidate).await? {
                Attempt::Fails => {
                    plan = candidate;
                    continue 'smaller;
                }
                Attempt::Passes => {}
                Attempt::OutOfTime => break,
            }
        }
        return Ok(plan);
    }
}

/// The plan with some of its turns, in their order and without waits between them.
fn with_turns(plan: &Plan, keeps: impl Fn(usize) -> bool) -> Plan {
    let mut schedule = Schedule::default();
    let kept = plan.schedule.turns().into_iter().enumerate().filter(|(number, _)| keeps(*number));
    for (at_ms, (_, turn)) in (QUIET_MS..).zip(kept) {
        match turn {
            Turn::Fault(window) => schedule.windows.push(Window { at_ms, ..window.clone() }),
            Turn::Operation(step) => schedule.steps.push(Step { at_ms, ..step.clone() }),
        }
    }
    Plan { schedule, ..plan.clone() }
}

/// The plan without a half of its turns, then without a quarter, and so on.
fn shorter(plan: &Plan) -> Vec<Plan> {
    let turns = plan.schedule.turns().len();
    let mut dropped: Vec<Range<usize>> = Vec::new();
    let mut size = turns.div_ceil(2);
    while size > 0 {
        dropped.extend((0..turns).step_by(size).map(|from| from..from + size));
        size /= 2;
    }
    dropped.into_iter().map(|range| with_turns(plan, |turn| !range.contains(&turn))).collect()
}

/// The plan without one of its features, or without the fault during an operation.
fn simpler(plan: &Plan) -> Vec<Plan> {
    let mut all = Vec::new();
    let mut add = |change: &dyn Fn(&mut Plan)| {
        let mut changed = plan.clone();
        change(&mut changed);
        all.push(changed);
    };
    for service in plan.topology.running_services() {
        add(&|plan| {
            plan.topology.services.retain(|other| *other != service);
            if service == Service::Mirror {
                plan.topology.sites = 1;
            }
        });
    }
    if plan.clients.workload.len() > 1 {
        for workload in &plan.clients.workload {
            add(&|plan| plan.clients.workload.retain(|other| other != workload));
        }
    }
    for step in 0..plan.schedule.steps.len() {
        add(&|plan| plan.schedule.steps[step].meanwhile = None);
    }
    add(&|plan| plan.topology.placement = false);
    add(&|plan| plan.topology.past_programs = None);
    add(&|plan| plan.topology.past = false);
    add(&|plan| plan.clients.transactions_with = None);
    add(&|plan| plan.clients.large_records = 0);
    add(&|plan| plan.topology.follow = false);
    add(&|plan| plan.topology.nodes = 3);
    add(&|plan| plan.topology.install = Install::Files);
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{nemesis::fault::Kind, suite::options::Options};

    fn large() -> Plan {
        let mut options = Options { nemesis: "all".into(), time_limit: 300, ..Options::default() };
        options.topology.install = Install::Secured;
        options.topology.placement = true;
        options.topology.nodes = 6;
        options.topology.sites = 2;
        options.plan(3).unwrap()
    }

    #[tokio::test]
    async fn only_what_the_failure_needs_is_left() {
        let needed = [Kind::Pause, Kind::SyncError];
        let attempt = async |plan: &Plan| {
            plan.check().unwrap();
            let kinds = plan.schedule.kinds();
            let fails = plan.topology.placement && needed.iter().all(|kind| kinds.contains(kind));
            Ok(if fails { Attempt::Fails } else { Attempt::Passes })
        };
        let reduced = reduce(large(), Some(5), attempt).await.unwrap();
        assert_eq!(
            (reduced.schedule.kinds(), reduced.schedule.turns().len()),
            (needed.to_vec(), 2)
        );
        let topology = reduced.topology;
        assert_eq!((topology.install, topology.sites, topology.nodes), (Install::Files, 1, 3));
        assert!(topology.placement);
    }

    #[tokio::test]
    async fn without_time_the_plan_stays_as_it_is() {
        let reduced = reduce(large(), None, async |_: &Plan| Ok(Attempt::OutOfTime)).await;
        assert_eq!(reduced.unwrap(), large());
    }
}
