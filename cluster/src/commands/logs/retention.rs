//! `quorate log retention`.

use clap::ValueEnum as _;
use quorate_client::{Client, Consistency, LogInfo, OnFull, Retained, Retention, RetentionPolicy};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
    views::{
        log::{LogView, records},
        retention::{Limit, field, removed, without},
    },
};

use crate::args::SetRetentionArgs;

/// For people: `at most 7d 00h, 50 GiB`.
#[must_use]
pub fn text(policy: RetentionPolicy) -> String {
    let retention = policy.limits;
    let kept = [
        retention.max_age.map(units::duration),
        retention.max_bytes.map(units::bytes),
        retention.max_records.map(|n| format!("{} records", units::grouped(n))),
    ];
    let kept: Vec<String> = kept.into_iter().flatten().collect();
    let mut text = match kept.is_empty() {
        true if policy.trim_acknowledged => "no limit on age or size".to_owned(),
        true => "keeps all records".to_owned(),
        false => format!("at most {}", kept.join(", ")),
    };
    if retention.on_full == OnFull::RefuseAppends {
        text.push_str("; refuses appends when full");
    }
    if policy.trim_acknowledged {
        text.push_str("; trims what all cursors have acknowledged");
    }
    if let Some(idle) = retention.delete_idle {
        text.push_str(&format!("; deleted when empty and idle for {}", units::duration(idle)));
    }
    text
}

/// A log's retention, for people.
#[must_use]
pub fn of_log(log: &LogInfo) -> String {
    RetentionPolicy::of(log).map_or("keeps everything".into(), text)
}

/// `None` if the policy limits nothing.
pub(super) fn effective(policy: RetentionPolicy) -> Option<RetentionPolicy> {
    (without(policy, Limit::RefuseWhenFull) != RetentionPolicy::default()).then_some(policy)
}

/// Whether the policy refuses appends to a full log, although no log is ever full under it.
pub(super) fn refuses_in_vain(policy: RetentionPolicy) -> bool {
    let Retention { on_full, max_bytes, max_records, .. } = policy.limits;
    on_full == OnFull::RefuseAppends && max_bytes.is_none() && max_records.is_none()
}

pub(super) const REFUSES_IN_VAIN: &str =
    "--refuse-when-full has no effect without --max-records or --max-bytes";

/// The option that sets a limit as `policy` has it.
fn option(policy: RetentionPolicy, limit: Limit) -> String {
    let value = match limit {
        Limit::MaxAge => policy.limits.max_age.map(units::duration),
        Limit::MaxBytes => policy.limits.max_bytes.map(units::bytes),
        Limit::MaxRecords => policy.limits.max_records.map(units::grouped),
        Limit::DeleteIdle => policy.limits.delete_idle.map(units::duration),
        Limit::RefuseWhenFull | Limit::TrimAcknowledged => None,
    };
    let name = limit.to_possible_value().expect("no variant is skipped");
    format!("--{}{}", name.get_name(), value.map_or(String::new(), |value| format!(" ({value})")))
}

/// The policy that the arguments ask for.
fn asked(args: &SetRetentionArgs, old: RetentionPolicy) -> Result<RetentionPolicy, Failure> {
    let given = args.retention.over(RetentionPolicy::default());
    if let Some(both) = args.unset.iter().find(|limit| without(given, **limit) != given) {
        return Err(Failure::usage(format!("{} is both set and unset", option(given, *both))));
    }
    if args.update || !args.unset.is_empty() {
        return Ok(args.retention.over(args.unset.iter().copied().fold(old, without)));
    }
    if refuses_in_vain(given) && effective(given).is_none() {
        return Err(
            Failure::usage(REFUSES_IN_VAIN).advise("to keep the log's limits, add --update")
        );
    }
    Ok(given)
}

