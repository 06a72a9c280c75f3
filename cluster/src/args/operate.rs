//! `quorate fence`, `quorate status` and `quorate verify`.

use std::time::Duration;

use clap::Args;
use quorate_kit::output::units;

/// Lock out earlier writers of a log.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate fence orders\n  \
    quorate fence orders --min-epoch 12\n  \
    EPOCH=$(quorate fence orders --epoch-only)\n\n\
    Raises the log's writer epoch and prints it. The new writer appends with it: quorate append \
    orders --writer-epoch 12. From then on, no append with a lower epoch, or without one, takes \
    effect, however long it was delayed.")]
pub struct FenceArgs {
    /// The log's name
    pub log: String,
    /// Make the new epoch at least this; it is always higher than the last one
    #[arg(long, value_name = "EPOCH")]
    pub min_epoch: Option<u64>,
    /// Print only the new epoch, for scripts
    #[arg(long)]
    pub epoch_only: bool,
}

/// Show the state of every node and replica.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate status\n  \
    quorate status --watch\n  \
    quorate status --output json\n\n\
    First table: where each replica is in its group's Raft log.\n  \
    LAST, COMMIT, APPLIED  the last entry that it has, knows to be committed, and has applied\n  \
    LAG                    committed entries that it has not applied yet\n  \
    LEADER                 the node that leads, as far as this one knows\n\
    Second table: how fresh its reads are.\n  \
    AGE                    its data is at most this old\n  \
    WORST                  the highest age of an answer within the last minute\n  \
    PROBE                  how long it last took to ask the leader for a proof of age\n  \
    SNAPSHOT               the log index of its newest snapshot\n  \
    LEVEL                  the format level, which an upgrade raises\n\
    With placement, a grid of nodes and groups comes first, and these tables have only the replicas \
    that need attention.\n\
    Lines that start with ! report problems; the exit code is then 1. --output json has more \
    details.")]
pub struct StatusArgs {
    /// Repeat until interrupted, every second or at the given interval
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "1s")]
    #[arg(value_parser = units::parse_duration)]
    pub watch: Option<Duration>,
    /// With placement, list every replica
    #[arg(long)]
    pub all: bool,
}

/// Check that all replicas have the same data.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate verify\n  \
    quorate verify --deep\n\n\
    Compares checksums that every replica computes at the same point of its history, while the \
    cluster keeps working. --deep also reads every record back from every disk. If replicas \
    differ, the exit code is 4, and the output names the first difference in each log. If a \
    group or a replica can't be compared, the exit code is 1.")]
pub struct VerifyArgs {
    /// Check only this group
    #[arg(long, value_name = "GROUP")]
    pub group: Option<u32>,
    /// Also read all stored records back from every disk
    #[arg(long)]
    pub deep: bool,
}
