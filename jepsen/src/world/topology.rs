//! Which sites and services a run has.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, value_parser};
use serde::{Deserialize, Serialize};

use super::archive::Archiving;

/// How the nodes of a site are installed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Install {
    /// From configuration files, without TLS.
    #[default]
    Files,
    /// With `init` and `join`, so with TLS and principals.
    Secured,
}

/// A program that runs next to the nodes, on machines of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// `quorate archive run`.
    Archiver,
    /// `quorate mirror run`, between the sites.
    Mirror,
    /// Kafka gateways.
    Kafka,
}

impl Service {
    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Archiver => "archiver",
            Self::Mirror => "mirror",
            Self::Kafka => "kafka",
        }
    }
}

/// Makes a run a soak: what its clients write expires, and what the processes use has to be level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Soak {
    /// How long the logs and the archives keep records.
    pub retention_s: u64,
}

/// The sites and services of a run. Fields without a flag are set by presets and in stored plans.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(default)]
pub struct Topology {
    /// How the nodes are installed.
    #[arg(long, value_enum, default_value = "files")]
    pub install: Install,
    /// Nodes of the first site; with --hosts, one for each host.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(3..=12))]
    pub nodes: u64,
    /// Raft groups of the first site [default: 1; 2 with --placement or --sites].
    #[arg(long, value_parser = value_parser!(u32).range(1..=16))]
    pub groups: Option<u32>,
    /// Place each group of the first site on three nodes, in three zones.
    #[arg(long)]
    pub placement: bool,
    /// Sites. Each further one has three nodes, and mirrors the site before it.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=3))]
    pub sites: u8,
    /// Give the application and the Kafka gateways both sites, so that they follow a switch by
    /// themselves. Their principals are carried to the mirror and to restored sites.
    #[arg(long)]
    pub follow: bool,
    /// Start the first site with the data of a cluster that was in use, and then off for days (needs
    /// libfaketime).
    #[arg(long)]
    pub past: bool,
    /// A folder with quorate and quorate-node of the last release, which write that data.
    #[arg(long, value_name = "FOLDER")]
    pub past_programs: Option<PathBuf>,
    /// Services, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub services: Vec<Service>,
    /// A folder with quorate of the last release, which runs the first Kafka gateway of each site.
    #[arg(long, value_name = "FOLDER")]
    pub gateway_programs: Option<PathBuf>,
    /// The Kafka gateways accept transactions.
    #[arg(skip)]
    pub kafka_transactions: bool,
    /// How the archiver works, if it runs.
    #[arg(skip)]
    pub archiving: Archiving,
    #[arg(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub soak: Option<Soak>,
    /// A setting for all nodes.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// The bystander reports only lasting outages, so that a slow machine can't change the verdict.
    #[arg(skip)]
    pub untimed: bool,
    /// The disks of the nodes are small, even if no operation fills them.
    #[arg(skip)]
    pub small_disks: bool,
    /// Machines that operations can add to the first site. With any, its nodes have zones.
    #[arg(skip)]
    pub spares: usize,
}

impl Default for Topology {
    fn default() -> Self {
        Self {
            install: Install::Files,
            nodes: 3,
            groups: None,
            placement: false,
            sites: 1,
            follow: false,
            past: false,
            past_programs: None,
            services: Vec::new(),
            gateway_programs: None,
            kafka_transactions: false,
            archiving: Archiving::default(),
            soak: None,
            set: Vec::new(),
            untimed: false,
            small_disks: false,
            spares: 0,
        }
    }
}

impl Topology {
    /// Whether this service runs. Several sites always have a mirror.
    #[must_use]
    pub fn has(&self, service: Service) -> bool {
        self.services.contains(&service) || (service == Service::Mirror && self.sites > 1)
    }

    /// All services that run.
    #[must_use]
    pub fn running_services(&self) -> Vec<Service> {
        Service::value_variants().iter().copied().filter(|service| self.has(*service)).collect()
    }

    /// How long the logs and the archives keep records, if the run is a soak.
    #[must_use]
    pub fn retention(&self) -> Option<Duration> {
        self.soak.map(|soak| Duration::from_secs(soak.retention_s))
    }

    /// The number of groups that the first site begins with.
    #[must_use]
    pub fn first_groups(&self) -> u32 {
        self.groups.unwrap_or(if self.placement || self.sites > 1 { 2 } else { 1 })
    }

    /// Whether it is a single group without TLS, which is small enough for the default timing.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.install == Install::Files
            && self.first_groups() == 1
            && !self.placement
            && self.sites == 1
            && self.spares == 0
    }
}
