//! `quorate log ...`: the arguments of each subcommand, and what it does.

mod retention;
mod tables;

use std::io::{self, BufRead, IsTerminal, Write};

use clap::{Args, Subcommand, ValueEnum};
use quorate_client::{
    Bookmark, Client, Consistency, CreatedLog, ErrorKind, Level, LogInfo, LogOptions,
    RetentionPolicy, attributes_of,
    table::{TableLimits, TableOptions},
};
use quorate_kit::{
    consistency::{self, parse_consistency},
    exit::Failure,
    listing::{Listing, unavailable},
    options::Global,
    output::{Align, Cell, Output, Style, Table, records::escaped, units},
    sdk,
    views::log::{LogView, copying, level, mirror, records},
};

pub use self::{
    retention::{RetentionArgs, SetRetentionArgs},
    tables::{SetTableLimitsArgs, TableLimitsArgs},
};
use crate::commands::read::required;

/// Create, list, describe, trim and delete logs.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate log create orders\n  quorate log list\n  \
    quorate log describe orders")]
pub struct LogArgs {
    #[command(subcommand)]
    pub command: LogCommand,
}

/// `quorate log ...`.
#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create a log
    #[command(after_help = "Examples:\n  \
        quorate log create orders\n  \
        quorate log create '{tenant-7}/orders' --if-absent\n  \
        quorate log create users --table --max-age 7d --max-table-bytes 10GiB\n\n\
        Logs with the same {tag} in their names are in the same group, so that a program can \
        append to several of them in one step.\n\n\
        A table is a log that also keeps the latest record of each key, as a row. Retention trims \
        its records, but a row stays until its key is deleted.")]
    Create {
        /// Its name: 1 to 255 of the characters A-Z a-z 0-9 . _ - / : @ { }
        name: String,
        /// Succeed even if the log exists
        #[arg(long)]
        if_absent: bool,
        /// How fresh a read is when the reader specifies no level: linearizable, eventual, or
        /// bounded:TIME, which is at most that old (bounded:500ms) [default: linearizable]
        #[arg(long, value_name = "LEVEL", value_parser = parse_read_level)]
        read_level: Option<consistency::Consistency>,
        #[command(flatten)]
        retention: RetentionArgs,
        /// Make it a table, for quorate put, get and scan. Every record then needs a key. This can't
        /// be changed later
        #[arg(long)]
        table: bool,
        #[command(flatten)]
        table_limits: TableLimitsArgs,
    },
    /// Show or set which records a log keeps
    Retention(SetRetentionArgs),
    /// Show or change the limits of a table
    TableLimits(SetTableLimitsArgs),
    /// Change how fresh reads are by default
    #[command(after_help = "Examples:\n  \
        quorate log read-level feed bounded:2s\n  \
        quorate log read-level feed none\n\n\
        The level applies to reads that don't specify one.")]
    ReadLevel {
        /// The log's name
        name: String,
        /// linearizable, eventual, bounded:TIME, which is at most that old (bounded:500ms), or none,
        /// which makes it linearizable
        #[arg(value_parser = parse_read_level)]
        level: consistency::Consistency,
    },
    /// Serve a log's expired records from the archive
    #[command(after_help = "Examples:\n  \
        quorate log archive-reads orders on\n  \
        quorate read orders --from 0\n\n\
        It applies to reads and tails that name an offset or a time before the log's first record. \
        Every node needs the setting archive.url. Records that were deleted with `quorate log trim` \
        are never served.")]
    ArchiveReads {
        /// The log's name
        name: String,
        /// Whether such reads are served
        state: Switch,
    },
    /// List logs
    #[command(
        after_help = "Examples:\n  quorate log list\n  quorate log list orders/ --output json\n  \
        quorate log list --node 10.0.0.1:7101 --consistency eventual\n\n\
        While a group is unavailable, it lists the other groups' logs, and exits with 1."
    )]
    List {
        /// List only logs whose names start with this
        #[arg(default_value = "")]
        prefix: String,
        /// How fresh the answer must be: linearizable, bounded:TIME, or eventual, which needs no majority
        #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = parse_consistency)]
        consistency: consistency::Consistency,
        /// Ask this node only
        #[arg(long, value_name = "ADDRESS")]
        node: Option<String>,
    },
    /// Show the details of a log
    #[command(after_help = "Examples:\n  \
        quorate log describe orders\n  \
        quorate log describe orders --consistency eventual --bookmark 65536:120\n\n\
        At a mirror, the second one returns as soon as the mirror has the append with that bookmark.")]
    Describe {
        /// The log's name
        name: String,
        /// How fresh the answer must be: linearizable, bounded:TIME, or eventual, which needs neither a
        /// majority nor a mirror's source
        #[arg(long, value_name = "LEVEL", default_value = "linearizable", value_parser = parse_consistency)]
        consistency: consistency::Consistency,
        /// Wait until the log has reached this bookmark, which an append or a read at any site has reported
        #[arg(long, value_name = "INCARNATION:OFFSET")]
        bookmark: Option<Bookmark>,
    },
    /// Delete the oldest records of a log
    #[command(after_help = "Example:\n  quorate log trim orders --before 1000000\n\n\
        The other records keep their offsets: the log then starts at 1000000.")]
    Trim {
        /// The log's name
        name: String,
        /// The first offset to keep
        #[arg(long, value_name = "OFFSET")]
        before: u64,
    },
    /// Delete a log with all its records
    #[command(after_help = "Example:\n  \
        quorate log delete orders --yes\n\n\
        If you create a log of the same name later, it is a new one: its offsets start at 0, and \
        it refuses the old one's producers, writer epochs and positions.")]
    Delete {
        /// The log's name
        name: String,
        /// Don't ask for confirmation; required in scripts
        #[arg(long)]
        yes: bool,
        /// Delete it only if it belongs to a restore that has not finished
        #[arg(long)]
        if_unfinished: bool,
    },
}

