//! `quorate upgrade`.

use clap::{Args, Subcommand};

/// Finish an upgrade to a new release.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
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
    /// Enable all features of the new release; there is no way back to the old one
    Finish(FinishArgs),
}

/// Enable all features of the new release; there is no way back to the old one.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate upgrade finish\n\n\
    Raises the format level of every group as far as all its nodes support it, even if \
    upgrade.hold is set. The old release can't open the data afterwards. Refused while a node \
    runs the old release or doesn't answer.")]
pub struct FinishArgs {}
