//! `quorate-bench scale`.

use std::{path::PathBuf, time::Duration};

use clap::{Subcommand, value_parser};
use quorate_kit::output::units;

use super::{LocalClusterArgs, TurnsArgs};

/// `quorate-bench scale ...`.
#[derive(Clone, Debug, Subcommand)]
pub enum ScaleCommand {
    /// Compare the appends and storage of three and nine nodes, with each node's disk throttled
    #[command(after_help = "Example:\n  quorate-bench scale writes --disk-rate 5MB\n\n\
        It needs root, to put each node into a control group of its own.")]
    Writes {
        #[command(flatten)]
        cluster: LocalClusterArgs,
        /// Bytes that each node may write in a second
        #[arg(long, value_name = "SIZE", default_value = "5MB", value_parser = units::parse_bytes)]
        disk_rate: u64,
        /// How long to measure each cluster, after a warm-up of a third of that
        #[arg(long, value_name = "TIME", default_value = "2m", value_parser = units::parse_duration)]
        duration: Duration,
    },
    /// Split a group with 1,000 logs, and measure the longest append meanwhile
    #[command(after_help = "Example:\n  quorate-bench scale split --bytes 2GiB")]
    Split {
        #[command(flatten)]
        cluster: LocalClusterArgs,
        /// The size of the group
        #[arg(long, value_name = "SIZE", default_value = "2GiB", value_parser = units::parse_bytes)]
        bytes: u64,
    },
    /// Grow from three nodes to six under load, and count failed appends and what was copied
    #[command(after_help = "Example:\n  quorate-bench scale grow --bytes 1GiB")]
    Grow {
        #[command(flatten)]
        cluster: LocalClusterArgs,
        /// The size of all groups together
        #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = units::parse_bytes)]
        bytes: u64,
    },
    /// Measure the processor time and memory of three idle nodes that have all groups
    #[command(after_help = "Example:\n  quorate-bench scale idle --groups 64")]
    Idle {
        #[command(flatten)]
        cluster: LocalClusterArgs,
        /// Groups with logs
        #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=512))]
        groups: u32,
        /// How long to measure
        #[arg(long, value_name = "TIME", default_value = "1m", value_parser = units::parse_duration)]
        duration: Duration,
    },
    /// Compare the rate of one group without placement with that of another build, in turns
    #[command(after_help = "Example:\n  quorate-bench scale single --against old/quorate-node")]
    Single {
        #[command(flatten)]
        cluster: LocalClusterArgs,
        #[command(flatten)]
        turns: TurnsArgs,
        /// The other build of quorate-node
        #[arg(long, value_name = "PATH")]
        against: PathBuf,
    },
}