/// A setting that is on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    On,
    Off,
}

/// A log's own level can't be `log`; `none` removes it.
fn parse_read_level(text: &str) -> Result<consistency::Consistency, String> {
    match text {
        "none" => Ok(consistency::Consistency::OfLog),
        "log" => Err("write linearizable, eventual, bounded:TIME (bounded:500ms), or none".into()),
        level => parse_consistency(level),
    }
}

/// Runs `quorate log ...`.
///
/// # Errors
/// The cluster refuses it.
pub async fn run(command: &LogCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    match command {
        LogCommand::Create { name, if_absent, read_level, retention, table, table_limits } => {
            if table_limits.any() && !table {
                return Err(Failure::usage("--max-table-bytes and --keep-deletions need --table"));
            }
            let options = LogOptions {
                if_absent: *if_absent,
                read_level: (*read_level).map_or(Level::OfLog, Into::into),
                retention: None,
            };
            let asked = retention.over(RetentionPolicy::default());
            create(&client, name, &options, asked, table.then_some(*table_limits), output).await
        }
        LogCommand::Retention(args) => retention::run(&client, args, output).await,
        LogCommand::TableLimits(args) => tables::run(&client, args, output).await,
        LogCommand::ReadLevel { name, level } => {
            set_level(&client, name, (*level).into(), output).await
        }
        LogCommand::ArchiveReads { name, state } => {
            set_archive_reads(&client, name, *state == Switch::On, output).await
        }
        LogCommand::List { prefix, consistency, node } => {
            let consistency = Consistency::new((*consistency).into());
            let Some(node) = node else { return list(&client, prefix, &consistency, output).await };
            let only = node.parse().map_err(|why| Failure::usage(format!("--node: {why}")))?;
            let client = sdk::client(&Global { given_endpoints: Some(only), ..global.clone() })?;
            list(&client, prefix, &consistency, output).await
        }
        LogCommand::Describe { name, consistency, bookmark } => {
            let (log, _) = client.describe_log(name, &required(*consistency, *bookmark)).await?;
            output.answer_verbatim(&LogView::of(&log), || text(&log))
        }
        LogCommand::Trim { name, before } => trim(&client, name, *before, output).await,
        LogCommand::Delete { name, yes, if_unfinished } => {
            delete(&client, name, *yes, *if_unfinished, output).await
        }
    }
}

