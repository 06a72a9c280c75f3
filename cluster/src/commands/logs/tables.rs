//! `quorate log table-limits`, and how `quorate log` shows a table.

use std::{
    io::{self, IsTerminal},
    time::Duration,
};

use quorate_client::{
    Client, Consistency, LimitKind, LogInfo, OnFull, RetentionPolicy,
    table::{TableLimits, TableLimitsChange},
};
use quorate_kit::{
    confirm,
    exit::Failure,
    output::{Output, units},
    overdue,
    views::log::LogView,
};
use quorate_proto::v1::CleanupPolicy;

use super::partitions;
use crate::args::{SetTableLimitsArgs, Switch, TableLimitsArgs};

/// Whether the table has all the given limits.
pub(super) fn has_limits(log: &LogInfo, given: TableLimitsArgs) -> bool {
    let own = limits(log);
    given.over(own) == own && given.default_ttl.is_none_or(|ttl| default_ttl(log) == Some(ttl))
}

fn default_ttl(log: &LogInfo) -> Option<Duration> {
    log.default_ttl_ms().map(Duration::from_millis)
}

/// Whether the policy ever trims. Limits that refuse appends don't.
fn trims(policy: RetentionPolicy) -> bool {
    let limits = policy.limits;
    let has_size = limits.max_bytes.is_some() || limits.max_records.is_some();
    let trims_when_full = has_size && limits.on_full != OnFull::RefuseAppends;
    trims_when_full || limits.max_age.is_some() || policy.trim_acknowledged
}

/// What people may not expect of a table's retention, or of its absence.
pub(super) fn note_retention(log: &LogInfo, output: Output) {
    // A topic's cleanup policy decides about its rows.
    if log.table.and_then(|table| table.limits).is_none_or(|limits| limits.cleanup.is_some()) {
        return;
    }
    if log.retention.is_none() {
        output.note(&format!(
            "the table's log keeps every old value; to limit that, use --max-age with \
             `quorate log retention {}`",
            log.name
        ));
    } else if default_ttl(log).is_none() && RetentionPolicy::of(log).is_some_and(trims) {
        output.note(
            "retention trims old records, but rows stay; to let them expire, see --default-ttl in \
             `quorate log table-limits --help`",
        );
    }
}

/// The table as it will be after a change of its default.
fn with_default_ttl(log: &LogInfo, ttl: Option<Duration>) -> LogInfo {
    let mut log = log.clone();
    if let Some(limits) = log.table.as_mut().and_then(|table| table.limits.as_mut()) {
        limits.default_ttl_ms = ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
    }
    log
}

/// A shorter default deletes existing rows, so it needs a confirmation, also in a script.
fn confirm_ttl(logs: &[LogInfo], ttl: Duration, yes: bool, output: Output) -> Result<(), Failure> {
    let shortened = logs.iter().filter(|log| default_ttl(log).is_none_or(|old| old > ttl));
    let tables = shortened.filter_map(|log| log.table);
    let rows: u64 = tables.map(|table| table.keys.saturating_sub(table.keys_with_ttl)).sum();
    if yes || rows == 0 {
        return Ok(());
    }
    output.note(&format!(
        "existing rows that are older than {} expire at once (at most {})",
        units::duration(ttl),
        units::grouped(rows)
    ));
    confirm::ask(&format!("Set the time to live of {}?", logs[0].name), "nothing was changed")
}

fn is_expiry_off(log: &LogInfo) -> bool {
    log.table.is_some_and(|table| table.expiry_off)
}

