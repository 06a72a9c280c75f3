//! `jepsen ci`: one plan with every service, the application, and every open operation, and one
//! with a past, neighbours and half-alive faults.

use std::path::Path;

use anyhow::Result;

use crate::{
    nemesis::fault::{Fault, Kind},
    plan::Plan,
    say::say,
    suite::{doctor, options::Options, scenarios::Scenario},
    workload::kinds::Workload,
    world::{needs::Need, topology::Service},
};

const PLAN: &str = include_str!("../../../scenarios/ci.json");
const IN_SERVICE: &str = include_str!("../../../scenarios/in-service.json");

/// The combined plan. What this machine can't do is reported as skipped.
pub fn plan(store: &Path, seed: u64) -> Result<Plan> {
    let mut plan = Plan { seed, ..serde_json::from_str(PLAN)? };
    let crash = crash(store)?;
    let faults = plan.schedule.steps.iter_mut().flat_map(|step| &mut step.meanwhile);
    for meanwhile in faults.filter(|meanwhile| meanwhile.fault.kind() == Kind::PowerAll) {
        meanwhile.fault = crash.clone();
    }
    Ok(fit_kafka(plan))
}

/// The plan of a cluster in service. What this machine can't do is reported as skipped.
pub fn in_service(store: &Path, seed: u64) -> Result<Plan> {
    let mut plan = Plan { seed, ..serde_json::from_str(IN_SERVICE)? };
    let missing = doctor::missing(store, &[Need::Past, Need::FaultyDisks].into())?.join("; ");
    if !missing.is_empty() {
        say(&format!("SKIPPED past: not possible here, so the cluster is new: {missing}\n"));
        plan.topology.past = false;
        plan.schedule.windows.retain(|window| !window.fault.needs().contains(&Need::Past));
    }
    Ok(fit_kafka(plan))
}

fn fit_kafka(mut plan: Plan) -> Plan {
    if !super::can_run_kafka() {
        plan.topology.services.retain(|service| *service != Service::Kafka);
        plan.clients.workload.retain(|workload| *workload != Workload::Application);
    }
    plan
}

/// Six short runs on one group without TLS, with the default timing and a heavier load.
pub fn basic_runs(common: &Options) -> Result<Vec<Options>> {
    let run = |workload, nemesis: &str, time_limit| Options {
        nemesis: nemesis.to_owned(),
        time_limit,
        ..common.with_workload(workload)
    };
    Ok(vec![
        run(Workload::Append, "partition,kill,pause,reply-loss", 25),
        run(Workload::FollowerRead, "delay,pause", 20),
        Scenario::named("aside")?.options(common),
        run(Workload::Idempotent, crash(&common.store)?.kind().name(), 16),
        run(Workload::Mixed, "kill,pause", 15),
        run(Workload::Table, "kill,pause", 15),
    ])
}

/// The hardest crash of all nodes that this machine can do.
fn crash(store: &Path) -> Result<Fault> {
    let missing = doctor::missing(store, &[Need::Power].into())?.join("; ");
    if missing.is_empty() {
        return Ok(Fault::PowerAll);
    }
    say(&format!(
        "SKIPPED power-loss: not possible here, so all nodes are killed instead: {missing}\n"
    ));
    Ok(Fault::KillAll)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        operations::{Course, Operation},
        world::topology::Topology,
    };

    #[test]
    fn the_recovery_plan_needs_two_sites_to_follow() {
        let text = include_str!("../../../scenarios/recovery.json");
        let mut plan: Plan = serde_json::from_str(text).unwrap();
        plan.check().unwrap();
        plan.topology.sites = 1;
        assert!(plan.check().unwrap_err().to_string().contains("--follow needs --sites 2"));
    }

    #[test]
    fn the_plan_has_every_open_operation_and_needs_its_topology() {
        let mut plan: Plan = serde_json::from_str(PLAN).unwrap();
        plan.check().unwrap();
        for operation in Operation::all().filter(|operation| operation.course == Course::Open) {
            assert!(
                plan.schedule.steps.iter().any(|step| step.operation == operation),
                "{operation:?}"
            );
        }
        plan.topology = Topology::default();
        let refusal = plan.check().unwrap_err().to_string();
        for reason in [
            "the operation switch needs --sites 2",
            "the operation renew needs --install secured",
            "the fault kill-service needs --services archiver",
            "the workload application needs --services kafka",
        ] {
            assert!(refusal.contains(reason), "{refusal}");
        }
    }
}