/// How many records only holds keep after `policy` was set. A failure doesn't undo that change.
async fn count_held(
    client: &Client,
    policy: &RetentionPolicy,
    set: &Retained,
    output: Output,
) -> Option<u64> {
    match client.preview_retention_and_holds(&set.log.name, policy).await {
        Ok(preview) => {
            let held = preview.held_records?;
            let end = preview.retained.first_kept_offset + held;
            Some(if held == 0 { 0 } else { end.saturating_sub(set.first_kept_offset) })
        }
        Err(error) => {
            output.note(&format!("can't count the records that cursors hold: {}", error.message()));
            None
        }
    }
}

/// Shows or changes a log's retention.
pub(super) async fn run(
    client: &Client,
    args: &SetRetentionArgs,
    output: Output,
) -> Result<(), Failure> {
    let SetRetentionArgs { name, dry_run, .. } = args;
    let (log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
    let nothing = RetentionPolicy::default();
    if !args.none && args.unset.is_empty() && args.retention.over(nothing) == nothing {
        return output.answer(&LogView::of(&log), || format!("{name}: {}\n", of_log(&log)));
    }
    let old = RetentionPolicy::of(&log);
    let asked = asked(args, old.unwrap_or_default())?;
    if refuses_in_vain(asked) {
        output.note(REFUSES_IN_VAIN);
    }
    let new = effective(asked);
    let (Retained { log, first_kept_offset }, held_records) = if *dry_run {
        let preview = client.preview_retention_and_holds(name, &asked).await?;
        (preview.retained, preview.held_records)
    } else {
        let set = client.set_retention_policy(name, new.as_ref(), Some(log.incarnation)).await?;
        let held_records = match &new {
            Some(policy) => count_held(client, policy, &set, output).await,
            None => None,
        };
        (set, held_records)
    };
    if !dry_run {
        super::tables::note_retention(&log, output);
    }
    let (go, removed) = (first_kept_offset.saturating_sub(log.start_offset), removed(old, new));
    let document = serde_json::json!({
        "log": LogView::of(&log),
        "first_kept_offset": first_kept_offset,
        "records_that_go": go,
        "held_records": held_records,
        "removed_limits": removed.iter().copied().map(field).collect::<Vec<_>>(),
        "dry_run": dry_run,
    });
    output.answer(&document, || {
        let (count, of) = (units::grouped(go), units::grouped(records(&log)));
        let below = format!("those below offset {first_kept_offset}");
        let mut text = match (go, dry_run) {
            (0, true) => format!("{name}: no records are trimmed now\n"),
            (0, false) => format!("{name}: {}; no records are trimmed now\n", of_log(&log)),
            (_, true) => format!("{name}: {count} of {of} records would be trimmed: {below}\n"),
            (_, false) => {
                format!(
                    "{name}: {}; {count} of {of} records are trimmed now: {below}\n",
                    of_log(&log)
                )
            }
        };
        if let Some(held) = held_records.filter(|held| *held > 0) {
            text += &format!(
                "{} more would be trimmed once no cursor holds them: those below offset {}\n",
                units::grouped(held),
                first_kept_offset + held
            );
        }
        if !removed.is_empty() {
            let options = removed.iter().map(|limit| option(old.unwrap_or_default(), *limit));
            let verb = if *dry_run { "would remove" } else { "removed" };
            text += &format!("{verb} {}", options.collect::<Vec<_>>().join(", "));
            if !args.none && args.unset.is_empty() {
                text += "; --update changes only the given limits";
            }
            text += "\n";
        }
        text
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn limits_are_said_in_a_line() {
        let week = Retention {
            max_age: Some(Duration::from_secs(7 * 86_400)),
            max_bytes: Some(50 << 30),
            ..Retention::default()
        };
        assert_eq!(text(week.into()), "at most 7d 00h, 50.0 GiB");
        let queue = Retention {
            max_records: Some(100_000),
            on_full: OnFull::RefuseAppends,
            delete_idle: Some(Duration::from_secs(3600)),
            ..Retention::default()
        };
        assert_eq!(
            text(queue.into()),
            "at most 100,000 records; refuses appends when full; deleted when empty and idle for 1h 00m"
        );
    }
}
