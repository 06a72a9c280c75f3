//! The options of a run, which are stored with it.

use std::{path::PathBuf, sync::Arc, time::Duration};

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use super::hosts::HostOptions;
use crate::{
    hosts::Fleet,
    nemesis::fault::Kind,
    network::Lab,
    sdk::{Runner, Sdk},
    workload::{self, KEEPER, LATE, Mix, PARTITIONS, PIPE, QUEUE, SPREAD},
};

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Plain appends without retries, and linearizable reads.
    Append,
    /// Producers that retry a batch until it is acknowledged.
    Idempotent,
    /// Appends that succeed only at the offset that their writer expects.
    ExpectedOffset,
    /// Writers that take over a log from each other by raising its epoch.
    Fencing,
    /// Plain appends, and reads with a staleness bound from any node.
    FollowerRead,
    /// Sessions that write and read at any node, and must see what they have seen before.
    Session,
    /// Appends and trims of one log.
    Trim,
    /// Appends to a log that is deleted and recreated.
    CreateDelete,
    /// Logs that trim their oldest records, with readers and workers that come late.
    Retention,
    /// Workers that share the records of a log, and sometimes leave or stall.
    Queue,
    /// Workers that append a result of each record and acknowledge the record in the same step.
    Pipe,
    /// All of the above together.
    Mixed,
    /// Plain appends, and appends that wait for all voters, which are then asked what they have.
    Copies,
    /// Puts, deletions and compare-and-set on a table, with gets, scans, followers and trims.
    Table,
}

