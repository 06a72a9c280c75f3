//! The arguments that set a log's retention.

use std::time::Duration;

use clap::Args;
use quorate_client::{OnFull, Retention, RetentionPolicy};
use quorate_kit::{output::units, views::retention::Limit};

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
