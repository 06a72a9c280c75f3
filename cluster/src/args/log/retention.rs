//! The arguments that set a log's retention.

use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_client::{LimitKind, OnFull, Retention, RetentionChange, RetentionPolicy};
use quorate_kit::output::units;

/// Show or set which records a log keeps.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate log retention orders\n  \
    quorate log retention orders --max-age 7d --max-bytes 50GiB --dry-run\n  \
    quorate log retention orders --max-age 7d --max-bytes 50GiB\n  \
    quorate log retention orders --max-bytes 80GiB\n  \
    quorate log retention orders --unset max-age\n  \
    quorate log retention jobs --max-records 10000 --refuse-when-full --trim-acknowledged\n  \
    quorate log retention orders --none\n\n\
    Whole batches are trimmed, the oldest first, as soon as one limit is exceeded. Limits \
    that you don't name stay as they are.")]
pub struct SetRetentionArgs {
    /// The log's name
    pub name: String,
    /// The new limits
    #[command(flatten)]
    pub retention: RetentionArgs,
    /// Has no effect
    #[arg(long, hide = true)]
    pub update: bool,
    /// Remove this limit; can be repeated
    #[arg(long, value_enum, value_name = "LIMIT")]
    pub unset: Vec<Limit>,
    /// Remove all limits
    #[arg(long, conflicts_with_all = ["limits", "unset"])]
    pub none: bool,
    /// Only show what would be trimmed
    #[arg(long)]
    pub dry_run: bool,
}

impl SetRetentionArgs {
    /// The change that the arguments ask for. It is empty if they only ask to show the limits.
    #[must_use]
    pub fn change(&self) -> RetentionChange {
        if self.none {
            return RetentionChange::remove_all();
        }
        let unset = self.unset.iter().map(|limit| LimitKind::from(*limit));
        RetentionChange { set: self.retention.policy(), unset: unset.collect() }
    }
}

/// A part of a log's retention.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Limit {
    MaxAge,
    MaxBytes,
    MaxRecords,
    RefuseWhenFull,
    DeleteIdle,
    TrimAcknowledged,
}

impl From<Limit> for LimitKind {
    fn from(limit: Limit) -> Self {
        match limit {
            Limit::MaxAge => Self::MaxAge,
            Limit::MaxBytes => Self::MaxBytes,
            Limit::MaxRecords => Self::MaxRecords,
            Limit::RefuseWhenFull => Self::RefuseWhenFull,
            Limit::DeleteIdle => Self::DeleteIdle,
            Limit::TrimAcknowledged => Self::TrimAcknowledged,
        }
    }
}

/// Limits of a log.
#[derive(Clone, Copy, Debug, Args)]
#[group(id = "limits", multiple = true)]
pub struct RetentionArgs {
    /// Trim records older than this, for example 12h or 7d
    #[arg(long, value_name = "TIME", value_parser = units::parse_period)]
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
    #[arg(long, value_name = "TIME", value_parser = units::parse_period)]
    delete_idle: Option<Duration>,
    /// Trim records that all cursors of the log have acknowledged, as a queue does
    #[arg(long)]
    trim_acknowledged: bool,
}

impl RetentionArgs {
    /// The given limits.
    #[must_use]
    pub fn policy(&self) -> RetentionPolicy {
        let limits = Retention {
            max_age: self.max_age,
            max_bytes: self.max_bytes,
            max_records: self.max_records,
            on_full: if self.refuse_when_full { OnFull::RefuseAppends } else { OnFull::TrimOldest },
            delete_idle: self.delete_idle,
        };
        RetentionPolicy { limits, trim_acknowledged: self.trim_acknowledged }
    }
}
