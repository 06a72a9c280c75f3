//! `quorate cursor`.

use quorate_client::{Client, CursorChange, CursorHold, CursorInfo, CursorMode};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Align, Output, Table, units},
    sdk,
    views::cursor::{document, find, mode},
};
use quorate_proto::reserved::PROGRESS_CURSOR_PREFIX;
use serde_json::json;

use super::{place, topic::naming::known_partitions};
use crate::args::{CursorCommand, Place};

/// How old the oldest record is that is unacknowledged.
fn age(cursor: &CursorInfo, now_ms: u64) -> String {
    let age = |oldest| std::time::Duration::from_millis(now_ms.saturating_sub(oldest));
    cursor.oldest_ms.map_or_else(|| "-".to_owned(), |oldest| units::duration(age(oldest)))
}

/// What a shared cursor at one of its limits does.
pub(super) const FULL: &str = "it hands out no new records until some of its running or delayed jobs \
    are done; see docs/reference/workers.md";

fn table(cursors: &[CursorInfo], now_ms: u64, color: bool) -> String {
    let mut table = Table::new(&[
        ("CURSOR", Align::Left),
        ("MODE", Align::Left),
        ("OFFSET", Align::Right),
        ("BEHIND", Align::Right),
        ("BYTES", Align::Right),
        ("OLDEST", Align::Right),
        ("WORKERS", Align::Right),
        ("MISSED", Align::Right),
        ("DEAD", Align::Right),
    ]);
    for cursor in cursors {
        // It belongs to a writer, and consumes nothing.
        if cursor.name.starts_with(PROGRESS_CURSOR_PREFIX) {
            let rest = std::iter::repeat_n("-", 7).map(Into::into);
            table.row([(&cursor.name).into(), "writer".into()].into_iter().chain(rest).collect());
            continue;
        }
        table.row(vec![
            (&cursor.name).into(),
            mode(cursor).into(),
            units::grouped(cursor.offset).into(),
            units::grouped(cursor.behind_records).into(),
            units::bytes(cursor.behind_bytes).into(),
            age(cursor, now_ms).into(),
            cursor.claims.len().into(),
            units::grouped(cursor.missed_records).into(),
            units::grouped(cursor.dead_letters).into(),
        ]);
    }
    table.render(color)
}

fn details(cursor: &CursorInfo, now_ms: u64) -> String {
    let mut text = format!(
        "{}, {}\n  offset   {}\n  behind   {} records, {}{}\n",
        cursor.name,
        mode(cursor),
        units::grouped(cursor.offset),
        units::grouped(cursor.behind_records),
        units::bytes(cursor.behind_bytes),
        cursor
            .oldest_ms
            .map_or(String::new(), |_| { format!("; the oldest is {} old", age(cursor, now_ms)) }),
    );
    if let Some(jobs) = cursor.jobs.filter(|_| CursorMode::of(cursor) == CursorMode::Shared) {
        let [ready, running, delayed, dead] =
            [jobs.ready, jobs.running, jobs.delayed, cursor.dead_letters].map(units::grouped);
        text += &format!(
            "  jobs     {ready} ready, {running} running, {delayed} delayed, {dead} dead\n"
        );
        if jobs.full {
            text += &format!("  full     {FULL}\n");
        }
    }
    if !cursor.owner.is_empty() {
        text += &format!("  owner    {}\n", cursor.owner);
    }
    for claim in &cursor.claims {
        let lease = match claim.lease_left_ms {
            0 => "its lease has expired".to_owned(),
            ms => format!("for {}", units::duration(std::time::Duration::from_millis(ms))),
        };
        // A claim that a release before 0.8.0 has stored can have any name.
        let worker = claim.worker.replace(char::is_control, "\u{fffd}");
        text += &format!("  worker   {worker} (claim {}), {lease}\n", claim.claim);
    }
    if let Some(hold) = &cursor.hold {
        let limits = [
            hold.max_bytes.map(units::bytes),
            hold.max_age_ms.map(|ms| units::duration(std::time::Duration::from_millis(ms))),
        ];
        let limits: Vec<String> = limits.into_iter().flatten().collect();
        text += &format!("  keeps    records from retention, at most {}\n", limits.join(" and "));
    }
    if cursor.missed_records > 0 {
        let missed = units::grouped(cursor.missed_records);
        text += &format!(
            "  missed   {missed} records that were trimmed before they were acknowledged\n"
        );
    }
    if cursor.dead_letters > 0 {
        let (count, log) = (units::grouped(cursor.dead_letters), &cursor.dead_letter_log);
        text += &format!("  dead     {count} moved to a dead-letter log, the last one to {log}\n");
    }
    text
}

