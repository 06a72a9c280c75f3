//! Arguments of `quorate-bench`.

mod local_cluster;
mod scale;

use std::{path::PathBuf, time::Duration};

use clap::{Args, Parser, Subcommand, ValueEnum, value_parser};
use quorate_kit::{
    consistency::{Consistency, parse_consistency},
    options::Global,
    output::units,
    startup::{CommandLine, Environment},
};

pub use self::{
    local_cluster::{
        ArchiveArgs, CopiesArgs, CostArgs, DelayArgs, FailoverArgs, FanoutArgs, Killed, LevelsArgs,
        LocalClusterArgs, MirrorArgs, OverloadArgs, RestartArgs, SecurityArgs, SoakArgs, TableArgs,
        TurnsArgs, UpkeepArgs, WorkersArgs,
    },
    scale::ScaleCommand,
};

/// Measure the throughput and latency of Quorate.
#[derive(Debug, Parser)]
#[command(name = "quorate-bench", version = quorate_proto::BUILD_VERSION)]
#[command(subcommand_required = true, max_term_width = 100)]
#[command(after_help = "Examples:\n  quorate-bench append --clients 64\n  \
    quorate-bench read --clients 64 --consistency eventual\n  quorate-bench failover --kills 5")]
pub struct Cli {
    /// Options of every command.
    #[command(flatten)]
    pub global: Global,
    #[command(flatten)]
    pub environment: Environment,
    #[command(subcommand)]
    pub command: BenchCommand,
}

impl CommandLine for Cli {
    fn global(&mut self) -> &mut Global {
        &mut self.global
    }
}

