//! `quorate leaders`.

use clap::{Args, Subcommand};

/// Show which nodes lead, and choose the zones where leaders should be.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate leaders\n  \
    quorate leaders prefer eu-1,eu-2\n\n\
    A leader answers appends and linearizable reads, so it should be near the writers. A node's \
    zone comes from its `zone` setting.")]
pub struct LeadersArgs {
    #[command(subcommand)]
    pub command: Option<LeadersCommand>,
}

/// `quorate leaders ...`.
#[derive(Debug, Subcommand)]
pub enum LeadersCommand {
    /// Show which nodes lead, and in which zones
    Show(ShowLeadersArgs),
    /// Choose the zones where leaders should be
    Prefer(PreferArgs),
}

/// Show which nodes lead, and in which zones.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate leaders show\n  quorate leaders show --output json")]
pub struct ShowLeadersArgs {}

/// Choose the zones where leaders should be.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate leaders prefer eu-1,eu-2\n  \
    quorate leaders prefer --none\n\n\
    Leadership moves to the first of these zones that has an available node, a few seconds after \
    an election or after that node comes back. It never moves while a node is down or lagging, \
    and never to a drained node. If none of the zones has an available node, any other node \
    leads.")]
pub struct PreferArgs {
    /// The zones in order of preference, separated by commas
    #[arg(value_name = "ZONES", value_delimiter = ',', required_unless_present = "none")]
    pub zones: Vec<String>,
    /// Remove the preference
    #[arg(long, conflicts_with = "zones")]
    pub none: bool,
}
