//! `quorate cursor`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_client::CursorPlace;
use quorate_kit::output::{
    moment::{self, Moment},
    units,
};

/// Show and change the cursors of a log.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate cursor list orders\n  \
    quorate cursor show orders billing\n  quorate cursor move orders billing --to 1000\n\n\
    A cursor is a place in a log that the cluster remembers for those who work on its records: see\n\
    quorate consume --help.")]
pub struct CursorArgs {
    /// The command.
    #[command(subcommand)]
    pub command: CursorCommand,
}

/// `quorate cursor ...`.
#[derive(Debug, Subcommand)]
pub enum CursorCommand {
    /// List the cursors of a log, and how far they are behind
    #[command(after_help = "Examples:\n  quorate cursor list orders\n  \
        quorate cursor list orders --output json")]
    List {
        /// The log
        log: String,
    },
    /// Show a cursor, and who works on it
    #[command(after_help = "Example:\n  quorate cursor show orders billing")]
    Show {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
    },
    /// Create a cursor, or move it
    #[command(after_help = "Examples:\n  quorate cursor move orders billing --to oldest\n  \
        quorate cursor move orders billing --to-timestamp 2h\n  \
        quorate cursor move orders mails --to end --shared\n\n\
        Its workers lose their claims, and get records from the new offset on.")]
    Move {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
        /// An offset, oldest, or end
        #[arg(long, value_name = "PLACE", value_parser = parse_place)]
        #[arg(required_unless_present = "to_timestamp")]
        to: Option<CursorPlace>,
        /// The first record of this time or later: how long ago (10m, 3d), 2026-11-21T08:30:00Z, or a local time
        #[arg(long, value_name = "TIME", value_parser = moment::parse, conflicts_with = "to")]
        to_timestamp: Option<Moment>,
        /// Make a new cursor a shared one
        #[arg(long)]
        shared: bool,
    },
    /// Keep records for a cursor that retention would remove
    #[command(after_help = "Examples:\n  quorate cursor hold orders billing --max-bytes 10GiB\n  \
        quorate cursor hold orders billing --max-age 3d\n  \
        quorate cursor hold orders billing --none\n\n\
        Records past these limits are trimmed anyway, and the cursor's workers are told which. The limits\n\
        replace the cursor's earlier ones. A cursor that does not exist is created.")]
    Hold {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
        /// Keep them while the log has at most so much from the cursor on
        #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes)]
        #[arg(required_unless_present_any = ["max_age", "none"])]
        max_bytes: Option<u64>,
        /// Keep them while they are younger
        #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
        max_age: Option<Duration>,
        /// Keep nothing from now on
        #[arg(long, conflicts_with_all = ["max_bytes", "max_age"])]
        none: bool,
        /// Make a new cursor a shared one
        #[arg(long)]
        shared: bool,
    },
    /// Delete a cursor
    #[command(after_help = "Example:\n  quorate cursor delete orders billing")]
    Delete {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
    },
}

/// clap parser for a place in a log.
pub(super) fn parse_place(text: &str) -> Result<CursorPlace, String> {
    match text {
        "oldest" => Ok(CursorPlace::Oldest),
        "end" => Ok(CursorPlace::End),
        offset => offset
            .parse()
            .map(CursorPlace::Offset)
            .map_err(|_| format!("{text:?} is no place in a log: write an offset, oldest, or end")),
    }
}
