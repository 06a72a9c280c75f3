//! The options of a run, which are stored with it.

use std::{path::PathBuf, sync::Arc};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use quorate_jepsen_core::seed::Seed;
use serde::{Deserialize, Serialize};

use super::{hosts::HostOptions, scenarios::Scenario};
use crate::{
    nemesis::fault::Kind,
    operations::Operation,
    plan::{
        Plan,
        schedule::{Request, Schedule},
    },
    sdk::{Runner, Sdk},
    workload::kinds::{Clients, Workload},
    world::{
        network::{Lab, hosts::Fleet},
        topology::Topology,
    },
};

/// Where nodes run, and how they are connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Backend {
    /// A network namespace for each node, joined by a router. Needs root.
    Netns,
    /// Processes on loopback, with a proxy for each direction of each link. Needs no root.
    Process,
    /// Your own hosts, through ssh (see --hosts). Needs root on them.
    Ssh,
}

/// Options of a run.
#[derive(Clone, Debug, Args, Serialize, Deserialize)]
pub struct Options {
    #[command(flatten)]
    #[serde(flatten)]
    pub topology: Topology,
    #[command(flatten)]
    #[serde(flatten)]
    pub clients: Clients,
    /// The program of the SDK, once it was found.
    #[arg(skip)]
    #[serde(skip)]
    pub runner: Option<Arc<Runner>>,
    /// Faults, separated by commas, or "none" or "all"; `jepsen list` shows all.
    #[arg(long, default_value = "partition,kill,pause")]
    pub nemesis: String,
    /// What an operator does, separated by commas; `jepsen list` shows all. Each is done under each fault.
    #[arg(long, value_delimiter = ',')]
    #[serde(default)]
    pub operations: Vec<Operation>,
    /// Run a stored plan, such as plan.json of an earlier run.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["Topology", "Clients", "nemesis", "operations", "schedule", "scenario", "time_limit"])]
    #[serde(default)]
    pub plan: Option<PathBuf>,
    /// How nodes are connected [default: netns if this machine supports it, else process].
    #[arg(long, value_enum)]
    pub backend: Option<Backend>,
    /// The hosts of the netns backend, once they exist.
    #[arg(skip)]
    #[serde(skip)]
    pub lab: Option<Arc<Lab>>,
    /// The hosts of the ssh backend, once they are connected.
    #[arg(skip)]
    #[serde(skip)]
    pub fleet: Option<Arc<Fleet>>,
    /// Seconds of load and faults. Operations take as long as they need.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(5..))]
    pub time_limit: u64,
    /// Seconds from the start of one fault to the start of the next, on average.
    #[arg(long, default_value_t = 5.0)]
    pub nemesis_interval: f64,
    /// Seconds within which appends must succeed again after a fault was healed. Time in which the runner itself was
    /// stalled doesn't count.
    #[arg(long, default_value_t = 30)]
    pub recovery_limit: u64,
    /// Determines the faults and what clients do [default: QUORATE_SEED, or a new seed].
    #[arg(long)]
    pub seed: Option<u64>,
    /// Take the faults from a file, such as schedule.json of a stored run.
    #[arg(long, conflicts_with = "operations")]
    pub schedule: Option<PathBuf>,
    /// Take the faults from a scenario; `jepsen list` shows all.
    #[arg(long, conflicts_with_all = ["schedule", "operations"])]
    #[serde(default)]
    pub scenario: Option<String>,
    /// Number of runs, each with the next seed.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub test_count: u64,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    pub store: PathBuf,
    /// Run a server with this planted fault; `jepsen mutants --list` shows all.
    #[arg(long)]
    pub mutant: Option<String>,
    /// The name under which runs are stored [default: workload and faults].
    #[arg(long, value_parser = plain_name)]
    pub name: Option<String>,
    /// Keep the nodes' data even if the run is valid.
    #[arg(long)]
    pub keep_data: bool,
    /// Hosts for the ssh backend.
    #[command(flatten)]
    #[serde(default)]
    pub hosts: HostOptions,
}

/// A name that is safe as the name of a folder.
fn plain_name(name: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_+.".contains(c);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(plain) || name == "latest" {
        return Err(
            "may have letters, digits, '-', '_', '+' and, except at the start, '.'".to_owned()
        );
    }
    Ok(name.to_owned())
}

