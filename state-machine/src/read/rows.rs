//! The rows of tables. Every `log` here is a description from the same view.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::Reader;
use crate::{
    codec::Input,
    keys::{self, Key, ROW},
    outcome::LogDescription,
    table::{
        Row, Table,
        compaction::{
            page::{Page, ROW_BYTES, Size},
            replaced::Replaced,
        },
    },
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

/// Rows in the order of their keys.
#[derive(Debug, Default)]
pub struct RowPage {
    /// With deletions.
    pub rows: Vec<Row>,
    /// Where the next page begins. `None`: the range has no more.
    pub next: Option<Vec<u8>>,
}

/// How far a comparison of a table's rows with its totals has got.
#[derive(Debug, Default)]
pub struct RowCheck {
    next: Vec<u8>,
    /// Set once the current rows are checked.
    next_replaced: Option<Offset>,
    rows: u64,
    digest: u128,
}

fn damaged(log: &LogDescription, why: impl Into<String>) -> ViewError {
    ViewError::corrupt(format!("the rows of table {:?}", log.name.as_str()), why)
}

fn decode(log: &LogDescription, key: &[u8], stored: &Bytes) -> Result<Row, ViewError> {
    let row = Row::decode(stored).map_err(|why| damaged(log, why.0))?;
    match row.key == key && row.offset < log.next_offset {
        true => Ok(row),
        false => Err(damaged(log, format!("row {} is misplaced", row.offset))),
    }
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

    /// The row of a key, which may be a deletion.
    pub fn row(&self, log: &LogDescription, key: &[u8]) -> Result<Option<Row>, ViewError> {
        let stored = self.view.get(&keys::row(log.incarnation, key))?;
        stored.map(|stored| decode(log, key, &stored)).transpose()
    }

    /// The rows from the key `from` to before `to`, until they have `max_bytes` or are `max_rows`. At least one, if there
    /// is any.
    pub fn rows(
        &self,
        log: &LogDescription,
        (from, to): (&[u8], Option<&[u8]>),
        (max_rows, max_bytes): (usize, usize),
    ) -> Result<RowPage, ViewError> {
        let of = log.incarnation;
        let to = to.map_or_else(|| keys::after_incarnation(ROW, of), |to| keys::row(of, to));
        let (found, more) = self.page(&keys::row(of, from), &to, (max_rows, max_bytes))?;
        let key = |key: &Key| key[keys::OF_INCARNATION_BYTES..].to_vec();
        let next = found.last().filter(|_| more).map(|(last, _)| [key(last), vec![0]].concat());
        let rows =
            found.iter().map(|(at, row)| decode(log, &at[keys::OF_INCARNATION_BYTES..], row));
        Ok(RowPage { rows: rows.collect::<Result<_, _>>()?, next })
    }

    /// The same from the last key to the first. The next page has [`RowPage::next`] as its `to`.
    pub fn rows_in_reverse(
        &self,
        log: &LogDescription,
        (from, to): (&[u8], Option<&[u8]>),
        (max_rows, max_bytes): (usize, usize),
    ) -> Result<RowPage, ViewError> {
        let of = log.incarnation;
        let from = keys::row(of, from);
        let mut to = to.map_or_else(|| keys::after_incarnation(ROW, of), |to| keys::row(of, to));
        let mut page = RowPage::default();
        let mut bytes = 0;
        while page.next.is_none()
            && from < to
            && let Some(last) = self.view.last_key(&from, &to)?
        {
            let key = &last[keys::OF_INCARNATION_BYTES..];
            let row = self.row(log, key)?.ok_or_else(|| damaged(log, "a key has no row"))?;
            bytes += row.record.len() + ROW_BYTES;
            page.rows.push(row);
            page.next = (page.rows.len() >= max_rows || bytes >= max_bytes).then(|| key.to_vec());
            to = last;
        }
        Ok(page)
    }

    /// The same in the order of offsets. Empty only if the range has none. Below the log's start, a
    /// topic also has the replaced rows whose successors are still in the log.
    pub fn rows_by_offset(
        &self,
        log: &LogDescription,
        (from, to): (Offset, Offset),
        (max_rows, max_bytes): (usize, usize),
    ) -> Result<Vec<Row>, ViewError> {
        let Some(table) = &log.table else { return Ok(Vec::new()) };
        let from = from.max(table.first_offset());
        let size = Size { rows: max_rows, bytes: max_bytes };
        let mut page = Page::current(&self.view, log.incarnation, from..to, size)?;
        if table.is_topic() {
            page = page.with_replaced(&self.view, log.incarnation, from..log.start_offset, size)?;
        }
        Ok(page.rows)
    }

    /// One step of reading all rows of a table, and comparing them with its digest. Returns whether more steps follow.
    ///
    /// # Errors
    /// [`ViewError::Corrupt`] if a row is missing, changed or unexpected.
    pub fn check_rows(
        &self,
        log: &LogDescription,
        check: &mut RowCheck,
    ) -> Result<bool, ViewError> {
        let Some(table) = &log.table else { return Ok(false) };
        if let Some(from) = check.next_replaced {
            return self.check_replaced(log, from, check);
        }
        let page = self.rows(log, (&check.next, None), (usize::MAX, 1 << 20))?;
        for row in &page.rows {
            let listing = self.view.get(&keys::row_by_offset(log.incarnation, row.offset))?;
            if listing != Some(row.listing()) {
                return Err(damaged(log, format!("row {} is not listed by offset", row.offset)));
            }
            (check.rows, check.digest) = (check.rows + 1, check.digest.wrapping_add(row.hash()));
        }
        let expected = (table.keys.saturating_add(table.deletions), table.digest);
        match page.next {
            Some(next) => check.next = next,
            None if (check.rows, check.digest) == expected => {
                *check = RowCheck { next_replaced: Some(Offset(0)), ..RowCheck::default() };
                return Ok(table.is_topic());
            }
            None => return Err(damaged(log, "they don't have the table's digest")),
        }
        Ok(true)
    }

    /// The same for the replaced rows of a topic.
    fn check_replaced(
        &self,
        log: &LogDescription,
        from: Offset,
        check: &mut RowCheck,
    ) -> Result<bool, ViewError> {
        let of = log.incarnation;
        let end = keys::after_incarnation(keys::REPLACED_ROW, of);
        let (found, has_more) =
            self.page(&keys::replaced_row(of, from), &end, (usize::MAX, 1 << 20))?;
        for (key, stored) in found {
            let replaced = Replaced::decode(&stored).map_err(|why| damaged(log, why.0))?;
            let offset = replaced.row.offset;
            let listing = self.view.get(&keys::successor(of, replaced.successor, offset))?;
            if key != keys::replaced_row(of, offset) || listing.is_none() {
                return Err(damaged(
                    log,
                    format!("replaced row {offset} is misplaced or not listed"),
                ));
            }
            check.rows += 1;
            check.digest = check.digest.wrapping_add(replaced.hash());
            check.next_replaced = Some(Offset(offset.0.saturating_add(1)));
        }
        let state = log.table.as_ref().and_then(|table| table.compaction.as_ref());
        let expected = state.map_or((0, 0), |state| (state.replaced, state.replaced_digest));
        match has_more || (check.rows, check.digest) == expected {
            true => Ok(has_more),
            false => Err(damaged(log, "the replaced ones don't have their digest")),
        }
    }

    /// Stored keys and values, and whether a limit has ended the page.
    fn page(
        &self,
        from: &Key,
        to: &Key,
        (max_rows, max_bytes): (usize, usize),
    ) -> Result<(Vec<(Key, Bytes)>, bool), ViewError> {
        let (mut found, mut bytes, mut is_full) = (Vec::new(), 0, false);
        if from < to {
            self.view.scan(from, to, &mut |key, value| {
                bytes += value.len() + ROW_BYTES;
                found.push((Key::from_slice(key), Bytes::copy_from_slice(value)));
                is_full = found.len() >= max_rows || bytes >= max_bytes;
                if is_full { Break(()) } else { Continue(()) }
            })?;
        }
        Ok((found, is_full))
    }
}
