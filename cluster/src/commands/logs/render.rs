//! How `quorate log list` and `quorate log describe` show logs to people.

use quorate_client::{LogInfo, attributes_of};
use quorate_kit::{
    output::{Align, Cell, Style, Table, records::escaped, units},
    views::log::{copying, level, mirror, records},
};
use quorate_proto::topics::{Mark, partition_count};

use super::{retention, tables};

/// One row for each log.
pub(super) fn table(logs: &[LogInfo]) -> Table {
    let mut columns = vec![
        ("NAME", Align::Left),
        ("GROUP", Align::Right),
        ("FIRST", Align::Right),
        ("NEXT", Align::Right),
        ("RECORDS", Align::Right),
        ("SIZE", Align::Right),
        ("EPOCH", Align::Right),
        ("LAST APPEND", Align::Left),
    ];
    let has_notes = logs.iter().any(|log| !notes(log).is_empty());
    columns.extend(has_notes.then_some(("NOTES", Align::Left)));
    let mut table = Table::new(&columns);
    for log in logs {
        let mut row = vec![
            Cell::styled(&log.name, Style::Bold),
            log.group.into(),
            log.start_offset.into(),
            log.next_offset.into(),
            records(log).into(),
            units::bytes(log.total_bytes()).into(),
            log.writer_epoch.map_or("-".into(), Cell::from),
            units::timestamp(log.last_timestamp_ms).into(),
        ];
        row.extend(has_notes.then(|| notes(log).join(", ").into()));
        table.row(row);
    }
    table
}

/// What is unusual about a log.
fn notes(log: &LogInfo) -> Vec<String> {
    let table = tables::keys(log).map(|keys| format!("table of {keys}"));
    let incomplete = log.table.as_ref().filter(|table| table.incomplete).map(|_| "incomplete");
    let copy = copying(log).map(|_| "unfinished copy");
    let mirrored = mirror(log).map(|_| "mirror");
    let partial = log.partial.then_some("partial");
    let archive = log.archive_reads.then_some("archive reads");
    let others = [incomplete, copy, mirrored, partial, archive].into_iter().flatten();
    let index = Mark::of(log).map(|mark| format!("partition {}", mark.index));
    let count = partition_count(log).filter(|count| *count > 1);
    let partition = index.or(count.map(|count| format!("partition 0 of {count}")));
    partition.into_iter().chain(table).chain(others.map(str::to_owned)).collect()
}

