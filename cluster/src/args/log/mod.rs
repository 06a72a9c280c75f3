//! The arguments of `quorate log`.

mod retention;
mod tables;

use clap::{Args, Subcommand, ValueEnum};
use quorate_client::Bookmark;
use quorate_kit::consistency::{self, parse_consistency};

pub use self::{
    retention::{RetentionArgs, SetRetentionArgs},
    tables::{SetTableLimitsArgs, TableLimitsArgs},
};

/// Create, list, describe, trim and delete logs.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate log create orders\n  quorate log list\n  \
    quorate log describe orders")]
pub struct LogArgs {
    #[command(subcommand)]
    pub command: LogCommand,
    /// Use only this partition of a topic
    #[arg(long, value_name = "N", global = true)]
    pub partition: Option<u32>,
}

/// `quorate log ...`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create a log
    #[command(after_help = "Examples:\n  \
        quorate log create orders\n  \
        quorate log create '{tenant-7}/orders' --if-absent\n  \
        quorate log create sessions --table --default-ttl 12h --max-age 1d\n  \
        quorate log create users --table --max-age 7d --max-table-bytes 10GiB\n\n\
        Logs with the same {tag} in their names are in the same group, so that a program can \
        append to several of them in one step.\n\n\
        A table is a log that also keeps the latest record of each key, as a row. Retention trims \
        its records, but a row stays until its key is deleted or expires.")]
    Create {
        /// Its name: 1 to 255 of the characters A-Z a-z 0-9 . _ - / : @ { }
        name: String,
        /// Succeed even if the log exists
        #[arg(long)]
        if_absent: bool,
        /// How fresh a read is when the reader specifies no level: linearizable, eventual, or
        /// bounded:TIME, which is at most that old (bounded:500ms) [default: linearizable]
        #[arg(long, value_name = "LEVEL", value_parser = parse_read_level)]
        read_level: Option<consistency::Consistency>,
        #[command(flatten)]
        retention: RetentionArgs,
        /// Make it a table, for quorate put, get and scan. Every record then needs a key. This can't
        /// be changed later
        #[arg(long)]
        table: bool,
        #[command(flatten)]
        table_limits: TableLimitsArgs,
    },
    /// Show or set which records a log keeps
    Retention(SetRetentionArgs),
    /// Show or change the limits of a table
    TableLimits(SetTableLimitsArgs),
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
        level: consistency::Consistency,
    },
    /// Serve a log's expired records from the archive
    #[command(after_help = "Examples:\n  \
        quorate log archive-reads orders on\n  \
        quorate read orders --from 0\n\n\
        It applies to reads and tails that name an offset or a time before the log's first record. \
        Every node needs the setting archive.url. Records that were deleted with `quorate log trim` \
        are never served.")]
    ArchiveReads {
        /// The log's name
        name: String,
        /// Whether such reads are served
        state: Switch,
    },
    /// List logs
    #[command(
        after_help = "Examples:\n  quorate log list\n  quorate log list orders/ --output json\n  \
        quorate log list --node 10.0.0.1:7101 --consistency eventual\n\n\
        While a group is unavailable, it lists the other groups' logs, and exits with 1."
    )]
    List {
        /// List only logs whose names start with this
        #[arg(default_value = "")]
        prefix: String,
        /// How fresh the answer must be: linearizable, bounded:TIME, or eventual, which needs no majority
        #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = parse_consistency)]
        consistency: consistency::Consistency,
        /// Ask this node only
        #[arg(long, value_name = "ADDRESS")]
        node: Option<String>,
        /// Also list the internal logs below _kafka/, _locks/ and _quorate/. A prefix or JSON includes them too
        #[arg(long)]
        all: bool,
    },
    /// Show the details of a log
    #[command(after_help = "Examples:\n  \
        quorate log describe orders\n  \
        quorate log describe orders --consistency eventual --bookmark 65536:120\n\n\
        At a mirror, the second one returns as soon as the mirror has the append with that bookmark.")]
    Describe {
        /// The log's name
        name: String,
        /// How fresh the answer must be: linearizable, bounded:TIME, or eventual, which needs neither a
        /// majority nor a mirror's source
        #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = parse_consistency)]
        consistency: consistency::Consistency,
        /// Wait until the log has reached this bookmark, which an append or a read at any site has reported
        #[arg(long, value_name = "INCARNATION:OFFSET")]
        bookmark: Option<Bookmark>,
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
    /// Replace records that have no intact copy by placeholders
    #[command(after_help = "Example:\n  quorate log give-up clicks --from 1000 --before 1001\n\n\
        The alarm data_damaged names the offsets. Each lost record becomes an empty record with the \
        header quorate-lost, and all other records stay. The cluster refuses this while a replica, or \
        the archive in archive.url, may have an intact copy. It can't be undone.")]
    GiveUp {
        /// The log's name
        name: String,
        /// The first lost offset
        #[arg(long, value_name = "OFFSET")]
        from: u64,
        /// The offset after the lost records
        #[arg(long, value_name = "OFFSET")]
        before: u64,
        /// Give up the copies on this node too, which will never return; can be repeated
        #[arg(long, value_name = "ID")]
        lost_node: Vec<u64>,
        /// For a table or a compacted topic: keep all rows, and remove all records up to --before
        #[arg(long)]
        compact: bool,
        /// Don't ask for confirmation; required in scripts
        #[arg(long)]
        yes: bool,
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
        /// Delete it only if it belongs to a restore that has not finished
        #[arg(long)]
        if_unfinished: bool,
    },
}

/// A setting that is on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    On,
    Off,
}

/// A log's own level can't be `log`; `none` removes it.
fn parse_read_level(text: &str) -> Result<consistency::Consistency, String> {
    match text {
        "none" => Ok(consistency::Consistency::OfLog),
        "log" => Err("write linearizable, eventual, bounded:TIME (bounded:500ms), or none".into()),
        level => parse_consistency(level),
    }
}
