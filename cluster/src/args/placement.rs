//! `quorate placement`.

use std::time::Duration;

use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use quorate_kit::output::units;

/// Spread the groups over the nodes, and show each move.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate placement\n  \
    quorate placement --wait 10m\n  \
    quorate placement enable --replicas 3\n\n\
    It shows the groups of each node, and the reason, progress and obstacle of each move.")]
pub struct PlacementArgs {
    #[command(subcommand)]
    pub command: Option<PlacementCommand>,
    /// Wait until no move is left, and fail after this long
    #[arg(long, global = true, value_name = "TIME", value_parser = units::parse_duration)]
    pub wait: Option<Duration>,
}

/// `quorate placement ...`.
#[derive(Debug, Subcommand)]
pub enum PlacementCommand {
    /// Keep each group on three or five nodes, instead of on all
    #[command(after_help = "Example:\n  \
        quorate placement enable --replicas 3\n\n\
        Group 0 gives its logs to a new group, and keeps the members, principals and audit log. \
        Every node has to be up. Placement can't be disabled. Run the command again if it was \
        interrupted, or to change the number of replicas.")]
    Enable {
        /// Voters of each group [default: 3, or as it is]
        #[arg(long, value_parser = PossibleValuesParser::new(["3", "5"]).try_map(|text| text.parse::<u32>()))]
        replicas: Option<u32>,
    },
    /// Begin no automatic moves, not even repairs; those in progress continue
    #[command(after_help = "Example:\n  quorate placement pause")]
    Pause,
    /// End the pause
    #[command(after_help = "Example:\n  quorate placement resume --wait 1h")]
    Resume,
}
