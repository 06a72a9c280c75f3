//! The plan and the result, for people.

use std::time::Duration;

use quorate_kit::{
    output::{Align, Cell, Style, Table, units},
    transactions::Doubtful,
};
use quorate_proto::topics;
use serde::Serialize;

use super::{
    archived::{self, Archived},
    commands, damage, names,
    plan::{Log, Plan, Stage},
    survivors::Group,
    write::Copied,
};
use crate::store_args::printable;

/// The table has at most this many logs.
const ROWS: usize = 20;

/// `3 logs`.
fn counted(n: u64, noun: &str) -> String {
    format!("{} {noun}{}", units::grouped(n), if n == 1 { "" } else { "s" })
}

fn summary(logs: usize, records: u64, bytes: u64) -> String {
    let (logs, records) = (counted(logs as u64, "log"), counted(records, "record"));
    format!("{logs} with {records} ({})", units::bytes(bytes))
}

pub(super) fn question(plan: &Plan) -> String {
    let verb = if plan.resumed { "Continue to restore" } else { "Restore" };
    format!("{verb} {}?", summary(plan.logs.len(), plan.records(), plan.bytes()))
}

/// The plan, for people.
pub(super) fn plan(plan: &Plan, color: bool) -> String {
    let mut facts = Vec::new();
    if let Some(archived) = &plan.archived {
        let ((chain, round), location) = (archived.round, archived.archive.location());
        facts.push(("archive", format!("{location}, chain {chain}, round {round}")));
        facts.push(("point", point(archived)));
    }
    let cursors =
        counted(plan.logs.iter().map(|log| log.own_cursors().count() as u64).sum(), "cursor");
    let logs = summary(plan.logs.len(), plan.records(), plan.bytes());
    facts.push(("restores", format!("{logs} and {cursors}")));
    let tables = plan
        .logs
        .iter()
        .filter(|log| log.info.table.is_some() && !log.is_internal())
        .map(|log| &log.name);
    let tables: Vec<&String> = tables.collect();
    if !tables.is_empty() {
        facts.push(("tables", names::some_of(&tables)));
    }
    let topics = plan.logs.iter().filter_map(|log| {
        let count = topics::partition_count(&log.info).filter(|count| *count > 1)?;
        Some(format!("{} ({count} partitions)", log.name))
    });
    let topics: Vec<String> = topics.collect();
    if !topics.is_empty() {
        facts.push(("topics", names::some_of(&topics)));
    }
    let limited = plan.logs.iter().filter(|log| log.info.retention.is_some()).count() as u64;
    let retention = match (counted(limited, "log"), plan.resume_retention) {
        _ if limited == 0 => "no log had any".to_owned(),
        (logs, true) => format!("resumes for {logs}, and may trim restored records at once"),
        (logs, false) => format!("stays off for {logs}; --resume-retention turns it on"),
    };
    facts.push(("retention", retention));
    let expiring = super::expiry::tables(plan).count() as u64;
    if expiring > 0 {
        let tables = counted(expiring, "table");
        let expiry = match plan.resume_retention {
            true => format!("resumes for {tables}, and may delete restored rows at once"),
            false => format!(
                "expired rows of {tables} read as absent, and stay stored; --resume-retention deletes them"
            ),
        };
        facts.push(("expiry", expiry));
    }
    if plan.resumed {
        facts.push(("continues", "an unfinished restore, at the point that it has chosen".into()));
    }
    let line = |(name, value): &(&str, String)| format!("{name:<11}{}\n", printable(value));
    let mut text: String = facts.iter().map(line).collect();
    if !plan.survivors.groups.is_empty() {
        text += &format!("\n{}", group_table(&plan.survivors.groups).render(color));
    }
    let mut listed: Vec<&Log> = plan.logs.iter().collect();
    listed.retain(|log| has_warning(log) || !topics::is_site_local(&log.info.name));
    // Those with a warning must not be cut off, and the user's come before internal ones.
    listed.sort_by_key(|log| (!log.has_losses(), log.is_internal(), !has_warning(log)));
    text += &format!("\n{}", log_table(&listed).render(color));
    if listed.len() > ROWS {
        let more = units::grouped((listed.len() - ROWS) as u64);
        text += &format!("and {more} more; --dry-run --output json lists all\n");
    }
    if listed.len() < plan.logs.len() {
        let logs = counted((plan.logs.len() - listed.len()) as u64, "internal log");
        text += &format!("and {logs} of the Kafka gateways\n");
    }
    for (n, note) in plan.notes.iter().enumerate() {
        text += &format!("{}note: {note}\n", if n == 0 { "\n" } else { "" });
    }
    text
}

