//! Refusing a run that its topology, its backend or this machine can't do.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};

use super::{
    backend, doctor, mutants,
    options::{Backend, Options},
};
use crate::{
    nemesis::fault::Kind,
    plan::schedule::Schedule,
    world::{needs::Need, programs::Program},
};

/// Refuses faults that the backend does not have.
pub fn check_backend(options: &Options, schedule: &Schedule, kinds: &[Kind]) -> Result<()> {
    let Some(backend) = backend::chosen(options)? else { return Ok(()) };
    let refused = backend.refuses(schedule, kinds);
    let has = || Kind::ALL.iter().filter(|kind| backend.lacks(**kind).is_none());
    let has = || has().map(|kind| kind.name()).collect::<Vec<_>>().join(", ");
    anyhow::ensure!(
        refused.is_empty(),
        "--backend {} does not support {}; it supports {}",
        backend.name(),
        refused.join(", "),
        has()
    );
    Ok(())
}

/// What these faults need of the machine and of the topology.
#[must_use]
pub fn needs_of(kinds: &[Kind]) -> BTreeSet<Need> {
    kinds.iter().flat_map(|kind| kind.needs()).copied().collect()
}

/// Returns what the runs need. A requested fault that is impossible here is an error, never skipped.
pub fn check_possible(options: &Options) -> Result<BTreeSet<Need>> {
    let plan = options.plan(0)?;
    if let Some(name) = &plan.mutant {
        mutants::known(name)?.program.planted()?;
    }
    let asked = options.kinds().map_err(anyhow::Error::msg)?;
    // Every backend has the gateways and the faults that `--sdk kafka` implies.
    let requested = options.requested_plan(0)?;
    check_backend(options, &requested.schedule, &asked)?;
    for kind in &asked {
        if let Some(unmet) = kind.needs().iter().find_map(|need| need.unmet_by(&plan.topology)) {
            anyhow::bail!("this plan is impossible: the fault {kind} needs {unmet}");
        }
    }
    match &options.plan {
        Some(path) => plan.check().with_context(|| {
            format!(
                "change the topology or the clients in {}, whose keys are named like the options",
                path.display()
            )
        })?,
        None => plan.check()?,
    }
    let topology = &requested.topology;
    if let Some(folder) = &topology.past_programs {
        for program in [Program::Node, Program::Cli] {
            program.in_folder(folder).context("--past-programs")?;
        }
    }
    if let Some(folder) = &topology.gateway_programs {
        Program::Cli.in_folder(folder).context("--gateway-programs")?;
    }
    let has_only_nodes = topology.is_plain()
        && topology.services.is_empty()
        && topology.set.is_empty()
        && !topology.past;
    anyhow::ensure!(
        backend::chosen(options)? != Some(Backend::Ssh)
            || (has_only_nodes && plan.schedule.steps.is_empty()),
        "--backend ssh runs one group without TLS, settings, services, operations or a past"
    );
    let needs = &plan.needs() | &needs_of(&asked);
    let missing = doctor::missing(&options.store, &needs)?;
    anyhow::ensure!(missing.is_empty(), "not possible on this machine: {}", missing.join("; "));
    Ok(needs)
}
