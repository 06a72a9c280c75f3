//! What an append requires of a table, and what it does to the rows.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Lifetimes, Row, Table, compaction, head::RowHead, store};
use crate::{
    access::decided::Limits,
    apply::Session,
    batch::{self, Body},
    codec::{Input, Malformed, Output, list, owned, put_option, put_sized, put_varint, sized},
    command::PartView,
    level::FormatLevel,
    limits::{MAX_KEY_CONDITIONS, MAX_TABLE_KEY_BYTES, MAX_TABLE_KEYS},
    outcome::Refused,
    planted,
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// As the offset of a condition, this matches any row from [`FormatLevel::V0_9`] on.
pub const ANY_ROW: Offset = Offset(u64::MAX);

/// What the row of a key must be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyCondition {
    pub key: Bytes,
    /// `None`: it must have no row.
    pub offset: Option<Offset>,
}

impl KeyCondition {
    pub(crate) fn put_all(out: &mut impl Output, conditions: Option<&[Self]>) {
        out.push(u8::from(conditions.is_some()));
        let Some(conditions) = conditions else { return };
        put_varint(out, conditions.len() as u64);
        for Self { key, offset } in conditions {
            put_sized(out, key);
            put_option(out, offset.map(|offset| offset.0));
        }
    }

    pub(crate) fn read_all(
        entry: &Bytes,
        input: &mut Input<'_>,
    ) -> Result<Option<Vec<Self>>, Malformed> {
        if !input.flag()? {
            return Ok(None);
        }
        let all = list(input, |input| {
            Ok(Self { key: entry.slice_ref(sized(input)?), offset: input.option()?.map(Offset) })
        })?;
        let fit = all.iter().all(|condition| condition.key.len() <= MAX_TABLE_KEY_BYTES);
        match fit && all.len() <= MAX_KEY_CONDITIONS {
            true => Ok(Some(all)),
            false => Err(Malformed("more than 64 key conditions, or a key above 4 KiB")),
        }
    }
}

/// The rows that a batch changes, by key: the stored one, and the last record of the batch.
#[derive(Default)]
pub(crate) struct Changes(pub(super) Vec<(Option<RowHead>, Row)>);

/// Why a table can't take a batch.
pub(crate) struct BadRecord {
    /// Its position in the batch.
    pub record: u64,
    /// `None`: it has no key.
    pub key_bytes: Option<usize>,
}

/// The last record of each key in a batch of `count` records that begins at `first`. They get no timestamp.
pub(crate) fn last_records(
    batch: &Bytes,
    (first, count): (Offset, u32),
) -> Result<BTreeMap<Bytes, Row>, BadRecord> {
    let (mut rows, mut records) = (BTreeMap::new(), batch::records(batch));
    for record in 0..u64::from(count) {
        let bad = |key_bytes| BadRecord { record, key_bytes };
        let view = records.next().and_then(Result::ok).ok_or(bad(None))?;
        let key = view.key.ok_or(bad(None))?;
        if key.len() > MAX_TABLE_KEY_BYTES {
            return Err(bad(Some(key.len())));
        }
        let (key, offset) = (batch.slice_ref(key), Offset(first.0.saturating_add(record)));
        let (record, timestamp) = (batch.slice_ref(view.bytes()), TimestampMs(0));
        rows.insert(
            key.clone(),
            Row { offset, timestamp, key, deleted: view.deleted, ttl_ms: view.ttl_ms, record },
        );
    }
    Ok(rows)
}

impl Changes {
    pub(crate) fn of<V: View>(
        session: &Session<'_, V>,
        table: (Incarnation, &Table),
        rows: impl IntoIterator<Item = Row>,
    ) -> Result<Self, ViewError> {
        Self::knowing(session, table, rows, BTreeMap::new())
    }