/// Says how many rows are deleted at once if expiry is turned on, and on a terminal asks first.
async fn confirm_expiry(
    client: &Client,
    logs: &[LogInfo],
    yes: bool,
    output: Output,
) -> Result<(), Failure> {
    let mut rows = 0;
    for log in logs.iter().filter(|log| is_expiry_off(log)) {
        if let Some(target) = log.schedule_target() {
            output.note(&format!("the records that are due are appended to {target} at once"));
            continue;
        }
        rows += match overdue::rows(&client.single_logs(), log, units::now_ms()).await {
            Ok(rows) => rows,
            // Changing a table's limits needs no permission to read it.
            Err(error) if error.kind() == quorate_client::ErrorKind::NotAllowed => {
                log.table.map_or(0, |table| table.keys)
            }
            Err(error) => return Err(error.into()),
        };
    }
    if rows == 0 {
        return Ok(());
    }
    output.note(&format!(
        "rows that have expired are deleted at once (at most {})",
        units::grouped(rows)
    ));
    if !yes && io::stdin().is_terminal() {
        confirm::ask(&format!("Turn on expiry in {}?", logs[0].name), "nothing was changed")?;
    }
    Ok(())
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
    let ttl = default_ttl(log).map(|ttl| format!("; rows expire after {}", units::duration(ttl)));
    size.unwrap_or_else(|| "no limit on size".into())
        + &kept.unwrap_or_default()
        + &ttl.unwrap_or_default()
        + &log
            .schedule_target()
            .map(|log| format!("; due rows are appended to {log}"))
            .unwrap_or_default()
        + match (is_expiry_off(log), log.schedule_target()) {
            (false, _) => "",
            (true, None) => "; expiry is off, so expired rows are not deleted",
            (true, Some(_)) => "; expiry is off, so the delivery is paused",
        }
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
    let cleanup = table.limits.and_then(|limits| limits.cleanup).unwrap_or_default();
    let policy = match cleanup.policy() {
        CleanupPolicy::Unspecified | CleanupPolicy::Compact => "",
        CleanupPolicy::CompactAndDelete => "; cleanup.policy=compact,delete: old rows are deleted",
        CleanupPolicy::Delete => "; cleanup.policy=delete: new records get no rows",
    };
    let replaced = match table.replaced_bytes {
        0 => String::new(),
        bytes => format!(", and {} of replaced values", units::bytes(bytes)),
    };
    vec![
        ("table", format!("{keys}, {}{replaced}{incomplete}{policy}", units::bytes(table.bytes))),
        ("table limits", limits_text(log)),
    ]
}

/// Shows or changes a table's limits.
pub(super) async fn run(
    client: &Client,
    args: &SetTableLimitsArgs,
    output: Output,
) -> Result<(), Failure> {
    let SetTableLimitsArgs { name, limits: given, unset, expiry, revive, yes } = args;
    let (mut log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
    if log.table.is_none() {
        return Err(Failure::refused(format!("the log {name} is not a table"))
            .advise("quorate log retention sets the limits of its records"));
    }
    let unset: Vec<LimitKind> = unset.iter().map(|limit| (*limit).into()).collect();
    let keeps_ttl = !unset.contains(&LimitKind::DefaultTtl);
    if *revive && keeps_ttl && given.default_ttl.is_none() {
        return Err(Failure::usage(
            "--revive needs a longer --default-ttl, or --unset default-ttl",
        ));
    }
    let logs: Vec<_> = partitions::of(client, &log).await?.into_iter().map(|(_, it)| it).collect();
    if let Some(ttl) = given.default_ttl {
        confirm_ttl(&logs, ttl, *yes, output)?;
    }
    let changed = |log: &LogInfo| {
        with_default_ttl(log, given.default_ttl.or(default_ttl(log).filter(|_| keeps_ttl)))
    };
    match expiry {
        Some(Switch::On) => {
            confirm_expiry(client, &Vec::from_iter(logs.iter().map(changed)), *yes, output).await?
        }
        Some(Switch::Off) => log = client.set_expiry(name, false, Some(log.incarnation)).await?,
        None => {}
    }
    if given.any() || !unset.is_empty() {
        let change = TableLimitsChange {
            set: given.over(TableLimits::default()),
            default_ttl: given.default_ttl,
            unset,
            revive: *revive,
        };
        log = client.change_table_limits(name, &change, Some(log.incarnation)).await?;
    }
    if matches!(expiry, Some(Switch::On)) {
        log = client.set_expiry(name, true, Some(log.incarnation)).await?;
    }
    let document = serde_json::json!(LogView::of(&log));
    partitions::show(client, &log, document, limits_text, output).await
}
