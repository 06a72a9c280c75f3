//! The rows of tables. Every `log` here is a description from the same view.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::Reader;
use crate::{
    codec::Input,
    keys::{self, DELETION, Key, ROW},
    outcome::LogDescription,
    table::{
        Lifetimes, Row, Table,
        compaction::page::{Page, ROW_BYTES, Size},
        layout,
    },
    types::{Incarnation, Offset, TimestampMs},
    view::{View, ViewError},
};

/// Rows in the order of their keys.
#[derive(Debug, Default)]
pub struct RowPage {
    /// Without deletions and expired rows. It can be empty before the end, because those count as bytes.
    pub rows: Vec<Row>,
    /// Where the next page begins. `None`: the range has no more.
    pub next: Option<Vec<u8>>,
}

/// A search for rows among replaced ones reads at least this much at a time.
const SEARCH_STEP: Size = Size { rows: 1024, bytes: 256 << 10 };

impl RowPage {
    /// Adds a row unless it reads as absent, and returns whether the page is full.
    fn add(&mut self, row: Row, lifetimes: Lifetimes, left: &mut Size) -> bool {
        if row.deleted || lifetimes.hides(&row) {
            left.bytes = left.bytes.saturating_sub(row.record.len() + ROW_BYTES);
            return left.bytes == 0;
        }
        let is_full = left.is_used_up_by(&row);
        self.rows.push(row);
        is_full
    }
}

pub(super) fn damaged(log: &LogDescription, why: impl Into<String>) -> ViewError {
    ViewError::corrupt(format!("the rows of table {:?}", log.name.as_str()), why)
}

impl<V: View> Reader<V> {
    /// The totals of up to `limit` tables that store rows. Other logs cost no time.
    pub fn tables(&self, limit: usize) -> Result<Vec<Table>, ViewError> {
        let mut tables = Vec::new();
        let mut from = Key::from_slice(&[ROW]);
        while tables.len() < limit
            && let Some(key) = self.view.first_key(&from, &[ROW + 1])?
        {
            let of = Input(&key[1..]).u64_be().map_err(ViewError::damaged("the key of a row"))?;
            let log = self.stored_log(Incarnation(of))?;
            tables.extend(log.and_then(|log| log.table).map(|table| *table));
            from = keys::after_incarnation(ROW, Incarnation(of));
        }
        Ok(tables)
    }

    /// The stored row of a key, which may be a deletion or have expired.
    pub fn row(&self, log: &LogDescription, key: &[u8]) -> Result<Option<Row>, ViewError> {
        let Some(table) = &log.table else { return Ok(None) };
        let found = layout::find(&self.view, (log.incarnation, table), key)?;
        found.map(|(stored, _)| self.whole_row(log, key, &stored)).transpose()
    }

    /// The row for which `stored` was found under the user's `key`.
    pub(super) fn whole_row(
        &self,
        log: &LogDescription,
        key: &[u8],
        stored: &Bytes,
    ) -> Result<Row, ViewError> {
        let row = layout::whole_row(&self.view, log.incarnation, stored)?;
        match row.key == key && row.offset < log.next_offset {
            true => Ok(row),
            false => Err(damaged(log, format!("row {} is misplaced", row.offset))),
        }
    }

    /// The rows from the key `from` to before `to`, until they have `max_bytes` or are `max_rows`.
    pub fn rows(
        &self,
        log: &LogDescription,
        (from, to): (&[u8], Option<&[u8]>),
        (max_rows, max_bytes): (usize, usize),
        lifetimes: Lifetimes,
    ) -> Result<RowPage, ViewError> {
        let of = log.incarnation;
        let to = to.map_or_else(|| keys::after_incarnation(ROW, of), |to| keys::row(of, to));
        let from = keys::row(of, from);
        let mut page = RowPage::default();
        let mut left = Size { rows: max_rows, bytes: max_bytes };
        let mut is_full = Ok(false);
        if from < to {
            self.view.scan(&from, &to, &mut |key, stored| {
                let key = &key[keys::OF_INCARNATION_BYTES..];
                let row = self.whole_row(log, key, &Bytes::copy_from_slice(stored));
                is_full = row.map(|row| page.add(row, lifetimes, &mut left));
                if is_full == Ok(false) {
                    return Continue(());
                }
                page.next = Some([key, &[0]].concat());
                Break(())
            })?;
        }
        is_full.map(|_| page)
    }