    /// `known` has the stored rows of the keys that were looked up already.
    fn knowing<V: View>(
        session: &Session<'_, V>,
        table: (Incarnation, &Table),
        rows: impl IntoIterator<Item = Row>,
        mut known: BTreeMap<Bytes, Option<RowHead>>,
    ) -> Result<Self, ViewError> {
        let with_old = |new: Row| {
            if let Some(old) = known.remove(&new.key) {
                return Ok((old, new));
            }
            let old = store::head(session, table, &new.key)?;
            Ok((old.map(|old| old.before(&new)), new))
        };
        rows.into_iter().map(with_old).collect::<Result<_, _>>().map(Self)
    }

    /// The table's keys and bytes afterwards.
    fn totals(&self, table: &Table) -> (u64, u64) {
        self.0.iter().fold((table.keys, table.bytes), |(keys, bytes), (old, new)| {
            let (old, new) = (old.as_ref().map_or((0, 0), RowHead::size), new.size());
            ((keys + new.0).saturating_sub(old.0), (bytes + new.1).saturating_sub(old.1))
        })
    }

    /// What an append with a batch of `batch_bytes` adds to the storage of the log's owner. Deleting rows is free, or an
    /// owner whose rows fill its quota could never get below it.
    pub(crate) fn charge(&self, log: &LogMeta, batch_bytes: u64, level: FormatLevel) -> u64 {
        let Some(table) = &log.table else { return batch_bytes };
        let (keys, bytes) = self.totals(table);
        // A deletion without headers is at most a few bytes longer than its row.
        let free = table.bytes.saturating_sub(bytes) + 8 * table.keys.saturating_sub(keys);
        match self.0.iter().all(|(_, new)| new.deleted) && batch_bytes <= free {
            true => 0,
            // The values that it replaces stay, and still count.
            false if table.is_topic() && level >= FormatLevel::V0_10 => {
                batch_bytes + self.0.iter().map(|(_, new)| new.size().1).sum::<u64>()
            }
            false => batch_bytes + bytes.saturating_sub(table.bytes),
        }
    }

    /// Stores the rows, if the log is a table. The caller stores the log.
    pub(crate) fn write<V: View>(
        self,
        session: &mut Session<'_, V>,
        log: &mut LogMeta,
        timestamp: TimestampMs,
    ) -> Result<(), ViewError> {
        compaction::adopt(session, log)?;
        let (of, changed) = (log.incarnation, self.0.len());
        let Some(table) = log.table.as_deref_mut() else {
            assert_eq!(changed, 0, "only a table has rows");
            return Ok(());
        };
        if !table.compacts() {
            table.extend_backlog(log.next_offset);
            return Ok(());
        }
        // A restore can bring back records that the table has deleted.
        let first_offset = table.first_offset();
        for (old, new) in self.0.into_iter().filter(|(_, new)| new.offset >= first_offset) {
            assert!(new.offset < log.next_offset, "a row's record is in its log");
            store::replace(session, (of, table), old.as_ref(), Some(&Row { timestamp, ..new }))?;
        }
        if table.compaction.is_none() {
            store::forget_deletions(session, (of, table), changed)?;
        }
        Ok(())
    }
}

/// Whether a part has only deletions, and removes enough rows to pay for its size. A full log
/// accepts such a part. It gets no new rows meanwhile, so its excess is bounded.
pub(crate) fn only_removes_rows<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
    part: &PartView<'_>,
) -> Result<bool, ViewError> {
    /// What each removed row allows for headers, and for deletions of keys that have no row.
    const SLACK_BYTES: u64 = 4096;
    let Body::Plain(batch) = part.body() else {
        // `check` asks for the plain batch.
        return Ok(log.table.is_some());
    };
    let Some(table) =
        log.table.as_ref().filter(|table| table.compacts() && batch::only_deletes(&batch))
    else {
        return Ok(false);
    };
    let Ok(rows) = last_records(&batch, (log.next_offset, part.header.count)) else {
        return Ok(false);
    };
    let (keys, bytes) =
        Changes::of(session, (log.incarnation, table), rows.into_values())?.totals(table);
    Ok(batch.len() as u64 <= table.bytes - bytes + SLACK_BYTES * (table.keys - keys))
}