fn point(archived: &Archived) -> String {
    let since =
        |from: u64, to: u64| units::duration(Duration::from_millis(to.saturating_sub(from)));
    let header = archived.point().header();
    let until_ms = archived.complete_until_ms().max(header.cuts_requested_ms());
    let (time, age) = (units::timestamp(until_ms), since(until_ms, units::now_ms()));
    let mut text = format!("everything acknowledged before {time}, {age} ago");
    match (archived.exact_ms, archived.at_ms) {
        (Some(ms), _) => {
            text += &format!(", and records but no cursors up to {}", units::timestamp(ms));
        }
        (None, Some(ms)) if ms > until_ms => {
            text += &format!(" and {} before --at", since(until_ms, ms));
        }
        _ => {}
    }
    let missing: Vec<u32> = header.lacking().map(|missing| missing.group).collect();
    if !missing.is_empty() {
        text += &format!(", except in {}", quorate_proto::groups::name_groups(missing));
    }
    if archived.is_newest() {
        text += "; the archive has nothing newer";
    }
    text
}

fn group_table(groups: &[Group]) -> Table {
    let mut table = Table::new(&[
        ("GROUP", Align::Right),
        ("SOURCE", Align::Left),
        ("TERM", Align::Right),
        ("INDEX", Align::Right),
        ("MAY LACK RECORDS ACKNOWLEDGED AFTER", Align::Left),
    ]);
    for group in groups {
        let others = group.others.map(|others| (others, ", for logs outside the archive"));
        for (source, which) in [(group.source, "")].into_iter().chain(others) {
            let name = source.node.map_or("archive".to_owned(), |id| format!("node {id}{which}"));
            let time = match source.missing_after_ms {
                0 => "any time".to_owned(),
                ms => units::timestamp(ms),
            };
            let (term, index) = (source.term.into(), source.log_index.into());
            table.row(vec![group.number.into(), name.into(), term, index, time.into()]);
        }
    }
    table
}

fn has_warning(log: &Log) -> bool {
    let is_unconfirmed = log.unconfirmed_from.is_some() || log.unconfirmed_trim.is_some();
    let is_doubtful = !log.gaps.is_empty() || log.lacks_rows || is_unconfirmed;
    log.has_losses() || (is_doubtful && !log.is_internal())
}

fn log_table(logs: &[&Log]) -> Table {
    let mut table = Table::new(&[
        ("NAME", Align::Left),
        ("FIRST", Align::Right),
        ("NEXT", Align::Right),
        ("RECORDS", Align::Right),
        ("SIZE", Align::Right),
        ("CURSORS", Align::Right),
        ("REMARKS", Align::Left),
    ]);
    for log in logs.iter().take(ROWS) {
        table.row(vec![
            Cell::styled(&log.name, Style::Bold),
            log.offsets.start.into(),
            log.offsets.end.into(),
            log.records().into(),
            units::bytes(log.bytes).into(),
            log.own_cursors().count().into(),
            remarks(log),
        ]);
    }
    table
}

fn remarks(log: &Log) -> Cell {
    let gaps = log.gaps.iter().map(|gap| format!("{} to {}", gap.start, gap.end.saturating_sub(1)));
    let gaps: Vec<String> = gaps.collect();
    let remarks = [
        damage::describe(log),
        log.unconfirmed_trim.as_ref().map(|trim| {
            let last = trim.end - 1;
            format!(
                "offsets {} to {last} were removed by a trim that may never have been committed",
                trim.start
            )
        }),
        (!gaps.is_empty()).then(|| format!("never archived: offsets {}", names::some_of(&gaps))),
        log.lacks_rows.then(|| "may lack rows".to_owned()),
        log.unconfirmed_from.map(|from| format!("may never have been acknowledged from {from} on")),
        match log.stage {
            Stage::New => None,
            Stage::Begun { next_offset, .. } => Some(format!("continues at {next_offset}")),
            Stage::Finished => Some("finished".to_owned()),
        },
    ];
    match remarks.into_iter().flatten().collect::<Vec<_>>().join("; ") {
        text if text.is_empty() => "-".into(),
        text => Cell::styled(text, Style::Warn),
    }
}