async fn create(
    client: &Client,
    name: &str,
    options: &LogOptions,
    asked: RetentionPolicy,
    table: Option<TableLimitsArgs>,
    output: Output,
) -> Result<(), Failure> {
    let policy = retention::effective(asked);
    let answer = match table {
        Some(limits) => create_table(client, name, options, policy, limits, output).await?,
        None => client.create_log_with_policy(name, options, policy.as_ref()).await?,
    };
    if policy.is_some() && policy != RetentionPolicy::of(&answer.log) && !answer.created {
        let own = retention::of_log(&answer.log);
        output.note(&format!("the existing log keeps its own retention: {own}"));
    } else if retention::refuses_in_vain(asked) {
        output.note(retention::REFUSES_IN_VAIN);
    }
    let log = LogView::of(&answer.log);
    output.answer(&serde_json::json!({ "created": answer.created, "log": log }), || {
        let state = if answer.created { "created" } else { "already exists" };
        let noun = if table.is_some() { "table" } else { "log" };
        format!("{noun} {name} {state} (group {})\n", answer.log.group)
    })
}

async fn create_table(
    client: &Client,
    name: &str,
    options: &LogOptions,
    retention: Option<RetentionPolicy>,
    limits: TableLimitsArgs,
    output: Output,
) -> Result<CreatedLog, Failure> {
    let options = TableOptions {
        if_absent: options.if_absent,
        read_level: options.read_level,
        retention,
        limits: limits.over(TableLimits::default()),
    };
    let answer = client.create_table(name, &options).await.map_err(|error| match error.kind() {
        ErrorKind::LogExists if options.if_absent => {
            Failure::from(error).advise("choose another name: an existing log can't become a table")
        }
        _ => error.into(),
    })?;
    if !answer.created && !limits.hold_for(&answer.log) {
        let own = tables::limits_text(&answer.log);
        output.note(&format!("the existing table keeps its own limits: {own}"));
    }
    Ok(answer)
}

async fn set_level(client: &Client, name: &str, new: Level, output: Output) -> Result<(), Failure> {
    let log = client.set_read_level(name, new, None).await?;
    output.answer(&LogView::of(&log), || {
        let level = log.read_level.as_ref().map_or("linearizable".into(), level);
        format!("the default read level of {name} is now {level}\n")
    })
}

async fn set_archive_reads(
    client: &Client,
    name: &str,
    enabled: bool,
    output: Output,
) -> Result<(), Failure> {
    let log = client.set_archive_reads(name, enabled, None).await?;
    output.answer(&LogView::of(&log), || match log.archive_reads {
        true => format!("reads below the start of {name} now go to the archive\n"),
        false => format!("expired records of {name} are not read from the archive\n"),
    })
}

async fn list(
    client: &Client,
    prefix: &str,
    consistency: &Consistency,
    output: Output,
) -> Result<(), Failure> {
    let Listing { logs, missing_groups } = Listing::of(client, prefix, consistency).await?;
    let views: Vec<_> = logs.iter().map(LogView::of).collect();
    if !missing_groups.is_empty() {
        let document = serde_json::json!({ "logs": views, "missing_groups": missing_groups });
        output.answer(&document, || table(&logs).render(output.color))?;
        return Err(unavailable(&missing_groups, "the list is incomplete"));
    }
    if logs.is_empty() && !output.is_json() {
        output.note("there are no logs");
        return Ok(());
    }
    output.answer(&serde_json::json!({ "logs": views }), || table(&logs).render(output.color))
}

fn table(logs: &[LogInfo]) -> Table {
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
            units::bytes(log.stored_bytes).into(),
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
    let (mirrored, partial) = (mirror(log).map(|_| "mirror"), log.partial.then_some("partial"));
    let archive = log.archive_reads.then_some("archive reads");
    let others = [incomplete, copy, mirrored, partial, archive].into_iter().flatten();
    table.into_iter().chain(others.map(str::to_owned)).collect()
}

