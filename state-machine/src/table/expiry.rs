//! Finds the rows that are older than their time to live, in order to delete them.
//!
//! A deadline follows from the row and from its table's default, so a copy that has both needs
//! nothing else. Rows with a time to live of their own are listed by deadline. All others expire in
//! the order of their offsets, so a sweep over the list by offset finds them, and a change of the
//! default rewrites nothing.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::{Table, head::RowHead, pending::Pending, removal::Removal, row::Listing, store};
use crate::{
    apply::Session,
    clock::Aging,
    codec::{Input, Malformed, put_option, put_varint},
    keys::{self, Key, ROW_BY_DEADLINE, ROW_BY_OFFSET},
    limits::REMOVAL_KEYS,
    planted, schedule,
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// Where the search for expired rows continues. The times are lower bounds, because replacing a row
/// does not move them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// Rows that have a time to live of their own. In a schedule, all rows count.
    pub keys_with_ttl: u64,
    /// The list by deadline has no earlier entry. `None`: it is empty.
    pub(crate) first_deadline: Option<TimestampMs>,
    /// `None`: no row expires by the table's default.
    sweep: Option<Sweep>,
}

/// No row that expires by the default is before `from`, or expires before `due`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Sweep {
    from: Offset,
    due: TimestampMs,
}

impl Expiry {
    /// No row expires before this time. `None`: no row expires.
    pub(super) fn due(&self) -> Option<TimestampMs> {
        self.first_deadline.into_iter().chain(self.sweep.map(|sweep| sweep.due)).min()
    }

    /// No row that expires by the table's default is before this offset. `None`: there is no such row.
    pub(crate) fn first_by_default(&self) -> Option<Offset> {
        self.sweep.map(|sweep| sweep.from)
    }

    pub(super) fn restart_sweep(&mut self, is_needed: bool) {
        self.sweep = is_needed.then_some(Sweep { from: Offset(0), due: TimestampMs(0) });
    }

    pub(super) fn encode_to(&self, out: &mut Vec<u8>) {
        put_varint(out, self.keys_with_ttl);
        put_option(out, self.first_deadline.map(|deadline| deadline.0));
        put_option(out, self.sweep.map(|sweep| sweep.from.0));
        if let Some(sweep) = self.sweep {
            put_varint(out, sweep.due.0);
        }
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let keys_with_ttl = input.varint()?;
        let first_deadline = input.option()?.map(TimestampMs);
        let sweep = match input.option()? {
            Some(from) => Some(Sweep { from: Offset(from), due: TimestampMs(input.varint()?) }),
            None => None,
        };
        Ok(Self { keys_with_ttl, first_deadline, sweep })
    }
}

/// The log's entry in the list of tables that are due. A copy has none, because only its source may
/// append to it.
pub(crate) fn due_key(log: &LogMeta) -> Option<Key> {
    let due = log.table.as_ref().filter(|table| table.is_current())?.expiry.due()?;
    let is_copy = log.copying.is_some() || log.mirroring.copy.is_some();
    let is_copy = is_copy && !(planted::is("copy_delivers") && log.is_schedule());
    (!is_copy && !log.aging.expiry_off).then(|| keys::rows_due(due, log.incarnation))
}

pub(super) fn after(written: TimestampMs, ttl_ms: u64) -> TimestampMs {
    TimestampMs(written.0.saturating_add(ttl_ms))
}

/// Schedules a row that is being stored.
pub(super) fn track<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    table: &mut Table,
    row: &RowHead,
) {
    let expiry = &mut table.expiry;
    expiry.keys_with_ttl += u64::from(row.ttl_ms.is_some());
    match (row.ttl_ms, table.limits.default_ttl_ms) {
        (Some(ttl_ms), _) if ttl_ms > 0 || table.limits.schedule => {
            let deadline = after(row.timestamp, ttl_ms);
            session.set_row(keys::row_by_deadline(of, deadline, row.offset), Some(Bytes::new()));
            expiry.first_deadline = Some(expiry.first_deadline.unwrap_or(deadline).min(deadline));
        }
        (None, Some(ttl_ms)) if !row.deleted => {
            let due = after(row.timestamp, ttl_ms);
            let sweep = expiry.sweep.get_or_insert(Sweep { from: row.offset, due });
            sweep.from = sweep.from.min(row.offset);
            sweep.due = sweep.due.min(due);
        }
        _ => {}
    }
}

/// Unschedules a row that is being replaced.
pub(super) fn forget<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    table: &mut Table,
    row: &RowHead,
) -> Result<(), ViewError> {
    let mut ttl_ms = row.ttl_ms;
    // A small row is stored without a head.
    if ttl_ms.is_none() && table.limits.schedule && !row.deleted {
        ttl_ms = Some(schedule::record::delay_ms(&store::with_record(session, of, row)?));
    }
    if let Some(ttl_ms) = ttl_ms {
        table.expiry.keys_with_ttl = table.expiry.keys_with_ttl.saturating_sub(1);
        session.set_row(keys::row_by_deadline(of, after(row.timestamp, ttl_ms), row.offset), None);
    }
    Ok(())
}