/// Checks a part's key conditions, its records and the table's limits, in this order.
pub(crate) fn check<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
    part: &PartView<'_>,
    limits: Limits,
) -> Result<Result<Changes, Refused>, ViewError> {
    let name = || owned(part.log);
    if log.table.is_some() && part.header.packed.is_some() {
        return Ok(Err(Refused::PackedForTable(name())));
    }
    if let Some((table, conditions)) = log.table.as_ref().zip(part.keys.as_ref())
        && (!conditions.is_empty() || !table.compacts())
        && let Some(refused) = match session.has(FormatLevel::V0_10) {
            true => table.refuses_lookups(part.log),
            false => table.refuses_keys(part.log),
        }
    {
        return Ok(Err(refused));
    }
    let Some(table) = log.table.as_ref().filter(|table| table.compacts()) else {
        if part.header.fields.has_ttl {
            return Ok(Err(Refused::TtlWithoutTable(name())));
        }
        return Ok(part
            .keys
            .as_ref()
            .map_or(Ok(Changes::default()), |_| Err(Refused::NoTable(name()))));
    };
    assert!(!table.incomplete, "only a read-only copy is incomplete");
    let Body::Plain(batch) = part.body() else { unreachable!("a packed batch was refused above") };
    if limits == Limits::Waived && table.limits.cleanup.is_some() {
        // The topic may have become compacted after these records were staged. They are treated like its older ones.
        let rows = compaction::backlog::rows_of(&batch, log.next_offset, TimestampMs(0));
        return Changes::of(session, (log.incarnation, table), rows).map(Ok);
    }
    let rows = last_records(&batch, (log.next_offset, part.header.count));
    // A compare-and-set writes the key that it compares, and looks it up only once.
    let mut compared = BTreeMap::new();
    let lifetimes = Lifetimes::at(session.now(), table, session.group.level);
    let exists = |row: &&RowHead| !row.deleted && !lifetimes.has_passed(row.timestamp, row.ttl_ms);
    for KeyCondition { key, offset: expected } in part.keys.iter().flatten() {
        let row = store::head(session, (log.incarnation, table), key)?;
        let expected = *expected;
        let actual = row.as_ref().filter(exists).map(|row| row.offset);
        // The policy has deleted such a row, and a later step removes it.
        let actual = actual.filter(|offset| *offset >= table.first_offset());
        let holds = match expected {
            Some(ANY_ROW) if session.has(FormatLevel::V0_9) => actual.is_some(),
            _ => actual == expected,
        };
        if !holds && !planted::is("key_condition_outside_apply") {
            // A copy, so that the answer doesn't keep the whole entry.
            let key = Bytes::copy_from_slice(key);
            return Ok(Err(Refused::KeyMismatch { log: name(), key, expected, actual }));
        }
        if let Some(new) = rows.as_ref().ok().and_then(|rows| rows.get(key)) {
            compared.insert(key.clone(), row.map(|old| old.before(new)));
        }
    }
    let changes = match rows {
        Ok(rows) => {
            Changes::knowing(session, (log.incarnation, table), rows.into_values(), compared)?
        }
        Err(BadRecord { record, key_bytes }) => {
            return Ok(Err(Refused::BadKey { log: name(), record, key_bytes }));
        }
    };
    if limits == Limits::Waived {
        return Ok(Ok(changes));
    }
    let (keys, bytes) = changes.totals(table);
    // Retention bounds a topic that deletes, as it bounds a log.
    let max_keys = if table.deletes() { u64::MAX } else { MAX_TABLE_KEYS };
    let max_bytes = table.limits.max_bytes.unwrap_or(u64::MAX);
    let new_bytes = changes.0.iter().map(|(_, new)| new.size().1).sum();
    let full = |limit, after, max, never_fits| {
        Ok(Err(Refused::TableFull { log: name(), limit, after, max, never_fits }))
    };
    if bytes > table.bytes && bytes > max_bytes {
        let never_fits = crate::retention::exceeds_whole(new_bytes, max_bytes);
        return full("max_table_bytes", bytes, max_bytes, never_fits);
    }
    if keys > table.keys && keys > max_keys {
        return full("table_keys", keys, max_keys, false);
    }
    Ok(Ok(changes))
}