/// One line for each detail.
fn text(log: &LogInfo) -> String {
    let first = if records(log) == 0 { "none".into() } else { log.start_offset.to_string() };
    let epoch = log.writer_epoch.map_or("none (never fenced)".into(), |e| e.to_string());
    let facts = [
        ("name", log.name.clone()),
        ("group", log.group.to_string()),
        ("incarnation", log.incarnation.to_string()),
        ("records", units::grouped(records(log))),
        ("first offset", first),
        ("next offset", log.next_offset.to_string()),
        ("size", units::bytes(log.stored_bytes)),
        ("writer epoch", epoch),
        ("producers", units::grouped(log.producers)),
        ("read level", log.read_level.as_ref().map_or("linearizable (default)".into(), level)),
        ("retention", retention::of_log(log)),
        ("created", units::timestamp(log.created_ms)),
        ("last append", units::timestamp(log.last_timestamp_ms)),
    ];
    let archive = log.archive_reads.then(|| ("archive reads", "on".to_owned()));
    let copy = copying(log)
        .map(|label| ("copying", format!("{label:?}; read-only until the copy is finished")));
    let link = mirror(log).map(|link| ("mirror", format!("read-only copy through link {link:?}")));
    let partial = log.partial.then(|| ("partial", "catching up; its cursors may lag".to_owned()));
    let unusual = [archive, copy, link, partial].into_iter().flatten();
    let attributes = attributes_of(log).0.into_iter().map(|(name, value)| {
        ("attribute", format!("{}={}", escaped(name.as_bytes()), escaped(value.as_bytes())))
    });
    let facts = facts.into_iter().chain(tables::facts(log)).chain(unusual).chain(attributes);
    facts.map(|(name, value)| format!("{name:<14}{value}\n")).collect()
}

async fn trim(client: &Client, name: &str, before: u64, output: Output) -> Result<(), Failure> {
    let answer = client.trim_log(name, before, None).await?;
    output.answer(&serde_json::json!({ "start_offset": answer.start_offset }), || {
        format!("{name} now starts at offset {}\n", answer.start_offset)
    })
}

/// Deletes exactly the log that was described, and shown to the user: not one that was created under
/// the same name since.
async fn delete(
    client: &Client,
    name: &str,
    yes: bool,
    if_unfinished: bool,
    output: Output,
) -> Result<(), Failure> {
    let (log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
    if if_unfinished && log.copying.is_empty() {
        return Err(Failure::refused(format!(
            "{name} is not being restored, and may have new records; it was not deleted"
        )));
    }
    if !yes {
        confirm(&log)?;
    }
    client.delete_log(name, Some(log.incarnation)).await?;
    output.answer(&serde_json::json!({ "deleted": LogView::of(&log) }), || {
        format!("log {name} deleted ({})\n", contents(&log))
    })
}

/// What is lost with a log. A table may have rows although all its records are trimmed.
fn contents(log: &LogInfo) -> String {
    let keys = tables::keys(log).map_or_else(String::new, |keys| format!(" and a table of {keys}"));
    format!("{} records{keys}", units::grouped(records(log)))
}

fn confirm(log: &LogInfo) -> Result<(), Failure> {
    let cannot_ask =
        |why: String| Failure::refused(why).advise("add --yes to delete it without confirmation");
    if !io::stdin().is_terminal() {
        return Err(cannot_ask(
            "can't ask for confirmation, because stdin is not a terminal".into(),
        ));
    }
    let question = format!(
        "Delete {} with {} ({})? [y/N] ",
        log.name,
        contents(log),
        units::bytes(log.stored_bytes + log.table.as_ref().map_or(0, |table| table.bytes))
    );
    let mut answer = String::new();
    let asked = io::stderr().write_all(question.as_bytes()).and_then(|()| io::stderr().flush());
    asked
        .and_then(|()| io::stdin().lock().read_line(&mut answer))
        .map_err(|e| cannot_ask(format!("can't ask for confirmation: {e}")))?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused("not deleted")),
    }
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
        let limits =
            wire::TableLimits { max_bytes: Some(10 << 30), keep_deletions_ms: Some(86_400_000) };
        let rows =
            wire::TableInfo { keys: 1200, bytes: 2048, limits: Some(limits), incomplete: true };
        let users = LogInfo { table: Some(rows), ..log() };
        let want = "\
table         1,200 keys, 2.00 KiB; incomplete: this copy still lacks rows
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
