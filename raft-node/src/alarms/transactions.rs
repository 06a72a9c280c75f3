//! Kafka's commits that are decided, and still not published.
//!
//! The leader of a table of transactions reads its rows, so the alarm is raised even if no gateway runs. It reads each
//! row once, when the row is old enough, and after that only those that wait.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_proto::{
    kafka::{self, COMMITTING, TRANSACTION_TABLES, UNFINISHED},
    v1::Record,
};
use quorate_state_machine::{
    outcome::LogDescription,
    store::ReadView,
    table::Row,
    types::{GroupId, Incarnation, LogName, Offset},
    view::ViewError,
};

use super::{alarm::AlarmKind, rules::About};
use crate::raft::group::{Group, Role};

/// Publishing usually takes milliseconds. The alarm's own delay comes on top of this.
const WAITING_AFTER_MS: u64 = 5_000;

/// The rows and bytes of one table that a check reads at most.
const PAGE: (usize, usize) = (4096, 4 << 20);

/// What is known about one table.
#[derive(Default)]
struct Table {
    incarnation: Incarnation,
    /// Rows before this offset have been read.
    read_to: Offset,
    /// The version of each row that waits, by its key.
    waiting: BTreeMap<Bytes, Offset>,
}

impl Table {
    /// Returns the number of commits that wait.
    fn check(
        &mut self,
        view: &ReadView,
        log: &LogDescription,
        now_ms: u64,
    ) -> Result<usize, ViewError> {
        if self.incarnation != log.incarnation {
            *self = Self { incarnation: log.incarnation, ..Self::default() };
        }
        let mut waiting = BTreeMap::new();
        for (key, version) in &self.waiting {
            if view.row(log, key)?.is_some_and(|row| row.offset == *version) {
                waiting.insert(key.clone(), *version);
            }
        }
        let is_old = |row: &Row| now_ms.saturating_sub(row.timestamp.0) >= WAITING_AFTER_MS;
        let rows = view.rows_by_offset(log, (self.read_to, log.next_offset), PAGE)?;
        for row in rows.into_iter().take_while(is_old) {
            self.read_to = Offset(row.offset.0 + 1);
            if is_committing(&row) {
                waiting.insert(Bytes::copy_from_slice(&row.key), row.offset);
            }
        }
        self.waiting = waiting;
        Ok(self.waiting.len())
    }
}

fn is_committing(row: &Row) -> bool {
    let is_mark = |header: &quorate_proto::v1::Header| {
        header.key == UNFINISHED && header.value == COMMITTING.as_bytes()
    };
    Record::decode(row.record.clone()).is_ok_and(|record| record.headers.iter().any(is_mark))
}

/// The tables that this node leads, by their numbers.
#[derive(Default)]
pub(super) struct Commits(BTreeMap<usize, Table>);

impl Commits {
    /// One alarm for each group. `group_of` returns this node's replica of a log's group. Reads from the disk.
    pub(super) fn waiting(
        &mut self,
        group_of: &dyn Fn(&str) -> Option<Group>,
        now_ms: u64,
    ) -> Vec<(About, String)> {
        let mut counts = BTreeMap::<GroupId, usize>::new();
        for index in 0..TRANSACTION_TABLES {
            let name = kafka::transaction_table(index);
            let Some(group) = group_of(&name).filter(|group| group.role() == Role::Leader) else {
                self.0.remove(&index);
                continue;
            };
            match self.check(index, &group, &name, now_ms) {
                Ok(0) => {}
                Ok(count) => *counts.entry(group.id).or_default() += count,
                Err(error) => {
                    tracing::warn!(%error, table = name, "can't check for waiting commits")
                }
            }
        }
        let alarm = |(group, count): (GroupId, usize)| {
            let commits = if count == 1 { "commit is" } else { "commits are" };
            let text = format!("{count} decided Kafka {commits} not published completely.");
            ((AlarmKind::TransactionWaiting, None, Some(group)), text)
        };
        counts.into_iter().map(alarm).collect()
    }

    fn check(
        &mut self,
        index: usize,
        group: &Group,
        name: &str,
        now_ms: u64,
    ) -> Result<usize, ViewError> {
        let view = group.view()?;
        let name = LogName::new(name).expect("the tables have valid names");
        let Some(log) = view.log(&name)? else { return Ok(0) };
        self.0.entry(index).or_default().check(&view, &log, now_ms)
    }
}
