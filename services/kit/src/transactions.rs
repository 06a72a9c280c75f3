//! The Kafka transactions that a restore or a promotion may have torn: left incomplete, or about to be repeated.
//!
//! There are two sources. A partition has a cursor for each commit that is writing to it or has just ended. The
//! gateways' tables have a row for each transactional id, which is written when a transaction begins and when it ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use quorate_client::{Client, Consistency, Error, ErrorKind, copy::CursorState};
use quorate_proto::{
    kafka::{
        COMMITTING, Progress, SHOWN_ID_CHARACTERS, TRANSACTION_CURSOR_PREFIX,
        TRANSACTION_KEY_PREFIX, TRANSACTION_TABLES, UNFINISHED, transaction_table,
    },
    time::TOLERANCE_MS,
};
use serde::Serialize;

use crate::{
    findings::some_of,
    output::{Output, records::escaped, units},
};

/// A table in a group that is down must not hold up the report for long.
const TABLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The name of the report in a command's JSON.
pub const FIELD: &str = "doubtful_transactions";

/// Which of the torn transactions a report is sure to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// The tables are at least as new as all partitions.
    All,
    /// The tables and the partitions are from different moments, none of them before this time. 0: it is unknown.
    BegunBefore(u64),
    /// The time of the copy is known only from the records that it lacks.
    LostRecords,
    /// No table was read.
    Cursors,
}

/// What an id's row says about its latest transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum State {
    Open,
    Committing,
    Ended,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Candidate {
    /// `None`: only `cursor` identifies it.
    id: Option<String>,
    cursor: Option<String>,
    /// `None`: no row was found.
    state: Option<State>,
    /// The partitions that have a cursor of one of its commits.
    logs: BTreeSet<String>,
}

/// What the sources have shown so far.
#[derive(Default)]
pub struct Search {
    /// By the name of their cursors.
    commits: BTreeMap<String, Candidate>,
    rows: BTreeMap<String, State>,
    /// Some table has the row of an id.
    has_ids: bool,
    /// Why one of the tables could not be read.
    problem: Option<String>,
}

/// The names of the gateways' tables, after a prefix.
pub fn tables(prefix: &str) -> Vec<String> {
    (0..TRANSACTION_TABLES).map(|index| format!("{prefix}{}", transaction_table(index))).collect()
}

impl Search {
    /// Takes note of a partition's cursor, if it is that of a commit.
    pub fn add_cursor(&mut self, log: &str, cursor: &CursorState) {
        if !cursor.name.starts_with(TRANSACTION_CURSOR_PREFIX) {
            return;
        }
        let commit = self.commits.entry(cursor.name.clone()).or_default();
        commit.logs.insert(log.to_owned());
        // A partition that has none of the records yet has no state.
        if let Some(progress) = Progress::decode(&cursor.state).filter(|it| !it.id.is_empty()) {
            commit.id = Some(progress.id.to_owned());
        }
    }

    /// Adds the ids whose transaction is unfinished, or whose row was written from `since_ms` on.
    pub async fn add_tables(&mut self, client: &Client, tables: &[String], since_ms: u64) {
        let client = client.with_timeout(TABLE_TIMEOUT.min(client.timeout()));
        // The time may be from another clock than the rows' dates.
        let since_ms = since_ms.saturating_sub(TOLERANCE_MS);
        let scans = join_all(tables.iter().map(|table| Self::of_table(&client, table, since_ms)));
        for (table, scanned) in tables.iter().zip(scans.await) {
            match scanned {
                Ok(found) => {
                    self.rows.extend(found.rows);
                    self.has_ids |= found.has_ids;
                }
                // A gateway creates a table for its first id.
                Err(error) if error.kind() == ErrorKind::LogNotFound => {}
                Err(error) => {
                    let why = escaped(error.message().as_bytes());
                    self.problem.get_or_insert(format!("{table} could not be read: {why}"));
                }
            }
        }
    }

    async fn of_table(client: &Client, table: &str, since_ms: u64) -> Result<Self, Error> {
        let scan = client.table(table).scan().prefix(TRANSACTION_KEY_PREFIX);
        let mut scanner = scan.consistency(Consistency::linearizable()).open().await?;
        let mut found = Self::default();
        while let Some(row) = scanner.next().await? {
            found.has_ids = true;
            let state = match row.headers.iter().find(|(name, _)| name == UNFINISHED) {
                Some((_, value)) if value == COMMITTING => State::Committing,
                Some(_) => State::Open,
                None if row.timestamp_ms >= since_ms => State::Ended,
                None => continue,
            };
            let id = String::from_utf8_lossy(&row.key[TRANSACTION_KEY_PREFIX.len()..]);
            found.rows.insert(id.into_owned(), state);
        }
        Ok(found)
    }

    /// Whether a partition has the cursor of a commit.
    #[must_use]
    pub fn has_commits(&self) -> bool {
        !self.commits.is_empty()
    }

    /// Whether the sources show that anybody uses transactions.
    #[must_use]
    pub fn shows_use(&self) -> bool {
        self.has_ids || self.has_commits()
    }

    /// The report, if the sources show or the caller knows that transactions are used.
    #[must_use]
    pub fn finish(self, coverage: Coverage, is_in_use: bool, output: Output) -> Option<Doubtful> {
        if is_in_use || self.shows_use() {
            return Some(self.report(coverage));
        }
        if let Some(problem) = self.problem {
            output.note(&format!("Kafka's transactions were not checked, because {problem}"));
        }
        None
    }