/// Creates or changes a cursor, and reports what that has created or skipped.
async fn set(
    client: &Client,
    (log, name, shared): (&str, &str, bool),
    change: CursorChange,
    output: Output,
) -> Result<(), Failure> {
    let to = change.to;
    let old = find(&client.single_logs(), log, name).await?;
    let mode = match shared {
        true => CursorMode::Shared,
        false => old.as_ref().map(CursorMode::of).unwrap_or_default(),
    };
    let cursor = client.change_cursor(log, name, &CursorChange { mode, ..change }, None).await?;
    let partitions = known_partitions(client, log).await;
    if partitions > 1 {
        let answer = json!({ "name": name, "created": old.is_none(), "partitions": partitions });
        let done = if old.is_none() { "created" } else { "changed" };
        return output.answer_verbatim(&answer, || {
            format!("{done} the cursor {name} in all {partitions} partitions of {log}\n")
        });
    }
    let mut answer = document(&cursor);
    answer["created"] = old.is_none().into();
    output.answer_verbatim(&answer, || {
        let change = match &old {
            None => format!("created the new cursor {name} of {log}\n"),
            Some(old) if to.is_some() && old.behind_records > cursor.behind_records => {
                let skipped = units::grouped(old.behind_records - cursor.behind_records);
                format!(
                    "moved from offset {}; {skipped} unacknowledged records are skipped\n",
                    old.offset
                )
            }
            Some(old) if to.is_some() => format!("moved from offset {}\n", old.offset),
            Some(_) => String::new(),
        };
        change + &details(&cursor, units::now_ms())
    })
}

/// Runs the command.
///
/// # Errors
/// The cluster refuses it.
pub async fn run(command: &CursorCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let now = units::now_ms();
    match command {
        CursorCommand::List { log } => {
            let cursors = client.cursors(log).await?;
            let document = json!({ "cursors": cursors.iter().map(document).collect::<Vec<_>>() });
            output.answer_verbatim(&document, || match cursors.is_empty() {
                true => format!("{log} has no cursors\n"),
                false => table(&cursors, now, output.color),
            })
        }
        CursorCommand::Delete { log, cursor } => {
            let existed = client.delete_cursor(log, cursor).await?;
            output.answer_verbatim(&json!({ "existed": existed }), || match existed {
                true => format!("deleted cursor {cursor} of {log}\n"),
                false => format!("{log} had no cursor {cursor}\n"),
            })
        }
        CursorCommand::Show { log, cursor } => {
            let cursor = client.cursor(log, cursor).await?;
            output.answer_verbatim(&document(&cursor), || details(&cursor, now))
        }
        CursorCommand::Move { log, cursor, to, to_timestamp, shared } => {
            let to = to.clone().or_else(|| to_timestamp.clone().map(Place::Time));
            let to = to.expect("clap requires one");
            let to = Some(place::of_cursor(&client, log, &to, output).await?);
            let change = CursorChange { to, ..CursorChange::default() };
            set(&client, (log, cursor, *shared), change, output).await
        }
        CursorCommand::Hold { log, cursor, max_bytes, max_age, unset, shared, .. } => {
            let change = CursorChange {
                hold: Some(CursorHold { max_bytes: *max_bytes, max_age: *max_age }),
                unset: unset.iter().map(|limit| (*limit).into()).collect(),
                ..CursorChange::default()
            };
            set(&client, (log, cursor, *shared), change, output).await
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::CursorClaim;

    use super::*;

    #[test]
    fn a_cursor_as_people_read_it() {
        let cursor = CursorInfo {
            name: "billing".to_owned(),
            offset: 1200,
            behind_records: 34,
            behind_bytes: 4096,
            oldest_ms: Some(5_000),
            claims: vec![CursorClaim { claim: 7, worker: "b1".to_owned(), lease_left_ms: 9_000 }],
            missed_records: 5,
            ..CursorInfo::default()
        };
        let want = "\
billing, ordered
  offset   1,200
  behind   34 records, 4.00 KiB; the oldest is 10.0 s old
  worker   b1 (claim 7), for 9.00 s
  missed   5 records that were trimmed before they were acknowledged
";
        assert_eq!(details(&cursor, 15_000), want);
    }
}
