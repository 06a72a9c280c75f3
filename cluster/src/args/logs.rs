//! `quorate log ...`.

use std::time::Duration;

use clap::{Args, Subcommand};
use quorate_client::{OnFull, Retention};

use super::read::{Consistency, parse_consistency};
use crate::output::units;

/// Create, list, describe, trim and delete logs.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate log create orders\n  quorate log list\n  \
    quorate log describe orders")]
pub struct LogArgs {
    /// The command.
    #[command(subcommand)]
    pub command: LogCommand,
}

/// `quorate log ...`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create a log
    #[command(after_help = "Examples:\n  quorate log create orders\n  \
        quorate log create '{tenant-7}/orders' --if-absent\n\n\
        Logs with the same {tag} in their names are in the same group, so that a program can append\n\
        to several of them in one step.")]
    Create {
        /// Its name: 1 to 255 of the characters A-Z a-z 0-9 . _ - / : @ { }
        name: String,
        /// Succeed also if the log exists
        #[arg(long)]
        if_absent: bool,
        /// How fresh a read is when the reader names no level: linearizable, eventual, or
        /// bounded:TIME, which is at most that old (bounded:500ms) [default: linearizable]
        #[arg(long, value_name = "LEVEL", value_parser = parse_read_level)]
        read_level: Option<Consistency>,
        /// The records that it gives up by itself
        #[command(flatten)]
        retention: RetentionArgs,
    },
    /// Show or set which records a log gives up by itself
    #[command(after_help = "Examples:\n  quorate log retention orders\n  \
        quorate log retention orders --max-age 7d --max-bytes 50GiB --dry-run\n  \
        quorate log retention orders --max-age 7d --max-bytes 50GiB\n  \
        quorate log retention orders --none\n\n\
        Whole batches go, the oldest first, as soon as one limit is passed. The limits replace those\n\
        that the log has.")]
    Retention {
        /// The log's name
        name: String,
        /// The new limits
        #[command(flatten)]
        retention: RetentionArgs,
        /// Keep everything from now on
        #[arg(long, conflicts_with = "limits")]
        none: bool,
        /// Only show what would go
        #[arg(long, requires = "limits")]
        dry_run: bool,
    },
    /// Change how fresh reads are by default
    #[command(after_help = "Examples:\n  quorate log read-level feed bounded:2s\n  \
        quorate log read-level feed none\n\n\
        The level counts for reads that name none of their own.")]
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
        #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = super::read::parse_consistency)]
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
    #[command(after_help = "Example:\n  quorate log delete orders --yes\n\n\
        If you create a log of the same name later, it is a new one: its offsets start at 0, and it\n\
        refuses the old one's producers, writer epochs and positions.")]
    Delete {
        /// The log's name
        name: String,
        /// Don't ask for confirmation; required in scripts
        #[arg(long)]
        yes: bool,
    },
}

/// Limits of a log.
#[derive(Clone, Copy, Debug, Args)]
#[group(id = "limits", multiple = true)]
pub struct RetentionArgs {
    /// Records that are older go, for example 12h or 7d
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    max_age: Option<Duration>,
    /// The oldest records go when the log is larger, for example 50GiB
    #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes)]
    max_bytes: Option<u64>,
    /// The oldest records go when there are more
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max_records: Option<u64>,
    /// Refuse appends to a full log, and keep what it has
    #[arg(long)]
    refuse_when_full: bool,
    /// Delete the log when it has no records and nothing was appended for so long
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    delete_idle: Option<Duration>,
}

impl RetentionArgs {
    /// The limits; `None` if there are none.
    #[must_use]
    pub fn limits(&self) -> Option<Retention> {
        let on_full =
            if self.refuse_when_full { OnFull::RefuseAppends } else { OnFull::TrimOldest };
        let retention = Retention {
            max_age: self.max_age,
            max_bytes: self.max_bytes,
            max_records: self.max_records,
            on_full,
            delete_idle: self.delete_idle,
        };
        (retention != Retention { on_full, ..Retention::default() }).then_some(retention)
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