/// The result.
#[derive(Serialize)]
pub(super) struct Done {
    logs: usize,
    /// These two count only this run.
    records: u64,
    bytes: u64,
    seconds: f64,
    /// Rows of this run that are past their time to live.
    overdue_rows: u64,
    /// They also turn on the expiry of rows.
    retention_commands: Vec<String>,
    access_commands: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principals: Option<quorate_kit::access::Copied>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doubtful_transactions: Option<Doubtful>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    archive_read_commands: Vec<String>,
    /// An earlier restore had finished all logs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    already_restored: bool,
    /// Programs find these in the plan.
    #[serde(skip)]
    incomplete: Vec<String>,
    #[serde(skip)]
    losses: Vec<String>,
}

impl Done {
    pub fn new(
        plan: &Plan,
        Copied { records, bytes, seconds, overdue_rows }: Copied,
        archive_read_commands: Vec<String>,
    ) -> Self {
        let retention = |log: &Log| commands::retention(&log.name, log.info.retention.as_ref()?);
        let off = plan.logs.iter().filter(|_| !plan.resume_retention);
        let tables = super::expiry::tables(plan).filter(|_| !plan.resume_retention);
        let expiry = tables.filter_map(|log| commands::expiry(&log.name));
        let retention_commands = off.filter_map(retention).chain(expiry).collect();
        let revocations = plan.principals.iter().flat_map(commands::revocations);
        let grants = plan.principals.iter().filter_map(commands::access);
        let access_commands = revocations.chain(grants).collect();
        let incomplete = plan.incomplete.iter().map(ToString::to_string).collect();
        let rounds = plan.archived.iter().flat_map(|archived| &archived.lost_rounds);
        let loss = |log: &Log| Some(format!("{}: {}", log.name, damage::describe(log)?));
        let losses = rounds.map(archived::describe_lost).chain(plan.logs.iter().filter_map(loss));
        Self {
            archive_read_commands,
            already_restored: plan.is_repeated,
            losses: losses.collect(),
            logs: plan.logs.len(),
            records,
            bytes,
            seconds,
            overdue_rows,
            retention_commands,
            access_commands,
            principals: None,
            doubtful_transactions: None,
            incomplete,
        }
    }

    /// For people. The commands are complete: they can't be asked for again.
    pub fn text(&self) -> String {
        let mut text = format!(
            "\nrestored {} in {}\nRestart the applications that used the originals: the copies refuse \
             their incarnations, writer epochs and claims.\n",
            summary(self.logs, self.records, self.bytes),
            units::duration(Duration::from_secs_f64(self.seconds)),
        );
        if self.already_restored {
            text = "\nalready restored: an earlier restore has finished these logs at the same \
                    offsets, so nothing was written.\nLater changes, and any placeholders for lost \
                    records, stay. For a new copy, use another --prefix.\n"
                .to_owned();
        }
        if self.overdue_rows > 0 {
            text += &format!(
                "Rows that have expired, and are deleted once expiry is on: {}.\n",
                units::grouped(self.overdue_rows)
            );
        }
        text.extend(self.doubtful_transactions.iter().map(Doubtful::text));
        text.extend(
            self.principals.iter().map(|copied| format!("\nPrincipals:\n{}", copied.text())),
        );
        for (heading, commands) in [
            ("The archive is damaged, so this could not be restored:", &self.losses),
            (
                "Archive reads are off. To serve the records that are only in the archive, set \
                 archive.url to it on every node, and then run:",
                &self.archive_read_commands,
            ),
            (
                "These topics are incomplete, until their other partitions are restored too:",
                &self.incomplete,
            ),
            (
                "Retention is off. These are the limits at the restored point, and they delete older \
                 records and rows at once; `log retention` takes --dry-run. To turn it on:",
                &self.retention_commands,
            ),
            (
                "Principals and tokens are not restored without --principals. To add the principals \
                 of the restored point, including any that were revoked later:",
                &self.access_commands,
            ),
        ] {
            if !commands.is_empty() {
                text += &format!("\n{heading}\n");
                text.extend(commands.iter().map(|command| format!("  {}\n", printable(command))));
            }
        }
        text
    }
}
