//! The workloads that a plan can have.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use super::{KEEPER, LATE, Mix, PIPE, QUEUE, RETRYING, SPREAD};
use crate::{
    sdk::Sdk,
    world::{kafka::Library, needs::Need, topology::Service},
};

/// The clients of a run.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub struct Clients {
    /// What clients do, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "mixed")]
    pub workload: Vec<Workload>,
    /// Test an SDK: clients append and read through it.
    #[arg(long, value_enum, conflicts_with = "workload")]
    #[serde(default)]
    pub sdk: Option<Sdk>,
    /// The Kafka library of the workload `transactions`, which is franz-go by default.
    #[arg(long, value_enum, value_name = "LIBRARY")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transactions_with: Option<Library>,
    /// For the workload `groups`: a program on any version of the Rust SDK.
    #[arg(skip)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<PathBuf>,
    /// At most this many operations a second, by all clients together.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..))]
    pub rate: u64,
    /// Number of clients.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(3..=512))]
    pub concurrency: u64,
    /// Also append this many records of 1, 4 and 10 MiB, give or take a byte.
    #[arg(long, default_value_t = 0, value_name = "COUNT", conflicts_with = "sdk")]
    #[serde(default)]
    pub large_records: u8,
}

impl Clients {
    /// These workloads, with twelve clients that do `rate` operations a second together.
    #[must_use]
    pub fn of(workloads: &[Workload], rate: u64) -> Self {
        Self {
            workload: workloads.to_vec(),
            sdk: None,
            transactions_with: None,
            program: None,
            rate,
            concurrency: 12,
            large_records: 0,
        }
    }

    /// The clients of all workloads that have a [`Mix`]. They share the rate and the concurrency.
    #[must_use]
    pub fn mix(&self, rate: u64) -> Option<Mix> {
        let workloads =
            if self.sdk.is_some() { &[Workload::Idempotent][..] } else { &self.workload };
        let count = workloads.len().max(1) as u64;
        let concurrency = (self.concurrency / count).max(3) as usize;
        let mixes = workloads.iter().filter_map(|workload| workload.mix(concurrency, rate / count));
        let mix = mixes.reduce(Mix::and)?;
        Some(match self.sdk {
            // Kafka's clients decide which records share a batch. The topic refuses the large ones.
            Some(sdk) if sdk.is_kafka() => Mix { max_records: 1, large_one_in: 200, ..mix },
            Some(_) => Mix { large_one_in: 0, ..mix },
            None => Mix { large_records: self.large_records.into(), ..mix },
        })
    }
}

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
    /// A session in each of 16 groups, and a few clients of most other kinds.
    Groups,
    /// Puts, deletions and compare-and-set on a table, with gets, scans, followers, trims and expiry.
    Table,
    /// Atomic appends, a worker, retention, trims and deletions, which a restore has to reproduce.
    Archive,
    /// Producers and a worker that retry across sites, and readers at every node of every site.
    Sites,
    /// A Kafka topic with a consumer group, a compacted topic, a table, and a queue with dead letters.
    Application,
    /// A topic that is written by key, and workers that share its partitions, stop and die.
    Keys,
    /// Commands that compete for a lock, whose holders are evicted and killed.
    Locks,
    /// Kafka groups that copy a topic in transactions, with workers that abort, crash and get fenced.
    Transactions,
    /// Records that are scheduled for a log that is often full, some of which are cancelled.
    Scheduled,
    /// A client that logs in with JWTs of a few seconds, which are renewed through its token file.
    Logins,
}

impl Workload {
    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().expect("no workload is hidden").get_name().to_owned()
    }

    /// What it needs of the run.
    #[must_use]
    pub fn needs(self) -> &'static [Need] {
        match self {
            Self::Archive => &[Need::Service(Service::Archiver)],
            Self::Sites => &[Need::Service(Service::Mirror)],
            Self::Application | Self::Transactions => &[Need::Service(Service::Kafka)],
            Self::Logins => &[Need::Secured, Need::Issuer],
            _ => &[],
        }
    }

    /// The workloads that need nothing but nodes.
    #[must_use]
    pub fn basic() -> Vec<Self> {
        Self::value_variants().iter().copied().filter(|own| own.needs().is_empty()).collect()
    }

    /// How many clients of each kind there are, and how fast they are. `None` for a workload with
    /// clients of its own.
    #[must_use]
    pub fn mix(self, concurrency: usize, rate: u64) -> Option<Mix> {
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
            Self::Sites => return None,
            Self::Append => Mix { plain: writers, expect_one_in: 0, ..none },
            // These run next to their own clients, because the checks of every run watch appends.
            Self::Application
            | Self::Keys
            | Self::Locks
            | Self::Transactions
            | Self::Scheduled
            | Self::Logins => Mix { producers: 3, readers: 1, ..none },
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
                Mix {
                    table_writers,
                    table_readers,
                    table_followers: 2,
                    expiry: true,
                    max_records: 3,
                    ..none
                }
            }
            Self::Archive => return None,
            Self::Groups => return Some(super::groups::mix(rate)),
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
                let mut jobs = vec![QUEUE; writers.saturating_sub(feeders).max(2)];
                jobs.extend([RETRYING; 2]);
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
                let followers = 1;
                let sessions = (writers / 6).max(1);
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
        Some(Mix { pause, ..mix })
    }
}
