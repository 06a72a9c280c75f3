//! What a past can't be combined with.

use super::Plan;
use crate::{operations::Course, world::needs::Need};

/// The setting that lets an outage count toward ages.
const OUTAGES_COUNT: &str = "state.max_clock_jump_s";

/// The reasons for which a plan is impossible.
pub(super) fn conflicts(plan: &Plan) -> Vec<String> {
    let mut reasons = Vec::new();
    let topology = &plan.topology;
    if !topology.past {
        if topology.past_programs.is_some() {
            reasons.push("--past-programs needs --past".to_owned());
        }
        return reasons;
    }
    if plan.needs().contains(&Need::SmallDisks) {
        reasons.push("disks that are filled are in memory, where a past is never cold".to_owned());
    }
    if topology.set.iter().any(|setting| setting.starts_with(OUTAGES_COUNT)) {
        reasons.push(format!("with {OUTAGES_COUNT}, the past may expire during its outage"));
    }
    for operation in plan.schedule.steps.iter().map(|step| step.operation) {
        if operation.course == Course::Final {
            reasons.push(format!("{} ends the run before a past is checked", operation.name));
        }
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::topology::Topology;

    #[test]
    fn a_past_is_refused_only_where_it_cannot_work() {
        let mut plan = Plan::parse(include_str!("../../scenarios/ci.json")).unwrap();
        plan.topology.past = true;
        plan.check().unwrap();
        let possible = plan.topology.clone();
        for topology in [
            Topology { small_disks: true, ..possible.clone() },
            Topology { set: vec![format!("{OUTAGES_COUNT}=864000")], ..possible.clone() },
            Topology { past: false, past_programs: Some("released".into()), ..possible },
        ] {
            assert_eq!(conflicts(&Plan { topology, ..plan.clone() }).len(), 1);
        }
    }
}
