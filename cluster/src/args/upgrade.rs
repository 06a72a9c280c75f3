//! `quorate upgrade`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_kit::output::units;

/// Check that an upgrade can begin, or finish it.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate upgrade check\n  \
    quorate upgrade finish\n\n\
    An upgrade finishes automatically when every node runs the new release, unless a node has \
    the setting upgrade.hold. `quorate status` shows what each group is waiting for.")]
pub struct UpgradeArgs {
    #[command(subcommand)]
    pub command: UpgradeCommand,
}

/// `quorate upgrade ...`.
#[derive(Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Check that the nodes can be restarted one by one, without a group losing its majority
    Check(UpgradeCheckArgs),
    /// Enable all features of the new release; there is no way back to the old one
    Finish(FinishArgs),
}

/// Check that the nodes can be restarted one by one, without a group losing its majority.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate upgrade check\n  \
    quorate upgrade check --status-pages node1.example:7301,node2.example:7301 --wait 1m\n  \
    quorate upgrade check --keep quorate-0,quorate-1,quorate-2 --first quorate-2\n\n\
    Exits with 1 unless every member is up, every group has a leader, all voters have caught up, \
    no disk is full or stalled, and no replica is being moved. It changes nothing. It reads the \
    nodes' status pages, so a secured cluster needs only --ca. The Helm chart runs it before each \
    upgrade and rollback.\n\n\
    A rolling upgrade starts from the previous release, with its own upgrade finished. So the check \
    also fails for an older release, and for a format level that upgrade.hold has kept back. A \
    secured cluster shows its levels only to a principal that may observe; without one, the check \
    warns.\n\n\
    It also names the nodes of 0.10.0 that need the setting listen.plaintext: those that listen \
    beyond loopback without certificates, and those that have certificates and accept plaintext.\n\n\
    --keep and --first name a node by its client address, by that address's host, or by the first \
    labels of the host: node1 stands for node1.example:7101.")]
pub struct UpgradeCheckArgs {
    /// The HTTP addresses of some nodes, separated by commas; at least one must answer [default: the
    /// hosts of --endpoints, at port 7301]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub status_pages: Vec<String>,
    /// Only these nodes will run afterwards: refuse if any other is still a member
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub keep: Vec<String>,
    /// This node may be down, because no other will be stopped before it is back
    #[arg(long, value_name = "NODE")]
    pub first: Option<String>,
    /// The nodes that need listen.plaintext have it in their configuration. Release 0.10.0 doesn't
    /// report that
    #[arg(long)]
    pub plaintext_is_set: bool,
    /// How long to wait for the cluster to become safe
    #[arg(long, value_name = "TIME", default_value = "10s")]
    #[arg(value_parser = units::parse_duration)]
    pub wait: Duration,
}

/// Enable all features of the new release; there is no way back to the old one.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate upgrade finish\n\n\
    Raises the format level of every group as far as all its nodes support it, even if \
    upgrade.hold is set. The old release can't open the data afterwards. Refused while a node \
    runs the old release or doesn't answer.")]
pub struct FinishArgs {}
