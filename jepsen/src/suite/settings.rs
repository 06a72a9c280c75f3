//! What the faults of a plan mean for the machines, the nodes and the clients.

use std::{sync::Arc, time::Duration};

use anyhow::Result;

use super::{mutants, options::Options};
use crate::{
    nemesis::fault::Kind,
    past,
    plan::Plan,
    workload::loads::Hazards,
    world::{
        cluster::Settings,
        commands,
        needs::Need,
        programs::{Planted, Programs},
        rack::{Between, Rack},
        topology::Topology,
    },
};

/// The timing for small machines, which tolerates 1.5 s of silence. With the default timing, a leader that
/// is restarted at once on a busy machine would find another one when it is back.
const SLOW_ELECTIONS: &str =
    "\n[raft]\nheartbeat_ms = 100\nelection_min_ms = 500\nelection_max_ms = 1000\n";

/// The machines for a plan, on the backend of these options.
pub(super) fn rack(options: &Options, plan: &Plan) -> Result<Arc<Rack>> {
    let mut needs = plan.needs();
    if needs.contains(&Need::KilledCommands) && commands::try_killing().is_err() {
        quorate_local::skip("strace", "without it, no command is killed");
        needs.remove(&Need::KilledCommands);
    }
    let has_link_faults = needs.contains(&Need::Links) || needs.contains(&Need::SlowLinks);
    let between = match (&options.lab, &options.fleet) {
        (Some(lab), _) => Between::Lab(lab.clone()),
        (_, Some(fleet)) => Between::Fleet(fleet.clone()),
        _ if has_link_faults || plan.topology.is_plain() => Between::Proxies,
        _ => Between::Nothing,
    };
    let mutant = plan.mutant.as_deref().map(mutants::known).transpose()?;
    let planted = mutant.map(|mutant| Planted { program: mutant.program, name: mutant.name });
    Rack::new(between, Programs { planted, ..Programs::default() }, needs)
}

/// The topology of a plan, with the settings that its faults need.
pub(super) fn topology(plan: &Plan) -> Topology {
    let mut topology = plan.topology.clone();
    if topology.past {
        topology.set.insert(0, past::SMALL_CACHE.to_owned());
    }
    if plan.schedule.kinds().contains(&Kind::ColdReplay) {
        // By default, the number of cores would decide whether tenants share a thread.
        topology.set.insert(0, "threads=1".to_owned());
    }
    if plan.schedule.kinds().contains(&Kind::ColdRows) {
        // Groups share a thread, as they do wherever there are more groups than cores.
        topology.set.push("raft.threads=1".to_owned());
    }
    if plan.schedule.kinds().iter().any(|kind| matches!(kind, Kind::RottenByte | Kind::LostBatch)) {
        // Otherwise a read would not reach the damaged file.
        topology.set.insert(0, "reads.cache_mb=0".to_owned());
    }
    topology
}

pub(super) fn hazards(plan: &Plan) -> Hazards {
    let kinds = plan.schedule.kinds();
    let needs = plan.needs();
    let pauses = plan.schedule.windows.iter().filter(|window| window.fault.kind() == Kind::Pause);
    Hazards {
        purges: kinds.contains(&Kind::FallBehind) && plan.topology.is_plain(),
        no_large_batches: kinds.contains(&Kind::SlowLink) || needs.contains(&Need::SmallDisks),
        fast_clocks: kinds.contains(&Kind::FastClock),
        wrong_clocks: needs.contains(&Need::Clocks),
        longest_pause: Duration::from_millis(pauses.map(|window| window.for_ms).max().unwrap_or(0)),
    }
}

/// Sections of the configuration for a run with these faults.
pub(super) fn sections(kinds: &[Kind]) -> String {
    let mut sections = Settings::default().sections;
    if kinds.contains(&Kind::FallBehind) {
        sections = sections.replacen("[log]\n", "[log]\nretain_mb = 16\n", 1);
    }
    // With other faults, the default timing is tested.
    if !kinds.is_empty() && kinds.iter().all(|kind| *kind == Kind::QuickRestart) {
        sections += SLOW_ELECTIONS;
    }
    sections
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_restarts_get_slow_elections() {
        assert!(sections(&[Kind::QuickRestart]).ends_with(SLOW_ELECTIONS));
        for others in [&[][..], &[Kind::Kill], &[Kind::QuickRestart, Kind::Kill]] {
            assert_eq!(sections(others), Settings::default().sections);
        }
        assert!(sections(&[Kind::FallBehind]).contains("retain_mb = 16"));
    }
}
