//! Arguments of the measurements that start three nodes on this machine.

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, value_parser};
use quorate_kit::output::units;

use super::{AppendMode, Load};

/// The nodes that a measurement starts and stops.
#[derive(Clone, Debug, Args)]
pub struct LocalClusterArgs {
    /// The program to start [default: quorate-node in the same directory as this program]
    #[arg(long, value_name = "PATH")]
    pub program: Option<PathBuf>,
    /// The directory for the nodes' data, on the disk to measure; the data is removed afterwards
    #[arg(long, value_name = "DIR", default_value = ".run")]
    pub data: PathBuf,
    /// A setting for all nodes, as for quorate-node --set; can be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
    /// The processors that the nodes may use, such as 0,2-3; run this program under `taskset` on the
    /// others, so that the load generator takes no time from the nodes
    #[arg(long, value_name = "LIST", value_parser = parse_cpus)]
    pub cpus: Option<Cpus>,
}

/// The numbers of some processors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cpus(pub Vec<usize>);

/// `0,2-3`.
fn parse_cpus(text: &str) -> Result<Cpus, String> {
    let bad = || format!("{text:?} is not a list of processors such as 0,2-3");
    let mut cpus = Vec::new();
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let number = |text: &str| text.trim().parse::<usize>().ok().filter(|n| *n < 1024);
        match (number(first), number(last)) {
            (Some(first), Some(last)) if first <= last => cpus.extend(first..=last),
            _ => return Err(bad()),
        }
    }
    Ok(Cpus(cpus))
}

/// The system whose leader is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Killed {
    /// Quorate
    Quorate,
    /// etcd
    Etcd,
    /// NATS JetStream, set to sync before it acknowledges
    Nats,
}

/// `quorate-bench failover`.
#[derive(Clone, Debug, Args)]
pub struct FailoverArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// The system to measure; --program names etcd or nats-server if it is not in the PATH
    #[arg(long, value_enum, default_value = "quorate", value_name = "SYSTEM")]
    pub system: Killed,
    /// Kill the leader this many times
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u32).range(1..=1000))]
    pub kills: u32,
    /// Appends per second, sent at this rate even if earlier ones are unanswered
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = value_parser!(u32).range(1..=10_000))]
    pub rate: u32,
    /// The number of groups; the leader of the log's group is killed
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=64))]
    pub groups: u32,
    /// Use TLS, for clients and between the nodes
    #[arg(long)]
    pub tls: bool,
    /// Append with this quorate program, such as that of an earlier release
    #[arg(long, value_name = "PATH")]
    pub sdk: Option<PathBuf>,
    /// Append for this long before each kill, and half as long before the restart
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = units::parse_duration)]
    pub steady: Duration,
}

/// `quorate-bench overload`.
#[derive(Clone, Debug, Args)]
pub struct OverloadArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Records in each request
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u32).range(1..=4096))]
    pub batch: u32,
    /// Send this many times the peak rate
    #[arg(long, value_name = "TIMES", default_value_t = 2.0, value_parser = parse_factor)]
    pub factor: f64,
    /// Overload the nodes for this long
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = units::parse_duration)]
    pub duration: Duration,
    /// While looking for the peak, measure each number of clients for this long
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = units::parse_duration)]
    pub peak_duration: Duration,
    /// Trim the log to this many records, to save disk space
    #[arg(long, value_name = "N", default_value_t = 250_000, value_parser = value_parser!(u64).range(1..))]
    pub keep_records: u64,
    /// Connections; a node accepts 1000 unanswered requests on each
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=1024))]
    pub connections: u32,
}

/// `quorate-bench fanout`.
#[derive(Clone, Debug, Args)]
pub struct FanoutArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Clients that follow the log, half of them at each follower
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=10_000))]
    pub subscribers: u32,
    /// Appends per second; 0: as many as 64 clients achieve
    #[arg(long, value_name = "N", default_value_t = 1000)]
    pub rate: u32,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "128B", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Measure this many times with and without subscribers
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    pub rounds: u32,
    /// Length of each measurement
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = units::parse_duration)]
    pub duration: Duration,
}

/// `quorate-bench cost`.
#[derive(Clone, Debug, Args)]
pub struct CostArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Unanswered requests at a time
    #[arg(long, value_name = "N", default_value_t = 1024, value_parser = value_parser!(u32).range(1..=65_536))]
    pub in_flight: u32,
    /// Records in each request
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=4096))]
    pub batch: u32,
    /// Append this long before measuring, until the files of the Raft log are being reused
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = units::parse_duration)]
    pub warm_up: Duration,
    /// Append for this long; the flushes and compactions that follow are measured too
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = units::parse_duration)]
    pub duration: Duration,
}

/// `quorate-bench restart`.
#[derive(Clone, Debug, Args)]
pub struct RestartArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Records to append before measuring
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    pub records: u64,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "128B", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Records in each append
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=4096))]
    pub batch: u32,
    /// Kill and restart a node this many times
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    pub restarts: u32,
    /// Stop if the data of all nodes takes more disk space than this
    #[arg(long, value_name = "SIZE", default_value = "12GiB", value_parser = units::parse_bytes)]
    pub max_disk: u64,
}

/// `quorate-bench soak`.
#[derive(Clone, Debug, Args)]
pub struct SoakArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Clients, each with one request at a time
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = value_parser!(u32).range(1..=65_536))]
    pub clients: u32,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "128B", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Keep the nodes busy for this long
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = units::parse_duration)]
    pub duration: Duration,
    /// Trim the log to this many records, to save disk space
    #[arg(long, value_name = "N", default_value_t = 2_000_000, value_parser = value_parser!(u64).range(1..))]
    pub keep_records: u64,
}

