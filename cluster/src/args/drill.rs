//! `quorate drill`.

use clap::{Args, Subcommand};
use quorate_archiver::drill::ArchiveDrillArgs;
use quorate_mirror::commands::drill::LinkDrillArgs;

/// Rehearse a recovery from an archive or at a mirror, without changing production.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate drill archive s3://backups/prod --max-age 15m\n  \
    quorate drill link dr --from eu.toml\n\n\
    The exit code is 0 if the drill passed, 4 if it failed, and 1 if it could not be made.")]
pub struct DrillArgs {
    #[command(subcommand)]
    pub command: DrillCommand,
}

/// `quorate drill ...`.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Restore an archive into a temporary cluster on this machine, and verify it
    Archive(Box<ArchiveDrillArgs>),
    /// Check that a link's mirror could take over
    Link(LinkDrillArgs),
}