impl Default for Options {
    /// The options of an empty command line.
    fn default() -> Self {
        #[derive(clap::Parser)]
        struct Nothing {
            #[command(flatten)]
            options: Options,
        }
        <Nothing as clap::Parser>::parse_from(["jepsen"]).options
    }
}

impl Options {
    /// The plan of a run with these options.
    pub fn plan(&self, seed: u64) -> anyhow::Result<Plan> {
        let requested = self.requested_plan(seed)?;
        Ok(if self.plan.is_some() { requested } else { requested.with_gateway_faults() })
    }

    /// The same without what its clients imply.
    pub fn requested_plan(&self, seed: u64) -> anyhow::Result<Plan> {
        if let Some(path) = &self.plan {
            let stored = Plan::read(path)?;
            return Ok(Plan { seed, mutant: self.mutant.clone().or(stored.mutant), ..stored });
        }
        Ok(Plan {
            topology: self.topology.clone(),
            clients: self.clients.clone(),
            schedule: self.schedule(seed)?,
            time_limit: self.time_limit,
            seed,
            mutant: self.mutant.clone(),
        })
    }

    /// The schedule: from a file, from a scenario, or drawn.
    fn schedule(&self, seed: u64) -> anyhow::Result<Schedule> {
        if let Some(path) = &self.schedule {
            let bytes =
                std::fs::read(path).with_context(|| format!("opening {}", path.display()))?;
            return serde_json::from_slice(&bytes)
                .with_context(|| format!("{} is not a schedule", path.display()));
        }
        if let Some(name) = &self.scenario {
            return Scenario::named(name)?.schedule();
        }
        let request = Request {
            topology: self.topology.clone(),
            kinds: self.kinds().map_err(anyhow::Error::msg)?,
            operations: self.operations.clone(),
            time_limit_ms: self.time_limit * 1000,
            interval_ms: (self.nemesis_interval * 1000.0) as u64,
        };
        Ok(Schedule::draw(&Seed::new(seed), &request))
    }

    /// The same options with one workload.
    #[must_use]
    pub fn with_workload(&self, workload: Workload) -> Self {
        let clients = Clients { workload: vec![workload], ..self.clients.clone() };
        Self { clients, ..self.clone() }
    }

    /// The requested kinds of faults; none if the faults are fixed.
    ///
    /// # Errors
    /// One does not exist; the message names it.
    pub fn kinds(&self) -> Result<Vec<Kind>, String> {
        if self.scenario.is_some() || self.schedule.is_some() || self.plan.is_some() {
            return Ok(Vec::new());
        }
        if self.nemesis == "all" {
            return Ok(Kind::possible_in(&self.topology));
        }
        let names = self.nemesis.split(',').map(str::trim).filter(|name| !name.is_empty());
        let mut kinds = names
            .filter(|name| *name != "none")
            .map(str::parse)
            .collect::<Result<Vec<Kind>, String>>()?;
        kinds.sort_unstable();
        kinds.dedup();
        Ok(kinds)
    }

    /// The name under which runs like this are stored.
    ///
    /// # Errors
    /// As [`Options::kinds`].
    pub fn name(&self) -> Result<String, String> {
        if let Some(name) = &self.name {
            return Ok(name.clone());
        }
        let kinds: Vec<_> = self.kinds()?.iter().map(|kind| kind.name()).collect();
        if self.plan.is_some() {
            return Ok("plan".to_owned());
        }
        let workloads: Vec<_> =
            self.clients.workload.iter().map(|workload| workload.name()).collect();
        let clients = self.clients.sdk.map_or_else(|| workloads.join("+"), Sdk::name);
        let faults = match &self.schedule {
            _ if self.scenario.is_some() => self.scenario.clone().unwrap_or_default(),
            Some(_) => "schedule".to_owned(),
            None if kinds.is_empty() => "none".to_owned(),
            None if kinds.len() > 4 => format!("{}-faults", kinds.len()),
            None => kinds.join("+"),
        };
        let mutant = self.mutant.as_ref().map(|name| format!("mutant-{name}-"));
        Ok(format!("{}{clients}-{faults}", mutant.unwrap_or_default()))
    }
}
