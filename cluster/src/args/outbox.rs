//! `quorate outbox`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

const HELP: &str = "\
Examples:
  quorate outbox status till
  quorate outbox export till > refused.jsonl

An outbox is the folder of quorate append --outbox, or of an SDK. Records that its log can never \
accept are set aside there, and the later ones are delivered. These commands need no cluster.";

/// Inspect and repair the folder of an outbox.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct OutboxArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: OutboxCommand,
}

/// The subcommands of `quorate outbox`.
#[derive(Debug, Subcommand)]
pub enum OutboxCommand {
    /// Count the waiting records, and list those that are set aside
    #[command(
        visible_alias = "list",
        after_help = "Example:\n  quorate outbox status till\n\n\
        The exit code is 1 if records are set aside, or else 5 if records are waiting."
    )]
    Status {
        /// The outbox
        dir: PathBuf,
    },
    /// Print the records that are set aside, for quorate append --format json
    #[command(after_help = "Example:\n  quorate outbox export till > refused.jsonl\n\n\
        The field offset is a record's number within the outbox.")]
    Export {
        /// The outbox
        dir: PathBuf,
        /// Print the records that wait for delivery instead; they will still be delivered
        #[arg(long)]
        waiting: bool,
    },
    /// Delete records that are set aside
    #[command(after_help = "Example:\n  quorate outbox discard till --through 17")]
    Discard {
        /// The outbox
        dir: PathBuf,
        /// The number of the last record to delete, as status and export show it
        #[arg(long, value_name = "NUMBER")]
        through: u64,
    },
    /// Give up damaged batches, so that all others are delivered
    #[command(after_help = "Example:\n  quorate outbox repair till\n\n\
        Prints the numbers of the records that are lost. The original of each damaged file stays in \
        the folder, with .damaged added to its name. An intact outbox is not changed.")]
    Repair {
        /// The outbox
        dir: PathBuf,
    },
    /// Deliver the waiting records, and all later ones, to another log
    #[command(after_help = "Example:\n  quorate outbox redirect till sales")]
    Redirect {
        /// The outbox
        dir: PathBuf,
        /// The new log
        log: String,
    },
}
