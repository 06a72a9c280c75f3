//! What the final operations of the workload `archive` can't be combined with.

use super::Plan;
use crate::{
    nemesis::fault::Kind, operations::Course, workload::kinds::Workload, world::needs::Need,
};

/// The reasons for which a plan is impossible.
pub(super) fn conflicts(plan: &Plan) -> Vec<String> {
    let mut reasons = Vec::new();
    let topology = &plan.topology;
    for operation in plan.schedule.steps.iter().map(|step| step.operation) {
        if operation.course != Course::Final || operation.workload != Some(Workload::Archive) {
            continue;
        }
        let name = operation.name;
        if topology.sites > 1 {
            reasons.push(format!("{name} needs --sites 1"));
        }
        if plan.clients.workload.len() > 1 || topology.nodes > 3 || plan.schedule.newcomers() > 0 {
            reasons.push(format!("{name} needs three nodes, and no other workload"));
        }
        if plan.needs().contains(&Need::Clocks) || plan.schedule.kinds().contains(&Kind::ArchiveRot)
        {
            reasons.push(format!("{name} needs true clocks, and an archive without damage"));
        }
    }
    reasons
}
