//! `quorate cursor`.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use quorate_client::LimitKind;
use quorate_kit::output::{
    moment::{self, Moment},
    units,
};

use super::Place;

/// Show and change the cursors of a log.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate cursor list orders\n  \
    quorate cursor show orders billing\n  \
    quorate cursor move orders billing --to 1000\n\n\
    A cursor is an offset in a log that the cluster stores for consumers: see quorate consume \
    --help.")]
pub struct CursorArgs {
    #[command(subcommand)]
    pub command: CursorCommand,
    /// Use only this partition of a topic
    #[arg(long, value_name = "N", global = true)]
    pub partition: Option<u32>,
}

/// `quorate cursor ...`.
#[derive(Debug, Subcommand)]
pub enum CursorCommand {
    /// List the cursors of a log, with their lag
    #[command(after_help = "Examples:\n  quorate cursor list orders\n  \
        quorate cursor list orders --output json")]
    List {
        /// The log
        log: String,
    },
    /// Show a cursor and its workers
    #[command(after_help = "Example:\n  quorate cursor show orders billing")]
    Show {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
    },
    /// Create a cursor, or move it
    #[command(after_help = "Examples:\n  \
        quorate cursor move orders billing --to oldest\n  \
        quorate cursor move orders billing --to 2h\n  \
        quorate cursor move orders mails --to end --shared\n\n\
        Its workers lose their claims, and continue from the new offset.")]
    Move {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
        /// Where its workers continue: an offset, oldest, end, or a time (10m, today 08:30, yesterday)
        #[arg(long, visible_alias = "from", value_name = "PLACE")]
        #[arg(value_parser = Place::cursor_start, required_unless_present = "to_timestamp")]
        to: Option<Place>,
        /// The same as --to, except that a number is a Unix time
        #[arg(hide_short_help = true)]
        #[arg(long, value_name = "TIME", value_parser = moment::parse_cursor_start, conflicts_with = "to")]
        to_timestamp: Option<Moment>,
        /// If the cursor is new, create it as a shared cursor
        #[arg(long)]
        shared: bool,
    },
    /// Protect a cursor's unacknowledged records from retention
    #[command(after_help = "Examples:\n  \
        quorate cursor hold orders billing --max-bytes 10GiB\n  \
        quorate cursor hold orders billing --max-age 3d\n  \
        quorate cursor hold orders billing --unset max-bytes\n  \
        quorate cursor hold orders billing --none\n\n\
        Records past these limits are trimmed anyway, and the cursor's workers are notified. A \
        limit that you don't name stays as it is. A cursor that does not exist is created.")]
    Hold {
        /// The log
        log: String,
        /// The cursor
        cursor: String,
        /// Hold records while the cursor's backlog is at most this size
        #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes)]
        #[arg(required_unless_present_any = ["max_age", "unset", "none"])]
        max_bytes: Option<u64>,
        /// Hold records until they reach this age
        #[arg(long, value_name = "TIME", value_parser = units::parse_period)]
        max_age: Option<Duration>,
        /// Remove this limit
        #[arg(long, value_enum, value_name = "LIMIT")]
        unset: Vec<HoldLimit>,
        /// Remove the hold
        #[arg(long, conflicts_with_all = ["max_bytes", "max_age", "unset"])]
        none: bool,
        /// If the cursor is new, create it as a shared cursor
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

/// A limit of a cursor's hold.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum HoldLimit {
    MaxBytes,
    MaxAge,
}

impl From<HoldLimit> for LimitKind {
    fn from(limit: HoldLimit) -> Self {
        match limit {
            HoldLimit::MaxBytes => Self::MaxBytes,
            HoldLimit::MaxAge => Self::MaxAge,
        }
    }
}
