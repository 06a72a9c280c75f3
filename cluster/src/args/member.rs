//! `quorate member`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_kit::output::units;

/// List, add, remove and replace nodes; choose the leader.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate member list\n  quorate member lead 2")]
pub struct MemberArgs {
    #[command(subcommand)]
    pub command: MemberCommand,
}

/// `quorate member ...`.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// List the nodes, with their roles and addresses
    List(ListArgs),
    /// Add a new node
    Add(AddArgs),
    /// Remove nodes permanently
    Remove(RemoveArgs),
    /// Replace a node, for instance one that was lost
    Replace(ReplaceArgs),
    /// Make a node the leader
    Lead(LeadArgs),
    /// Take a node out of service temporarily, for instance to restart its machine
    Drain(DrainArgs),
}

/// Take a node out of service temporarily.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate node drain 2 --for 30m\n  \
    quorate node drain 2 --end\n\n\
    The node transfers its leaderships and takes no new ones until the drain ends. Its /readyz \
    and /replica answer 503, so load balancers stop sending it traffic. The command returns when \
    the node has no appends in flight; you can then stop it without interrupting clients. A \
    drained node still replicates and votes, and still leads a group that no other node can \
    lead. A restart ends the drain.")]
pub struct DrainArgs {
    /// The node's id
    pub id: u64,
    /// How long, at most 7 days
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = units::parse_duration)]
    pub time: Duration,
    /// End the drain now
    #[arg(long, conflicts_with_all = ["time", "force"])]
    pub end: bool,
    /// Drain even if another voter is drained or unreachable
    #[arg(long)]
    pub force: bool,
}

/// List the nodes, with their roles and addresses.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate member list\n  quorate member list --output json")]
pub struct ListArgs {}

/// A node to add.
#[derive(Debug, Args)]
pub struct NewNode {
    /// The new node's address for the other nodes
    #[arg(long, value_name = "HOST:PORT")]
    pub peer: String,
    /// The new node's address for clients
    #[arg(long, value_name = "HOST:PORT")]
    pub client: String,
    /// How long to wait for the new node to catch up
    #[arg(long, value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = units::parse_duration, visible_alias = "patience")]
    pub catch_up_timeout: Duration,
}

/// Add a new node.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate member add 4 --peer 10.0.0.4:7201 --client 10.0.0.4:7101\n\n\
    Start the node first, with an empty data directory, an id that was never used, and a \
    configuration that lists the other nodes and itself. It receives all data as a learner and \
    gets a vote when it has caught up, while the cluster keeps working. The command is refused \
    if the node does not answer at both addresses. If it is interrupted, the cluster continues; run \
    it again to wait for the result.\n\n\
    With placement, the command returns when the node is a member. It gets its share of the \
    groups afterwards; see `quorate placement`.")]
pub struct AddArgs {
    /// The new node's id
    pub id: u64,
    #[command(flatten)]
    pub node: NewNode,
    /// Keep it a learner, which serves reads and has no vote
    #[arg(long, visible_alias = "read-replica")]
    pub learner: bool,
}

/// Remove nodes permanently.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate member remove 3\n  \
    quorate member remove 3 6\n\n\
    Another node takes over first if this one leads. The removal is refused if too few of the \
    other nodes are running and up to date, or if none of them has intact data. \
    The removed node then shuts down; never use its id \
    again.\n\n\
    The removal continues if the command is interrupted; `quorate member add` with the node's id \
    and addresses takes it back.\n\n\
    With placement, the node hands its replicas on first. Name all \
    nodes that leave in one command, so that no replica moves twice. While placement is paused, \
    they are only marked, and the exit code is 3.\n\n\
    The command warns if the loss of one zone would stop a group afterwards.")]
pub struct RemoveArgs {
    /// The nodes' ids
    #[arg(value_name = "ID", required = true)]
    pub ids: Vec<u64>,
    /// How long to wait for its replicas to move, or for the others to be verified
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = units::parse_duration)]
    pub catch_up_timeout: Duration,
}

/// Replace a node, for instance one that was lost.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate member replace 3 4 --peer 10.0.0.4:7201 --client 10.0.0.4:7101\n  \
    quorate member replace 3\n\n\
    Start the new node first, as for `quorate member add`. The old node may be running or lost. \
    They are swapped in one step, so the number of votes stays the same.\n\n\
    If the old node has lost its disk, you can leave out NEW. Start an empty node at the same \
    address, with the settings `name` and `join`; the cluster assigns its id.")]
pub struct ReplaceArgs {
    /// The id of the node to remove
    pub old: u64,
    /// The id of the new node, which was never used [default: assigned by the cluster]
    #[arg(requires_all = ["peer", "client"])]
    pub new: Option<u64>,
    /// The new node's address for the other nodes
    #[arg(long, value_name = "HOST:PORT", requires = "new")]
    pub peer: Option<String>,
    /// The new node's address for clients
    #[arg(long, value_name = "HOST:PORT", requires = "new")]
    pub client: Option<String>,
    /// How long to wait for the new node to catch up
    #[arg(long, value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = units::parse_duration, visible_alias = "patience")]
    pub catch_up_timeout: Duration,
}

/// Make a node the leader.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate member lead 2\n  quorate member lead 2 --group 0")]
pub struct LeadArgs {
    /// The id of a voter that is not drained
    pub id: u64,
    /// Only for this group [default: all groups]
    #[arg(long, value_name = "GROUP")]
    pub group: Option<u32>,
}