/// The measurements.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Append records to a running cluster
    #[command(after_help = "Examples:\n  quorate-bench append --clients 1\n  \
        quorate-bench append --mode stream --clients 16 --in-flight 4 --batch 64\n  \
        quorate-bench append --mode sdk --clients 1024 --size 1KiB --output json")]
    Append {
        #[command(flatten)]
        load: Load,
        #[command(flatten)]
        shape: AppendShape,
    },
    /// Read records at random offsets from a running cluster
    #[command(after_help = "Examples:\n  quorate-bench read --clients 64\n  \
        quorate-bench read --consistency eventual --clients 64 --batch 100 --size 1KiB\n  \
        quorate-bench read --consistency bounded:1s --endpoints 127.0.0.1:7102")]
    Read {
        #[command(flatten)]
        load: Load,
        #[command(flatten)]
        shape: ReadShape,
    },
    /// For comparison: put keys into etcd
    #[command(after_help = "Example:\n  \
        quorate-bench etcd-put --endpoints 127.0.0.1:2379 --clients 64 --size 128B\n\n\
        The clients are spread over the endpoints. Each put writes one key with a value of --size bytes.")]
    EtcdPut {
        #[command(flatten)]
        load: Load,
        #[command(flatten)]
        keys: Keys,
    },
    /// For comparison: get keys from etcd
    #[command(after_help = "Example:\n  \
        quorate-bench etcd-range --endpoints 127.0.0.1:2379 --clients 64 --serializable\n\n\
        Puts the keys before measuring.")]
    EtcdRange {
        #[command(flatten)]
        load: Load,
        #[command(flatten)]
        keys: Keys,
        /// Accept whatever the node has, instead of linearizable answers
        #[arg(long)]
        serializable: bool,
    },
    /// For comparison: publish to NATS JetStream
    #[command(after_help = "Example:\n  \
        quorate-bench nats-publish --endpoints 127.0.0.1:4222,4223,4224 --clients 64\n\n\
        Creates a stream, publishes to the server that leads it, and counts a message when \
        JetStream has acknowledged it.")]
    NatsPublish {
        #[command(flatten)]
        load: Load,
        /// Replicas of the stream
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..=5))]
        replicas: u32,
    },
    /// For comparison: add to a Redis stream, and wait for replicas
    #[command(after_help = "Example:\n  \
        quorate-bench redis-xadd --endpoints 127.0.0.1:6379 --clients 64\n\n\
        Uses only the first endpoint, which must be the master. Each client has its own connection.")]
    RedisXadd {
        #[command(flatten)]
        load: Load,
        /// Count an entry when this many replicas have it, in addition to the master
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(0..=5))]
        wait: u32,
    },
    /// For comparison: the disk alone; append to a file and sync it, again and again
    #[command(after_help = "Example:\n  quorate-bench disk --dir /var/lib/quorate --size 1KiB")]
    Disk {
        /// The load; there is always one client.
        #[command(flatten)]
        load: Load,
        /// A directory on the disk to measure
        #[arg(long, value_name = "DIR", default_value = ".")]
        dir: PathBuf,
    },
    /// Compare Quorate with other systems, three nodes of each on this machine
    #[command(after_help = "Examples:\n  \
        quorate-bench compare --etcd /usr/bin/etcd --nats /usr/sbin/nats-server\n  \
        quorate-bench compare --rounds 1 --duration 2s --only append,read\n\n\
        Writes compare.json, compare.md and compare.svg. cluster/compare.sh finds or downloads \
        the other systems and then runs this command.")]
    Compare(CompareArgs),
    /// Start three nodes, and measure the processor time and the disk writes that an append costs
    #[command(after_help = "Examples:\n  \
        quorate-bench cost\n  \
        quorate-bench cost --size 128B --batch 64 --in-flight 32 --output json\n\n\
        The written bytes are listed by purpose: the Raft log, flushes and compactions. They are \
        what the kernel counted for each thread of a node.")]
    Cost(CostArgs),
    /// Start three nodes, and measure what many clients that follow a log cost its writers
    #[command(after_help = "Examples:\n  quorate-bench fanout\n  \
        quorate-bench fanout --subscribers 500 --rate 0 --rounds 3\n\n\
        Measures appends with and without subscribers, in turns.")]
    Fanout(FanoutArgs),
    /// Start three nodes with many records, and measure how long a restarted node takes to serve
    #[command(after_help = "Examples:\n  \
        quorate-bench restart --records 1000000\n  \
        quorate-bench restart --set log.retain_mb=128 --max-disk 6GiB\n\n\
        Kills a node right after an append and starts it again. It serves when it answers a read \
        with data that is at most a second old.")]
    Restart(RestartArgs),
    /// Start up to nine nodes, and measure splits, moves, and what more nodes and groups give and cost
    #[command(
        after_help = "Examples:\n  quorate-bench scale split\n  quorate-bench scale idle --groups 16"
    )]
    Scale {
        #[command(subcommand)]
        command: ScaleCommand,
    },
    /// Start three nodes, keep them busy for minutes, and watch their memory and elections
    #[command(after_help = "Examples:\n  quorate-bench soak --duration 1m\n  \
        quorate-bench soak --clients 1024 --size 1KiB --keep-records 500000")]
    Soak(SoakArgs),
    /// Start three nodes, and measure reads at each consistency level, from leader and follower
    #[command(after_help = "Examples:\n  quorate-bench levels\n  \
        quorate-bench levels --rounds 1 --duration 500ms --output json")]
    Levels(LevelsArgs),
    /// Start three nodes, and measure what each pair of a write level and a read level costs
    #[command(after_help = "Examples:\n  \
        quorate-bench copies\n  \
        quorate-bench copies --pairs 200 --output json\n\n\
        One client appends a record, and then reads it from a follower. Where the two levels \
        don't promise that the read finds the record, the read carries the position of the \
        append.")]
    Copies(CopiesArgs),
    /// Start three nodes, and measure a table's linearizable gets and compare-and-set, next to etcd's
    #[command(after_help = "Examples:\n  \
        quorate-bench table --etcd /usr/bin/etcd\n  \
        quorate-bench table --keys 10000 --clients 256 --duration 3s --output json\n\n\
        The keys are stored first. Gets choose among all of them. For compare-and-set, each client \
        has keys of its own and knows their versions, so no condition fails.")]
    Table(TableArgs),
    /// Start three clusters, and measure what principals and TLS cost an append
    #[command(after_help = "Examples:\n  \
        quorate-bench security\n  \
        quorate-bench security --mode unary --rounds 9 --output json\n\n\
        Appends to an open cluster, to one with 1,000 principals and to one with TLS, in turns. \
        Each has three nodes on this machine.")]
    Security(SecurityArgs),
    /// Start three clusters, and measure what many logs with limits, and many cursors, cost an append
    #[command(after_help = "Examples:\n  \
        quorate-bench upkeep\n  \
        quorate-bench upkeep --many 1000 --rounds 3 --output json\n  \
        quorate-bench upkeep --background-rate 100 --no-cursors --starts 8 --rounds 30 --duration 2s\n\n\
        Each cluster has the same logs, which get a record now and then. In one of them, a limit \
        removes a record for each new one. In another, the log that is measured has as many \
        cursors. A difference of a few percent at p99 takes dozens of rounds to show.")]
    Upkeep(UpkeepArgs),
    /// Start three nodes, and measure how fast many workers consume a log with one shared cursor
    #[command(after_help = "Examples:\n  quorate-bench workers\n  \
        quorate-bench workers --workers 8 --records 200000 --rounds 1")]
    Workers(WorkersArgs),
    /// Start three nodes, and measure a running backup, a restore, and reads from the archive
    #[command(after_help = "Examples:\n  \
        quorate-bench archive\n  \
        quorate-bench archive --size 100MiB --rounds 1 --output json\n  \
        quorate-bench archive --to s3://scratch/bench\n\n\
        Runs quorate archive run and quorate restore on records of 1 KiB. The default takes about \
        three minutes, and five times --size of disk space. For S3, set AWS_ACCESS_KEY_ID, \
        AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL or AWS_REGION.")]
    Archive(ArchiveArgs),
    /// Start two clusters, and measure a mirror's age, its catch-up, a switch and a promotion
    #[command(after_help = "Examples:\n  \
        quorate-bench mirror\n  \
        quorate-bench mirror --round-trip 20ms --rate 1000 --output json\n\n\
        Runs the quorate mirror commands on records of 1 KiB. The default takes less than two \
        minutes, and ten times --size of disk space.")]
    Mirror(MirrorArgs),
    /// Delay the clients of a cluster on this machine, to try out a distant site
    #[command(after_help = "Example:\n  \
        quorate-bench delay --base-port 7101 --round-trip 100ms\n\n\
        Listens on the client ports that the nodes advertise, and forwards to the ports 50 higher. \
        Start the node of port 7101 with --set listen.client=127.0.0.1:7151 \
        --set listen.advertise_client=127.0.0.1:7101. Runs until it is stopped.")]
    Delay(DelayArgs),
    /// Start three nodes, kill the leader, and measure how long appends are interrupted
    #[command(after_help = "Examples:\n  \
        quorate-bench failover\n  \
        quorate-bench failover --kills 100 --steady 400ms --groups 16 --tls\n  \
        quorate-bench failover --system etcd --program /usr/bin/etcd\n\n\
        Appends at a steady rate and kills the leader with kill -9. The result is the time \
        between the last acknowledgement before each kill and the first one after it.")]
    Failover(FailoverArgs),
    /// Start three nodes, and send them more appends than they can handle
    #[command(after_help = "Examples:\n  \
        quorate-bench overload\n  \
        quorate-bench overload --batch 1 --size 128B --duration 30s\n  \
        quorate-bench overload --set limits.inflight_mb=16 --output json\n\n\
        Finds the peak rate and measures it for --duration, then sends a multiple of that rate \
        without retries, and measures the peak again.")]
    Overload(OverloadArgs),
}

