//! `quorate group`.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use quorate_kit::output::units;

/// Split Raft groups, or move their replicas.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate group split --until 4 --dry-run\n\n\
    `quorate status` shows the groups, and `quorate log describe` the group of a log.")]
pub struct GroupArgs {
    #[command(subcommand)]
    pub command: GroupCommand,
}

/// `quorate group ...`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// Move about half of a group's logs to a new group, without copying them
    Split(SplitArgs),
    /// Move one replica to another node, in a cluster with placement
    Move(MoveArgs),
}

/// Move about half of a group's logs to a new group, without copying them.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate group split --until 4 --dry-run\n  \
    quorate group split --until 4\n  \
    quorate group split 0\n\n\
    Groups are split in order: 0 to the last one, and then again from 0. Logs with the same {tag} \
    stay together. All nodes of the group have to be up. A split can't be undone. If the command is \
    interrupted, run it again with --until.")]
#[command(group = ArgGroup::new("how_far").required(true).args(["group", "until"]))]
pub struct SplitArgs {
    /// Split this group once; it must be the next in order
    pub group: Option<u32>,
    /// Split until the cluster has this many groups with logs
    #[arg(long, value_name = "GROUPS", value_parser = clap::value_parser!(u32).range(1..))]
    pub until: Option<u32>,
    /// Show what would move, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Split even if that separates a log from its dead-letter log, or the logs of a recent atomic step
    #[arg(long)]
    pub force: bool,
}

/// Move one replica to another node, in a cluster with placement.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate group move 5 --from 2 --to 7\n  \
    quorate group move 5 --cancel\n\n\
    The command waits until the move has ended. If it is interrupted, the move continues. \
    Unless placement is paused, other moves may follow to restore the balance.")]
pub struct MoveArgs {
    /// The group's number
    pub group: u32,
    /// The node that has the replica
    #[arg(long, value_name = "NODE", required_unless_present = "cancel")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub from: Option<u64>,
    /// The node that gets it
    #[arg(long, value_name = "NODE", required_unless_present = "cancel")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub to: Option<u64>,
    /// Cancel the group's move, unless the new replica has its vote already
    #[arg(long, conflicts_with_all = ["from", "to"])]
    pub cancel: bool,
    /// How long to wait for the move
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = units::parse_duration)]
    pub catch_up_timeout: Duration,
}