/// Takes one step's worth of expired rows off the schedule. The caller deletes them.
pub(super) fn take_expired<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    table: &mut Table,
    aging: &Aging,
) -> Result<Removal, ViewError> {
    let now = session.now();
    let mut removal = Removal::default();
    if aging.expiry_off {
        return Ok(removal);
    }
    if let Some(first) = table.expiry.first_deadline.filter(|first| *first <= now) {
        table.expiry.first_deadline =
            by_deadline(session, (of, table), first, aging, &mut removal)?;
    }
    if let Some(sweep) = table.expiry.sweep.filter(|sweep| sweep.due <= now)
        && let Some(ttl_ms) = table.limits.default_ttl_ms
    {
        table.expiry.sweep =
            by_default(session, (of, table), sweep.from, ttl_ms, aging, &mut removal)?;
    }
    Ok(removal)
}

/// All rows that read as absent because of the table's default. `None` if one step can't delete them: they are too
/// many, or an outage has kept some from reaching their age.
pub(super) fn all_by_default<V: View>(
    session: &Session<'_, V>,
    of: Incarnation,
    table: &Table,
    aging: &Aging,
) -> Result<Option<Removal>, ViewError> {
    let mut removal = Removal::default();
    let (Some(sweep), Some(ttl_ms)) = (table.expiry.sweep, table.limits.default_ttl_ms) else {
        return Ok(Some(removal));
    };
    let Some(rest) = by_default(session, (of, table), sweep.from, ttl_ms, aging, &mut removal)?
    else {
        return Ok(Some(removal));
    };
    // Later rows are no older than this one.
    let listed = keys::row_by_offset(of, rest.from)..keys::after_incarnation(ROW_BY_OFFSET, of);
    let next = store::first_stored(session, of, listed, 1, usize::MAX)?;
    let Some((_, stored)) = next.first() else { return Ok(Some(removal)) };
    let next = Listing::decode(stored).map_err(ViewError::damaged("a table's list of rows"))?;
    Ok((after(next.timestamp, ttl_ms) > session.now()).then_some(removal))
}

/// Returns the first deadline that is still listed.
fn by_deadline<V: View>(
    session: &mut Session<'_, V>,
    (of, table): (Incarnation, &Table),
    first: TimestampMs,
    aging: &Aging,
    removal: &mut Removal,
) -> Result<Option<TimestampMs>, ViewError> {
    let parse = |key: &Key| {
        keys::parse_row_by_deadline(key).map_err(ViewError::damaged("a table's list of deadlines"))
    };
    let now = session.now();
    let future = keys::row_by_deadline(of, TimestampMs(now.0.saturating_add(1)), Offset(0));
    let past = keys::row_by_deadline(of, first, Offset(0))..future.clone();
    for (key, _) in store::first_stored(session, of, past, REMOVAL_KEYS + 1, usize::MAX)? {
        let (listed_at, offset) = parse(&key)?;
        if removal.is_full() {
            return Ok(Some(listed_at));
        }
        session.set_row(key, None);
        let row = store::head_at(session, (of, table), offset)?;
        removal.count(row.as_ref().map_or(0, |row| row.record_bytes as usize));
        // A postponed entry outlives a row that is replaced.
        let Some(row @ RowHead { ttl_ms: Some(ttl_ms @ 1..), .. }) = row else { continue };
        // Time that the clock has skipped or gained makes no row older.
        let deadline = session.group.ages_in(aging).reaches(row.timestamp, ttl_ms);
        if deadline <= now {
            removal.add(row);
        } else {
            session.set_row(keys::row_by_deadline(of, deadline, offset), Some(Bytes::new()));
        }
    }
    let rest = future..keys::after_incarnation(ROW_BY_DEADLINE, of);
    let next = store::first_stored(session, of, rest, 1, usize::MAX)?;
    next.first().map(|(key, _)| parse(key).map(|(deadline, _)| deadline)).transpose()
}

/// Returns where the sweep continues.
fn by_default<V: View>(
    session: &Session<'_, V>,
    (of, table): (Incarnation, &Table),
    from: Offset,
    ttl_ms: u64,
    aging: &Aging,
    removal: &mut Removal,
) -> Result<Option<Sweep>, ViewError> {
    let damaged = || ViewError::damaged("a table's list of rows");
    let mut examine = |key: &[u8], stored: &[u8]| {
        let offset = keys::parse_row_by_offset(key).map_err(damaged())?;
        let listing = Listing::decode(stored).map_err(damaged())?;
        let due = session.group.ages_in(aging).reaches(listing.timestamp, ttl_ms);
        if due > session.now() || removal.is_full() {
            return Ok(Some(Sweep { from: offset, due }));
        }
        let row = match listing.deleted {
            true => None,
            false => store::listed_head(session, (of, table), offset, &listing)?,
        };
        let read_by_key = row.as_ref().map_or(0, |row| row.record_bytes as usize);
        removal.count(if listing.has_record { stored.len() } else { read_by_key });
        if let Some(row) = row.filter(|row| row.ttl_ms.is_none()) {
            removal.add(row);
        }
        Ok(None)
    };
    let from = keys::row_by_offset(of, from);
    let to = keys::after_incarnation(ROW_BY_OFFSET, of);
    let mut next = Ok(None);
    Pending::new(session, of).scan(&from, &to, &mut |key, stored| {
        next = examine(key, stored);
        if next == Ok(None) { Continue(()) } else { Break(()) }
    })?;
    next
}
