//! Compares all stored entries of a table with each other, and with the totals in its log's row.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::{Reader, rows::damaged};
use crate::{
    keys::{self, DELETION, Key, REPLACED_ROW, ROW, ROW_BY_OFFSET},
    outcome::LogDescription,
    table::{
        Row, Table,
        compaction::{page::ROW_BYTES, replaced::Replaced},
        head::RowHead,
        layout::{self, Place},
    },
    view::{View, ViewError},
};

const KEYSPACES: [u8; 4] = [ROW, DELETION, REPLACED_ROW, ROW_BY_OFFSET];

const STEP_BYTES: usize = 1 << 20;

/// How far a check has got.
#[derive(Debug, Default)]
pub struct RowCheck {
    /// An index into [`KEYSPACES`].
    keyspace: usize,
    /// `None` at the start of a keyspace.
    next: Option<Key>,
    current: Sum,
    replaced: Sum,
    /// The entries by offset that belong to those rows, and all that are stored.
    needed_by_offset: u64,
    stored_by_offset: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Sum {
    rows: u64,
    digest: u128,
}

impl Sum {
    fn add(&mut self, hash: u128) {
        self.rows += 1;
        self.digest = self.digest.wrapping_add(hash);
    }
}

impl RowCheck {
    fn compare(&self, table: &Table) -> Result<(), &'static str> {
        let current =
            Sum { rows: table.keys.saturating_add(table.deletions), digest: table.digest };
        let state = table.compaction.as_ref();
        let replaced =
            state.map(|state| Sum { rows: state.replaced, digest: state.replaced_digest });
        if self.current != current {
            Err("they don't have the table's digest")
        } else if self.replaced != replaced.unwrap_or_default() {
            Err("the replaced ones don't have their digest")
        } else if self.stored_by_offset != self.needed_by_offset {
            Err("an entry by offset belongs to no row")
        } else {
            Ok(())
        }
    }
}

impl<V: View> Reader<V> {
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
        let Some(&keyspace) = KEYSPACES.get(check.keyspace) else {
            return check.compare(table).map(|()| false).map_err(|why| damaged(log, why));
        };
        let from = check.next.take();
        let from = from.unwrap_or_else(|| keys::of_incarnation(keyspace, log.incarnation));
        let to = keys::after_incarnation(keyspace, log.incarnation);
        let mut bytes = 0;
        let mut checked = Ok(());
        self.view.scan(&from, &to, &mut |key, stored| {
            checked =
                self.check_entry(log, key, stored, check).map(|read| bytes += read + ROW_BYTES);
            if checked.is_ok() && bytes < STEP_BYTES {
                return Continue(());
            }
            check.next = Some(key.iter().copied().chain([0]).collect());
            Break(())
        })?;
        check.keyspace += usize::from(check.next.is_none());
        checked.map(|()| true)
    }

    /// Returns how many bytes it has read.
    fn check_entry(
        &self,
        log: &LogDescription,
        key: &[u8],
        stored: &[u8],
        check: &mut RowCheck,
    ) -> Result<usize, ViewError> {
        let row = match key[0] {
            ROW_BY_OFFSET => {
                check.stored_by_offset += 1;
                return Ok(stored.len());
            }
            REPLACED_ROW => {
                self.check_replaced(log, key, &Bytes::copy_from_slice(stored), check)?
            }
            _ => self.check_current(log, key, &Bytes::copy_from_slice(stored), check)?,
        };
        Ok(row.record.len())
    }

    fn check_current(
        &self,
        log: &LogDescription,
        key: &[u8],
        stored: &Bytes,
        check: &mut RowCheck,
    ) -> Result<Row, ViewError> {
        let row = self.whole_row(log, &key[keys::OF_INCARNATION_BYTES..], stored)?;
        let by_offset = keys::row_by_offset(log.incarnation, row.offset);
        if !RowHead::is_head(stored) && self.view.get(&by_offset)? != Some(row.listing()) {
            return Err(damaged(log, format!("row {} is not listed by offset", row.offset)));
        }
        check.current.add(checked_hash(log, &row, stored)?);
        check.needed_by_offset += 1;
        Ok(row)
    }

    fn check_replaced(
        &self,
        log: &LogDescription,
        key: &[u8],
        stored: &Bytes,
        check: &mut RowCheck,
    ) -> Result<Row, ViewError> {
        let of = log.incarnation;
        let replaced = Replaced::decode(stored)?;
        let row = layout::whole_row(&self.view, of, &replaced.stored)?;
        let offset = row.offset;
        let listing = self.view.get(&keys::successor(of, replaced.successor, offset))?;
        if *key != *keys::replaced_row(of, offset) || listing.is_none() {
            return Err(damaged(log, format!("replaced row {offset} is misplaced or not listed")));
        }
        check.replaced.add(replaced.hash(checked_hash(log, &row, &replaced.stored)?));
        check.needed_by_offset += u64::from(RowHead::is_head(&replaced.stored));
        Ok(row)
    }
}

/// The hash of a row. If its entry by key is a head, that has to describe it.
fn checked_hash(log: &LogDescription, row: &Row, stored: &Bytes) -> Result<u128, ViewError> {
    let table = log.table.as_deref().expect("only a table has rows");
    let head = RowHead::in_table(row, Place::default(), table);
    if RowHead::is_head(stored) && head.encode() != stored {
        return Err(damaged(log, format!("row {} differs from its head", row.offset)));
    }
    Ok(head.hash)
}