/// `quorate-bench compare`.
#[derive(Clone, Debug, Args)]
pub struct CompareArgs {
    /// The program quorate-node [default: the one in the same directory as this program]
    #[arg(long, value_name = "PATH")]
    pub node: Option<PathBuf>,
    /// The program etcd; without this option, etcd is left out
    #[arg(long, value_name = "PATH")]
    pub etcd: Option<PathBuf>,
    /// The program nats-server; without this option, NATS is left out
    #[arg(long, value_name = "PATH")]
    pub nats: Option<PathBuf>,
    /// The program redis-server; without this option, Redis is left out
    #[arg(long, value_name = "PATH")]
    pub redis: Option<PathBuf>,
    /// Measure everything this many times
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    pub rounds: u32,
    /// Length of each measurement
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = units::parse_duration)]
    pub duration: Duration,
    /// Run the load this long before each measurement; 0s for none
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = units::parse_duration_or_zero)]
    pub warm_up: Duration,
    /// Measure only these, separated by commas: append, batches, groups, read, replicas, failover,
    /// overload
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub only: Vec<String>,
    /// The directory for the results
    #[arg(long, value_name = "DIR", default_value = "docs/performance")]
    pub out: PathBuf,
    /// The directory for the servers' data, on the disk to measure; the data is removed afterwards
    #[arg(long, value_name = "DIR", default_value = ".run")]
    pub data: PathBuf,
}

