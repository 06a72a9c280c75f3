//! `quorate member`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_kit::output::units;

/// List, add, remove and replace nodes; choose the leader.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate member list\n  quorate member lead 2")]
pub struct MemberArgs {
    /// The command.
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
    /// Remove a node permanently
    Remove(RemoveArgs),
    /// Replace a node, for instance one that was lost
    Replace(ReplaceArgs),
    /// Make a node the leader
    Lead(LeadArgs),
    /// Take a node out of use for a while, for instance to restart its machine
    Drain(DrainArgs),
}

/// Take a node out of use for a while.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  quorate node drain 2 --for 30m\n  quorate node drain 2 --end\n\n\
    The node hands over what it leads and leads nothing until the time is over. Its /readyz and\n\
    /replica answer 503, so that load balancers send nobody to it. The command returns when no append\n\
    is under way there: then the node can be stopped without a pause for anybody. It goes on to store\n\
    and to vote, and is in use again after a restart. It does lead a group that no other node can lead."
)]
pub struct DrainArgs {
    /// The node's id
    pub id: u64,
    /// How long, at most 7 days
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = units::parse_duration)]
    pub time: Duration,
    /// Take it back into use now
    #[arg(long, conflicts_with_all = ["time", "force"])]
    pub end: bool,
    /// Also while another voter is drained or does not answer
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
    /// Give up if the new node has not caught up after this time
    #[arg(long, value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = units::parse_duration)]
    pub patience: Duration,
}

/// Add a new node.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  quorate member add 4 --peer 10.0.0.4:7201 --client 10.0.0.4:7101\n\n\
    Start the node first, with an empty data directory, an id that was never used, and a\n\
    configuration that lists the other nodes and itself. It receives all data as a learner and gets\n\
    a vote when it has caught up, while the cluster keeps working. The command is refused if the node\n\
    does not answer at both addresses. If it is interrupted, run it again."
)]
pub struct AddArgs {
    /// The new node's id
    pub id: u64,
    /// Its addresses
    #[command(flatten)]
    pub node: NewNode,
    /// Keep it a learner, which serves reads and has no vote
    #[arg(long, visible_alias = "read-replica")]
    pub learner: bool,
}

/// Remove a node permanently.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  quorate member remove 3\n\n\
    Another node takes over first if this one leads. The removal is refused if too few of the other\n\
    nodes are running and up to date. The removed node then stops by itself; never use its id again.")]
pub struct RemoveArgs {
    /// The node's id
    pub id: u64,
}

/// Replace a node, for instance one that was lost.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate member replace 3 4 --peer 10.0.0.4:7201 --client \
    10.0.0.4:7101\n  quorate member replace 3\n\n\
    Start the new node first, as for `quorate member add`. The old node may be running or lost. Both\n\
    change places in one step, so that the number of votes stays the same.\n\n\
    Without NEW, the node takes the place that has lost its disk and waits at the address of the old\n\
    one: it has the settings `name` and `join`, and gets its id from the cluster.")]
pub struct ReplaceArgs {
    /// The id of the node to remove
    pub old: u64,
    /// The id of the new node, which was never used [default: the cluster gives it one]
    #[arg(requires_all = ["peer", "client"])]
    pub new: Option<u64>,
    /// The new node's address for the other nodes
    #[arg(long, value_name = "HOST:PORT", requires = "new")]
    pub peer: Option<String>,
    /// The new node's address for clients
    #[arg(long, value_name = "HOST:PORT", requires = "new")]
    pub client: Option<String>,
    /// Give up if the new node has not caught up after this time
    #[arg(long, value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = units::parse_duration)]
    pub patience: Duration,
}

/// Make a node the leader.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate member lead 2\n  quorate member lead 2 --group 0")]
pub struct LeadArgs {
    /// The id of a node that has a vote
    pub id: u64,
    /// Only for this group [default: all groups]
    #[arg(long, value_name = "GROUP")]
    pub group: Option<u32>,
}