    /// `coverage` applies if all tables could be read.
    #[must_use]
    pub fn report(self, coverage: Coverage) -> Doubtful {
        let mut named = BTreeMap::<String, BTreeSet<String>>::new();
        let mut unnamed = Vec::new();
        for (cursor, commit) in self.commits {
            match commit.id {
                Some(id) => named.entry(id).or_default().extend(commit.logs),
                None => unnamed.push(Candidate { cursor: Some(cursor), ..commit }),
            }
        }
        let mut candidates = Vec::new();
        for (id, state) in self.rows {
            let logs = named.remove(&shortened(&id)).unwrap_or_default();
            candidates.push(Candidate { id: Some(id), cursor: None, state: Some(state), logs });
        }
        for (id, logs) in named {
            candidates.push(Candidate { id: Some(id), logs, ..Candidate::default() });
        }
        candidates.sort_by(|a, b| a.id.cmp(&b.id));
        candidates.extend(unnamed);
        let (coverage, note) = match self.problem {
            Some(problem) => ("partial", format!("The list may be incomplete, because {problem}")),
            None => (coverage.name(), coverage.note()),
        };
        Doubtful { candidates, coverage, note }
    }
}

/// As much of an id as a cursor has.
fn shortened(id: &str) -> String {
    id.chars().take(SHOWN_ID_CHARACTERS).collect()
}

impl Coverage {
    fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::BegunBefore(0) => "partial",
            Self::BegunBefore(_) => "begun_before",
            Self::LostRecords => "lost_records",
            Self::Cursors => "cursors",
        }
    }

    fn note(self) -> String {
        match self {
            Self::All => "The list is complete, except for ids that have been idle for two weeks.".to_owned(),
            Self::BegunBefore(0) => {
                "The list may be incomplete, because a Raft group may lack changes of any age.".to_owned()
            }
            Self::BegunBefore(ms) => format!(
                "The list is complete for transactions that began before {}. Later ones can be missing.",
                units::timestamp(ms)
            ),
            Self::LostRecords => "The list can lack a transaction that has lost only its consumer offsets, \
                                  and ids that have been idle for two weeks."
                .to_owned(),
            Self::Cursors => "The list has only the commits that were writing to these partitions, or had \
                              just ended, when they were copied. It can lack others, because the gateways' \
                              tables were not available."
                .to_owned(),
        }
    }
}

/// The transactions that may be torn, and how complete that list is.
#[derive(Debug, Serialize)]
pub struct Doubtful {
    candidates: Vec<Candidate>,
    coverage: &'static str,
    note: String,
}

impl Doubtful {
    /// For people. It names all candidates, because the evidence doesn't last.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text =
            "\nKafka transactions that may be incomplete, or be repeated by their applications:"
                .to_owned();
        text += if self.candidates.is_empty() { " none found\n" } else { "\n" };
        for Candidate { id, cursor, state, logs } in &self.candidates {
            text += &match id {
                Some(id) => format!("  {:?}", shortened(id)),
                None => format!(
                    "  an unknown id, with the cursor {:?}",
                    cursor.as_deref().unwrap_or_default()
                ),
            };
            text += match state {
                Some(State::Open) => ", open",
                Some(State::Committing) => ", being committed",
                Some(State::Ended) => ", ended",
                None => "",
            };
            if !logs.is_empty() {
                text += &format!(", in {}", some_of(logs));
            }
            text.push('\n');
        }
        text + &self.note + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(name: &str, id: Option<&str>) -> CursorState {
        let state = id.map(|id| Progress { published_to: 7, id }.encode()).unwrap_or_default();
        CursorState { name: name.to_owned(), state, ..CursorState::default() }
    }

    #[test]
    fn cursors_and_rows_of_one_id_are_one_candidate() {
        let long = "x".repeat(SHOWN_ID_CHARACTERS + 1);
        let mut search = Search::default();
        search.add_cursor("debits", &cursor("_progress.7", Some("an outbox")));
        assert!(!search.shows_use());
        search.add_cursor("debits", &cursor("_progress.txn.a.1", Some("bank")));
        search.add_cursor("credits", &cursor("_progress.txn.a.1", None));
        search.add_cursor("fees", &cursor("_progress.txn.a.2", Some("bank")));
        search.add_cursor("orders", &cursor("_progress.txn.b.1", Some("")));
        search.add_cursor("orders", &cursor("_progress.txn.c.1", Some(&long)));
        search.rows.insert(long.clone(), State::Committing);
        search.rows.insert("idle\n".to_owned(), State::Ended);

        let report = search.report(Coverage::All);
        assert_eq!(report.candidates[2].id.as_ref(), Some(&long));
        let text = report.text();
        let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("  ")).collect();
        let committing = format!("  {:?}, being committed, in orders", shortened(&long));
        assert_eq!(
            lines,
            [
                "  \"bank\", in credits, debits, fees",
                "  \"idle\\n\", ended",
                committing.as_str(),
                "  an unknown id, with the cursor \"_progress.txn.b.1\", in orders",
            ]
        );
    }

    #[test]
    fn an_unreadable_table_or_an_unknown_time_ends_every_claim() {
        let unreadable = Search { problem: Some("it is down".to_owned()), ..Search::default() };
        assert_eq!(unreadable.report(Coverage::All).coverage, "partial");
        assert_eq!(Search::default().report(Coverage::BegunBefore(0)).coverage, "partial");
        assert_eq!(Search::default().report(Coverage::BegunBefore(1)).coverage, "begun_before");
    }
}