impl Workload {
    /// How many clients of each kind there are, and how fast they are.
    #[must_use]
    pub fn mix(self, concurrency: usize, rate: u64) -> Mix {
        let readers = (concurrency / 6).max(1);
        let writers = concurrency.saturating_sub(readers).max(1);
        let none = Mix {
            producers: 0,
            plain: 0,
            fenced: 0,
            readers,
            followers: 0,
            sessions: 0,
            trimmers: 0,
            recreators: 0,
            ..Mix::default()
        };
        let pause = Duration::from_micros(concurrency as u64 * 1_000_000 / rate.max(1));
        let mix = match self {
            Self::Append => Mix { plain: writers, expect_one_in: 0, ..none },
            Self::Idempotent => Mix { producers: writers, ..none },
            Self::ExpectedOffset => Mix { plain: writers, expect_one_in: 1, ..none },
            Self::Fencing => Mix { fenced: writers, ..none },
            Self::FollowerRead => {
                let followers = writers.div_ceil(2);
                Mix { plain: writers - followers + 1, expect_one_in: 0, followers, ..none }
            }
            Self::Copies => {
                let wary = writers.div_ceil(3);
                Mix { plain: writers - wary, expect_one_in: 0, wary, ..none }
            }
            Self::Table => {
                let table_readers = (writers / 4).max(1);
                let table_writers = writers.saturating_sub(table_readers).max(2);
                Mix { table_writers, table_readers, table_followers: 2, max_records: 3, ..none }
            }
            Self::Trim => Mix { trimmers: writers, ..none },
            Self::CreateDelete => Mix { recreators: writers, ..none },
            Self::Session => Mix { sessions: writers, ..none },
            Self::Retention => {
                let third = (writers / 3).max(1);
                let feeders = writers.saturating_sub(2 * third).max(1);
                let jobs = [KEEPER, LATE].into_iter().cycle().take(third.max(2)).collect();
                Mix { feeders, latecomers: third, jobs, ..none }
            }
            Self::Queue => {
                let feeders = (writers / 4).max(1);
                let jobs = vec![QUEUE; writers.saturating_sub(feeders).max(2)];
                Mix { feeders, jobs, ..none }
            }
            Self::Pipe => {
                let feeders = (writers / 4).max(1);
                let workers = writers.saturating_sub(feeders).max(4);
                let jobs = [PIPE, SPREAD].into_iter().cycle().take(workers).collect();
                Mix { feeders, jobs, ..none }
            }
            Self::Mixed => {
                let fenced = (writers / 5).max(2);
                let (followers, sessions) = (1, (writers / 6).max(1));
                let rest = writers.saturating_sub(fenced + followers + sessions).max(2);
                let producers = rest.div_ceil(2);
                let plain = rest - producers;
                Mix {
                    producers,
                    plain,
                    fenced,
                    followers,
                    sessions,
                    trimmers: 1,
                    recreators: 1,
                    feeders: 2,
                    latecomers: 1,
                    jobs: vec![KEEPER, QUEUE, QUEUE, PIPE, PIPE],
                    ..none
                }
            }
        };
        Mix { pause, ..mix }
    }
}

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
    /// What clients do.
    #[arg(long, value_enum, default_value = "mixed")]
    pub workload: Workload,
    /// Test an SDK: clients append and read through it.
    #[arg(long, value_enum, conflicts_with = "workload")]
    #[serde(default)]
    pub sdk: Option<Sdk>,
    /// The program of the SDK, once it was found.
    #[arg(skip)]
    #[serde(skip)]
    pub runner: Option<Arc<Runner>>,
    /// Faults, separated by commas, or "none"; `jepsen list` shows all.
    #[arg(long, default_value = "partition,kill,pause")]
    pub nemesis: String,
    /// How nodes are connected [default: netns if this machine supports it, else process].
    #[arg(long, value_enum)]
    pub backend: Option<Backend>,
    /// The hosts of the netns backend, once they exist.
    #[arg(skip)]
    #[serde(skip)]
    pub lab: Option<Arc<Lab>>,
    /// Hosts for the ssh backend.
    #[command(flatten)]
    #[serde(default)]
    pub hosts: HostOptions,
    /// The hosts of the ssh backend, once they are connected.
    #[arg(skip)]
    #[serde(skip)]
    pub fleet: Option<Arc<Fleet>>,
    /// Nodes of the cluster; with --hosts, one for each host.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=6))]
    pub nodes: u64,
    /// Seconds of load and faults.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(5..))]
    pub time_limit: u64,
    /// At most this many operations a second, by all clients together.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..))]
    pub rate: u64,
    /// Number of clients.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(3..=512))]
    pub concurrency: u64,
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
    #[arg(long)]
    pub schedule: Option<PathBuf>,
    /// Take the faults from a scenario; `jepsen list` shows all.
    #[arg(long, conflicts_with = "schedule")]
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
    /// The requested kinds of faults; none if the faults are fixed.
    ///
    /// # Errors
    /// One does not exist; the message names it.
    pub fn kinds(&self) -> Result<Vec<Kind>, String> {
        if self.scenario.is_some() || self.schedule.is_some() {
            return Ok(Vec::new());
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

    /// The clients, which do at most `rate` operations a second.
    #[must_use]
    pub fn mix(&self, rate: u64) -> Mix {
        let workload = if self.sdk.is_some() { Workload::Idempotent } else { self.workload };
        let mix = workload.mix(self.concurrency as usize, rate);
        let runner = self.runner.clone();
        match self.sdk {
            // Kafka's clients decide which records share a batch. The topic refuses the large ones.
            Some(sdk) if sdk.is_kafka() => Mix { runner, max_records: 1, large_one_in: 200, ..mix },
            Some(_) => Mix { runner, large_one_in: 0, ..mix },
            None => mix,
        }
    }

    /// The logs to read back from every replica at the end.
    #[must_use]
    pub fn logs(&self) -> Vec<String> {
        match self.sdk {
            Some(sdk) if sdk.is_kafka() => PARTITIONS.map(str::to_owned).into(),
            _ => workload::Workload::logs(),
        }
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
        let workload = self.workload.to_possible_value().expect("no workload is hidden");
        let clients = self.sdk.map_or_else(|| workload.get_name().to_owned(), Sdk::name);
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
