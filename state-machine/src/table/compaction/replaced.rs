//! The rows of a topic that a later record has replaced. Each stays until that record is trimmed.
//!
//! ```text
//! by offset:    the successor's offset varint | the stored row
//! by successor: empty
//! ```

use std::ops::{
    ControlFlow::{Break, Continue},
    Range,
};

use bytes::Bytes;

use super::Compaction;
use crate::{
    apply::Session,
    codec::{Input, Malformed, put_varint},
    keys,
    limits::{COMPACTION_STEP_BYTES, COMPACTION_STEP_ROWS},
    table::{Row, Table, old_row::OldRow, pending::Pending, store},
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

pub(crate) struct Replaced {
    pub row: Row,
    /// A later record of the same key.
    pub successor: Offset,
}

impl Replaced {
    pub(crate) fn decode(stored: &Bytes) -> Result<Self, Malformed> {
        let mut input = Input(stored);
        let successor = Offset(input.varint()?);
        Ok(Self { row: Row::decode(&stored.slice_ref(input.0))?, successor })
    }

    /// What it adds to the digest of the replaced rows.
    pub(crate) fn hash(&self) -> u128 {
        self.row.hash() ^ u128::from(self.successor.0)
    }

    /// Stores it, unless a row with its offset is stored already.
    pub(super) fn keep<V: View>(
        &self,
        session: &mut Session<'_, V>,
        of: Incarnation,
        state: &mut Compaction,
    ) -> Result<(), ViewError> {
        assert!(self.row.offset < self.successor, "only a later record replaces a row");
        let key = keys::replaced_row(of, self.row.offset);
        if Pending::new(session, of).get(&key)?.is_some() {
            return Ok(());
        }
        let mut stored = Vec::new();
        put_varint(&mut stored, self.successor.0);
        stored.extend_from_slice(&self.row.encode());
        session.copied_bytes += stored.len();
        session.set_row(key, Some(stored.into()));
        session.set_row(keys::successor(of, self.successor, self.row.offset), Some(Bytes::new()));
        if state.replaced == 0 || self.successor < state.first_successor {
            state.first_successor = self.successor;
        }
        state.replaced += 1;
        state.replaced_digest = state.replaced_digest.wrapping_add(self.hash());
        Ok(())
    }
}

/// Follows a change of a key's current row.
pub(crate) fn row_changed<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    old: Option<&OldRow>,
    new: Option<&Row>,
) -> Result<(), ViewError> {
    let Some(state) = table.compaction.as_mut().filter(|state| state.is_topic) else {
        return Ok(());
    };
    let old = old.map(|old| store::with_record(session, of, old)).transpose()?;
    let bytes =
        (state.measured_bytes + state.measure(new)).checked_sub(state.measure(old.as_ref()));
    state.measured_bytes = bytes.ok_or_else(miscounted)?;
    match old.zip(new) {
        Some((old, new)) => Replaced { row: old, successor: new.offset }.keep(session, of, state),
        None => Ok(()),
    }
}

/// Removes some of the rows whose successors are below `start`. Returns whether all are gone.
pub(super) fn remove_before<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    state: &mut Compaction,
    start: Offset,
) -> Result<bool, ViewError> {
    if state.replaced == 0 || state.first_successor >= start {
        return Ok(true);
    }
    let from = keys::successor(of, state.first_successor, Offset(0));
    let to = keys::successor(of, start, Offset(0));
    let mut offsets = Vec::new();
    Pending::new(session, of).scan(&from, &to, &mut |key, _| {
        offsets.push(keys::parse_successor(key));
        if offsets.len() <= COMPACTION_STEP_ROWS { Continue(()) } else { Break(()) }
    })?;
    let mut bytes = 0;
    for (removed, offset) in offsets.into_iter().enumerate() {
        if removed == COMPACTION_STEP_ROWS || bytes >= COMPACTION_STEP_BYTES {
            return Ok(false);
        }
        let old = remove(session, of, state, offset)?;
        state.first_successor = old.successor;
        bytes += old.row.record.len();
    }
    state.first_successor = start;
    Ok(true)
}

/// Removes the rows whose successors are at the end of `wanted` or later, and returns those in `wanted`.
pub(super) fn take_from<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    state: &mut Compaction,
    wanted: Range<Offset>,
) -> Result<Vec<Row>, ViewError> {
    let from = keys::successor(of, wanted.end, Offset(0));
    let to = keys::after_incarnation(keys::SUCCESSOR, of);
    let mut offsets = Vec::new();
    Pending::new(session, of).scan(&from, &to, &mut |key, _| {
        offsets.push(keys::parse_successor(key));
        Continue(())
    })?;
    let mut rows = Vec::new();
    for offset in offsets {
        let Replaced { row, .. } = remove(session, of, state, offset)?;
        if wanted.contains(&row.offset) {
            rows.push(row);
        }
    }
    Ok(rows)
}

/// Removes the row that an entry of the list by successor names.
fn remove<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    state: &mut Compaction,
    offset: Result<Offset, Malformed>,
) -> Result<Replaced, ViewError> {
    let offset = offset.map_err(ViewError::damaged("the list of replaced rows"))?;
    let key = keys::replaced_row(of, offset);
    let stored = Pending::new(session, of).get(&key)?.ok_or(Malformed("it is missing"));
    let old = stored.and_then(|stored| Replaced::decode(&stored));
    let old = old.map_err(ViewError::damaged("a replaced row"))?;
    session.set_row(key, None);
    session.set_row(keys::successor(of, old.successor, offset), None);
    state.replaced = state.replaced.checked_sub(1).ok_or_else(miscounted)?;
    state.replaced_digest = state.replaced_digest.wrapping_sub(old.hash());
    Ok(old)
}

fn miscounted() -> ViewError {
    ViewError::corrupt("a table's totals", "they count less than its rows")
}
