//! `quorate log retention`.

use quorate_client::{
    Client, Consistency, LogInfo, OnFull, Retained, Retention, RetentionChange, RetentionPolicy,
};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
    views::log::{LogView, records},
};
use quorate_proto::topics::partition_count;
use serde_json::json;

use super::partitions;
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

/// Whether the policy refuses appends to a full log, although no log is ever full under it.
pub(super) fn refuses_in_vain(policy: RetentionPolicy) -> bool {
    let Retention { on_full, max_bytes, max_records, .. } = policy.limits;
    on_full == OnFull::RefuseAppends && max_bytes.is_none() && max_records.is_none()
}

pub(super) const REFUSES_IN_VAIN: &str =
    "--refuse-when-full has no effect without --max-records or --max-bytes";

/// How many records only holds keep after a change. A failure doesn't undo that change.
async fn count_held(client: &Client, set: &Retained, output: Output) -> Option<u64> {
    match client.preview_retention_change(&set.log.name, &RetentionChange::default()).await {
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
    let change = args.change();
    if change == RetentionChange::default() {
        let (log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
        return partitions::show(client, &log, json!(LogView::of(&log)), of_log, output).await;
    }
    let (Retained { log, first_kept_offset }, held_records) = if *dry_run {
        let preview = client.preview_retention_change(name, &change).await?;
        (preview.retained, preview.held_records)
    } else {
        let set = client.change_retention(name, &change, None).await?;
        if !client.names_single_logs() && partition_count(&set.log).is_some_and(|count| count > 1) {
            let document = json!({ "log": LogView::of(&set.log) });
            return partitions::show(client, &set.log, document, of_log, output).await;
        }
        let held_records = match set.log.retention {
            Some(_) => count_held(client, &set, output).await,
            None => None,
        };
        (set, held_records)
    };
    if !dry_run {
        if RetentionPolicy::of(&log).is_some_and(refuses_in_vain) {
            output.note(REFUSES_IN_VAIN);
        }
        super::tables::note_retention(&log, output);
    }
    let go = first_kept_offset.saturating_sub(log.start_offset);
    let document = json!({
        "log": LogView::of(&log),
        "first_kept_offset": first_kept_offset,
        "records_that_go": go,
        "held_records": held_records,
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
