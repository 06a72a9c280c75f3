//! `quorate cursor`.

use quorate_client::{Client, CursorHold, CursorInfo, CursorMode};
use serde_json::{Value, json};

use crate::{
    args::{CursorCommand, Global, cursor_mode},
    exit::Failure,
    output::{
        Output,
        table::{Align, Table},
        units,
    },
    sdk,
};

/// With the field names of `--output json`.
fn document(cursor: &CursorInfo) -> Value {
    let claim = |claim: &quorate_client::CursorClaim| {
        json!({
            "claim": claim.claim,
            "worker": claim.worker,
            "lease_left_ms": claim.lease_left_ms,
        })
    };
    json!({
        "name": cursor.name,
        "mode": mode(cursor),
        "offset": cursor.offset,
        "behind_records": cursor.behind_records,
        "behind_bytes": cursor.behind_bytes,
        "oldest_ms": cursor.oldest_ms,
        "missed_records": cursor.missed_records,
        "claims": cursor.claims.iter().map(claim).collect::<Vec<_>>(),
        "state_hex": units::hex(&cursor.state),
        "hold": cursor.hold.as_ref().map(|hold| json!({
            "max_bytes": hold.max_bytes,
            "max_age_ms": hold.max_age_ms,
        })),
    })
}

fn mode(cursor: &CursorInfo) -> &'static str {
    match CursorMode::of(cursor) {
        CursorMode::Ordered => "ordered",
        CursorMode::Shared => "shared",
    }
}

/// How old the oldest record is that nobody has acknowledged.
fn age(cursor: &CursorInfo, now_ms: u64) -> String {
    let age = |oldest| std::time::Duration::from_millis(now_ms.saturating_sub(oldest));
    cursor.oldest_ms.map_or_else(|| "-".to_owned(), |oldest| units::duration(age(oldest)))
}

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
    ]);
    for cursor in cursors {
        table.row(vec![
            (&cursor.name).into(),
            mode(cursor).into(),
            units::grouped(cursor.offset).into(),
            units::grouped(cursor.behind_records).into(),
            units::bytes(cursor.behind_bytes).into(),
            age(cursor, now_ms).into(),
            cursor.claims.len().into(),
            units::grouped(cursor.missed_records).into(),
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
    for claim in &cursor.claims {
        let lease = match claim.lease_left_ms {
            0 => "its lease is over".to_owned(),
            ms => format!("for {}", units::duration(std::time::Duration::from_millis(ms))),
        };
        // Releases before 0.8.0 took any name.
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
        text += &format!("  missed   {missed} records that went before they were acknowledged\n");
    }
    text
}

/// Runs the command.
///
/// # Errors
/// The cluster refuses it.
pub async fn run(command: &CursorCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let client: Client = sdk::client(global)?;
    let now = units::now_ms();
    let cursor = match command {
        CursorCommand::List { log } => {
            let cursors = client.cursors(log).await?;
            let document = json!({ "cursors": cursors.iter().map(document).collect::<Vec<_>>() });
            return output.answer(&document, || match cursors.is_empty() {
                true => format!("{log} has no cursors\n"),
                false => table(&cursors, now, output.color),
            });
        }
        CursorCommand::Delete { log, cursor } => {
            let existed = client.delete_cursor(log, cursor).await?;
            return output.answer(&json!({ "existed": existed }), || match existed {
                true => format!("deleted cursor {cursor} of {log}\n"),
                false => format!("{log} had no cursor {cursor}\n"),
            });
        }
        CursorCommand::Show { log, cursor } => client.cursor(log, cursor).await?,
        CursorCommand::Move { log, cursor, to, shared } => {
            client.set_cursor(log, cursor, cursor_mode(*shared), Some(*to), None).await?
        }
        CursorCommand::Hold { log, cursor, max_bytes, max_age, shared, .. } => {
            let hold = CursorHold { max_bytes: *max_bytes, max_age: *max_age };
            client.set_cursor(log, cursor, cursor_mode(*shared), None, Some(hold)).await?
        }
    };
    output.answer(&document(&cursor), || details(&cursor, now))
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
  missed   5 records that went before they were acknowledged
";
        assert_eq!(details(&cursor, 15_000), want);
    }
}
