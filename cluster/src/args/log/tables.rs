//! The arguments that set a table's limits.

use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_client::{LimitKind, table::TableLimits};
use quorate_kit::output::units;

/// Show or change the limits of a table.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate log table-limits users\n  \
    quorate log table-limits users --max-table-bytes 20GiB\n  \
    quorate log table-limits sessions --default-ttl 12h\n  \
    quorate log table-limits users --unset max-table-bytes\n  \
    quorate log table-limits restored/sessions --expiry on\n\n\
    Limits that you don't name stay as they are. Only --default-ttl and --expiry on remove rows, including \
    those that are older already. A table that is too large \
    only refuses to grow. The log's records have their own limits; see quorate log retention.")]
pub struct SetTableLimitsArgs {
    /// The table's name
    pub name: String,
    /// The new limits
    #[command(flatten)]
    pub limits: TableLimitsArgs,
    /// Return this limit to its default; can be repeated
    #[arg(long, value_enum, value_name = "LIMIT")]
    pub unset: Vec<TableLimit>,
    /// Whether expired rows are deleted; they read as absent either way. A restore leaves this off
    #[arg(long, value_enum, value_name = "STATE")]
    pub expiry: Option<super::Switch>,
    /// With a longer --default-ttl: bring back the rows that have expired and are not deleted yet, as after a restore.
    /// Restart the table's followers and caches afterwards
    #[arg(long)]
    pub revive: bool,
    /// Don't ask before existing rows expire; a script needs it to shorten their --default-ttl
    #[arg(long)]
    pub yes: bool,
}

/// Limits of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub struct TableLimitsArgs {
    /// Refuse appends that would make the table's rows larger than this in total, for example 10GiB
    /// [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes)]
    pub max_table_bytes: Option<u64>,
    /// Remember deleted keys for this long after their records were trimmed, for programs that scan
    /// the table by offset [default: 1d]
    #[arg(long, value_name = "TIME", value_parser = units::parse_period_or_zero)]
    pub keep_deletions: Option<Duration>,
    /// Rows expire this long after their last put, unless that has its own --ttl [default: never]
    #[arg(long, value_name = "TIME", value_parser = units::parse_period)]
    pub default_ttl: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TableLimit {
    MaxTableBytes,
    KeepDeletions,
    DefaultTtl,
}

impl From<TableLimit> for LimitKind {
    fn from(limit: TableLimit) -> Self {
        match limit {
            TableLimit::MaxTableBytes => Self::MaxBytes,
            TableLimit::KeepDeletions => Self::KeepDeletions,
            TableLimit::DefaultTtl => Self::DefaultTtl,
        }
    }
}

impl TableLimitsArgs {
    /// Whether any limit is given.
    pub(crate) fn any(self) -> bool {
        self != Self::default()
    }

    /// The given limits, and those of `base` for the rest.
    pub(crate) fn over(self, base: TableLimits) -> TableLimits {
        TableLimits {
            max_bytes: self.max_table_bytes.or(base.max_bytes),
            keep_deletions: self.keep_deletions.or(base.keep_deletions),
        }
    }
}
