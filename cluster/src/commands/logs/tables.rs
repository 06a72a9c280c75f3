//! `quorate log table-limits`, and how `quorate log` shows a table.

use quorate_client::{Client, Consistency, LogInfo, table::TableLimits};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
    views::log::LogView,
};

use crate::args::{SetTableLimitsArgs, TableLimit, TableLimitsArgs};

/// Whether the table has all the given limits.
pub(super) fn has_limits(log: &LogInfo, given: TableLimitsArgs) -> bool {
    let own = limits(log);
    given.over(own) == own
}

fn limits(log: &LogInfo) -> TableLimits {
    let limits = log.table.as_ref().and_then(|table| table.limits.as_ref());
    limits.map(TableLimits::from).unwrap_or_default()
}

/// For people: `at most 10.0 GiB; remembers deletions for 1d 00h`.
pub(super) fn limits_text(log: &LogInfo) -> String {
    let TableLimits { max_bytes, keep_deletions } = limits(log);
    let size = max_bytes.map(|max| format!("at most {}", units::bytes(max)));
    let kept = keep_deletions.map(|time| match time.is_zero() {
        true => "; may forget deletions at once".to_owned(),
        false => format!("; remembers deletions for {}", units::duration(time)),
    });
    size.unwrap_or_else(|| "no limit on size".into()) + &kept.unwrap_or_default()
}

/// For people: `1,200 keys`. `None` unless the log is a table.
pub(super) fn keys(log: &LogInfo) -> Option<String> {
    let keys = log.table.as_ref()?.keys;
    Some(format!("{} key{}", units::grouped(keys), if keys == 1 { "" } else { "s" }))
}

/// The lines that `quorate log describe` adds for a table.
pub(super) fn facts(log: &LogInfo) -> Vec<(&'static str, String)> {
    let (Some(table), Some(keys)) = (&log.table, keys(log)) else { return Vec::new() };
    let incomplete = if table.incomplete { "; incomplete: this copy still lacks rows" } else { "" };
    vec![
        ("table", format!("{keys}, {}{incomplete}", units::bytes(table.bytes))),
        ("table limits", limits_text(log)),
    ]
}

/// Shows or changes a table's limits.
pub(super) async fn run(
    client: &Client,
    args: &SetTableLimitsArgs,
    output: Output,
) -> Result<(), Failure> {
    let SetTableLimitsArgs { name, limits: given, unset } = args;
    let both = |option: &str| Failure::usage(format!("{option} is both set and unset"));
    let unset_bytes = unset.contains(&TableLimit::MaxTableBytes);
    let unset_deletions = unset.contains(&TableLimit::KeepDeletions);
    if unset_bytes && given.max_table_bytes.is_some() {
        return Err(both("--max-table-bytes"));
    }
    if unset_deletions && given.keep_deletions.is_some() {
        return Err(both("--keep-deletions"));
    }
    let (mut log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
    if log.table.is_none() {
        return Err(Failure::refused(format!("the log {name} is not a table"))
            .advise("quorate log retention sets the limits of its records"));
    }
    if given.any() || !unset.is_empty() {
        let old = limits(&log);
        let kept = TableLimits {
            max_bytes: old.max_bytes.filter(|_| !unset_bytes),
            keep_deletions: old.keep_deletions.filter(|_| !unset_deletions),
        };
        log = client.set_table_limits(name, &given.over(kept), Some(log.incarnation)).await?;
    }
    output.answer(&LogView::of(&log), || format!("{name}: {}\n", limits_text(&log)))
}
