//! Moves rows to the [place](crate::table::layout) that their table uses for new rows: after the
//! group has reached [`FormatLevel::V0_10`], and after a plain table has become a topic.
//!
//! A move changes nothing that readers see. Each step is a Raft entry, so it survives any crash. Steps
//! go in the order of keys, which is the order of the old records on the disk.

use bytes::Bytes;

use super::{adopt, replaced};
use crate::{
    apply::Session,
    keys::{self, ROW},
    level::FormatLevel,
    limits::{COMPACTION_STEP_BYTES, COMPACTION_STEP_ROWS},
    table::{Row, Table, head::RowHead, layout::Place, store},
    types::Incarnation,
    view::{View, ViewError},
};

/// Schedules all tables, if the group has just reached the level.
pub(crate) fn begin_all<V: View>(
    session: &mut Session<'_, V>,
    earlier_level: FormatLevel,
) -> Result<(), ViewError> {
    if earlier_level >= FormatLevel::V0_10 || !session.has(FormatLevel::V0_10) {
        return Ok(());
    }
    for name in session.names_around([""].into_iter())? {
        let log = session.log(name.as_str())?.filter(|log| log.table.is_some());
        let Some(mut log) = log.cloned() else { continue };
        adopt(session, &mut log)?;
        begin(session, log.table.as_deref_mut().expect("the log is a table"));
        session.set_log(name.as_str(), Some(log));
    }
    Ok(())
}

/// Schedules an adopted table.
pub(super) fn begin<V>(session: &Session<'_, V>, table: &mut Table) {
    if session.has(FormatLevel::V0_10) && table.keys + table.deletions > 0 {
        table.state_mut().move_from = Some(Bytes::new());
    }
}

/// Takes a step, and returns whether it was the last. The caller stores the log.
pub(super) fn step<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
    table: &mut Table,
) -> Result<bool, ViewError> {
    let Some(from) = table.state_mut().move_from.take() else { return Ok(true) };
    let rest = keys::row(of, &from)..keys::after_incarnation(ROW, of);
    let page = store::first_stored(session, of, rest, COMPACTION_STEP_ROWS, COMPACTION_STEP_BYTES)?;
    for (key, stored) in page.iter().filter(|(_, stored)| !RowHead::is_head(stored)) {
        let row = Row::decode(stored).map_err(ViewError::damaged("a table's row"))?;
        let place = Place::of(&row, table, session.group.level);
        if place == Place::default() {
            continue;
        }
        replaced::vacate(session, (of, table), row.offset)?;
        // By this deletion, the store knows that a record has become garbage.
        session.writes.delete(keys::row_by_offset(of, row.offset));
        session.set_row(key.clone(), None);
        session.copied_bytes += stored.len();
        store::put(session, of, &row, &RowHead::in_table(&row, place, table));
    }
    let next = page.last().map(|(key, _)| [&key[keys::OF_INCARNATION_BYTES..], &[0]].concat());
    table.state_mut().move_from = next.map(Bytes::from);
    Ok(page.is_empty())
}
