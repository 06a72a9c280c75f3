//! `quorate clock`.

use clap::{Args, Subcommand};

/// Accept a jump of the cluster's time.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate clock accept\n\n\
    Records are dated by the time on which most nodes agree. `quorate status` reports a wrong clock.")]
pub struct ClockArgs {
    #[command(subcommand)]
    pub command: ClockCommand,
}

/// `quorate clock ...`.
#[derive(Debug, Subcommand)]
pub enum ClockCommand {
    /// Let the dates of new records jump by more than 35 days
    Accept(AcceptArgs),
}

/// Let the dates of new records jump by more than 35 days.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate clock accept\n  \
    quorate clock accept --yes --output json\n\n\
    After so long a shutdown, the nodes can't tell whether their time server is wrong, so dates \
    continue from before it. This command shows the nodes' time, and asks whether it is right. \
    Dates can't go back afterwards. The jump makes nothing expire. It needs the permission operate.")]
pub struct AcceptArgs {
    /// Don't ask whether the nodes' time is right
    #[arg(long)]
    pub yes: bool,
}