/// One line for each detail.
pub(super) fn text(log: &LogInfo) -> String {
    let first = if records(log) == 0 { "none".into() } else { log.start_offset.to_string() };
    let epoch = log.writer_epoch.map_or("none (never fenced)".into(), |e| e.to_string());
    let facts = [
        ("name", log.name.clone()),
        ("group", log.group.to_string()),
        ("incarnation", log.incarnation.to_string()),
        ("records", units::grouped(records(log))),
        ("first offset", first),
        ("next offset", log.next_offset.to_string()),
        ("size", units::bytes(log.total_bytes())),
        ("writer epoch", epoch),
        ("producers", units::grouped(log.producers)),
        ("read level", log.read_level.as_ref().map_or("linearizable (default)".into(), level)),
        ("retention", retention::of_log(log)),
        ("created", units::timestamp(log.created_ms)),
        ("last append", units::timestamp(log.last_timestamp_ms)),
    ];
    let sent = log.sent_bytes.map(|sent| {
        ("size as sent", format!("{}; retention counts this size", units::bytes(sent)))
    });
    let archive = log.archive_reads.then(|| ("archive reads", "on".to_owned()));
    let copy = copying(log)
        .map(|label| ("copying", format!("{label:?}; read-only until the copy is finished")));
    let link = mirror(log).map(|link| ("mirror", format!("read-only copy through link {link:?}")));
    let partial = log.partial.then(|| ("partial", "catching up; its cursors may lag".to_owned()));
    let lineage = log.lineage.iter().rev().map(|old| {
        (
            "continues",
            format!(
                "incarnation {} at offset {} (fork {})",
                old.incarnation, old.next_offset, old.fork_number
            ),
        )
    });
    let unusual = [sent, archive, copy, link, partial].into_iter().flatten().chain(lineage);
    let attributes = attributes_of(log).0.into_iter().map(|(name, value)| {
        ("attribute", format!("{}={}", escaped(name.as_bytes()), escaped(value.as_bytes())))
    });
    let facts = facts.into_iter().chain(tables::facts(log)).chain(unusual).chain(attributes);
    facts.map(|(name, value)| format!("{name:<14}{value}\n")).collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1 as wire;

    use super::*;

    fn log() -> LogInfo {
        LogInfo {
            name: "orders".into(),
            group: 2,
            incarnation: 77,
            start_offset: 1000,
            next_offset: 1_235_567,
            writer_epoch: Some(3),
            created_ms: 1_795_249_800_000,
            last_timestamp_ms: 1_795_249_800_123,
            stored_bytes: 123_456_789,
            producers: 4,
            read_level: Some(wire::ReadLevel {
                level: wire::Level::Bounded.into(),
                max_staleness_ms: Some(500),
            }),
            retention: None,
            ..LogInfo::default()
        }
    }

    #[test]
    fn described() {
        let want = "\
name          orders
group         2
incarnation   77
records       1,234,567
first offset  1000
next offset   1235567
size          118 MiB
writer epoch  3
producers     4
read level    bounded:500ms
retention     keeps everything
created       2026-11-21T08:30:00.000Z
last append   2026-11-21T08:30:00.123Z
";
        assert_eq!(text(&log()), want);
    }

    #[test]
    fn archive_reads_and_unfinished_copies_are_shown() {
        let unusual = LogInfo { archive_reads: true, copying: "restore\x1b[2J".into(), ..log() };
        let want = "\
archive reads on
copying       \"restore\\u{1b}[2J\"; read-only until the copy is finished
";
        assert_eq!(text(&unusual), text(&log()) + want);
        let listed = table(&[log(), unusual]).render(false);
        let ends = ["NOTES", ".123Z", ".123Z  unfinished copy, archive reads"];
        assert!(
            listed.lines().zip(ends).all(|(line, end)| line.trim_end().ends_with(end)),
            "{listed}"
        );
    }

    #[test]
    fn copies_at_a_mirror_are_shown() {
        let copy = LogInfo { mirror: "dr".into(), partial: true, ..log() };
        let want = "\
mirror        read-only copy through link \"dr\"
partial       catching up; its cursors may lag
";
        assert_eq!(text(&copy), text(&log()) + want);
        assert_eq!(notes(&copy), ["mirror", "partial"]);
    }

    #[test]
    fn attributes_are_shown_as_text() {
        let entries = [("a\nb", "\x1b[2J"), ("team", "café")]
            .map(|(name, value)| wire::Attribute { name: name.into(), value: value.into() });
        let attributes = Some(wire::Attributes { entries: entries.to_vec(), version: 1 });
        let shown = text(&LogInfo { attributes, ..log() });
        let want = "attribute     a\\nb=\\u{1b}[2J\nattribute     team=café\n";
        assert_eq!(shown, text(&log()) + want);
    }

    #[test]
    fn tables_are_shown() {
        let limits = wire::TableLimits {
            max_bytes: Some(10 << 30),
            keep_deletions_ms: Some(86_400_000),
            ..Default::default()
        };
        let rows = wire::TableInfo {
            replaced_bytes: 1024,
            keys: 1200,
            bytes: 2048,
            limits: Some(limits),
            incomplete: true,
            keys_with_ttl: 0,
            expiry_off: false,
        };
        let users = LogInfo { table: Some(rows), ..log() };
        let want = "\
table         1,200 keys, 2.00 KiB, and 1.00 KiB of replaced values; incomplete: this copy still lacks rows
table limits  at most 10.0 GiB; remembers deletions for 1d 00h
";
        assert_eq!(text(&users), text(&log()) + want);
        assert_eq!(notes(&users), ["table of 1,200 keys", "incomplete"]);
    }

    #[test]
    fn listed() {
        let empty = LogInfo { name: "x".into(), ..Default::default() };
        let want = "\
NAME    GROUP  FIRST     NEXT  RECORDS     SIZE  EPOCH  LAST APPEND
orders      2   1000  1235567  1234567  118 MiB      3  2026-11-21T08:30:00.123Z
x           0      0        0        0      0 B      -  -
";
        assert_eq!(table(&[log(), empty]).render(false), want);
    }
}
