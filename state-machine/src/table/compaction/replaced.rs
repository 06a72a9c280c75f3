//! The rows of a topic that a later record has replaced. Each stays until that record is trimmed.
//!
//! ```text
//! by offset:    the successor's offset varint | the row's entry by key
//! by successor: empty
//! ```
//!
//! If that entry is a head, the record stays among those of the current rows, and is neither read nor copied.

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
    level::FormatLevel,
    limits::{COMPACTION_STEP_BYTES, COMPACTION_STEP_ROWS},
    table::{
        Row, Table,
        head::RowHead,
        layout::{self, Place},
        pending::Pending,
        store,
    },
    types::{Incarnation, Offset},
    view::{View, ViewError},
};

const WHAT: &str = "a replaced row";

pub(crate) struct Replaced {
    /// A later record of the same key.
    pub successor: Offset,
    /// The row, or its head.
    pub stored: Bytes,
}

impl Replaced {
    /// The successor, and the row or its head.
    pub(super) fn split(stored: &[u8]) -> Result<(Offset, &[u8]), ViewError> {
        let mut input = Input(stored);
        let successor = input.varint().map_err(ViewError::damaged(WHAT))?;
        Ok((Offset(successor), input.0))
    }

    pub(crate) fn decode(stored: &Bytes) -> Result<Self, ViewError> {
        let (successor, rest) = Self::split(stored)?;
        Ok(Self { successor, stored: stored.slice_ref(rest) })
    }

    /// What it adds to the digest of the replaced rows, given the hash of the row.
    pub(crate) fn hash(&self, of_row: u128) -> u128 {
        of_row ^ u128::from(self.successor.0)
    }

    fn load<V: View>(
        session: &Session<'_, V>,
        of: Incarnation,
        offset: Offset,
    ) -> Result<Self, ViewError> {
        let stored = Pending::new(session, of).get(&keys::replaced_row(of, offset))?;
        Self::decode(&stored.ok_or_else(|| ViewError::corrupt(WHAT, "it is missing"))?)
    }

    fn keep<V: View>(
        &self,
        session: &mut Session<'_, V>,
        of: Incarnation,
        state: &mut Compaction,
        head: &RowHead,
    ) {
        assert!(head.offset < self.successor, "only a later record replaces a row");
        let mut stored = Vec::with_capacity(self.stored.len() + 10);
        put_varint(&mut stored, self.successor.0);
        stored.extend_from_slice(&self.stored);
        session.set_row(keys::replaced_row(of, head.offset), Some(stored.into()));
        session.set_row(keys::successor(of, self.successor, head.offset), Some(Bytes::new()));
        if state.replaced == 0 || self.successor < state.first_successor {
            state.first_successor = self.successor;
        }
        state.replaced += 1;
        state.replaced_bytes += counted_bytes(head);
        state.replaced_digest = state.replaced_digest.wrapping_add(self.hash(head.hash));
    }

    /// Returns the size of its record.
    fn remove<V: View>(
        &self,
        session: &mut Session<'_, V>,
        of: Incarnation,
        state: &mut Compaction,
    ) -> Result<usize, ViewError> {
        let head = RowHead::decode(&self.stored, &[], false).map_err(ViewError::damaged(WHAT))?;
        session.set_row(keys::replaced_row(of, head.offset), None);
        session.set_row(keys::successor(of, self.successor, head.offset), None);
        if head.place.is_by_offset {
            session.set_row(keys::row_by_offset(of, head.offset), None);
        }
        state.replaced = state.replaced.checked_sub(1).ok_or_else(miscounted)?;
        state.replaced_bytes =
            state.replaced_bytes.checked_sub(counted_bytes(&head)).ok_or_else(miscounted)?;
        state.replaced_digest = state.replaced_digest.wrapping_sub(self.hash(head.hash));
        Ok(head.record_bytes as usize)
    }
}

/// The levels that store a replaced row whole don't count its size.
fn counted_bytes(head: &RowHead) -> u64 {
    if head.place.is_by_offset { head.size().1 } else { 0 }
}

pub(crate) fn exists<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    offset: Offset,
) -> Result<bool, ViewError> {
    Ok(Pending::new(session, of).get(&keys::replaced_row(of, offset))?.is_some())
}

/// Removes a replaced row whose offset a current row is about to take. The two would share one entry.
pub(crate) fn vacate<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    offset: Offset,
) -> Result<(), ViewError> {
    if let Some(state) = table.compaction.as_mut().filter(|state| state.replaced > 0)
        && session.has(FormatLevel::V0_10)
        && exists(session, of, offset)?
    {
        Replaced::load(session, of, offset)?.remove(session, of, state)?;
    }
    Ok(())
}

/// Stores a replaced row whose record is not stored by offset yet, unless there is one with its
/// offset. Returns whether it has written an entry among the current rows.
pub(super) fn keep_whole<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    row: &Row,
    successor: Offset,
) -> Result<bool, ViewError> {
    if exists(session, of, row.offset)? {
        return Ok(false);
    }
    let head = RowHead::of(row, Place::of(row, table, session.group.level));
    let stored = if head.place.is_by_offset {
        session.set_row(keys::row_by_offset(of, row.offset), Some(row.encode_by_offset()));
        head.encode()
    } else {
        row.encode()
    };
    session.copied_bytes += row.record.len();
    Replaced { successor, stored }.keep(session, of, table.state_mut(), &head);
    Ok(head.place.is_by_offset)
}

/// Follows a change of a key's current row. Returns whether the old row's entry by offset has to stay.
pub(crate) fn row_changed<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &mut Table),
    old: Option<&RowHead>,
    new: Option<&Row>,
) -> Result<bool, ViewError> {
    let Some(state) = table.compaction.as_mut().filter(|state| state.is_topic) else {
        return Ok(false);
    };
    let added = new.map_or(0, |new| state.measure(new.offset, new.record.len() as u64));
    let removed = old.map_or(0, |old| state.measure(old.offset, old.record_bytes));
    state.measured_bytes =
        (state.measured_bytes + added).checked_sub(removed).ok_or_else(miscounted)?;
    let Some((old, new)) = old.zip(new) else { return Ok(false) };
    if old.place.is_by_offset {
        Replaced { successor: new.offset, stored: old.encode() }.keep(session, of, state, old);
        return Ok(true);
    }
    let old = store::with_record(session, of, old)?;
    keep_whole(session, (of, table), &old, new.offset)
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
        let old = Replaced::load(session, of, listed(offset)?)?;
        state.first_successor = old.successor;
        bytes += old.remove(session, of, state)?;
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
        let offset = listed(offset)?;
        let old = Replaced::load(session, of, offset)?;
        if wanted.contains(&offset) {
            rows.push(layout::whole_row(&Pending::new(session, of), of, &old.stored)?);
        }
        old.remove(session, of, state)?;
    }
    Ok(rows)
}

/// The offset that an entry of the list by successor names.
fn listed(offset: Result<Offset, Malformed>) -> Result<Offset, ViewError> {
    offset.map_err(ViewError::damaged("the list of replaced rows"))
}

fn miscounted() -> ViewError {
    ViewError::corrupt("a table's totals", "they count less than its rows")
}
