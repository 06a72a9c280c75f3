//! `quorate log ...`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_client::{OnFull, Retention, RetentionPolicy};
use quorate_kit::{
    consistency::{Consistency, parse_consistency},
    output::units,
    views::retention::Limit,
};

/// Create, list, describe, trim and delete logs.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate log create orders\n  quorate log list\n  \
    quorate log describe orders")]
pub struct LogArgs {
    #[command(subcommand)]
    pub command: LogCommand,
}

/// `quorate log ...`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create a log
    #[command(after_help = "Examples:\n  \
        quorate log create orders\n  \
        quorate log create '{tenant-7}/orders' --if-absent\n\n\
        Logs with the same {tag} in their names are in the same group, so that a program can \
        append to several of them in one step.")]
    Create {
        /// Its name: 1 to 255 of the characters A-Z a-z 0-9 . _ - / : @ { }
        name: String,
        /// Succeed even if the log exists
        #[arg(long)]
        if_absent: bool,
        /// How fresh a read is when the reader specifies no level: linearizable, eventual, or
        /// bounded:TIME, which is at most that old (bounded:500ms) [default: linearizable]
        #[arg(long, value_name = "LEVEL", value_parser = parse_read_level)]
        read_level: Option<Consistency>,
        #[command(flatten)]
        retention: RetentionArgs,
    },
    /// Show or set which records a log keeps
    Retention(SetRetentionArgs),
    /// Change how fresh reads are by default
    #[command(after_help = "Examples:\n  \
        quorate log read-level feed bounded:2s\n  \
        quorate log read-level feed none\n\n\
        The level applies to reads that don't specify one.")]
    ReadLevel {
        /// The log's name
        name: String,
        /// linearizable, eventual, bounded:TIME, which is at most that old (bounded:500ms), or none,
        /// which makes it linearizable
        #[arg(value_parser = parse_read_level)]
        level: Consistency,
    },
    /// List logs
    #[command(
        after_help = "Examples:\n  quorate log list\n  quorate log list orders/ --output json\n  \
        quorate log list --node 10.0.0.1:7101 --consistency eventual"
    )]
    List {
        /// List only logs whose names start with this
        #[arg(default_value = "")]
        prefix: String,
        /// How fresh the answer must be: linearizable, bounded:TIME, or eventual, which needs no majority
        #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = parse_consistency)]
        consistency: Consistency,
        /// Ask this node only
        #[arg(long, value_name = "ADDRESS")]
        node: Option<String>,
    },
    /// Show the details of a log
    #[command(after_help = "Example:\n  quorate log describe orders")]
    Describe {
        /// The log's name
        name: String,
    },
    /// Delete the oldest records of a log
    #[command(after_help = "Example:\n  quorate log trim orders --before 1000000\n\n\
        The other records keep their offsets: the log then starts at 1000000.")]
    Trim {
        /// The log's name
        name: String,
        /// The first offset to keep
        #[arg(long, value_name = "OFFSET")]
        before: u64,
    },
    /// Delete a log with all its records
    #[command(after_help = "Example:\n  \
        quorate log delete orders --yes\n\n\
        If you create a log of the same name later, it is a new one: its offsets start at 0, and \
        it refuses the old one's producers, writer epochs and positions.")]
    Delete {
        /// The log's name
        name: String,
        /// Don't ask for confirmation; required in scripts
        #[arg(long)]
        yes: bool,
    },
}

/// Show or set which records a log keeps.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate log retention orders\n  \
    quorate log retention orders --max-age 7d --max-bytes 50GiB --dry-run\n  \
    quorate log retention orders --max-age 7d --max-bytes 50GiB\n  \
    quorate log retention orders --update --max-bytes 80GiB\n  \
    quorate log retention orders --unset max-age\n  \
    quorate log retention jobs --max-records 10000 --refuse-when-full --trim-acknowledged\n  \
    quorate log retention orders --none\n\n\
    Whole batches are trimmed, the oldest first, as soon as one limit is exceeded. Without \
    --update or --unset, the given limits replace all earlier ones; the output lists the limits \
    that were removed.")]
pub struct SetRetentionArgs {
    /// The log's name
    pub name: String,
    /// The new limits
    #[command(flatten)]
    pub retention: RetentionArgs,
    /// Change only the given limits, and keep the others
    #[arg(long, requires = "limits")]
    pub update: bool,
    /// Remove this limit, and keep the others; can be repeated
    #[arg(long, value_enum, value_name = "LIMIT")]
    pub unset: Vec<Limit>,
    /// Remove all limits
    #[arg(long, conflicts_with_all = ["limits", "unset"])]
    pub none: bool,
    /// Only show what would be trimmed and removed
    #[arg(long)]
    pub dry_run: bool,
}

/// Limits of a log.
#[derive(Clone, Copy, Debug, Args)]
#[group(id = "limits", multiple = true)]
pub struct RetentionArgs {
    /// Trim records older than this, for example 12h or 7d
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    max_age: Option<Duration>,
    /// Trim the oldest records when the log exceeds this size, for example 50GiB
    #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes)]
    max_bytes: Option<u64>,
    /// Trim the oldest records when the log has more than this many
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max_records: Option<u64>,
    /// Refuse appends to a full log instead of trimming it
    #[arg(long)]
    refuse_when_full: bool,
    /// Delete the log when it is empty and has had no append for this long
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    delete_idle: Option<Duration>,
    /// Trim records that all cursors of the log have acknowledged, as a queue does
    #[arg(long)]
    trim_acknowledged: bool,
}

impl RetentionArgs {
    /// The given limits, and those of `base` for the rest.
    #[must_use]
    pub fn over(&self, base: RetentionPolicy) -> RetentionPolicy {
        let old = base.limits;
        let limits = Retention {
            max_age: self.max_age.or(old.max_age),
            max_bytes: self.max_bytes.or(old.max_bytes),
            max_records: self.max_records.or(old.max_records),
            on_full: if self.refuse_when_full { OnFull::RefuseAppends } else { old.on_full },
            delete_idle: self.delete_idle.or(old.delete_idle),
        };
        RetentionPolicy {
            limits,
            trim_acknowledged: self.trim_acknowledged || base.trim_acknowledged,
        }
    }
}

/// A log's own level can't be `log`; `none` removes it.
fn parse_read_level(text: &str) -> Result<Consistency, String> {
    match text {
        "none" => Ok(Consistency::OfLog),
        "log" => Err("write linearizable, eventual, bounded:TIME (bounded:500ms), or none".into()),
        level => parse_consistency(level),
    }
}