/// What all loads have in common: a number of clients, each of which sends its next request when it
/// has the answer to the last one.
#[derive(Clone, Debug, Args)]
pub struct Load {
    /// Clients, each with one request at a time
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u32).range(1..=65_536))]
    pub clients: u32,
    /// Connections that the clients share; 0: one for 64 clients, at least one for each endpoint
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = value_parser!(u32).range(0..=4096))]
    pub connections: u32,
    /// Size of each record's value
    #[arg(long, value_name = "SIZE", default_value = "128B", value_parser = units::parse_bytes)]
    pub size: u64,
    /// Measure for this long
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = units::parse_duration)]
    pub duration: Duration,
    /// Measure this many requests, however long they take
    #[arg(long, value_name = "N", conflicts_with = "duration", value_parser = value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Run the load this long before measuring; 0s for none
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = units::parse_duration_or_zero)]
    pub warm_up: Duration,
}

/// The appends that `quorate-bench append` sends.
#[derive(Debug, Args)]
#[group(skip)]
pub struct AppendShape {
    /// How to send appends
    #[arg(long, value_enum, default_value_t)]
    pub mode: AppendMode,
    /// Records in each request
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=65_536))]
    pub batch: u32,
    /// Requests that each client sends before it waits for an answer (only with --mode stream)
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = value_parser!(u32).range(1..=1024))]
    pub in_flight: u32,
    /// Spread the appends over this many logs
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=10_000))]
    pub logs: u32,
    /// Don't delete the logs afterwards
    #[arg(long)]
    pub keep: bool,
}

/// The reads that `quorate-bench read` sends.
#[derive(Debug, Args)]
#[group(skip)]
pub struct ReadShape {
    /// How to send reads
    #[arg(long, value_enum, default_value_t)]
    pub mode: ReadMode,
    /// Records in each request
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=65_536))]
    pub batch: u32,
    /// Records to append before measuring
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
    pub records: u64,
    /// Append them in batches of this many records; a read transfers whole batches
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=1000))]
    pub stored_batch: u32,
    /// How fresh the answers must be: linearizable, eventual, or bounded:TIME (bounded:500ms)
    #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = parse_consistency)]
    pub consistency: Consistency,
    /// Read from this node only
    #[arg(long, value_name = "ADDRESS")]
    pub node: Option<String>,
    /// Don't delete the log afterwards
    #[arg(long)]
    pub keep: bool,
}

/// How `quorate-bench append` sends appends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum AppendMode {
    /// One gRPC call per request
    Unary,
    /// One stream per client, with several unanswered requests
    Stream,
    /// The SDK's producer, which packs waiting records into batches
    #[default]
    Sdk,
}

impl std::fmt::Display for AppendMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unary => "unary",
            Self::Stream => "stream",
            Self::Sdk => "sdk",
        })
    }
}

/// How `quorate-bench read` sends reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ReadMode {
    /// One gRPC call per request
    Unary,
    /// The SDK, where the small reads of all clients on a connection share a stream
    #[default]
    Sdk,
}

impl std::fmt::Display for ReadMode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unary => "unary",
            Self::Sdk => "sdk",
        })
    }
}

/// For loads that use keys.
#[derive(Clone, Debug, Args)]
pub struct Keys {
    /// Use this many different keys, at random
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
    pub keys: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_needs_a_client() {
        let parse = |count| Cli::try_parse_from(["quorate-bench", "append", "--clients", count]);
        assert!(parse("1").is_ok());
        assert!(parse("0").is_err());
    }
}