    /// The same from the last key to the first. The next page has [`RowPage::next`] as its `to`.
    pub fn rows_in_reverse(
        &self,
        log: &LogDescription,
        (from, to): (&[u8], Option<&[u8]>),
        (max_rows, max_bytes): (usize, usize),
        lifetimes: Lifetimes,
    ) -> Result<RowPage, ViewError> {
        let of = log.incarnation;
        let from = keys::row(of, from);
        let mut to = to.map_or_else(|| keys::after_incarnation(ROW, of), |to| keys::row(of, to));
        let mut page = RowPage::default();
        let mut left = Size { rows: max_rows, bytes: max_bytes };
        while page.next.is_none()
            && from < to
            && let Some(last) = self.view.last_key(&from, &to)?
        {
            let key = &last[keys::OF_INCARNATION_BYTES..];
            let row = self.row(log, key)?.ok_or_else(|| damaged(log, "a key has no row"))?;
            page.next = page.add(row, lifetimes, &mut left).then(|| key.to_vec());
            to = last;
        }
        Ok(page)
    }

    /// Like [`Self::rows`] or [`Self::rows_in_reverse`], for the deletions that the table remembers.
    pub fn deletions(
        &self,
        log: &LogDescription,
        (from, to): (&[u8], Option<&[u8]>),
        (max_rows, max_bytes): (usize, usize),
        reverse: bool,
    ) -> Result<RowPage, ViewError> {
        let of = log.incarnation;
        let mut from = keys::deletion(of, from);
        let mut to =
            to.map_or_else(|| keys::after_incarnation(DELETION, of), |to| keys::deletion(of, to));
        let mut page = RowPage::default();
        let mut left = Size { rows: max_rows, bytes: max_bytes };
        while page.next.is_none() && from < to {
            let next = if reverse { V::last_key } else { V::first_key };
            let Some(found) = next(&self.view, &from, &to)? else { break };
            let key = &found[keys::OF_INCARNATION_BYTES..];
            let row = self.row(log, key)?.ok_or_else(|| damaged(log, "a key has no deletion"))?;
            let bound = if reverse { key.to_vec() } else { [key, &[0]].concat() };
            *(if reverse { &mut to } else { &mut from }) = keys::deletion(of, &bound);
            page.next = left.is_used_up_by(&row).then_some(bound);
            page.rows.push(row);
        }
        Ok(page)
    }

    /// Whether a row may expire after the time of the group's clock, and by `until`. The answer `false` is certain.
    pub fn may_expire_by(
        &self,
        log: &LogDescription,
        until: TimestampMs,
    ) -> Result<bool, ViewError> {
        let level = self.group.level;
        let Some(table) = log.table.as_deref().filter(|table| table.hides_expired_rows(level))
        else {
            return Ok(false);
        };
        if until <= self.group.clock.now() {
            return Ok(false);
        }
        // A row is listed at its date until the clock has passed that date.
        if table.expiry.first_deadline.is_some_and(|first| first <= until) {
            return Ok(true);
        }
        let Some(from) = table.expiry.first_by_default() else { return Ok(false) };
        // Dates rise with offsets, so no later row expires by the default before this one would.
        let oldest = self.rows_by_offset(log, (from, log.next_offset), (1, 1))?;
        let lifetimes = Lifetimes::at(until, table, level);
        Ok(oldest.first().is_some_and(|row| lifetimes.has_passed(row.timestamp, None)))
    }

    /// The stored rows in the order of offsets, with deletions and expired rows. Empty only if the range has none. Below
    /// the log's start, a topic also has the replaced rows whose successors are still in the log.
    pub fn rows_by_offset(
        &self,
        log: &LogDescription,
        (from, to): (Offset, Offset),
        (max_rows, max_bytes): (usize, usize),
    ) -> Result<Vec<Row>, ViewError> {
        let Some(table) = &log.table else { return Ok(Vec::new()) };
        let of = log.incarnation;
        let mut from = from.max(table.first_offset());
        let mut left = Size { rows: max_rows, bytes: max_bytes };
        let mut size = left;
        let mut rows = Vec::new();
        while from < to {
            let mut page = Page::current(&self.view, of, from..to, size)?;
            if table.is_topic() {
                page = page.with_replaced(&self.view, of, from..log.start_offset, size)?;
            }
            let last = page.rows.iter().position(|row| left.is_used_up_by(row));
            rows.extend(page.rows.into_iter().take(last.map_or(usize::MAX, |last| last + 1)));
            from = if last.is_some() { to } else { page.next };
            size = SEARCH_STEP;
        }
        Ok(rows)
    }
}