/// `quorate-bench levels`.
#[derive(Clone, Debug, Args)]
pub struct LevelsArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Measure everything this many times
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    pub rounds: u32,
    /// Length of each measurement
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = units::parse_duration)]
    pub duration: Duration,
}

/// `quorate-bench copies`.
#[derive(Clone, Debug, Args)]
pub struct CopiesArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Append and read this many times for each pair of levels
    #[arg(long, value_name = "N", default_value_t = 2000, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub pairs: u32,
}

/// `quorate-bench table`.
#[derive(Clone, Debug, Args)]
pub struct TableArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    #[command(flatten)]
    pub load: Load,
    /// Keys in the table
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=10_000_000))]
    pub keys: u64,
    /// The program etcd; without this option, etcd is left out
    #[arg(long, value_name = "PATH")]
    pub etcd: Option<PathBuf>,
}

/// `quorate-bench security`.
#[derive(Clone, Debug, Args)]
pub struct SecurityArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    #[command(flatten)]
    pub turns: TurnsArgs,
}

/// The load of clusters that are measured in turns.
#[derive(Clone, Debug, Args)]
pub struct TurnsArgs {
    /// Clients, each with one request at a time
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=65_536))]
    pub clients: u32,
    /// How to send appends
    #[arg(long, value_enum, default_value_t)]
    pub mode: AppendMode,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "128B", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Measure each cluster this many times
    #[arg(long, value_name = "N", default_value_t = 9, value_parser = value_parser!(u32).range(1..=100))]
    pub rounds: u32,
    /// Length of each measurement, which consists of turns of 100 ms
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = units::parse_duration)]
    pub duration: Duration,
}

/// `quorate-bench upkeep`.
#[derive(Clone, Debug, Args)]
pub struct UpkeepArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    #[command(flatten)]
    pub turns: TurnsArgs,
    /// Logs that get a record now and then, and cursors of the log that the load appends to
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=10_000))]
    pub many: u32,
    /// Total records per second appended to these logs; with limits, as many are trimmed
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = value_parser!(u32).range(10..=10_000))]
    #[arg(visible_alias = "beside")]
    pub background_rate: u32,
    /// Leave out the cluster with cursors, to save a third of the time
    #[arg(long)]
    pub no_cursors: bool,
    /// Records that the limit allows each of these logs
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=1000))]
    pub keep: u32,
    /// Do all rounds this many times, each time with new clusters; the data of earlier ones is removed
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=100))]
    pub starts: u32,
}

/// `quorate-bench workers`.
#[derive(Clone, Debug, Args)]
pub struct WorkersArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Workers on one shared cursor
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=1024))]
    pub workers: u32,
    /// Records in the log
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    pub records: u64,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "128B", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Read the log this many times in each way
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    pub rounds: u32,
}

/// `quorate-bench archive`.
#[derive(Clone, Debug, Args)]
pub struct ArchiveArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// Write the archives below this s3://BUCKET/PREFIX; they are not removed [default: folders in --data]
    #[arg(long, value_name = "URL", value_parser = parse_bucket)]
    pub to: Option<String>,
    /// Size of the log that is restored and read, at least 16MiB; a tenth of it is measured too
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = parse_log_size)]
    pub size: u64,
    /// Measure both sizes this many times
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    pub rounds: u32,
    /// The steady load for the running archiver, in MB/s
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u32).range(1..=10_000))]
    pub rate: u32,
    /// Keep up that load for this long
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = units::parse_duration)]
    pub duration: Duration,
    /// The time between the running archiver's rounds
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = units::parse_duration)]
    pub every: Duration,
}

/// `quorate-bench mirror`.
#[derive(Clone, Debug, Args)]
pub struct MirrorArgs {
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
    /// The round trip between the runner and the source
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = units::parse_duration)]
    pub round_trip: Duration,
    /// The steady load under which the age is sampled, in records a second
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub rate: u32,
    /// Keep up that load for this long; idle logs are watched for half as long
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = units::parse_duration)]
    pub duration: Duration,
    /// Size of the log to catch up on, at least 16MiB
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = parse_log_size)]
    pub size: u64,
    /// The number of logs that are switched and promoted
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = value_parser!(u32).range(1..=100_000))]
    pub logs: u32,
    /// The number of idle logs
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=100_000))]
    pub idle_logs: u32,
}

/// `quorate-bench delay`.
#[derive(Clone, Debug, Args)]
pub struct DelayArgs {
    /// The client port that the first node advertises
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..=65_000))]
    pub base_port: u16,
    /// The number of nodes, which have consecutive ports
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=50))]
    pub nodes: u16,
    /// The time that a request and its answer take together
    #[arg(long, value_name = "TIME", default_value = "100ms", value_parser = units::parse_duration)]
    pub round_trip: Duration,
}

fn parse_bucket(text: &str) -> Result<String, String> {
    match text.starts_with("s3://") {
        true => Ok(text.to_owned()),
        false => Err("it must begin with s3://; --data chooses the disk for a folder".into()),
    }
}

/// A tenth of it must be several batches, because the last one never expires.
fn parse_log_size(text: &str) -> Result<u64, String> {
    let size = units::parse_bytes(text)?;
    (size >= 16 << 20).then_some(size).ok_or_else(|| "it must be at least 16MiB".into())
}

fn parse_factor(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(factor) if (0.1..=100.0).contains(&factor) => Ok(factor),
        _ => Err("a number from 0.1 to 100".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_processors() {
        assert_eq!(parse_cpus("0,2-3"), Ok(Cpus(vec![0, 2, 3])));
        for bad in ["", "a", "3-1", "1-", "5000"] {
            assert!(parse_cpus(bad).is_err(), "{bad}");
        }
    }
}
